//! What the server's `integrity-driver` does: scrubs, comparisons and repairs, with the decisions of `integrity`.
//!
//! It runs with all other faults too, where any damage or difference that it finds is a false alarm.

use std::sync::Arc;
use std::time::Duration;

use integrity::repair::{Situation, can_donate};
use node::boot::repair::Staging;
use node::{BootNote, Event};
use proto::etcdserverpb::Member;
use proto::quoratepb::IntegrityFacts;
use proto::raftpb::Snapshot;

use crate::event_counts::EventKind;
use crate::faults::damage::{member_dir, spoil_file};
use crate::member::Task;
use crate::simulation::{SimEvent, Simulation};

const INTERVAL: Duration = Duration::from_secs(1);

impl Simulation {
    pub fn integrity_round(&mut self) {
        self.schedule.after(INTERVAL, SimEvent::IntegrityRound);
        let members: Vec<usize> = self.members().collect();
        for member in members {
            self.end_if_misled(member);
            if self.hosts[member].is_paused(self.schedule.now()) || self.hosts[member].disk.is_cut() {
                continue;
            }
            if self.hosts[member].damage.has_any && self.rng.permille(400) {
                self.scrub(member);
            }
            self.compare_and_repair(member);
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

    pub fn note_start(&mut self, member: usize) {
        let host = &mut self.hosts[member];
        host.damage.keeps_from_starting = false;
        let notes = host.running.iter().flat_map(|running| &running.booted.notes);
        if notes.into_iter().any(|note| matches!(note, BootNote::Replaced { .. })) {
            host.damage.has_any = host.damage.is_in_staged_database;
            self.statistics.counts.one(EventKind::Repaired);
        }
    }

    fn integrity_facts(&self, member: usize) -> Option<IntegrityFacts> {
        let applier = &self.hosts[member].running.as_ref()?.booted.applier;
        let state = applier.state();
        let damage = state.image().damage().map(|damage| damage.to_string());
        Some(IntegrityFacts {
            id: self.hosts[member].id,
            damage: damage.or(applier.damage().map(str::to_owned)).unwrap_or_default(),
            verified: state.store().is_verified(),
            digests: state.digests(),
            ..IntegrityFacts::default()
        })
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
            running.tasks.push_back(Task::Wake);
            self.step(member);
        }
    }

    fn compare_and_repair(&mut self, member: usize) {
        let now = self.schedule.now();
        let answers = |peer: &usize| {
            let is_linked = self.network.passes(member, *peer) && self.network.passes(*peer, member);
            *peer != member && is_linked && !self.hosts[*peer].is_paused(now)
        };
        let facts_of = |host: usize| {
            let id = self.hosts[host].id;
            let unopened = IntegrityFacts { id, damage: "unopened".to_owned(), ..IntegrityFacts::default() };
            self.integrity_facts(host).or(self.hosts[host].damage.keeps_from_starting.then_some(unopened))
        };
        let others: Vec<IntegrityFacts> = self.members().filter(answers).filter_map(facts_of).collect();
        let known = &self.consensus.model.members.current;
        let to_member = |host: &crate::member::Host| {
            Some(Member { id: host.id, is_learner: known.get(&host.id)?.is_learner, ..Member::default() })
        };
        let members: Vec<Member> = self.hosts.iter().filter_map(to_member).collect();
        let Some(own) = facts_of(member) else { return };
        if let Some(running) = &mut self.hosts[member].running {
            let all: Vec<IntegrityFacts> = others.iter().chain([&own]).cloned().collect();
            let verdict = running.judge.update(own.id, &members, &all, &[], now);
            assert!(verdict.differing_ids.is_empty(), "a false alarm: {verdict:?} from {all:?}");
            self.statistics.counts.add(EventKind::DigestsEqual, verdict.equal_ids.len() as u64);
            if verdict.verifies && !own.verified {
                running.booted.applier.set_verified();
                running.tasks.push_back(Task::Wake);
            }
        }
        let situation = Situation { own: &own, members: &members, others: &others, factless_ids: &[] };
        self.handle(member, Event::Fitness { is_fit: integrity::is_fit(&own), successors: situation.successors() });
        let Some(donor) = situation.automatic_donor(true).ok().filter(|_| !own.damage.is_empty()) else { return };
        let donor = self.host_by_id[&donor];
        if let Some(running) = &mut self.hosts[donor].running {
            running.tasks.push_back(Task::Donate(member));
            self.step(donor);
        }
    }

    /// Stages the database on the receiver, and restarts it. The power may fail, and the new database may get damaged too.
    pub fn transfer_for_repair(&mut self, receiver: usize, snapshot: &Snapshot, source: &mvcc::SnapshotSource) {
        let mut chunks = source.stream();
        let parts = std::iter::from_fn(|| chunks.next_chunk().transpose()).collect::<Result<Vec<_>, _>>();
        // The donor has met damage of its own, or an earlier transfer has been enough.
        let Some(database) = parts.ok().filter(|_| self.hosts[receiver].damage.has_any).map(|parts| parts.concat())
        else {
            return;
        };
        let disk = self.hosts[receiver].disk.clone();
        if !self.faults_over && self.rng.permille(300) {
            disk.cut_after(self.rng.below(80));
        }
        let staged = Staging::begin(Arc::new(disk.clone()), &member_dir()).and_then(|mut staging| {
            staging.write(&database)?;
            staging.finish(snapshot, crc32c::crc32c(&database))
        });
        if let Err(error) = &staged {
            assert!(disk.is_cut(), "{}: {error}", self.hosts[receiver].name);
        }
        let is_hit = !self.faults_over && !disk.is_cut() && self.rng.permille(200);
        self.hosts[receiver].damage.is_in_staged_database =
            is_hit && spoil_file(&disk, None, &member_dir().repair().join("db"), self.rng.next());
        self.crash_for(receiver, disk.is_cut(), Duration::from_millis(10));
    }

    /// The index of the snapshot from which the member would start.
    fn log_start(&self, member: usize) -> u64 {
        let disk = self.hosts[member].disk.fork(0);
        let dir = member_dir();
        let files = wal::SnapFiles::new(Arc::new(disk.clone()), &dir.snap());
        files.read_log(dir.wal(), |at| wal::read_all(&disk, dir.wal(), at)).map_or(0, |(start, _)| start.record.index)
    }

    /// Whether a member is damaged, and too few are sound for a repair. A single damaged voter among three must be repaired.
    pub fn is_beyond_repair(&self) -> bool {
        // A damaged member restarts again and again, so it may be down or may not have met its damage yet.
        let is_damaged = |member: &usize| {
            let knows_damage = self.integrity_facts(*member).is_some_and(|facts| !facts.damage.is_empty());
            knows_damage || (self.hosts[*member].damage.has_any && self.state_text(*member).is_none())
        };
        let damaged = self.members().filter(is_damaged).count();
        // A donor's database must reach the log of a damaged member. Without a majority, it may never get that far.
        let needed_index = self.members().filter(is_damaged).map(|member| self.log_start(member)).min().unwrap_or(0);
        let mut donors = self.members().filter_map(|member| self.integrity_facts(member)).filter(can_donate);
        let has_donor = donors.any(|facts| integrity::applied_index(&facts) >= needed_index);
        let voters = self.consensus.model.members.current.values().filter(|member| !member.is_learner).count();
        !has_donor && damaged > 0 && 2 * damaged >= voters
    }
}
