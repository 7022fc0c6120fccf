//! One writer and many watchers of its key: the cost and the delay of an event.

use super::cpu_us_per_op;
use crate::BoxError;
use crate::client::{self, Client, Dataset, Operation};
use crate::cluster::Cluster;
use crate::grpc::Stream;
use crate::load::{LATENCY_US_MAX, connect};
use crate::table::Figures;
use hdrhistogram::Histogram;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Watchers on one or more streams; each stream has its own connection.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    pub watchers: usize,
    pub streams: usize,
    pub time: Duration,
}

impl Watch {
    pub async fn run(self, cluster: &Cluster) -> Result<Figures, BoxError> {
        let (sender, mut arrivals) = mpsc::unbounded_channel();
        let connections = connect(cluster.url(), self.streams + 1).await?;
        for (number, connection) in connections[1..].iter().enumerate() {
            let watchers = self.watchers / self.streams + usize::from(number < self.watchers % self.streams);
            let mut stream = connection.stream(&connection.route("/etcdserverpb.Watch/Watch")?).await?;
            open(&mut stream, watchers).await?;
            tokio::spawn(receive(stream, watchers, sender.clone()));
        }
        let mut writer = Client::new(connections[0].clone(), Operation::Put, Dataset { keys: 1, value_bytes: 256 })?;
        let mut latency_us = Histogram::<u64>::new_with_max(LATENCY_US_MAX, 3)?;
        let (began, before, mut puts) = (Instant::now(), cluster.usage()?, 0u64);
        while began.elapsed() < self.time {
            let sent = Instant::now();
            writer.send(puts).await?;
            // The next put waits until all watchers have received this event, so that none falls behind.
            for _ in 0..self.streams {
                let arrived: Instant = arrivals.recv().await.ok_or("a stream has ended")?;
                let late = u64::try_from(arrived.duration_since(sent).as_micros())?;
                latency_us.record(late.clamp(1, LATENCY_US_MAX))?;
            }
            puts += 1;
        }
        let (took, after) = (began.elapsed().as_secs_f64(), cluster.usage()?);
        let events = puts as f64 * self.watchers as f64;
        Ok(vec![
            ("events/s", events / took),
            ("p50 us", latency_us.value_at_quantile(0.5) as f64),
            ("p99 us", latency_us.value_at_quantile(0.99) as f64),
            ("server CPU us/event", cpu_us_per_op(before, after, events)),
            ("server CPU us/put", cpu_us_per_op(before, after, puts as f64)),
        ])
    }
}

async fn open(stream: &mut Stream, watchers: usize) -> Result<(), BoxError> {
    for _ in 0..watchers {
        let create = WatchCreateRequest { key: client::key(0), ..Default::default() };
        stream.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })?;
        let response = stream.next().await?.ok_or("the stream has ended")?;
        if !WatchResponse::decode(response)?.created {
            return Err("no watcher was made".into());
        }
    }
    Ok(())
}

/// Sends the time at which the last watcher of the stream has received an event.
async fn receive(
    mut stream: Stream,
    watchers: usize,
    arrivals: mpsc::UnboundedSender<Instant>,
) -> Result<(), BoxError> {
    let mut received = 0;
    while let Some(message) = stream.next().await? {
        received += WatchResponse::decode(message)?.events.len();
        while received >= watchers {
            received -= watchers;
            arrivals.send(Instant::now())?;
        }
    }
    Ok(())
}
