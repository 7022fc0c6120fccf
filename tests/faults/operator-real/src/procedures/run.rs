//! One run of a sequence on one server, and its comparison with the run of etcd.

use std::collections::BTreeMap;
use std::time::Instant;

use operator::Machines;
use operator::procedures::{Exception, History, Step};

use super::cluster::{CALL_TIMEOUT, Cluster};
use super::service::{Keys, put};
use super::{Problem, check};
use crate::BoxError;
use crate::isolated::Counts;

/// A working cluster after a `Write`.
pub struct Checkpoint {
    keys: Keys,
    /// Whether a write that was acknowledged since the checkpoint before, or was part of that one, is missing.
    has_lost_writes: bool,
    /// Whether a member that served reads has neither answered nor applied a write.
    has_dropped_writes: bool,
}

#[derive(Default)]
pub struct Outcome {
    /// By the position of their step.
    pub checkpoints: BTreeMap<usize, Checkpoint>,
    /// The check and the detail.
    pub failure: Option<(&'static str, String)>,
    pub steps_begun: usize,
    pub counts: Counts,
    pub trace: Vec<String>,
}

struct Run<'a> {
    cluster: Cluster<'a>,
    history: History,
    oracle: Option<&'a Outcome>,
    /// The keys of the last checkpoint, and those that were acknowledged since.
    acknowledged: Keys,
    /// The writes of `TryWrite` that were not acknowledged.
    refused: Keys,
    /// The writes that were only in the pages that a torn copy lacks.
    destroyed: Keys,
    outcome: Outcome,
}

/// Stops at the first failure. `oracle` is the outcome of etcd, which has passed all of these steps.
pub fn run<'a>(cluster: Cluster<'a>, steps: &[Step], oracle: Option<&'a Outcome>) -> Result<Outcome, BoxError> {
    let history = History::new(&cluster.hosts.keys().copied().collect());
    let mut run = Run {
        cluster,
        history,
        oracle,
        acknowledged: Keys::new(),
        refused: Keys::new(),
        destroyed: Keys::new(),
        outcome: Outcome::default(),
    };
    match run.perform_all(steps) {
        Ok(()) => {}
        Err(Problem::Broken(check, detail)) => {
            run.outcome.trace.push(format!("it does not hold that {check}: {detail}"));
            run.outcome.failure = Some((check, detail));
        }
        Err(Problem::Test(error)) => return Err(error),
    }
    run.cluster.dismantle()?;
    Ok(run.outcome)
}

impl Run<'_> {
    fn perform_all(&mut self, steps: &[Step]) -> Result<(), Problem> {
        let began = Instant::now();
        self.outcome.steps_begun = steps.iter().take_while(|step| !matches!(step, Step::Write(_))).count();
        self.cluster.found(steps)?;
        self.cluster.enable_auth_at_etcd()?;
        self.cluster.write_obsolete_value()?;
        for (now, step) in steps.iter().enumerate() {
            self.outcome.steps_begun = now + 1;
            self.outcome.trace.push(format!("{:7.2?} {:?}: {step}", began.elapsed(), self.cluster.program));
            self.note(now, step);
            let had_effect = match step {
                Step::Write(count) => self.write(now, (*count).into()).map(|()| true)?,
                Step::TryWrite => self.try_write(now),
                Step::Flush => self.cluster.flush(),
                _ => self.cluster.perform(step)?,
            };
            if had_effect {
                self.count(format!("step: {}", step.kind()));
            }
        }
        Ok(())
    }

    fn note(&mut self, now: usize, step: &Step) {
        let started = match step {
            Step::Start(machines, _) => machines - &self.cluster.running(),
            Step::Rejoin(machine) => [*machine].into(),
            _ => Machines::new(),
        };
        for (machine, host) in self.cluster.hosts.iter_mut().filter(|(machine, _)| started.contains(machine)) {
            (host.exceptions, host.was_unchecked) = (self.history.exceptions(*machine), false);
        }
        self.history.note(now, step);
    }

    fn count(&mut self, event: String) {
        *self.outcome.counts.entry(event).or_default() += 1;
    }

    fn try_write(&mut self, now: usize) -> bool {
        for machine in self.cluster.running() {
            let key = (now, machine.into());
            if put(&self.cluster.configuration.connect(self.cluster.address(machine), CALL_TIMEOUT), key) {
                self.acknowledged.insert(key);
                continue;
            }
            self.refused.insert(key);
            if self.history.exceptions(machine).contains(&Exception::MovedAway) {
                self.cluster.exceptions_met.insert(Exception::MovedAway);
            }
        }
        true
    }

    fn write(&mut self, now: usize, count: usize) -> Result<(), Problem> {
        let (written, dropped) = self.cluster.write(now, count)?;
        let keys = self.cluster.agreed_keys()?;
        if let Some(key) = written.difference(&keys).next() {
            return Err(Problem::Broken(check::DATA, format!("{key:?} was just acknowledged, and is missing")));
        }
        if let Some(expected) = self.oracle.map(|oracle| &oracle.checkpoints[&now]) {
            self.compare(&keys, expected)?;
            self.count_exceptions(expected);
        }
        self.cluster.settle_leader();
        self.cluster.hosts.values_mut().for_each(|host| host.exceptions.clear());
        let has_lost_writes = !self.acknowledged.is_subset(&keys);
        self.acknowledged = keys.clone();
        self.outcome.checkpoints.insert(now, Checkpoint { keys, has_lost_writes, has_dropped_writes: dropped > 0 });
        Ok(())
    }

    fn compare(&mut self, keys: &Keys, expected: &Checkpoint) -> Result<(), Problem> {
        if std::mem::take(&mut self.cluster.has_salvaged_torn_copy) {
            self.destroyed.extend(expected.keys.difference(keys));
            self.count("torn copies that had to be salvaged".to_owned());
        }
        let is_excused =
            |key: &&_| self.refused.contains(key) || self.destroyed.contains(key) || self.history.may_lack(key.0);
        let missing: Vec<_> = expected.keys.difference(keys).filter(|key| !is_excused(key)).collect();
        if !missing.is_empty() {
            return Err(Problem::Broken(check::DATA, format!("only etcd has the writes (step, number) {missing:?}")));
        }
        let is_undone = |key: &&_| self.acknowledged_by_both(key) && self.history.is_undone(key.0);
        let revived: Vec<_> = keys.difference(&expected.keys).filter(is_undone).collect();
        if !revived.is_empty() {
            return Err(Problem::Broken(check::DATA, format!("the restore has not undone the writes {revived:?}")));
        }
        let verdict = match (keys.is_superset(&expected.keys), keys.is_subset(&expected.keys)) {
            (true, true) => "the same as etcd's",
            (true, false) => "newer than etcd's",
            (false, _) => "without unflushed or refused writes",
        };
        self.count(format!("data: {verdict}"));
        Ok(())
    }

    /// Whether etcd has had the key at some checkpoint.
    fn acknowledged_by_both(&self, key: &(usize, usize)) -> bool {
        self.oracle.is_some_and(|oracle| oracle.checkpoints.values().any(|checkpoint| checkpoint.keys.contains(key)))
    }

    /// An exception is only justified by what etcd does in its place, so that is counted too.
    fn count_exceptions(&mut self, etcd: &Checkpoint) {
        let harm = match (etcd.has_lost_writes, etcd.has_dropped_writes) {
            (true, true) => "lacks acknowledged writes, and drops new ones",
            (true, false) => "lacks acknowledged writes",
            (false, true) => "drops new writes",
            (false, false) => "loses nothing",
        };
        for exception in std::mem::take(&mut self.cluster.exceptions_met) {
            self.outcome.trace.push(format!("exception: {}; etcd {harm}", exception.name()));
            self.count(format!("exception: {}", exception.name()));
            self.count(format!("exception: {}, where etcd {harm}", exception.name()));
        }
    }
}
