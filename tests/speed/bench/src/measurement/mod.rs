//! The measurements: each puts some load on a cluster and returns figures.

pub mod benchmark;
mod bulk;
mod ceiling;
mod ending_leases;
mod filled;
pub mod kubernetes;
mod large;
mod maintenance;
mod preloaded;
mod requests;
mod scans;
mod shared_database;
mod steady;
mod watch;

pub use self::benchmark::Benchmark;
pub use self::bulk::Bulk;
pub use self::filled::Filled;
pub use self::large::Large;
pub use self::preloaded::Preloaded;
pub use self::scans::Scan;
pub use self::shared_database::SharedDatabase;
pub use self::steady::Steady;
pub use self::watch::Watch;

use crate::BoxError;
use crate::cluster::{Cluster, Setup, Target, Transport};
use crate::load::Load;
use crate::table::Figures;
use crate::usage::Usage;
use std::time::Duration;

const MIB: f64 = (1 << 20) as f64;
/// How long an idle member is measured.
const IDLE: Duration = Duration::from_secs(5);

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub enum Measurement {
    /// Small requests to a cluster of `members`.
    Requests {
        load: Load,
        members: u16,
    },
    /// Small requests to each of three members; [`Measurement::Requests`] sends all to the leader.
    Spread(Load),
    Benchmark(Benchmark),
    /// Puts to the leader of three members.
    Ceiling(Load),
    EndingLeases,
    Steady(Steady),
    Bulk(Bulk),
    Scan(Scan),
    Filled(Filled),
    Watch(Watch),
    Large(Large),
    Preloaded(Preloaded),
    /// Changes of pods through the API servers of Kubernetes, for this time.
    KubernetesCeiling(Duration),
    /// Starts a member and sends it nothing.
    Idle,
}

impl Measurement {
    /// Whether the echo server supports this measurement.
    pub fn supports_echo(&self) -> bool {
        matches!(self, Measurement::Requests { load, members: 1 } if load.operation.reads() || load.operation == crate::client::Operation::Put)
    }

    pub async fn run(self, target: &Target, transport: Transport, port: u16) -> Result<Figures, BoxError> {
        let start = async |members| Cluster::start_with(target, Setup::new(members, transport), port).await;
        match self {
            Measurement::Requests { load, members } => {
                let cluster = start(members).await?;
                requests::run(&cluster, &[cluster.url().to_owned()], load).await
            }
            Measurement::Spread(load) => {
                let cluster = start(3).await?;
                requests::run(&cluster, &cluster.urls(), load).await
            }
            Measurement::Benchmark(benchmark) => benchmark.run(target, transport, port).await,
            Measurement::Ceiling(load) => ceiling::run(start(3).await?, load).await,
            Measurement::EndingLeases => ending_leases::run(start(3).await?).await,
            Measurement::Steady(steady) => steady.run(target, transport, port).await,
            Measurement::Bulk(bulk) => bulk.run(&start(1).await?).await,
            Measurement::Scan(scan) => scan.run(start(1).await?).await,
            Measurement::Filled(filled) => filled.run(start(1).await?).await,
            Measurement::Watch(watch) => watch.run(&start(1).await?).await,
            Measurement::Large(large) => large.run(start(1).await?).await,
            Measurement::Preloaded(preloaded) => preloaded.run(start(1).await?).await,
            Measurement::KubernetesCeiling(time) => kubernetes::ceiling::run(target, transport, port, time).await,
            Measurement::Idle => idle(&start(1).await?).await,
        }
    }
}

async fn idle(cluster: &Cluster) -> Result<Figures, BoxError> {
    tokio::time::sleep(IDLE / 5).await;
    let before = cluster.usage()?;
    tokio::time::sleep(IDLE).await;
    let after = cluster.usage()?;
    Ok(vec![
        ("ready ms", cluster.ready_after.as_secs_f64() * 1e3),
        ("resident MiB", after.resident_bytes as f64 / MIB),
        ("% of a core", (after.cpu - before.cpu).as_secs_f64() / IDLE.as_secs_f64() * 100.0),
    ])
}

/// Processor time per operation, in microseconds.
fn cpu_us_per_op(before: Usage, after: Usage, count: f64) -> f64 {
    (after.cpu - before.cpu).as_secs_f64() * 1e6 / count
}
