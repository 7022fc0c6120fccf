//! The end of a run. When the faults are over, the cluster returns to its size or says what the operator must do.
//!
//! A message alone could excuse anything. So the operator then tidies up, and a cluster that still has a majority
//! must become whole.

use std::time::Duration;

use super::Runner;
use crate::action::{Action, Command, DiskChange, Machine, Machines, Program, Signal};
use crate::backend::DEAD_AFTER;
use crate::checks::Failure;
use crate::record::{MachineRecord, Promise};

/// Generous, since only a run that fails waits this long.
const RECOVERY_MAX: Duration = Duration::from_mins(2);
/// After this time without a change, no automatic step is still to come.
const STUCK_AFTER: Duration = DEAD_AFTER.saturating_add(Duration::from_secs(4));
/// A cluster whose members change more often than this is not whole, even if it is so at some moments.
const CALM_AFTER: Duration = Duration::from_secs(5);
/// The time between two attempts of the operator to tidy up.
const ATTEMPT_MAX: Duration = Duration::from_secs(30);
const ATTEMPTS: usize = 5;

/// A message names a remedy if it has one of these: a command, or an instruction about flags or directories.
const REMEDIES: [&str; 11] = [
    "etcdctl ",
    "etcdutl ",
    "with --join",
    "correct --join",
    "check that",
    "needs an empty one",
    "directory away",
    "needs exactly",
    "a peer URL of its own",
    "another address leads to",
    "this member is not among them",
];

impl Runner<'_> {
    pub(super) fn end(&mut self) -> Result<(), Failure> {
        self.note("the faults end");
        self.perform(&Action::Partition(Machines::new()))?;
        for machine in self.running() {
            self.signal(machine, Signal::Thaw);
        }
        if self.await_recovery_or_remedy()? {
            self.record.count("whole by itself");
        } else {
            self.tidy_up()?;
        }
        self.await_checks()?;
        self.check_writes_at_last()
    }

    fn running(&self) -> Machines {
        self.record.select(|record| record.process.is_some())
    }

    /// Returns whether a cluster is whole.
    fn await_recovery_or_remedy(&mut self) -> Result<bool, Failure> {
        let mut is_whole = false;
        let is_decided = self.wait_patiently(RECOVERY_MAX, |runner| {
            let is_calm = runner.membership_changed_at + CALM_AFTER <= runner.now();
            is_whole = is_calm && runner.record.clusters.keys().any(|cluster| runner.is_whole(*cluster));
            let is_stuck = runner.changed_at + STUCK_AFTER <= runner.now();
            if runner.checker.has_objections() {
                return false;
            }
            is_whole || (is_stuck && runner.unavailable().is_none() && runner.is_explained())
        })?;
        if is_decided || is_whole {
            return Ok(is_whole);
        }
        if let Some(cluster) = self.unavailable() {
            let detail = format!("no member of the cluster {cluster:x} is ready.{}", self.all_messages());
            return Err(Failure { check: "a majority serves", detail });
        }
        if self.is_explained() {
            return Ok(false);
        }
        Err(Failure { check: "the cluster recovers or names a remedy", detail: self.all_messages() })
    }

    /// Whether the cluster has its size, and all its voters are ready.
    fn is_whole(&self, cluster: u64) -> bool {
        let record = &self.record.clusters[&cluster];
        let voters = record.latest.voters();
        let is_ready = |id: &u64| self.record.data_dir_of(cluster, *id).is_some_and(MachineRecord::is_ready);
        // Whether the stored size is the right one is a check of its own.
        let has_size = record.latest.size.is_none_or(|size| size == voters.len());
        has_size && voters.iter().all(is_ready)
    }

    /// A cluster that should serve but doesn't: a majority runs, and no other cluster has more of the addresses. A
    /// cluster of one gives way to any other.
    fn unavailable(&self) -> Option<u64> {
        let record = &self.record;
        let serves = |cluster: &u64| !record.select(|it| it.has_data_of(*cluster) && it.is_ready()).is_empty();
        let should_serve = |cluster: &u64| {
            let own = record.select(|it| it.is_listed() && it.has_data_of(*cluster) && it.state().is_some()).len();
            let mut others = record.clusters.keys().filter(|other| *other != cluster);
            // A cluster that was outnumbered stays unready in a tie, so that only the other one serves.
            let is_outnumbered = others.any(|other| {
                let foreign = record.listed_members_at_most(*other);
                let is_alone = record.clusters[cluster].latest.voters().len() == 1;
                foreign > own || (foreign > 0 && is_alone) || (foreign == own && own > 0 && serves(other))
            });
            record.has_majority(*cluster, |home| home.process.is_some()) && !is_outnumbered
        };
        let unavailable = record.clusters.keys().copied().filter(should_serve).find(|cluster| !serves(cluster));
        unavailable.filter(|_| record.promises(Promise::OneHistory))
    }

    /// Whether a machine names a remedy. Only the current release has promised one.
    fn is_explained(&mut self) -> bool {
        if self.record.select(|record| record.runs(Program::Current)).is_empty() {
            return true;
        }
        for machine in self.running() {
            let messages = self.backend.messages(machine);
            if let Some(line) = messages.lines().find(|line| REMEDIES.iter().any(|remedy| line.contains(remedy))) {
                self.note(format_args!("    machine {machine} says: {line}"));
                self.record.count("remedy named");
                return true;
            }
        }
        false
    }

    fn all_messages(&mut self) -> String {
        let machines = self.running();
        machines
            .iter()
            .map(|machine| format!("\nMachine {machine} says:\n{}", self.backend.messages(*machine)))
            .collect()
    }

    fn tidy_up(&mut self) -> Result<(), Failure> {
        if !self.record.promises(Promise::OneHistory) {
            return Ok(());
        }
        self.note("the operator tidies up");
        let twins: Vec<Machine> =
            self.record.machines.iter().filter(|(own, it)| it.host != **own).map(|(own, _)| *own).collect();
        for twin in twins {
            self.perform(&Action::Disk(DiskChange::Wipe(twin)))?;
            self.perform(&Action::Rename(twin, twin))?;
        }
        let recoverable =
            self.record.clusters.keys().copied().find(|cluster| self.record.has_majority(*cluster, |_| true));
        let Some(cluster) = recoverable else {
            self.record.count("majority lost");
            return Ok(());
        };
        for _ in 0..ATTEMPTS {
            self.repair(cluster)?;
            if self.wait_patiently(ATTEMPT_MAX, |runner| runner.is_whole(cluster))? {
                self.record.count("whole after tidying up");
                return Ok(());
            }
        }
        Err(Failure { check: "the cluster recovers once the operator has tidied up", detail: self.all_messages() })
    }

    /// Starts all members, empties the machines that have no member of the cluster, and says again what is wanted.
    fn repair(&mut self, cluster: u64) -> Result<(), Failure> {
        let members = self.record.clusters[&cluster].latest.members.clone();
        let homes: Machines = members
            .iter()
            .filter(|(id, _)| self.record.data_dir_of(cluster, **id).is_some())
            .map(|(_, it)| it.host)
            .collect();
        let mut wanted = self.running();
        wanted.extend(members.values().map(|member| member.host));
        self.perform(&Action::Dns(homes.clone()))?;
        for machine in &homes {
            self.perform(&Action::Start(*machine))?;
        }
        for machine in &wanted - &homes {
            // A server that has joined since the last look would lose its disk, perhaps as a voter.
            self.signal(machine, Signal::Kill);
        }
        self.perform(&Action::Settle)?;
        for machine in &wanted - &homes {
            let latest = &self.record.clusters[&cluster].latest;
            let has_joined = latest.members.iter().any(|(id, it)| it.host == machine && !members.contains_key(id));
            if !has_joined {
                self.perform(&Action::Disk(DiskChange::Wipe(machine)))?;
            }
            self.perform(&Action::Start(machine))?;
        }
        let size = self.record.clusters[&cluster].sizes.values().last().map_or(1, |size| wanted.len().min(*size));
        self.perform(&Action::Command(Command::Resume))?;
        self.perform(&Action::Command(Command::SetSize(size)))
    }

    fn check_writes_at_last(&mut self) -> Result<(), Failure> {
        let deadline = self.working_time() + RECOVERY_MAX;
        while !self.check_writes()? {
            if self.working_time() > deadline {
                return Err(Failure { check: "a ready member serves reads", detail: self.all_messages() });
            }
            self.step(RECOVERY_MAX)?;
        }
        Ok(())
    }
}
