//! Unique numbers without gaps: a counter that is incremented by compare-and-swap.
//!
//! ```text
//! cargo run --example ids -- NAME COUNT    reserves COUNT numbers at once and prints them
//! ```

use etcd_client::{Client, Compare, CompareOp, Error, Txn, TxnOp};
use std::ops::Range;

async fn reserve(client: &mut Client, key: &str, count: u64) -> Result<Range<u64>, Error> {
    loop {
        let found = client.get(key, None).await?;
        let (next, revision) = match found.kvs().first() {
            Some(kv) => (kv.value_str()?.parse().unwrap_or(0), kv.mod_revision()),
            None => (0, 0),
        };
        let unchanged = Compare::mod_revision(key, CompareOp::Equal, revision);
        let put = TxnOp::put(key, (next + count).to_string(), None);
        if client.txn(Txn::new().when([unchanged]).and_then([put])).await?.succeeded() {
            return Ok(next..next + count);
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let mut words = std::env::args().skip(1);
    let key = format!("ids/{}", words.next().unwrap_or_default());
    let count = words.next().and_then(|count| count.parse().ok()).unwrap_or(1);
    for id in reserve(&mut recipes::connect().await?, &key, count).await? {
        println!("{id}");
    }
    Ok(())
}
