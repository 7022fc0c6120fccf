//! Starts and maintenance with a database of many gigabytes. Filling it takes long, so the first program does that
//! once, and all programs run on its directory in turn.

use super::{MIB, Watch, cpu_us_per_op, maintenance};
use crate::BoxError;
use crate::cgroup::MemoryCgroup;
use crate::client::{Dataset, Operation};
use crate::cluster::{Cluster, Target, status};
use crate::load::{self, Load, Pace, Until};
use crate::table::{self, Figures};
use std::path::PathBuf;
use std::time::Duration;
use testkit::TempDir;

/// One key in this many is written twice, which gives the compaction and the defragmentation their work.
const KEYS_PER_REWRITTEN: u64 = 20;
const IDLE_TIME: Duration = Duration::from_secs(10);
const REQUESTS_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct SharedDatabase {
    pub dataset: Dataset,
    /// Whether to measure the first program during maintenance too.
    pub with_maintenance: bool,
    /// See [`Cluster::join_learner`].
    pub remote_disk: Option<PathBuf>,
    /// Limits the member's memory during maintenance, including its share of the page cache.
    pub memory_mib: Option<u64>,
}

impl SharedDatabase {
    /// Prints the figures. All programs must be able to open the first one's directory.
    pub async fn run(self, targets: &[Target], port: u16) -> Result<(), BoxError> {
        let first = targets.first().ok_or("no server")?;
        // Declared first, so that it is removed after the member has ended.
        let cgroup = self.memory_mib.map(|mib| MemoryCgroup::create(mib.saturating_mul(1 << 20))).transpose()?;
        let mut cluster = Cluster::start(first, 1, port).await?;
        let connections = load::connect(cluster.url(), 8).await?;
        let rewritten = Dataset { keys: self.dataset.keys.div_ceil(KEYS_PER_REWRITTEN), ..self.dataset };
        for dataset in [rewritten, self.dataset] {
            load::fill_with_objects(&connections, dataset).await?;
        }
        drop(connections);
        let title = self.title(&cluster).await?;
        let mut own = vec![("start after a kill s", cluster.kill_and_restart().await?.as_secs_f64())];
        if let Some(cgroup) = &cgroup {
            restart_in(cgroup, &mut cluster, first).await?;
        }
        if self.with_maintenance {
            own.extend(self.request_costs(&cluster).await?);
            own.extend(maintenance::run(&cluster, self.dataset, IDLE_TIME, self.remote_disk.as_deref()).await?);
        }
        // Maintenance has made the file smaller.
        let starts_title = self.title(&cluster).await?;
        own.push(("stop s", cluster.stop()?.as_secs_f64()));
        table::print(&title, &[first], &[own]);
        let mut starts: Vec<Figures> = Vec::new();
        for target in targets {
            cluster.switch_to(target);
            let start = cluster.restart(&[]).await?.as_secs_f64();
            let resident = cluster.usage()?.resident_bytes as f64 / MIB;
            eprintln!("{}: started in {start:.1} s, {resident:.0} MiB", target.name);
            starts.push(vec![("start s", start), ("resident MiB, started", resident)]);
        }
        table::print(&starts_title, &targets.iter().collect::<Vec<_>>(), &starts);
        Ok(())
    }

    /// Of 100 clients that use all keys, and of a put with its event.
    async fn request_costs(&self, cluster: &Cluster) -> Result<Figures, BoxError> {
        let (connections, mut figures) = (load::connect(cluster.url(), 10).await?, Vec::new());
        for (name, operation) in [("range CPU us/op", Operation::Range), ("put CPU us/op", Operation::Put)] {
            let (pace, until) = (Pace::Closed, Until::Time(REQUESTS_TIME));
            let load = Load { operation, dataset: self.dataset, clients: 100, connections: 10, pace, until };
            // Not counted: it fills the caches.
            load::run(&connections, load).await?;
            let before = cluster.usage()?;
            let outcome = load::run(&connections, load).await?.require_success()?;
            figures.push((name, cpu_us_per_op(before, cluster.usage()?, outcome.requests as f64)));
        }
        let watch = Watch { watchers: 1, streams: 1, time: REQUESTS_TIME }.run(cluster).await?;
        figures.extend(watch.into_iter().filter(|(name, _)| *name == "server CPU us/event"));
        Ok(figures)
    }

    async fn title(&self, cluster: &Cluster) -> Result<String, BoxError> {
        let gib = status(cluster.url()).await?.db_size as f64 / MIB / 1024.0;
        Ok(format!("{} keys of {} bytes, {gib:.1} GiB", self.dataset.keys, self.dataset.value_bytes))
    }
}

/// Restarts the member in the cgroup. Later starts, and a member that joins, are outside it.
async fn restart_in(cgroup: &MemoryCgroup, cluster: &mut Cluster, target: &Target) -> Result<(), BoxError> {
    let scratch = TempDir::new("bench-cgroup");
    let launcher = Target { name: target.name.clone(), binary: scratch.path().join("launch") };
    cgroup.write_launcher(&target.binary, &launcher.binary)?;
    cluster.stop()?;
    // Cached pages count for the cgroup that read them first.
    cluster.drop_cached_pages()?;
    cluster.switch_to(&launcher);
    cluster.restart(&[]).await?;
    cluster.switch_to(target);
    Ok(())
}
