//! The committer: commits the backend and hashes passwords for the applier, which never waits for either.

use super::applier::ApplierItem;
use crate::monitor::gauges::Gauges;
use mvcc::CommitPhase;
use node::loops::Job;
use runtime::combiner::Combiner;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};
use telemetry::metrics::Metrics;

/// Runs the applier's blocking jobs one by one and returns the results to it.
pub fn run(jobs: Receiver<Job>, applier: Arc<Combiner<ApplierItem>>, metrics: Arc<Metrics>, gauges: Arc<Gauges>) {
    while let Ok(job) = jobs.recv() {
        let (mut parts, is_commit) = (CommitTimes::begin(), matches!(&job, Job::Commit(job) if job.is_commit()));
        gauges.set_committing(is_commit);
        let answer = job.run(&mut |phase| parts.enter(phase));
        gauges.set_committing(false);
        let answer = answer.unwrap_or_else(|failure| runtime::fatal_on_disk("failed to commit the backend", &failure));
        if is_commit {
            parts.observe(&metrics);
        }
        // The applier ends only with the process.
        if applier.push(answer.into()).is_ok() {
            applier.wake();
        }
    }
}

/// Measures the parts of a commit.
struct CommitTimes {
    began: Instant,
    /// The current part and its start.
    current: (CommitPhase, Instant),
    rebalance: Duration,
    spill: Duration,
    write: Duration,
}

impl CommitTimes {
    fn begin() -> CommitTimes {
        let (began, none) = (Instant::now(), Duration::ZERO);
        CommitTimes { began, current: (CommitPhase::Done, began), rebalance: none, spill: none, write: none }
    }

    fn enter(&mut self, phase: CommitPhase) {
        let now = Instant::now();
        let (before, since) = std::mem::replace(&mut self.current, (phase, now));
        let took = now.duration_since(since);
        match before {
            CommitPhase::Rebalance => self.rebalance += took,
            CommitPhase::Spill => self.spill += took,
            CommitPhase::Write => self.write += took,
            CommitPhase::Done => {}
        }
    }

    fn observe(&self, metrics: &Metrics) {
        metrics.backend_commit.observe(self.began.elapsed());
        metrics.commit_rebalance.observe(self.rebalance);
        metrics.commit_spill.observe(self.spill);
        metrics.commit_write.observe(self.write);
    }
}
