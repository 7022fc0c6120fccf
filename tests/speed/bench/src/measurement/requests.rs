//! Small requests.

use super::{MIB, cpu_us_per_op};
use crate::BoxError;
use crate::cluster::Cluster;
use crate::grpc::Connection;
use crate::load::{self, Load};
use crate::table::Figures;

/// The connections go to each of `urls` in turn.
pub async fn run(cluster: &Cluster, urls: &[String], load: Load) -> Result<Figures, BoxError> {
    let mut connections = Vec::new();
    for url in urls.iter().cycle().take(load.connections) {
        connections.push(Connection::open(url).await?);
    }
    if load.operation.reads() {
        load::fill(&connections, load.dataset).await?;
    }
    let (before, syncs) = (cluster.usage()?, cluster.log_syncs().await?);
    let outcome = load::run(&connections, load).await?.require_success()?;
    let (after, syncs) = (cluster.usage()?, cluster.log_syncs().await? - syncs);
    let requests = outcome.requests as f64;
    Ok(vec![
        ("requests/s", outcome.per_sec()),
        ("p50 us", outcome.at(0.5)),
        ("p99 us", outcome.at(0.99)),
        ("server CPU us/op", cpu_us_per_op(before, after, requests)),
        ("bytes written/op", (after.written_bytes - before.written_bytes) as f64 / requests),
        ("log syncs/1000 ops", syncs as f64 / requests * 1000.0),
        ("resident MiB", after.resident_bytes as f64 / MIB),
        ("peak MiB", after.peak_bytes as f64 / MIB),
    ])
}
