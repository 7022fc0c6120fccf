//! The latency of puts during a snapshot, a hash check, a compaction, a defragmentation and the arrival of a new member.

use crate::client::{Dataset, Operation};
use crate::cluster::Cluster;
use crate::grpc::Connection;
use crate::load::{self, Load, Pace, Until};
use crate::table::Figures;
use crate::{BoxError, priority, quiet_disk};
use prost::Message;
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, HashKvRequest, RangeRequest, RangeResponse, SnapshotRequest,
};
use std::path::Path;
use std::time::Duration;

const PUTS_PER_SEC: f64 = 500.0;

/// Sends puts for `idle_time`, then for as long as each operation takes. Puts may fail then, since some servers stop
/// responding for long. [`Cluster::join_learner`] explains `remote_disk`.
pub async fn run(
    cluster: &Cluster,
    dataset: Dataset,
    idle_time: Duration,
    remote_disk: Option<&Path>,
) -> Result<Figures, BoxError> {
    let (writers, connection) = (load::connect(cluster.url(), 1).await?, Connection::open(cluster.url()).await?);
    let (pace, until) = (Pace::Open { per_sec: PUTS_PER_SEC }, Until::Time(Duration::MAX));
    let puts = Load { operation: Operation::Put, dataset, clients: 64, connections: 1, pace, until };
    let idle = Load { until: Until::Time(idle_time), ..puts };
    // Not counted: it fills the caches.
    load::run(&writers, idle).await?;
    quiet_disk::wait().await?;
    let idle = load::run(&writers, idle).await?.require_success()?;
    let snapshot = load::run_during(&writers, puts, snapshot(cluster.url(), remote_disk.is_some())).await?;
    quiet_disk::wait().await?;
    let hash = load::run_during(&writers, puts, hash(&connection)).await?;
    let compaction = load::run_during(&writers, puts, compact(&connection)).await?;
    // No pause: Quorate begins to return space as soon as a compaction ends.
    let defragmentation = load::run_during(&writers, puts, defragment(&connection)).await?;
    quiet_disk::wait().await?;
    let mut learner_directory = None;
    let join = async { cluster.join_learner(remote_disk).await.map(|directory| learner_directory = Some(directory)) };
    let operations = [
        ("snapshot s", "put p99 us, snapshot", snapshot),
        ("hash check s", "put p99 us, hash check", hash),
        ("compaction s", "put p99 us, compaction", compaction),
        ("defragmentation s", "put p99 us, defragm.", defragmentation),
        ("new member s", "put p99 us, new member", load::run_during(&writers, puts, join).await?),
    ];
    let (mut figures, mut failed) = (vec![("put p99 us, idle", idle.at(0.99))], 0);
    for (time, p99, (outcome, took)) in operations {
        figures.extend([(p99, outcome.at(0.99)), (time, took.as_secs_f64())]);
        failed += outcome.failed;
    }
    figures.push(("puts that failed", failed as f64));
    Ok(figures)
}

/// Reads a snapshot on a thread of its own, so that the puts wait for the server and not for this program. A remote
/// reader stands for another machine, and runs only when a processor is idle.
async fn snapshot(url: &str, is_remote: bool) -> Result<(), BoxError> {
    let url = url.to_owned();
    let read = async move {
        if is_remote {
            priority::make_thread_idle()?;
        }
        let connection = Connection::open(&url).await?;
        let route = connection.route("/etcdserverpb.Maintenance/Snapshot")?;
        connection.drain(&route, &SnapshotRequest::default()).await.map(|_| ())
    };
    // Not a thread of the pool, which would keep the priority.
    let reader =
        std::thread::spawn(|| tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(read));
    tokio::task::spawn_blocking(|| reader.join()).await?.map_err(|_| "the reader of the snapshot has panicked")?
}

/// Compacts to the current revision and waits until the old revisions are removed.
async fn compact(connection: &Connection) -> Result<(), BoxError> {
    let probe = RangeRequest { key: "probe".into(), ..Default::default() };
    let response = connection.call(&connection.route("/etcdserverpb.KV/Range")?, &probe).await?;
    let revision = RangeResponse::decode(response)?.header.map_or(0, |header| header.revision);
    let request = CompactionRequest { revision, physical: true };
    connection.call(&connection.route("/etcdserverpb.KV/Compact")?, &request).await.map(|_| ())
}

async fn hash(connection: &Connection) -> Result<(), BoxError> {
    let route = connection.route("/etcdserverpb.Maintenance/HashKV")?;
    connection.call(&route, &HashKvRequest::default()).await.map(|_| ())
}

async fn defragment(connection: &Connection) -> Result<(), BoxError> {
    let route = connection.route("/etcdserverpb.Maintenance/Defragment")?;
    connection.call(&route, &DefragmentRequest {}).await.map(|_| ())
}
