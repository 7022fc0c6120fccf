//! The small calls of well-behaved clients, whose latency is measured.

use crate::BoxError;
use crate::client::{Client, Dataset, Operation};
use crate::grpc::Connection;
use crate::load::LATENCY_US_MAX;
use hdrhistogram::Histogram;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::{Duration, Instant};

/// The pause between two calls of one kind.
const PAUSE: Duration = Duration::from_millis(5);
/// A call that takes longer has failed.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The 99th percentiles of puts, of renewals, and of the time from a put to its watch event, in microseconds. Each kind has its
/// own connection.
pub async fn p99(url: &str, time: Duration) -> Result<[f64; 3], BoxError> {
    let put = |key: &'static str| PutRequest { key: key.into(), value: vec![b'v'; 256].into(), ..Default::default() };
    let (writer, watcher) = (Connection::open(url).await?, Connection::open(url).await?);
    let route = writer.route("/etcdserverpb.KV/Put")?;
    let no_keys = Dataset { keys: 1, value_bytes: 0 };
    let mut renewer = Client::new(Connection::open(url).await?, Operation::KeepAlive, no_keys)?;
    // The first call grants the lease.
    renewer.send(0).await?;
    let mut watch = watcher.stream(&watcher.route("/etcdserverpb.Watch/Watch")?).await?;
    let create = WatchCreateRequest { key: "probe/watched".into(), ..Default::default() };
    watch.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })?;
    watch.next().await?;
    let event = async || {
        let watched = put("probe/watched");
        let (_, response) = tokio::try_join!(writer.call(&route, &watched), watch.next())?;
        let events = WatchResponse::decode(response.ok_or("the watch has ended")?)?.events.len();
        if events == 1 { Ok(()) } else { Err(format!("{events} events for one put").into()) }
    };
    let (puts, renewals, events) = tokio::try_join!(
        repeat(time, async || writer.call(&route, &put("probe/put")).await.map(drop)),
        repeat(time, async || renewer.send(0).await),
        repeat(time, event),
    )?;
    Ok([puts, renewals, events])
}

async fn repeat(time: Duration, mut call: impl AsyncFnMut() -> Result<(), BoxError>) -> Result<f64, BoxError> {
    let (mut latency_us, start) = (Histogram::<u64>::new_with_max(LATENCY_US_MAX, 3)?, Instant::now());
    while start.elapsed() < time {
        let began = Instant::now();
        tokio::time::timeout(TIMEOUT, call()).await.map_err(|_| format!("no response in {TIMEOUT:?}"))??;
        latency_us.saturating_record(began.elapsed().as_micros() as u64);
        tokio::time::sleep(PAUSE).await;
    }
    Ok(latency_us.value_at_quantile(0.99) as f64)
}
