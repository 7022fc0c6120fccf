//! Runs the steps of `node::repair_steps`, like the server's `integrity-driver`. Time passes between them, and the power may
//! fail within each.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use integrity::repair::can_donate;
use node::loops::ApplierMessage;
use node::repair::{RepairError, StagedDb, Staging, reason_to_keep_offline};
use node::repair_steps::{self, Step};
use proto::raftpb::Snapshot;

use crate::event_counts::EventKind;
use crate::faults::damage::{member_dir, spoil_file, spoil_newest_meta_page};
use crate::member::{Host, SEGMENT_BYTES};
use crate::simulation::{MemberEvent, Simulation};

/// How long a member waits for its donor, and for its own log.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(3);
/// Far fewer than in the server, since only a few entries are applied during a simulated repair.
const PAUSED_ENTRIES_MAX: u64 = 2;

/// The repair of a running member.
pub struct Repair {
    /// `None` while a step runs.
    step: Option<Step>,
    /// The donor's database, from its arrival until it is staged.
    donation: Option<Donation>,
    /// The index of the database as it was sent.
    sent_index: u64,
    /// Whether the member knew of a difference when the repair began.
    may_differ: bool,
    gives_up_at: Duration,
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

    fn repair_mut(&mut self) -> Option<&mut Repair> {
        self.running.as_mut()?.repair.as_mut()
    }

    fn run_repair_step(&mut self, step: Step) -> Result<Step, RepairError> {
        let donation = self.repair_mut().and_then(|repair| repair.donation.take());
        let staged = donation.map(|donation| donation.stage(self)).transpose()?;
        let Some(running) = &mut self.running else { return Ok(step) };
        let applier = &mut running.booted.applier;
        Ok(match step {
            Step::OnApplier(step) => step.run(applier),
            Step::Fetch(step) => match staged {
                Some(staged) => step.finish(staged),
                None => Step::Fetch(step),
            },
            Step::AwaitLog(step) => step.poll(&running.booted.node.status(), applier.is_stalled()),
            Step::OnDisk(step) => step.run(running.booted.reader.view().applied_entry())?,
            Step::Install(step) => {
                // The applier would refuse or delay such a database, so a wrong order would only make repairs fail.
                let index = step.staged().index();
                let (applied, committed) = (applier.state().applied().index, running.booted.node.status().committed);
                assert!(index >= applied, "the new database of {} ends at {index}, before {applied}", self.name);
                assert!(index <= committed, "the new database of {} has uncommitted entry {index}", self.name);
                running.queues.resume_applier();
                step.run(applier)
            }
            Step::AwaitResult(step) => step.poll(applier)?,
            Step::Done { .. } => step,
        })
    }

    /// A database that differs may be the only right copy, so only an operator may delete it.
    fn check_lasting_copy(&self, path: Option<&Path>) {
        let copy = member_dir().kept(&self.disk).into_iter().find(|kept| Some(kept.path.as_path()) == path);
        let is_lasting = copy.is_some_and(|kept| !kept.reason.is_precaution());
        assert!(is_lasting || self.disk_may_fail(), "the repair of {} has left no lasting copy", self.name);
    }
}

impl Simulation {
    pub fn begin_repair(&mut self, member: usize, donor: usize) {
        let facts = self.integrity_facts(member);
        let host = &mut self.hosts[member];
        if let (Some(facts), Some(running)) = (facts, &mut host.running) {
            let Ok(step) = repair_steps::begin(&host.disk, &member_dir(), &facts, PAUSED_ENTRIES_MAX) else { return };
            let gives_up_at = self.schedule.now() + REPAIR_TIMEOUT;
            let may_differ = integrity::may_differ(&facts);
            running.repair = Some(Repair { step: Some(step), donation: None, sent_index: 0, may_differ, gives_up_at });
            // The first step runs before the donor is asked.
            self.continue_repair(member);
        }
        if let Some(running) = &mut self.hosts[donor].running {
            running.queues.tell_applier(ApplierMessage::Donate(member as u64));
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
                let fits = |it: &&mut Repair| {
                    it.donation.is_none()
                        && matches!(&it.step, Some(Step::Fetch(step)) if sent_index >= step.index_min())
                };
                if let Some(repair) = running.repair.as_mut().filter(fits) {
                    repair.sent_index = sent_index;
                    repair.donation = Some(donation);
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
        let installed = reason_to_keep_offline(&disk, &dir, false).and_then(|reason| {
            let staged = donation.stage(&self.hosts[member])?;
            self.spoil_staged(member, &staged);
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
        let Some(step) = self.hosts[member].repair_mut().and_then(|repair| repair.step.take()) else { return };
        match &step {
            Step::AwaitLog(_) if self.options.loses_staged_commits => {}
            Step::AwaitLog(step) => self.spoil_staged(member, step.staged()),
            Step::Install(step) if self.options.loses_staged_commits => self.lose_staged_commit(member, step.staged()),
            Step::Install(step) => self.spoil_staged(member, step.staged()),
            Step::OnApplier(_) | Step::Fetch(_) | Step::OnDisk(_) | Step::AwaitResult(_) | Step::Done { .. } => {}
        }
        let has_donation = self.hosts[member].repair_mut().is_some_and(|repair| repair.donation.is_some());
        if has_donation || !matches!(step, Step::OnApplier(_) | Step::Fetch(_)) {
            self.plan_cut(member, 40, 50);
        }
        if !self.run_repair_step(member, step) {
            self.schedule_repair_step(member);
        }
    }

    /// Returns whether a repair has ended.
    pub fn take_repair_result(&mut self, member: usize) -> bool {
        let awaits_result = |step: &mut Step| matches!(step, Step::AwaitResult(_));
        let step = self.hosts[member].repair_mut().and_then(|repair| repair.step.take_if(awaits_result));
        step.is_some_and(|step| self.run_repair_step(member, step))
    }

    /// Returns whether the repair has ended.
    fn run_repair_step(&mut self, member: usize, step: Step) -> bool {
        let now = self.schedule.now();
        let host = &mut self.hosts[member];
        let next = host.run_repair_step(step);
        let Some(repair) = host.repair_mut() else { return true };
        match next {
            Ok(Step::Done { index, kept }) => {
                let sent_index = repair.sent_index;
                if repair.may_differ {
                    host.check_lasting_copy(kept.as_deref());
                }
                self.finish_repair(member, index, sent_index);
            }
            Ok(Step::Fetch(_) | Step::AwaitLog(_)) if now > repair.gives_up_at => self.abandon_repair(member),
            Ok(next) => {
                repair.step = Some(next);
                return false;
            }
            Err(error) => {
                self.check_repair_error(member, &error);
                self.abandon_repair(member);
            }
        }
        true
    }

    fn finish_repair(&mut self, member: usize, index: u64, sent_index: u64) {
        let Some(running) = &self.hosts[member].running else { return };
        // The entries that have waited are applied at once, so only the node still knows where the applier had stopped.
        let has_replayed = running.booted.node.status().applied < sent_index;
        self.statistics.counts.add(EventKind::RepairReplayed, u64::from(has_replayed));
        self.statistics.counts.add(EventKind::RepairCaughtUp, u64::from(index > sent_index));
        let is_verified = running.booted.applier.state().store().is_verified();
        let host = &self.hosts[member];
        let has_fault = host.disk_may_fail() || host.damage.is_in_staged_database;
        assert!(is_verified || has_fault, "{} is unverified after its repair", host.name);
        // Only the commit of a catch-up has entries.
        let lacks_entries =
            self.options.loses_staged_commits && host.damage.is_in_staged_database && index > sent_index;
        assert!(!lacks_entries, "{} has installed a database without its last commit", host.name);
        self.end_repair(member, false);
        self.note_repaired(member, EventKind::Repaired);
    }

    fn abandon_repair(&mut self, member: usize) {
        self.statistics.counts.one(EventKind::RepairAbandoned);
        self.hosts[member].damage.is_in_staged_database = false;
        self.end_repair(member, true);
    }

    fn end_repair(&mut self, member: usize, has_failed: bool) {
        let Some(running) = &mut self.hosts[member].running else { return };
        running.repair = None;
        running.comparisons.forget_replaced_data();
        repair_steps::end(&mut running.booted.applier, has_failed);
        running.queues.resume_applier();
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

    /// Sometimes cuts the power within this many operations of the disk.
    fn plan_cut(&mut self, member: usize, permille: u64, operations: u64) {
        if !self.faults_over && !self.hosts[member].damage.is_in_staged_database && self.rng.permille(permille) {
            self.hosts[member].disk.cut_after(self.rng.below(operations));
        }
    }

    fn lose_staged_commit(&mut self, member: usize, staged: &StagedDb) {
        let host = &mut self.hosts[member];
        if !self.faults_over && !host.disk.is_cut() && !host.damage.is_in_staged_database {
            host.disk.cut_after(u64::MAX / 2);
            host.damage.is_in_staged_database = spoil_newest_meta_page(&host.disk, &staged.path());
        }
    }

    /// Sometimes damages the new database too.
    fn spoil_staged(&mut self, member: usize, staged: &StagedDb) {
        let host = &mut self.hosts[member];
        let is_spared = self.faults_over || host.disk.is_cut() || host.damage.is_in_staged_database;
        if !is_spared && host.damage.has_any && self.rng.permille(100) {
            // A cut between the database and its checksums would hide the damage, like two faults at once.
            host.disk.cut_after(u64::MAX / 2);
            host.damage.is_in_staged_database = spoil_file(&host.disk, None, &staged.path(), self.rng.next_u64());
        }
    }
}
