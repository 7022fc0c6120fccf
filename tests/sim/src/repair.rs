//! The repair of a member, in the steps of the server's `integrity-driver`. Time passes between any two of them, and the
//! power may fail within each.

use std::sync::Arc;
use std::time::Duration;

use integrity::repair::can_donate;
use mvcc::EntryId;
use node::Applier;
use node::boot::verdict;
use node::repair::{CatchUp, RepairError, StagedDb, Staging, reason_to_keep};
use proto::raftpb::Snapshot;
use wal::aside::Reason;

use crate::event_counts::EventKind;
use crate::faults::damage::{member_dir, spoil_file};
use crate::member::{Host, SEGMENT_BYTES, Task};
use crate::simulation::{MemberEvent, Simulation};

/// How long a member waits for its donor, and for its own log.
const PATIENCE: Duration = Duration::from_secs(3);

/// The repair of a running member.
pub struct Repair {
    /// Why the old database is kept.
    reason: Reason,
    /// The log has the entries after this one.
    index_min: u64,
    /// The index of the database as it was sent.
    sent_index: u64,
    gives_up_at: Duration,
    step: Step,
}

enum Step {
    AwaitsDonor,
    Receives(Box<Donation>),
    AwaitsLog(Box<StagedDb>),
    CatchesUp(Box<CatchUp>),
    /// The applier has paused after this entry.
    Paused(Box<CatchUp>, EntryId),
    Finished(Box<StagedDb>),
    /// The applier has the database, which ends at this index.
    Installs(u64),
}

struct Donation {
    snapshot: Snapshot,
    database: Vec<u8>,
}

impl Donation {
    fn stage(self, host: &Host) -> Result<StagedDb, RepairError> {
        let mut staging = Staging::begin(Arc::new(host.disk.clone()), &member_dir())?;
        staging.write(&self.database)?;
        staging.finish(self.snapshot, crc32c::crc32c(&self.database))
    }
}

impl Host {
    pub fn is_repairing(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.repair.is_some())
    }
}

impl Simulation {
    pub fn begin_repair(&mut self, member: usize, donor: usize) {
        let facts = self.integrity_facts(member);
        let host = &mut self.hosts[member];
        if let (Some(facts), Some(running)) = (facts, &mut host.running) {
            let Ok(reason) = reason_to_keep(&host.disk, &member_dir(), integrity::may_differ(&facts)) else { return };
            let index_min = running.booted.applier.hold_snapshot_files(true);
            let gives_up_at = self.schedule.now() + PATIENCE;
            running.repair = Some(Repair { reason, index_min, sent_index: 0, gives_up_at, step: Step::AwaitsDonor });
            self.schedule_repair_step(member);
        }
        if let Some(running) = &mut self.hosts[donor].running {
            running.tasks.push_back(Task::Donate(member));
            self.step(donor);
        }
    }

    pub fn transfer_for_repair(&mut self, donor: usize, to: usize, snapshot: &Snapshot, source: &mvcc::SnapshotSource) {
        let mut chunks = source.stream();
        let parts = std::iter::from_fn(|| chunks.next_chunk().transpose()).collect::<Result<Vec<_>, _>>();
        // The donor may have met damage of its own.
        let is_fit = self.integrity_facts(donor).is_some_and(|facts| can_donate(&facts));
        let Some(parts) = parts.ok().filter(|_| is_fit && self.answers(donor, to)) else { return };
        let donation = Donation { snapshot: snapshot.clone(), database: parts.concat() };
        let sent_index = source.last().index;
        let host = &mut self.hosts[to];
        host.data.note_arrival();
        match &mut host.running {
            Some(running) => {
                let fits = |it: &&mut Repair| matches!(it.step, Step::AwaitsDonor) && sent_index >= it.index_min;
                if let Some(repair) = running.repair.as_mut().filter(fits) {
                    repair.sent_index = sent_index;
                    repair.step = Step::Receives(Box::new(donation));
                }
            }
            None if host.damage.keeps_from_starting && !host.disk.is_cut() => self.repair_offline(to, donation),
            None => {}
        }
    }

    fn repair_offline(&mut self, member: usize, donation: Donation) {
        self.plan_cut(member, 300, 120);
        let dir = member_dir();
        let disk = self.hosts[member].disk.clone();
        let unix_secs = self.hosts[member].member_time(self.schedule.now()).unix_millis / 1000;
        let installed = donation.stage(&self.hosts[member]).and_then(|staged| {
            self.spoil_staged(member, &staged);
            let reason = reason_to_keep(&disk, &dir, verdict::read(&disk, &dir).may_differ())?;
            staged.install_offline(wal::Options { segment_bytes: SEGMENT_BYTES }, reason, unix_secs)
        });
        match installed {
            Ok(_) => {
                self.note_repaired(member, EventKind::RepairedOffline);
                self.hosts[member].damage.keeps_from_starting = false;
            }
            Err(error) => self.check_repair_error(member, &error),
        }
        self.crash_for(member, disk.is_cut(), Duration::from_millis(10));
    }

    fn schedule_repair_step(&mut self, member: usize) {
        let millis_max = if self.rng.permille(150) { 1500 } else { 120 };
        let delay = Duration::from_millis(self.rng.between(1, millis_max));
        self.schedule_member_event(member, delay, MemberEvent::Repair);
    }

    pub fn continue_repair(&mut self, member: usize) {
        if self.take_repair_result(member) {
            return;
        }
        let Some(repair) = self.hosts[member].running.as_mut().and_then(|running| running.repair.as_mut()) else {
            return;
        };
        let step = std::mem::replace(&mut repair.step, Step::AwaitsDonor);
        if let Step::AwaitsLog(staged) | Step::Finished(staged) = &step {
            self.spoil_staged(member, staged);
        }
        if !matches!(step, Step::AwaitsDonor) {
            self.plan_cut(member, 40, 50);
        }
        match self.next_repair_step(member, step) {
            Ok(Some(next)) => {
                if let Some(repair) = self.hosts[member].running.as_mut().and_then(|it| it.repair.as_mut()) {
                    repair.step = next;
                }
                self.schedule_repair_step(member);
            }
            Ok(None) => self.abandon_repair(member),
            Err(error) => {
                self.check_repair_error(member, &error);
                self.abandon_repair(member);
            }
        }
    }

    /// `None` if the member has waited for too long.
    fn next_repair_step(&mut self, member: usize, step: Step) -> Result<Option<Step>, RepairError> {
        let now = self.schedule.now();
        let step = match step {
            Step::Receives(donation) => Step::AwaitsLog(Box::new(donation.stage(&self.hosts[member])?)),
            other => other,
        };
        let Some(running) = &mut self.hosts[member].running else { return Ok(None) };
        let Some(repair) = &running.repair else { return Ok(None) };
        let status = running.booted.node.status();
        let applier = &mut running.booted.applier;
        let has_reached = |index: u64| status.committed >= index && (status.applied >= index || applier.is_stalled());
        Ok(Some(match step {
            Step::AwaitsLog(staged) if has_reached(staged.index()) => {
                Step::CatchesUp(Box::new(staged.catch_up(applier.state_options())?))
            }
            Step::AwaitsDonor | Step::AwaitsLog(_) if now > repair.gives_up_at => return Ok(None),
            Step::CatchesUp(mut catch_up) if self.rng.permille(400) => {
                catch_up.advance(running.booted.reader.view().applied_entry())?;
                Step::CatchesUp(catch_up)
            }
            Step::CatchesUp(catch_up) => Step::Paused(catch_up, applier.pause_for_repair()),
            Step::Paused(mut catch_up, target) => {
                catch_up.advance(target)?;
                Step::Finished(Box::new(catch_up.finish()?))
            }
            Step::Finished(staged) => {
                let index = staged.index();
                applier.repair_with(*staged, repair.reason);
                running.tasks.push_back(Task::Wake);
                Step::Installs(index)
            }
            Step::AwaitsDonor | Step::Receives(_) | Step::AwaitsLog(_) | Step::Installs(_) => step,
        }))
    }

    /// Returns whether a repair has ended.
    pub fn take_repair_result(&mut self, member: usize) -> bool {
        let Some(running) = &mut self.hosts[member].running else { return false };
        let Some(Repair { step: Step::Installs(index), sent_index, .. }) = running.repair else { return false };
        let Some(result) = running.booted.applier.take_repair_result() else { return false };
        if let Err(error) = result {
            self.check_repair_error(member, &error);
            self.abandon_repair(member);
            return true;
        }
        // The entries that have waited are applied at once, so only the node still knows where the applier had stopped.
        let has_replayed = running.booted.node.status().applied < sent_index;
        self.statistics.counts.add(EventKind::RepairReplayed, u64::from(has_replayed));
        self.statistics.counts.add(EventKind::RepairCaughtUp, u64::from(index > sent_index));
        let is_verified = running.booted.applier.state().store().is_verified();
        let host = &self.hosts[member];
        let has_fault = host.disk_may_fail() || host.damage.is_in_staged_database;
        assert!(is_verified || has_fault, "{} is unverified after its repair", host.name);
        self.end_repair(member, |_| {});
        self.note_repaired(member, EventKind::Repaired);
        true
    }

    fn abandon_repair(&mut self, member: usize) {
        self.statistics.counts.one(EventKind::RepairAbandoned);
        self.hosts[member].damage.is_in_staged_database = false;
        self.end_repair(member, Applier::abandon_repair);
    }

    fn end_repair(&mut self, member: usize, last_call: fn(&mut Applier)) {
        let Some(running) = &mut self.hosts[member].running else { return };
        running.repair = None;
        running.booted.applier.hold_snapshot_files(false);
        last_call(&mut running.booted.applier);
        running.tasks.push_back(Task::Wake);
    }

    fn note_repaired(&mut self, member: usize, kind: EventKind) {
        let damage = &mut self.hosts[member].damage;
        damage.has_any = std::mem::take(&mut damage.is_in_staged_database);
        self.statistics.counts.one(kind);
    }

    /// Only injected faults, another history of the log and another release may make a repair fail.
    fn check_repair_error(&self, member: usize, error: &RepairError) {
        let host = &self.hosts[member];
        let is_expected = matches!(
            error,
            RepairError::NotContinued
                | RepairError::State(state::Error::ClusterTooNew { .. } | state::Error::StorageTooNew { .. })
        );
        let has_fault = host.disk_may_fail() || host.damage.is_in_staged_database;
        assert!(is_expected || has_fault, "the repair of {} has failed: {error}", host.name);
    }

    /// Sometimes cuts the power within so many operations of the disk.
    fn plan_cut(&mut self, member: usize, permille: u64, operations: u64) {
        if !self.faults_over && !self.hosts[member].damage.is_in_staged_database && self.rng.permille(permille) {
            self.hosts[member].disk.cut_after(self.rng.below(operations));
        }
    }

    /// Sometimes damages the new database too.
    fn spoil_staged(&mut self, member: usize, staged: &StagedDb) {
        let host = &mut self.hosts[member];
        let is_spared = self.faults_over || host.disk.is_cut() || host.damage.is_in_staged_database;
        if !is_spared && host.damage.has_any && self.rng.permille(100) {
            // A cut between the database and its checksums would hide the damage, like two faults at once.
            host.disk.cut_after(u64::MAX / 2);
            host.damage.is_in_staged_database = spoil_file(&host.disk, None, &staged.path(), self.rng.next());
        }
    }
}
