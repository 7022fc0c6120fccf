//! A large database: its memory and start time, and the latency of puts during maintenance.

use super::{MIB, maintenance};
use crate::BoxError;
use crate::client::Dataset;
use crate::cluster::Cluster;
use crate::load;
use crate::table::Figures;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub struct Preloaded {
    pub dataset: Dataset,
    pub time: Duration,
}

impl Preloaded {
    pub async fn run(self, mut cluster: Cluster) -> Result<Figures, BoxError> {
        let connections = load::connect(cluster.url(), 8).await?;
        // Twice, so that a compaction has old revisions to remove.
        load::fill(&connections, self.dataset).await?;
        load::fill(&connections, self.dataset).await?;
        drop(connections);
        let loaded = cluster.usage()?;
        let start = cluster.kill_and_restart().await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let started = cluster.usage()?;
        let mut figures = vec![
            ("resident MiB, loaded", loaded.resident_bytes as f64 / MIB),
            ("resident MiB, started", started.resident_bytes as f64 / MIB),
            ("start ms", start.as_secs_f64() * 1e3),
        ];
        figures.extend(maintenance::run(&cluster, self.dataset, self.time, None).await?);
        Ok(figures)
    }
}
