//! One phase of `cluster-faults`: starts a cluster with clients and watchers, injects faults one after the other, and
//! then checks the history.

use super::isolated::{ClusterOptions, IsolatedCluster};
use crate::BoxError;
use crate::cluster::faults::{self, Fault};
use crate::cluster::load::{self, Shared, Tasks, watcher};
use crate::cluster::{RECOVERY, connected, keep_logs, member};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use std::time::{Duration, Instant};
use testkit::TempDir;

const CLIENTS: usize = 8;
/// The mean pause of a client between two operations.
const PACE: Duration = Duration::from_millis(18);
/// The timeout of a client's call.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// The number of revisions that compactions keep.
const KEPT_REVISIONS: i64 = 300;
const LEASE_SECS: i64 = 60;
/// How long clients may take to end their last call.
const END: Duration = Duration::from_secs(70);

/// The options of a phase.
#[derive(Clone, Debug)]
pub struct Phase {
    pub name: &'static str,
    pub form: ClusterOptions,
    pub faults: Vec<Fault>,
    /// How often each fault is injected.
    pub rounds: usize,
    /// The duration of each fault, in milliseconds. One that silences the leader lasts at least until an election.
    pub holds: std::ops::Range<u64>,
    pub asks_progress: bool,
}

/// Runs a phase. Returns the number of violations.
pub async fn run(phase: &Phase) -> Result<usize, BoxError> {
    let began = Instant::now();
    let scratch = TempDir::new(&format!("faults-{}", phase.name));
    println!("{}: {} members of {}", phase.name, phase.form.size, phase.form.program.binary.display());
    let mut cluster = IsolatedCluster::form(&phase.form, scratch.path()).await?;
    println!("    started in {:.1} s", began.elapsed().as_secs_f64());
    let shared = Shared::default();
    let mut tasks = start_load(&cluster, &shared, phase)?;
    let mut random = StdRng::seed_from_u64(phase.form.seed);
    let harmed = harm(&mut cluster, phase, &mut random, &shared).await;
    let settled = match harmed {
        Ok(faults) => settle(&cluster, &shared, &mut tasks).await.map(|()| faults),
        Err(failure) => Err(failure),
    };
    let mut history = shared.history();
    match settled {
        Ok(faults) => {
            history.judge();
            println!(
                "{}: {faults} faults, {} responses, {} calls without one, {} revisions, {} events received, {} turns of \
                 watchers, peak memory of members {:?} MiB",
                phase.name,
                history.answered,
                history.unanswered,
                history.revisions(),
                history.events,
                history.reconnects,
                Vec::from_iter(cluster.members.members().map(|m| member::memory_kib(m, "VmHWM:").unwrap_or(0) / 1024)),
            );
        }
        Err(failure) => history.violation(format!("{}: {failure}", phase.name)),
    }
    cluster.members.panics().into_iter().for_each(|panic| history.violation(panic));
    if history.violated > 0 {
        keep_logs(scratch.path());
    }
    println!("{}: {} violations, {:.0} s", phase.name, history.violated, began.elapsed().as_secs_f64());
    Ok(history.violated)
}

fn start_load(cluster: &IsolatedCluster, shared: &Shared, phase: &Phase) -> Result<Tasks, BoxError> {
    let mut tasks = Tasks::default();
    let members = || cluster.new_clients(TIMEOUT);
    for client in 0..CLIENTS {
        tasks.clients.spawn(load::client(members()?, shared.clone(), phase.form.seed * 1000 + client as u64, PACE));
    }
    let kind = |name: &str, prefix, stays_ms| watcher::WatchOptions {
        name: format!("watcher {name}"),
        prefix,
        stays_ms,
        asks_progress: phase.asks_progress,
    };
    let kinds = [kind("restless", None, 1_000), kind("steady", None, 15_000), kind("of registers", Some("r/"), 4_000)];
    for (number, kind) in kinds.into_iter().enumerate() {
        tasks.watchers.spawn(watcher::watch(members()?, shared.clone(), kind, phase.form.seed + number as u64));
    }
    tasks.clients.spawn(load::keeper(members()?, shared.clone(), LEASE_SECS));
    Ok(tasks)
}

/// Injects each fault once per round, in random order. Returns their number.
async fn harm(
    cluster: &mut IsolatedCluster,
    phase: &Phase,
    random: &mut StdRng,
    shared: &Shared,
) -> Result<usize, BoxError> {
    let mut queue = phase.faults.repeat(phase.rounds);
    queue.chunks_mut(phase.faults.len()).for_each(|round| round.shuffle(random));
    shared.served().await?;
    for &fault in &queue {
        let (term, snapshots) = (newest_term(cluster).await?, received_snapshots(cluster));
        let answered = shared.history().answered;
        let holds = Duration::from_millis(random.random_range(phase.holds.clone()));
        let began = Instant::now();
        let step = async {
            faults::inflict(cluster, fault, random, shared).await?;
            tokio::time::sleep(holds).await;
            if fault.silences_the_leader() {
                election_after(cluster, term).await?;
            }
            faults::heal(cluster).await
        };
        step.await.map_err(|failure| format!("{fault:?}: {failure}"))?;
        let healed = began.elapsed();
        shared.served().await.map_err(|failure| format!("after {fault:?}: {failure}"))?;
        let new_term = newest_term(cluster).await?;
        if fault.ends_the_leader() && new_term <= term {
            return Err(format!("{fault:?} caused no election: the term was {term} and is {new_term}").into());
        }
        if fault == Fault::FallBehind && received_snapshots(cluster) == snapshots {
            return Err("the member that fell behind received no snapshot".into());
        }
        compact(cluster, shared).await?;
        let revision =
            connected::same_hashes(&cluster.members).await.map_err(|failure| format!("after {fault:?}: {failure}"))?;
        println!(
            "    {:>4.0} s {fault:?}: recovered after {:.1} s, {} responses meanwhile, term {new_term}, hashes equal at revision {revision}",
            shared.started.elapsed().as_secs_f64(),
            healed.as_secs_f64(),
            shared.history().answered - answered,
        );
    }
    Ok(queue.len())
}

/// Waits until a member has a newer term.
async fn election_after(cluster: &IsolatedCluster, term: u64) -> Result<(), BoxError> {
    let deadline = Instant::now() + RECOVERY;
    // On a busy machine, no member may respond to a single request for its status.
    while !newest_term(cluster).await.is_ok_and(|newest| newest > term) {
        if Instant::now() > deadline {
            return Err(format!("no election after term {term}").into());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

async fn newest_term(cluster: &IsolatedCluster) -> Result<u64, BoxError> {
    let mut terms = Vec::new();
    for member in cluster.members.values() {
        terms.extend(member.status().await.map(|status| status.raft_term));
    }
    terms.into_iter().max().ok_or_else(|| "no member reports its term".into())
}

/// The number of snapshots that the members have received, according to their logs.
fn received_snapshots(cluster: &IsolatedCluster) -> usize {
    cluster.members.members().map(|member| member.log().matches("received and saved database snapshot").count()).sum()
}

/// Compacts old revisions, so that full disks get free space and hashes cover a new range.
async fn compact(cluster: &IsolatedCluster, shared: &Shared) -> Result<(), BoxError> {
    let revision = shared.history().highest() - KEPT_REVISIONS;
    if revision <= shared.compacted() {
        return Ok(());
    }
    shared.compacting(revision);
    match cluster.client(0).limited(Duration::from_secs(20)).compact(revision).await {
        Ok(_) => Ok(()),
        Err(status) => Err(format!("no compaction: {status}").into()),
    }
}

/// Stops the load and waits until the watchers have received all events.
async fn settle(cluster: &IsolatedCluster, shared: &Shared, tasks: &mut Tasks) -> Result<(), BoxError> {
    tasks.end(shared, END).await?;
    connected::same_hashes(&cluster.members).await?;
    // The members must have equal contents, which include all acknowledged writes.
    let mut contents = Vec::new();
    for member in 0..cluster.size() {
        let all = cluster.client(member).limited(Duration::from_secs(30)).all().await?;
        contents.push((all.header.map_or(0, |header| header.revision), all.kvs));
    }
    if contents.windows(2).any(|pair| pair[0] != pair[1]) {
        return Err("members have different keys".into());
    }
    let highest = shared.history().highest();
    match contents.first() {
        Some((revision, _)) if *revision >= highest => Ok(()),
        _ => {
            Err(format!("members are at revisions {:?}, clients saw {highest}", contents.first().map(|(at, _)| at))
                .into())
        }
    }
}
