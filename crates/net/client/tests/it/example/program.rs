use client::concurrency::{Mutex, Session};
use client::{Client, Config, Error, methods};
use proto::etcdserverpb::{PutRequest, RangeRequest};
use std::time::Duration;
use tokio::time::Instant;

async fn greet(endpoint: &str) -> Result<(), Error> {
    let client = Client::new(Config { endpoints: vec![endpoint.into()], ..Config::default() })?;

    // A call has no deadline unless you give it one.
    let timed = client.until(Some(Instant::now() + Duration::from_secs(5)));
    let put = PutRequest { key: "greeting".into(), value: "hello".into(), ..Default::default() };
    timed.call(&methods::PUT, put).await?;
    let range = RangeRequest { key: "greeting".into(), ..Default::default() };
    for pair in timed.call(&methods::RANGE, range).await?.kvs {
        println!("{:?} at revision {}", pair.value, pair.mod_revision);
    }

    // If this process dies, the lock ends with the session's lease, within ten seconds.
    let session = Session::open(&client, 10).await?;
    let mut lock = Mutex::new(&session, "locks/greeting");
    lock.lock().await?;
    lock.unlock().await?;
    session.close().await
}
