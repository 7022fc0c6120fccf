//! Ranges of many keys: their cost, and the latency of small requests meanwhile.

use super::{MIB, cpu_us_per_op};
use crate::BoxError;
use crate::client::{Dataset, Operation};
use crate::cluster::Cluster;
use crate::grpc::Connection;
use crate::load::{self, Load, Pace, Until};
use crate::table::Figures;
use proto::etcdserverpb::RangeRequest;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Small requests per second during the ranges.
const BACKGROUND_PER_SEC: f64 = 500.0;

/// Ranges over all keys, one after the other.
#[derive(Clone, Copy, Debug)]
pub struct Large {
    pub dataset: Dataset,
    /// Whether to use RangeStream. Servers before 3.7 lack it, and get Range instead.
    pub streamed: bool,
    pub time: Duration,
}

impl Large {
    pub async fn run(self, cluster: Cluster) -> Result<Figures, BoxError> {
        let connections = load::connect(cluster.url(), 2).await?;
        load::fill(&connections, self.dataset).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let path = if self.streamed && self.has_range_stream(&connections[0]).await? { STREAM } else { UNARY };
        let alone = load::run(&connections[1..], self.small_requests()).await?.require_success()?;
        cluster.reset_peak()?;
        let (before, began) = (cluster.usage()?, Instant::now());
        let mut ranges = 0u32;
        while ranges == 0 || began.elapsed() < self.time {
            range(&connections[0], path).await?;
            ranges += 1;
        }
        let (after, took) = (cluster.usage()?, began.elapsed().as_secs_f64());
        let (during, peak) = self.during_ranges(&cluster, &connections, path).await?;
        Ok(vec![
            ("keys/s", f64::from(ranges) * self.dataset.keys as f64 / took),
            ("server CPU ms/range", cpu_us_per_op(before, after, f64::from(ranges)) / 1e3),
            ("peak above idle MiB", (after.peak_bytes.max(peak) as f64 - before.resident_bytes as f64) / MIB),
            ("small p99 us, alone", alone.at(0.99)),
            ("small p99 us, during", during.at(0.99)),
        ])
    }

    fn small_requests(&self) -> Load {
        Load {
            operation: Operation::Range,
            dataset: self.dataset,
            clients: 32,
            connections: 1,
            pace: Pace::Open { per_sec: BACKGROUND_PER_SEC },
            until: Until::Time(self.time),
        }
    }

    /// Sends small requests during the ranges. Returns their outcome and the peak of the server's memory. The ranges have their own
    /// thread: otherwise the small responses would wait in this process until it has read the large ones.
    async fn during_ranges(
        &self,
        cluster: &Cluster,
        connections: &[Connection],
        path: &'static str,
    ) -> Result<(load::Outcome, u64), BoxError> {
        let (stop, stopped) = oneshot::channel::<()>();
        let url = cluster.url().to_owned();
        let ranges = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                tokio::select! {
                    _ = stopped => Ok(()),
                    failed = ranges(&url, path) => failed,
                }
            })
        });
        let outcome = load::run(&connections[1..], self.small_requests()).await?.require_success()?;
        drop(stop);
        ranges.join().map_err(|_panic| "the thread of the ranges has panicked")??;
        Ok((outcome, cluster.usage()?.peak_bytes))
    }

    /// Whether the server has RangeStream.
    async fn has_range_stream(&self, connection: &Connection) -> Result<bool, BoxError> {
        let probe = RangeRequest { key: "probe".into(), ..Default::default() };
        Ok(connection.drain(&connection.route(STREAM)?, &probe).await.is_ok())
    }
}

const UNARY: &str = "/etcdserverpb.KV/Range";
const STREAM: &str = "/etcdserverpb.KV/RangeStream";

/// Sends ranges until an error, on a new connection.
async fn ranges(url: &str, path: &str) -> Result<(), BoxError> {
    let connection = Connection::open(url).await?;
    loop {
        range(&connection, path).await?;
    }
}

async fn range(connection: &Connection, path: &str) -> Result<(), BoxError> {
    let all = RangeRequest { key: "bench/".into(), range_end: "bench0".into(), ..Default::default() };
    connection.drain(&connection.route(path)?, &all).await.map(|_| ())
}
