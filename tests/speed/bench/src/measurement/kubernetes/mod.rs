//! The store's load in a very large Kubernetes cluster, sustained for up to an hour, with everything that happens in that time.
//!
//! A [`plan`] gives the numbers. After the [`fill`], the [`writers`] and [`watchers`] of three API servers run beside
//! [`compactions`] and [`incidents`], while the [`monitor`] samples resources. The [`audit`] then reads all data.
//!
//! The judging has no I/O: the [`ledger`] knows what the store must hold, a [`sequence`] what a watcher must get, and the
//! [`verdict`] whether the [`results`] mean that the load was carried.
//!
//! The [`ceiling`] uses the same API servers to find the thread that limits the rate of writes.

mod audit;
pub mod ceiling;
mod compactions;
mod connections;
mod fill;
mod incidents;
mod keys;
mod ledger;
mod members;
mod monitor;
mod plan;
mod plot;
mod readers;
mod recorder;
mod report;
mod requests;
mod results;
mod run;
mod sequence;
mod verdict;
mod watchers;
mod writers;

pub use self::plan::{Incident, Load, Plan};

use self::keys::{Kind, POOL_BYTES, Values};
use self::members::Members;
use self::results::Results;
use self::run::Run;
use self::watchers::Watchers;
use crate::cluster::{Target, Transport};
use crate::{BoxError, quiet_disk, table};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::LocalSet;

/// API servers of a cluster that tolerates a failure.
const API_SERVERS: usize = 3;
/// The clients and the watches of an API server, as `tests/compatibility/kubernetes/measure` counts them.
const CLIENTS: usize = 70;
const WATCHES: usize = 62;
/// The time that caches and the allocator get after the objects are written.
const PAUSE: Duration = Duration::from_secs(2);

pub struct Options {
    pub plan: Plan,
    pub port: u16,
    /// Where results, plots and logs are kept.
    pub directory: PathBuf,
    pub machine: String,
    /// The disk space that the members may use. The default depends on the plan.
    pub disk_bytes_max: Option<u64>,
    /// The name of a server, and a further flag for it.
    pub flags: Vec<(String, String)>,
}

/// Puts the load on each server in turn, and prints and saves the results. Returns whether the first one has carried it.
pub async fn run(options: &Options, targets: &[Target]) -> Result<bool, BoxError> {
    std::fs::create_dir_all(&options.directory)?;
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let (values, mut all, mut is_interrupted) = (Values::new(POOL_BYTES), Vec::new(), false);
    for target in targets {
        let interruption = async {
            tokio::select! { _ = interrupt.recv() => (), _ = terminate.recv() => () }
            is_interrupted = true;
        };
        // The tasks of a run end with their set, and the members end with the last of them.
        all.push(LocalSet::new().run_until(measure(options, target, values.clone(), interruption)).await?);
        if is_interrupted {
            return Ok(false);
        }
    }
    let figures = Vec::from_iter(all.iter().map(report::figures));
    table::print(&format!("load {:?}", options.plan.load), &Vec::from_iter(targets), &figures);
    Ok(all.first().is_some_and(verdict::is_carried))
}

/// Judges saved results, prints them, and draws their plot again. Returns whether the load was carried.
pub fn report(file: &Path) -> Result<bool, BoxError> {
    let text = std::fs::read(file).map_err(|why| format!("{}: {why}", file.display()))?;
    let results: Results = serde_json::from_slice(&text)?;
    report::print(&results);
    std::fs::write(file.with_extension("svg"), plot::draw(&results)?)?;
    Ok(verdict::is_carried(&results))
}

/// One run on one server. If it ends early, the results so far are saved with the reason.
async fn measure(
    options: &Options,
    target: &Target,
    values: Values,
    interruption: impl Future<Output = ()>,
) -> Result<Results, BoxError> {
    let Options { plan, port, directory, machine, .. } = options;
    let disk_bytes_max = monitor::disk_limit(plan, options.disk_bytes_max)?;
    let own_flags = options.flags.iter().filter(|(name, _)| *name == target.name).map(|(_, flag)| flag.clone());
    let transport = if plan.load == Load::B { Transport::Tls } else { Transport::Plain };
    let members = Members::start(target, plan, transport, *port, &Vec::from_iter(own_flags))?;
    let results =
        Results { flags: members.flags.clone(), ..Results::new(target.name.clone(), machine.clone(), plan.clone()) };
    eprintln!("{}", results.title());
    let run = Rc::new(Run::new(members, values, results)?);
    let aborted = tokio::select! {
        outcome = prepare_load_and_check(&run) => outcome.err(),
        Err(why) = monitor::guard(&run, disk_bytes_max) => Some(why),
        () = interruption => Some("interrupted by a signal".into()),
    };
    let results = Results {
        intervals: run.recorder.borrow().figures_until(run.now()),
        aborted: aborted.map(|why| why.to_string()),
        ..run.results.borrow().clone()
    };
    let stem = directory.join(format!("{:?}-{}-{}", plan.load, plan.fraction, target.name).to_lowercase());
    let file = PathBuf::from(format!("{}.json", stem.display()));
    std::fs::write(&file, serde_json::to_string_pretty(&results)?)?;
    run.members.save_logs(&stem)?;
    report(&file)?;
    eprintln!("saved {} and its plot", file.display());
    Ok(results)
}

async fn prepare_load_and_check(run: &Rc<Run>) -> Result<(), BoxError> {
    prepare(run).await?;
    let watchers = Watchers::start(run);
    fill::write_events(run).await?;
    tokio::time::sleep(PAUSE).await;
    run.begin_load();
    tokio::try_join!(
        writers::write(run, Kind::NodeLease),
        writers::write(run, Kind::Pod),
        writers::write(run, Kind::Event),
        monitor::sample(run),
        async {
            tokio::join!(compactions::compact_periodically(run), incidents::run_all(run));
            Ok(())
        },
    )?;
    eprintln!("checking the data");
    audit::check(run, watchers).await
}

/// Fills the store, and restarts the members with the flags of the load. That also frees the memory that only the fill has needed.
async fn prepare(run: &Rc<Run>) -> Result<(), BoxError> {
    let all = 0..run.members.count();
    for member in all.clone() {
        run.connect(member).await?;
    }
    let began = Instant::now();
    fill::write_objects(run).await?;
    run.results.borrow_mut().fill_secs = began.elapsed().as_secs_f64();
    eprintln!("filled in {:.1?}", began.elapsed());
    quiet_disk::wait_for_purge(&run.members.log_dirs()).await?;
    for member in all.clone() {
        run.connections.expect_kill(member);
    }
    for member in all.clone() {
        run.members.stop(member).await?;
    }
    all.clone().try_for_each(|member| run.members.spawn(member))?;
    for member in all {
        run.connect(member).await?;
    }
    quiet_disk::wait().await
}
