//! Small requests to a member that has many keys, and the time it takes to start with them.

use super::{MIB, cpu_us_per_op};
use crate::BoxError;
use crate::client::{Dataset, Operation};
use crate::cluster::Cluster;
use crate::load::{self, Load, Pace, Until};
use crate::table::Figures;
use std::time::Duration;

/// Used while the keys are written. Log entries are large then, and etcd keeps thousands of them in memory after a snapshot.
const FILL_FLAG: &str = "--snapshot-count=1000";

#[derive(Clone, Copy, Debug)]
pub struct Filled {
    pub dataset: Dataset,
    pub clients: usize,
    /// Length of the load of ranges, and of that of puts.
    pub time: Duration,
}

impl Filled {
    pub async fn run(self, mut cluster: Cluster) -> Result<Figures, BoxError> {
        let connections = self.clients.div_ceil(10);
        cluster.restart(&[FILL_FLAG]).await?;
        load::fill_in_batches(&load::connect(cluster.url(), connections).await?, self.dataset).await?;
        let start = cluster.restart(&[]).await?;
        let started = cluster.usage()?;
        let mut figures = vec![
            ("start ms", start.as_secs_f64() * 1e3),
            ("resident MiB, started", started.resident_bytes as f64 / MIB),
        ];
        let connections = load::connect(cluster.url(), connections).await?;
        for (operation, cpu, p99) in
            [(Operation::Range, "range CPU us/op", "range p99 us"), (Operation::Put, "put CPU us/op", "put p99 us")]
        {
            let (clients, until) = (self.clients, Until::Time(self.time));
            let load = Load {
                operation,
                dataset: self.dataset,
                clients,
                connections: connections.len(),
                pace: Pace::Closed,
                until,
            };
            let before = cluster.usage()?;
            let outcome = load::run(&connections, load).await?.require_success()?;
            figures.push((cpu, cpu_us_per_op(before, cluster.usage()?, outcome.requests as f64)));
            figures.push((p99, outcome.at(0.99)));
        }
        figures.push(("resident MiB", cluster.usage()?.resident_bytes as f64 / MIB));
        Ok(figures)
    }
}
