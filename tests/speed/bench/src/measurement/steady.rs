//! Writes at a rate far below the limit, as most clusters have them. Each of three members has a client that reads a
//! key, writes it in a transaction, and watches all keys.

use super::MIB;
use crate::BoxError;
use crate::client::{Client, Dataset, Operation};
use crate::cluster::{Cluster, Setup, Target, Transport};
use crate::grpc::Connection;
use crate::load::{self, LATENCY_US_MAX};
use crate::system;
use crate::table::Figures;
use hdrhistogram::Histogram;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::Duration;
use testkit::Rng;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// For the commit of the initial keys, and the first scrub.
const SETTLING_TIME: Duration = Duration::from_secs(6);
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);
const SECS_PER_DAY: f64 = 86_400.0;

#[derive(Clone, Copy, Debug)]
pub struct Steady {
    pub stored: Dataset,
    /// The first of the stored keys, and their new values, which must not be longer.
    pub written: Dataset,
    pub writes_per_sec: u64,
    pub time: Duration,
    /// Also counts the bytes of the first member's device and those between the members. That needs root.
    pub counts_bytes: bool,
}

impl Steady {
    pub async fn run(self, target: &Target, transport: Transport, port: u16) -> Result<Figures, BoxError> {
        let setup = Setup { has_device: self.counts_bytes, ..Setup::new(3, transport) };
        let cluster = Cluster::start_with(target, setup, port).await?;
        let mut connections = Vec::new();
        for url in cluster.urls() {
            connections.push(Connection::open(&url).await?);
        }
        load::fill_with_objects(&connections, self.stored).await?;
        sleep(SETTLING_TIME).await;
        let device_before = cluster.device.as_ref().map(system::Device::counts).transpose()?;
        if self.counts_bytes {
            system::count_traffic(&cluster.peer_ports())?;
        }
        let began = Instant::now();
        let before = cluster.usage()?;
        let latency_us = self.write(&connections).await?;
        let after = cluster.usage()?;
        let secs = began.elapsed().as_secs_f64();
        let mut figures = vec![
            ("server CPU ms/s", (after.cpu - before.cpu).as_secs_f64() * 1e3 / secs),
            ("resident MiB", after.resident_bytes as f64 / MIB),
            ("write p50 us", latency_us.value_at_quantile(0.5) as f64),
            ("write p99 us", latency_us.value_at_quantile(0.99) as f64),
        ];
        if let Some((device, before)) = cluster.device.as_ref().zip(device_before) {
            let after = device.counts()?;
            let daily = |bytes: u64| bytes as f64 / secs * SECS_PER_DAY / 1e9;
            figures.extend([
                ("one writes GB/day", daily(after.written_bytes - before.written_bytes)),
                ("one reads GB/day", daily(after.read_bytes - before.read_bytes)),
                ("flushes of one/s", (after.flushes - before.flushes) as f64 / secs),
                ("between members GB/day", daily(system::traffic_bytes()?)),
            ]);
        }
        Ok(figures)
    }

    /// The writes begin at random times, as those of independent controllers do. Returns their latencies.
    async fn write(self, connections: &[Connection]) -> Result<Histogram<u64>, BoxError> {
        let count = (self.writes_per_sec as f64 * self.time.as_secs_f64()) as usize;
        let mut watches = JoinSet::new();
        for connection in connections {
            watches.spawn(watch(connection, count).await?);
        }
        let mut rng = Rng(1);
        let mut times = Vec::from_iter((0..count).map(|_| rng.below(self.time.as_micros() as u64)));
        times.sort_unstable();
        let began = Instant::now();
        let mut writes = JoinSet::new();
        for ((number, micros), connection) in (0..).zip(times).zip(connections.iter().cycle()) {
            sleep_until(began + Duration::from_micros(micros)).await;
            writes.spawn(update(connection.clone(), self.written, number));
        }
        sleep_until(began + self.time).await;
        let mut latency_us = Histogram::new_with_max(LATENCY_US_MAX, 3)?;
        for took in writes.join_all().await {
            latency_us.saturating_record(took?.as_micros() as u64);
        }
        let watched =
            tokio::time::timeout(EVENT_TIMEOUT, watches.join_all()).await.map_err(|_| "an event is missing")?;
        watched.into_iter().collect::<Result<(), _>>().map(|()| latency_us)
    }
}

/// Returns the time of the write.
async fn update(connection: Connection, dataset: Dataset, number: u64) -> Result<Duration, BoxError> {
    Client::new(connection.clone(), Operation::Range, dataset)?.send(number).await?;
    let began = Instant::now();
    Client::new(connection, Operation::Txn, dataset)?.send(number).await.map(|()| began.elapsed())
}

/// Creates a watch of all keys. The returned future resolves after this many events.
async fn watch(
    connection: &Connection,
    events: usize,
) -> Result<impl Future<Output = Result<(), BoxError>> + use<>, BoxError> {
    let mut stream = connection.stream(&connection.route("/etcdserverpb.Watch/Watch")?).await?;
    let create = WatchCreateRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: true, ..Default::default() };
    stream.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })?;
    stream.next().await?;
    Ok(async move {
        let mut received = 0;
        while received < events {
            received += WatchResponse::decode(stream.next().await?.ok_or("a watch has ended")?)?.events.len();
        }
        Ok(())
    })
}
