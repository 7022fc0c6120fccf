//! Many clients list all keys in a loop, on a member whose database is larger than its memory.

use super::probes;
use crate::BoxError;
use crate::cgroup::MemoryCgroup;
use crate::client::Dataset;
use crate::cluster::{Cluster, Target, status};
use crate::grpc::Connection;
use crate::load;
use crate::table::{self, Figures};
use proto::etcdserverpb::RangeRequest;
use std::time::Duration;
use testkit::TempDir;
use tokio::task::JoinSet;

const MIB: u64 = 1 << 20;
const VALUE_BYTES: usize = 8 << 10;
/// What a key takes in the file at least. So a list of a database of 2 GiB still fits into one message.
const FILE_BYTES_PER_KEY: u64 = 9 << 10;
/// The limit for the p99 latency under load, divided by that of the idle member.
const LATENCY_RATIO_MAX: f64 = 5.0;
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

pub struct Options {
    pub memory_mib: u64,
    pub database_mib: u64,
    pub clients: usize,
    pub time: Duration,
    pub port: u16,
    /// Latency depends on the machine. The other limits always count.
    pub judges_latency: bool,
}

struct Outcome {
    peak_bytes: u64,
    lists: u64,
    listed_bytes: u64,
    idle: [f64; 3],
    loaded: [f64; 3],
}

/// Fills a database with the first program, and runs each program on it. Returns whether the first stayed within all limits.
pub async fn run(options: &Options, targets: &[Target]) -> Result<bool, BoxError> {
    if let Err(why) = MemoryCgroup::create(options.memory_mib * MIB) {
        testkit::skip(&format!("no memory cgroup can be made here: {why}"));
        return Ok(true);
    }
    let mut cluster = Cluster::start(targets.first().ok_or("no server")?, 1, options.port).await?;
    // A start reads the log since the last snapshot into memory. The entries that fill the database must not be in it.
    cluster.restart(&["--snapshot-count=100"]).await?;
    let dataset = Dataset { keys: options.database_mib * MIB / FILE_BYTES_PER_KEY, value_bytes: VALUE_BYTES };
    load::fill_in_batches(&load::connect(cluster.url(), 4).await?, dataset).await?;
    let database_mib = status(cluster.url()).await?.db_size as u64 / MIB;
    cluster.stop()?;
    let mut outcomes = Vec::new();
    for target in targets {
        let outcome = in_cgroup(options, &mut cluster, target).await?;
        outcomes.push(outcome.inspect_err(|why| println!("{}: {why}", target.name)).ok());
    }
    let Options { clients, memory_mib, time, .. } = options;
    let title =
        format!("{clients} clients list a database of {database_mib} MiB for {time:?}, in {memory_mib} MiB of memory");
    let (finished, figures): (Vec<&Target>, Vec<Figures>) = targets
        .iter()
        .zip(&outcomes)
        .filter_map(|(target, outcome)| Some((target, outcome.as_ref()?.figures(*time))))
        .unzip();
    table::print(&title, &finished, &figures);
    let Some(Some(first)) = outcomes.first() else { return Ok(false) };
    let is_fast = first.ratios().iter().all(|ratio| *ratio < LATENCY_RATIO_MAX);
    if !is_fast {
        println!("{}: a p99 latency is more than {LATENCY_RATIO_MAX} times its idle value", targets[0].name);
    }
    Ok(is_fast || !options.judges_latency)
}

/// The inner error says how the server has failed.
async fn in_cgroup(
    options: &Options,
    cluster: &mut Cluster,
    target: &Target,
) -> Result<Result<Outcome, BoxError>, BoxError> {
    let (cgroup, scratch) = (MemoryCgroup::create(options.memory_mib * MIB)?, TempDir::new("bench-cgroup"));
    let launcher = Target { name: target.name.clone(), binary: scratch.path().join("etcd") };
    cgroup.write_launcher(&target.binary, &launcher.binary)?;
    // Cached pages count for the cgroup that read them first.
    cluster.drop_cached_pages()?;
    cluster.switch_to(&launcher);
    let outcome = measure(options, cluster).await;
    cluster.kill()?;
    Ok(if cgroup.has_killed()? { Err("killed by the kernel for lack of memory".into()) } else { outcome })
}

async fn measure(options: &Options, cluster: &mut Cluster) -> Result<Outcome, BoxError> {
    cluster.restart(&[]).await?;
    let (url, clients, time) = (cluster.url().to_owned(), options.clients, options.time);
    let term = status(&url).await?.raft_term;
    let idle = probes::p99(&url, options.time.min(IDLE_TIME_MAX)).await?;
    let judges_latency = options.judges_latency;
    let listing = std::thread::spawn(move || {
        // These clients stand for other machines. They must not take the processors from the server or the probes.
        // On a busy machine they would not run at all then, so this is only done if latency counts.
        if judges_latency {
            crate::priority::make_thread_idle()?;
        }
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(list(&url, clients, time))
    });
    let loaded = probes::p99(cluster.url(), options.time).await;
    let ((lists, listed_bytes), loaded) = (listing.join().map_err(|_| "a client has panicked")??, loaded?);
    if listed_bytes == 0 {
        return Err("nothing was listed".into());
    }
    if status(cluster.url()).await?.raft_term != term {
        return Err("the member has lost its leadership".into());
    }
    // The disk may still be busy with the filling when the first program starts, which would flatter its ratios.
    let later = probes::p99(cluster.url(), options.time.min(IDLE_TIME_MAX)).await?;
    let idle = [0, 1, 2].map(|kind| idle[kind].min(later[kind]));
    Ok(Outcome { peak_bytes: cluster.usage()?.peak_bytes, lists, listed_bytes, idle, loaded })
}

/// Returns the number of complete lists, and the bytes of all. Fails if a list fails.
async fn list(url: &str, clients: usize, time: Duration) -> Result<(u64, u64), BoxError> {
    let stop = tokio::time::sleep(time);
    let (connections, mut tasks) = (load::connect(url, clients).await?, JoinSet::new());
    let (listed, mut lists) = tokio::sync::mpsc::unbounded_channel();
    for connection in &connections {
        let (connection, listed) = (connection.clone(), listed.clone());
        let route = connection.route("/etcdserverpb.KV/Range")?;
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        tasks.spawn(async move {
            loop {
                let outcome = connection.drain(&route, &all).await;
                // On a dead connection every call fails at once, and the loop would never yield.
                let has_failed = outcome.is_err();
                if listed.send(outcome).is_err() || has_failed {
                    break;
                }
            }
        });
    }
    let (mut count, mut stop) = (0, std::pin::pin!(stop));
    loop {
        tokio::select! {
            biased;
            () = &mut stop => return Ok((count, connections.iter().map(Connection::drained_bytes).sum())),
            Some(outcome) = lists.recv() => count += outcome.map(|_| 1).map_err(|why| format!("a list has failed: {why}"))?,
        }
    }
}

impl Outcome {
    fn ratios(&self) -> [f64; 3] {
        [0, 1, 2].map(|kind| self.loaded[kind] / self.idle[kind])
    }

    fn figures(&self, time: Duration) -> Figures {
        let mut figures = vec![
            ("peak resident MiB", (self.peak_bytes / MIB) as f64),
            ("complete lists", self.lists as f64),
            ("listed MiB/s", (self.listed_bytes / MIB) as f64 / time.as_secs_f64()),
        ];
        let names = [
            ["put p99 us, idle", "put p99 us", "put p99 / idle"],
            ["renewal p99 us, idle", "renewal p99 us", "renewal p99 / idle"],
            ["watch p99 us, idle", "watch p99 us", "watch p99 / idle"],
        ];
        for (kind, names) in names.into_iter().enumerate() {
            figures.extend(names.into_iter().zip([self.idle[kind], self.loaded[kind], self.ratios()[kind]]));
        }
        figures
    }
}
