//! A FIFO queue: each item is taken once, in the order in which it was added.
//!
//! ```text
//! cargo run --example queue -- add QUEUE TEXT
//! cargo run --example queue -- take QUEUE       waits for one
//! ```

use etcd_client::{Client, Compare, CompareOp, Error, GetOptions, SortOrder, SortTarget, Txn, TxnOp, WatchOptions};

/// Revisions order the queue, so names only have to be unique. If a name exists, this tries the next one.
async fn add(client: &mut Client, queue: &str, text: &str) -> Result<(), Error> {
    for number in 0.. {
        let key = format!("{queue}{}-{number}", std::process::id());
        let is_new = Compare::version(key.as_str(), CompareOp::Equal, 0);
        let put = TxnOp::put(key.as_str(), text, None);
        if client.txn(Txn::new().when([is_new]).and_then([put])).await?.succeeded() {
            break;
        }
    }
    Ok(())
}

async fn take(client: &mut Client, queue: &str) -> Result<String, Error> {
    loop {
        let oldest = GetOptions::new().with_prefix().with_sort(SortTarget::Create, SortOrder::Ascend).with_limit(1);
        let found = client.get(queue, Some(oldest)).await?;
        let Some(first) = found.kvs().first() else {
            // Watch from the revision after the read, so that no item is missed.
            let after = found.header().map_or(0, |header| header.revision() + 1);
            let options = WatchOptions::new().with_prefix().with_start_revision(after);
            let mut watch = client.watch(queue, Some(options)).await?;
            // The first response confirms the creation of the watch.
            while watch.message().await?.is_some_and(|answer| answer.events().is_empty()) {}
            continue;
        };
        // If several consumers compete, the first transaction wins.
        let is_there = Compare::mod_revision(first.key(), CompareOp::Equal, first.mod_revision());
        let taking = Txn::new().when([is_there]).and_then([TxnOp::delete(first.key(), None)]);
        if client.txn(taking).await?.succeeded() {
            return Ok(String::from_utf8_lossy(first.value()).into_owned());
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let mut client = recipes::connect().await?;
    match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["add", queue, text] => add(&mut client, &format!("queues/{queue}/"), text).await?,
        ["take", queue] => println!("{}", take(&mut client, &format!("queues/{queue}/")).await?),
        _ => eprintln!("queue add QUEUE TEXT | queue take QUEUE"),
    }
    Ok(())
}
