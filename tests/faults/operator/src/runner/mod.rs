//! Runs a list of actions on a backend, and looks at the machines whenever time passes.

mod doctor;
mod ending;
mod perform;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::action::{Action, Machine, Signal};
use crate::backend::{Backend, Observation};
use crate::checks::{Checker, Failure};
use crate::events::Counts;
use crate::record::{Look, MachineRecord, Record};

/// The time between two looks.
const LOOK_INTERVAL: Duration = Duration::from_millis(400);
/// The service manager starts a server at most this often.
const RESTART_INTERVAL: Duration = Duration::from_secs(4);
/// The machines have settled if nothing changes for this long.
const QUIET: Duration = Duration::from_millis(1500);
/// The time that a server gets to become a member, before the operator takes it for waiting.
const START_MAX: Duration = Duration::from_secs(6);
const SETTLE_MAX: Duration = Duration::from_secs(12);
/// The first cluster gets more time, because a run without it tests little.
const FOUNDING_MAX: Duration = Duration::from_secs(40);
/// Longer than any check waits.
const DECISION_MAX: Duration = Duration::from_mins(1);
const OVERLOAD_MAX: Duration = Duration::from_mins(10);

pub struct Report {
    pub counts: Counts,
    pub failure: Option<Failure>,
    /// The actions and the changes that were seen, with their times.
    pub trace: Vec<String>,
    /// The number of actions that had begun when the run ended.
    pub actions_begun: usize,
}

/// Runs the actions, ends all faults, and waits for the cluster to recover. It stops at the first failure.
pub fn run(backend: &mut impl Backend, actions: &[Action]) -> Report {
    let mut runner = Runner {
        backend,
        record: Record::new(),
        checker: Checker::default(),
        trace: Vec::new(),
        summaries: BTreeMap::new(),
        changed_at: Duration::ZERO,
        membership_changed_at: Duration::ZERO,
        doctor_judged_at: Duration::ZERO,
    };
    let mut actions_begun = 0;
    let performed = actions.iter().try_for_each(|action| {
        actions_begun += 1;
        runner.perform(action)
    });
    let mut failure = performed.and_then(|()| runner.end()).err();
    let overloaded_for = runner.backend.overloaded_for();
    if let Some(failure) = failure.as_mut().filter(|_| overloaded_for > OVERLOAD_MAX) {
        let warning = format!("(the computer was overloaded for {overloaded_for:.0?}, which may be the cause) ");
        failure.detail.insert_str(0, &warning);
    }
    Report { counts: runner.record.counts, failure, trace: runner.trace, actions_begun }
}

struct Runner<'a> {
    backend: &'a mut dyn Backend,
    record: Record,
    checker: Checker,
    trace: Vec<String>,
    /// What the trace has last said of each machine.
    summaries: BTreeMap<Machine, String>,
    /// When the operator last did something, or a member last changed.
    changed_at: Duration,
    membership_changed_at: Duration,
    doctor_judged_at: Duration,
}

impl Runner<'_> {
    fn now(&self) -> Duration {
        self.backend.now()
    }

    fn note(&mut self, text: impl std::fmt::Display) {
        self.trace.push(format!("{:6.1} {text}", self.now().as_secs_f64()));
    }

    fn look(&mut self) -> Result<(), Failure> {
        let began_at = self.now();
        let observations = self.backend.observe();
        let client_events = self.backend.take_client_events();
        let working_time = self.working_time();
        let look = Look { began_at, ended_at: self.now(), working_time, observations, client_events };
        for (machine, observation) in &look.observations {
            self.note_change(*machine, observation);
        }
        for (event, count) in self.checker.check(&self.record, &look)? {
            *self.record.counts.entry(event).or_default() += count;
        }
        let memberships =
            |record: &Record| -> Vec<_> { record.clusters.values().map(|it| it.latest.members.clone()).collect() };
        let before = memberships(&self.record);
        self.record.update(look);
        if memberships(&self.record) != before {
            self.membership_changed_at = self.now();
        }
        Ok(())
    }

    fn note_change(&mut self, machine: Machine, observation: &Observation) {
        let summary = match observation {
            Observation::Waiting => "waits".to_owned(),
            Observation::Ended => "has ended".to_owned(),
            Observation::Crashed(cause) => format!("has crashed: {cause}"),
            Observation::Member(state) => format!(
                "is {:x} of {:x} {}, size {:?}{}{}",
                state.id,
                state.cluster,
                state.member_names(),
                state.size,
                if state.is_paused { ", paused" } else { "" },
                if state.is_ready { "" } else { ", not ready" },
            ),
        };
        if self.summaries.get(&machine) == Some(&summary) {
            return;
        }
        // A server that ends again and again is no progress.
        if matches!(observation, Observation::Member(_)) {
            self.changed_at = self.now();
        }
        self.note(format_args!("    machine {machine} {summary}"));
        self.summaries.insert(machine, summary);
    }

    /// Lets at most one interval pass, and looks.
    fn step(&mut self, duration: Duration) -> Result<(), Failure> {
        self.restart_ended_servers();
        self.backend.wait(duration.min(LOOK_INTERVAL));
        self.look()?;
        self.judge_doctor()
    }

    fn restart_ended_servers(&mut self) {
        let now = self.now();
        let is_due = |record: &MachineRecord| {
            let process = record.process.as_ref();
            process.is_some_and(|process| process.has_ended() && process.started_at + RESTART_INTERVAL <= now)
        };
        for machine in self.record.select(is_due) {
            self.signal(machine, Signal::Kill);
            self.start(machine);
        }
    }

    /// Returns whether the condition came true in time.
    fn wait_until(&mut self, limit: Duration, mut is_met: impl FnMut(&mut Self) -> bool) -> Result<bool, Failure> {
        let deadline = self.now() + limit;
        loop {
            self.step(deadline.saturating_sub(self.now()))?;
            if is_met(self) {
                return Ok(true);
            }
            if self.now() >= deadline {
                return Ok(false);
            }
        }
    }

    /// The time for deadlines whose expiry is a failure. It stands still during an overload, but not for ever.
    fn working_time(&self) -> Duration {
        self.now().saturating_sub(self.backend.overloaded_for().min(OVERLOAD_MAX))
    }

    /// Like `wait_until`, with a limit in working time.
    fn wait_patiently(&mut self, limit: Duration, mut is_met: impl FnMut(&mut Self) -> bool) -> Result<bool, Failure> {
        let deadline = self.working_time() + limit;
        while self.working_time() < deadline {
            if self.wait_until(LOOK_INTERVAL, &mut is_met)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn settle(&mut self) -> Result<(), Failure> {
        let limit = if self.record.clusters.is_empty() { FOUNDING_MAX } else { SETTLE_MAX };
        self.wait_until(limit, |runner| {
            let now = runner.now();
            let is_starting = |record: &MachineRecord| {
                let process = record.process.as_ref();
                process.is_some_and(|it| it.observation == Observation::Waiting && now < it.started_at + START_MAX)
            };
            let is_quiet = runner.changed_at + QUIET <= now && runner.record.select(is_starting).is_empty();
            is_quiet && !runner.record.select(MachineRecord::is_ready).is_empty()
        })?;
        self.await_checks()?;
        self.check_writes().map(drop)
    }

    /// Lets the checks decide their objections, which the next action might hide.
    fn await_checks(&mut self) -> Result<(), Failure> {
        if self.checker.has_objections() {
            self.wait_patiently(DECISION_MAX, |runner| !runner.checker.has_objections())?;
        }
        Ok(())
    }

    /// Reads the keys of each cluster that has a ready member. Returns whether all reads have succeeded.
    fn check_writes(&mut self) -> Result<bool, Failure> {
        let ready = self.record.machines.iter().filter(|(_, record)| record.is_ready());
        let readers: BTreeMap<u64, Machine> =
            ready.filter_map(|(machine, record)| Some((record.state()?.cluster, *machine))).collect();
        let mut are_all_read = true;
        for (cluster, machine) in readers {
            let Some(writes) = self.record.clusters.get(&cluster).map(|cluster| &cluster.writes) else { continue };
            let Some(present) = self.backend.read_keys(machine) else {
                are_all_read = false;
                continue;
            };
            let lost = writes.lost(&present);
            if !lost.is_empty() {
                let detail = format!("machine {machine} lacks {} keys, the first of them {}", lost.len(), lost[0]);
                return Err(Failure { check: "no acknowledged write is lost", detail });
            }
            self.record.count("writes checked");
        }
        Ok(are_all_read)
    }
}
