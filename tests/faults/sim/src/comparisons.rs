//! The rounds of the server's `integrity-driver`: scrubs, comparisons, the stored verdict and the gate for snapshots. All
//! decisions are those of `integrity` and `node`; only the surveys take no time here.
//!
//! They run with all faults. Any damage or difference that they find and that was not injected is a false alarm.

use std::sync::Arc;
use std::time::Duration;

use disk::MemDisk;
use integrity::repair::{Situation, can_donate};
use integrity::{Admission, Senders};
use node::Event;
use node::verdict::{self, Keeper};
use proto::etcdserverpb::Member;
use proto::quoratepb::IntegrityFacts;

use crate::event_counts::EventKind;
use crate::faults::damage::member_dir;
use crate::options::InjectedBug;
use crate::simulation::{SimEvent, Simulation};

const INTERVAL: Duration = Duration::from_secs(1);

/// What a process remembers from one round to the next.
pub struct Comparisons {
    keeper: Keeper,
    /// Only the ID and the verdict. The other facts are read from the applier.
    verdict: IntegrityFacts,
    senders: Senders,
    /// Whether the database has been replaced since the last round.
    is_replaced: bool,
}

impl Comparisons {
    pub fn resume(disk: &MemDisk, id: u64) -> Comparisons {
        let verdict = verdict::read(disk, &member_dir()).into_facts(id);
        let keeper = Keeper::resume(disk, &member_dir(), &verdict);
        Comparisons { keeper, verdict, senders: Senders::default(), is_replaced: false }
    }

    /// Like the server, the simulation notices a new database only before a comparison and after a repair.
    pub fn forget_replaced_data(&mut self) {
        if std::mem::take(&mut self.is_replaced) {
            self.keeper.note_replacement(&mut self.verdict);
        }
    }

    pub fn is_overruled(&self) -> bool {
        self.verdict.overruled
    }
}

/// The answers of one round.
struct Survey {
    members: Vec<Member>,
    others: Vec<IntegrityFacts>,
    /// Stand-ins for the members that can't open their databases.
    unopened: Vec<IntegrityFacts>,
}

impl Survey {
    fn situation<'a>(&'a self, own: &'a IntegrityFacts) -> Situation<'a> {
        Situation { own, members: &self.members, others: &self.others, ids_without_facts: &[] }
    }
}

impl Simulation {
    pub fn integrity_round(&mut self) {
        self.schedule.after(INTERVAL, SimEvent::IntegrityRound);
        self.write_marker();
        let members: Vec<usize> = self.members().collect();
        for member in members {
            self.end_if_misled(member);
            let host = &self.hosts[member];
            // A repair holds up the rounds.
            if host.is_paused(self.schedule.now()) || host.disk.is_cut() || host.is_repairing() {
                continue;
            }
            if host.damage.has_any && self.rng.permille(400) {
                self.scrub(member);
            }
            self.compare(member);
            if let Some(donor) = self.choose_donor(member) {
                self.begin_repair(member, self.host_by_id[&donor]);
            }
        }
    }

    /// Injected reads that come back short look like a truncated file. No other fault may look like damage.
    pub fn end_if_misled(&mut self, member: usize) {
        let damage = self.integrity_facts(member).map(|facts| facts.damage).unwrap_or_default();
        let host = &self.hosts[member];
        if !damage.is_empty() && !host.damage.has_any {
            assert!(host.has_injected_fault, "{} takes its sound database for damaged: {damage}", host.name);
            self.disk_failed(member);
        }
    }

    pub fn integrity_facts(&self, member: usize) -> Option<IntegrityFacts> {
        let running = self.hosts[member].running.as_ref()?;
        let applier = &running.booted.applier;
        let state = applier.state();
        let damage = state.image().damage().map(|damage| damage.to_string());
        Some(IntegrityFacts {
            damage: damage.or(applier.damage().map(str::to_owned)).unwrap_or_default(),
            verified: state.store().is_verified(),
            digests: state.digests(),
            stalled: applier.is_stalled(),
            repairing: running.repair.is_some(),
            ..running.comparisons.verdict.clone()
        })
    }

    /// Whether `to` lets the transfer of a snapshot begin.
    pub fn admits_snapshot(&mut self, to: usize, from: usize) -> bool {
        if self.hosts[to].is_paused(self.schedule.now()) || self.hosts[to].disk.is_cut() {
            return false;
        }
        if !self.hosts[to].is_repairing() {
            self.compare(to);
        }
        let (Some(own), Some(running)) = (self.integrity_facts(to), &self.hosts[to].running) else { return false };
        let admission = running.comparisons.senders.admit(self.hosts[from].id, &own);
        self.statistics.counts.add(EventKind::PrecautionAsked, u64::from(admission == Admission::KeepAsPrecaution));
        let is_gate_off = self.options.injected_bug == Some(InjectedBug::SnapshotGateOff);
        if !is_gate_off && running.booted.snapshot_receiver.admit(admission).is_err() {
            assert!(self.differences.is_injected, "a false alarm: {} refuses a snapshot", self.hosts[to].name);
            self.statistics.counts.one(EventKind::SnapshotRefused);
            return false;
        }
        self.hosts[to].data.note_admission(&own);
        true
    }

    /// The applier has installed a snapshot or the database of a repair.
    pub fn note_installation(&mut self, member: usize) {
        let Some(running) = &mut self.hosts[member].running else { return };
        running.comparisons.is_replaced = true;
        if !self.take_repair_result(member) {
            self.statistics.snapshots_installed += 1;
        }
        self.observe_installation(member);
        if self.compares_data && !self.differences.is_injected {
            self.check_no_false_alarm_on_disk(member);
        }
    }

    fn check_no_false_alarm_on_disk(&self, member: usize) {
        let host = &self.hosts[member];
        let lasting = member_dir().kept(&host.disk).into_iter().find(|kept| !kept.reason.is_precaution());
        assert!(lasting.is_none(), "a false alarm: {} has kept {lasting:?}", host.name);
    }

    fn scrub(&mut self, member: usize) {
        let host = &mut self.hosts[member];
        let Some(running) = &mut host.running else { return };
        let view = running.booted.reader.view();
        let is_clean = view.kv().scrub(0, view.kv().size()).is_ok() && view.kv().damage().is_none();
        let has_commit = view.kv().scrub_commit();
        // Until the previous commit is a new one too, a start could fall back to its pages.
        let is_settled = is_clean && has_commit && running.booted.applier.damage().is_none();
        host.damage.has_any = !is_settled;
        if is_clean {
            running.booted.applier.renew_files(true);
            running.queues.resume_applier();
            self.step(member);
        }
    }

    /// A member that can't start learns the list of members from the others.
    fn survey(&self, member: usize) -> Survey {
        let known = &self.consensus.model.members.current;
        let current = known.iter().map(|(id, it)| Member { id: *id, is_learner: it.is_learner, ..Member::default() });
        let members = match &self.hosts[member].running {
            Some(running) => running.booted.reader.view().members().to_proto(),
            None => current.collect(),
        };
        let hosts = members.iter().filter_map(|listed| self.host_by_id.get(&listed.id).copied());
        let peers: Vec<usize> = hosts.filter(|peer| *peer != member && self.answers(*peer, member)).collect();
        let unopened = peers.iter().map(|peer| &self.hosts[*peer]).filter(|host| host.damage.keeps_from_starting);
        Survey {
            others: peers.iter().filter_map(|peer| self.integrity_facts(*peer)).collect(),
            unopened: unopened.map(|host| integrity::facts_of_unopened(host.id)).collect(),
            members,
        }
    }

    pub fn answers(&self, peer: usize, asking: usize) -> bool {
        let is_linked = self.network.passes(asking, peer) && self.network.passes(peer, asking);
        is_linked && !self.hosts[peer].is_paused(self.schedule.now())
    }

    fn compare(&mut self, member: usize) {
        let now = self.schedule.now();
        let Some(running) = &mut self.hosts[member].running else { return };
        running.comparisons.forget_replaced_data();
        self.observe_running(member);
        let survey = self.survey(member);
        let (Some(mut own), Some(running)) = (self.integrity_facts(member), &mut self.hosts[member].running) else {
            return;
        };
        let all: Vec<IntegrityFacts> = survey.others.iter().chain([&own]).chain(&survey.unopened).cloned().collect();
        let comparisons = &mut running.comparisons;
        let verdict = comparisons.keeper.judge.update(own.id, &survey.members, &all, &[], now);
        let is_explained = verdict.differing_ids.is_empty() || self.differences.is_injected;
        assert!(is_explained, "a false alarm: {verdict:?} from {all:?}");
        self.statistics.counts.add(EventKind::DigestsEqual, verdict.equal_ids.len() as u64);
        let verifies = verdict.verifies && !own.verified;
        if verifies {
            running.booted.applier.set_verified();
            running.queues.resume_applier();
        }
        let before = own.clone();
        verdict.clone().store_in(&mut comparisons.verdict);
        verdict.store_in(&mut own);
        let situation = survey.situation(&own);
        comparisons.senders = Senders::of(&situation, &comparisons.keeper.judge, now);
        if verifies {
            self.check_verification(member);
        }
        let is_stored = self.store_verdict(member, &own);
        self.hosts[member].data.note_verdict(&before, &own, is_stored);
        self.handle(member, Event::Fitness { is_fit: integrity::is_fit(&own), successors: situation.successors() });
    }

    /// Returns whether the member takes its verdict for stored.
    fn store_verdict(&mut self, member: usize, own: &IntegrityFacts) -> bool {
        if self.options.injected_bug == Some(InjectedBug::VerdictNotStored) {
            return true;
        }
        let host = &mut self.hosts[member];
        let Some(running) = &mut host.running else { return false };
        let keeper = &mut running.comparisons.keeper;
        match keeper.next_update(own).map(|update| update.run(&host.disk)) {
            Some(Ok(stored)) => keeper.note_stored(stored),
            Some(Err(error)) => {
                assert!(host.disk_may_fail(), "{} can't store its verdict: {error}", host.name);
                return false;
            }
            None => {}
        }
        self.check_stored_verdict(member, own);
        true
    }

    fn choose_donor(&mut self, member: usize) -> Option<u64> {
        let host = &self.hosts[member];
        let unopened = host.damage.keeps_from_starting.then(|| integrity::facts_of_unopened(host.id));
        let own = self.integrity_facts(member).or(unopened)?;
        // An operator orders the repair of a member whose data is refuted, but takes some time to notice it.
        if integrity::is_refuted(&own) && self.rng.permille(if self.faults_over { 500 } else { 100 }) {
            let donor = self.survey(member).situation(&own).donor().ok();
            self.statistics.counts.add(EventKind::RepairOrdered, u64::from(donor.is_some()));
            return donor;
        }
        if own.damage.is_empty() {
            return None;
        }
        self.survey(member).situation(&own).automatic_donor(true).ok()
    }

    /// The index that a donor's database must have: that of the member's own, or of the snapshot from which it would start.
    fn needed_index(&self, member: usize) -> u64 {
        if let Some(running) = &self.hosts[member].running {
            return running.booted.applier.state().consistent().index;
        }
        let disk = self.hosts[member].disk.fork(0);
        let dir = member_dir();
        let files = wal::SnapFiles::new(Arc::new(disk.clone()), &dir.snap());
        files.read_log(dir.wal(), |at| wal::read_all(&disk, dir.wal(), at)).map_or(0, |(start, _)| start.record.index)
    }

    /// Whether a member is damaged, and too few are sound for a repair. A single damaged voter among three must be repaired.
    pub fn is_beyond_repair(&self) -> bool {
        // A damaged member may be unable to start, or may not have met its damage yet.
        let is_damaged = |member: &usize| {
            let knows_damage = self.integrity_facts(*member).is_some_and(|facts| !facts.damage.is_empty());
            knows_damage || (self.hosts[*member].damage.has_any && self.state_text(*member).is_none())
        };
        let damaged = self.members().filter(is_damaged).count();
        // A donor's database must reach the log of a damaged member. Without a majority, it may never get that far.
        let needed_index = self.members().filter(is_damaged).map(|member| self.needed_index(member)).min().unwrap_or(0);
        let mut donors = self.members().filter_map(|member| self.integrity_facts(member)).filter(can_donate);
        let has_donor = donors.any(|facts| integrity::applied_index(&facts) >= needed_index);
        let voters = self.consensus.model.members.current.values().filter(|member| !member.is_learner).count();
        !has_donor && damaged > 0 && 2 * damaged >= voters
    }
}
