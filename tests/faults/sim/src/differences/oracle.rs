//! What the rules promise while the data of members differs:
//!
//! 1. If wrong data replaces right data that was verified when the snapshot was admitted, the member keeps the old database,
//!    at least as a precaution. This ends once wrong data is verified too.
//! 2. If wrong data replaces right data whose member has stored a verdict, the member keeps the old database until an
//!    operator deletes it. This also holds for unverified data, and after restarts.
//! 3. Wrong data is not verified while a voter has verified right data.
//! 4. A member that was overruled takes no write and no linearizable read, also after restarts, until its database is
//!    replaced or a comparison ends the verdict.
//! 5. Members that have applied the same entries and differ find that out.
//! 6. After a comparison, a member has a stored verdict only if its data may differ.
//!
//! So the last right copy survives, unless it is unverified and knows of no difference, or is a precaution that gives way
//! to newer ones, or its member is removed.

use disk::MemDisk;
use integrity::RequestKind;
use proto::quoratepb::IntegrityFacts;
use wal::aside::Kept;
use wal::layout;

use super::Data;
use crate::event_counts::EventKind;
use crate::faults::damage::member_dir;
use crate::simulation::Simulation;

/// What is true of a host's database, whatever its process remembers.
#[derive(Default)]
pub struct HostData {
    data: Data,
    /// When it was last seen.
    is_verified: bool,
    /// Whether it was verified when a snapshot was admitted, or before a start.
    is_guarded: bool,
    knows_difference: bool,
    is_overruled: bool,
    /// Whether another database is on its way, so that a crash may hide its installation.
    may_be_replaced: bool,
    /// The right copies that only an operator may delete.
    lasting_copies: Vec<Kept>,
}

impl HostData {
    pub(super) fn note_alteration(&mut self) {
        let lasting_copies = std::mem::take(&mut self.lasting_copies);
        *self = HostData { data: Data::Wrong, lasting_copies, ..HostData::default() };
    }

    pub fn note_admission(&mut self, own: &IntegrityFacts) {
        self.is_guarded |= own.verified;
    }

    /// Another database is on the disk, and may be installed at any moment.
    pub fn note_arrival(&mut self) {
        self.may_be_replaced = true;
    }

    /// A verdict counts from when it is stored, and until a comparison ends it.
    pub fn note_verdict(&mut self, before: &IntegrityFacts, after: &IntegrityFacts, is_stored: bool) {
        let next = |held: bool, before: bool, after: bool| if after { held || is_stored } else { held && !before };
        self.knows_difference =
            next(self.knows_difference, integrity::may_differ(before), integrity::may_differ(after));
        self.is_overruled = next(self.is_overruled, before.overruled, after.overruled);
    }
}

/// What is on a disk, also if its power was cut a moment ago, or if a fault waits for its next read.
fn readable_copy(disk: &MemDisk) -> MemDisk {
    disk.fork(0).kill()
}

impl Simulation {
    pub(super) fn members_with(&self, data: Data) -> impl Iterator<Item = usize> {
        self.members().filter(move |member| self.hosts[*member].data.data == data)
    }

    pub fn has_wrong_data(&self, member: usize) -> bool {
        self.hosts[member].data.data == Data::Wrong
    }

    pub fn observe_running(&mut self, member: usize) {
        let Some(running) = self.hosts[member].running.as_ref().filter(|_| self.differences.marker.is_some()) else {
            return;
        };
        let state = running.booted.applier.state();
        let is_verified = state.store().is_verified();
        self.observe(member, self.differences.data_of(state.image()), is_verified);
    }

    pub fn observe_installation(&mut self, member: usize) {
        self.observe_running(member);
        let host = &mut self.hosts[member].data;
        host.is_guarded = false;
        host.knows_difference = false;
        host.is_overruled = false;
    }

    /// The last process may have ended within an installation, and the start may make one.
    pub fn observe_before_start(&mut self, member: usize) {
        if !self.differences.is_injected {
            return;
        }
        let dir = member_dir();
        let content = self.differences.content_of(&self.hosts[member].disk, &dir.db(), &dir.checksums());
        self.observe(member, content.data, content.is_verified);
        self.hosts[member].data.is_guarded = content.is_verified;
    }

    pub fn observe_after_start(&mut self, member: usize) {
        self.observe_running(member);
        let Some(own) = self.integrity_facts(member) else { return };
        let host = &mut self.hosts[member].data;
        host.is_guarded = false;
        if std::mem::take(&mut host.may_be_replaced) {
            host.knows_difference &= integrity::may_differ(&own);
            host.is_overruled &= own.overruled;
        }
        self.statistics.counts.add(EventKind::VerdictResumed, u64::from(integrity::may_differ(&own)));
    }

    fn observe(&mut self, member: usize, data: Data, is_verified: bool) {
        let host = &mut self.hosts[member].data;
        host.is_verified = is_verified;
        if data != Data::Unknown && (std::mem::replace(&mut host.data, data), data) == (Data::Right, Data::Wrong) {
            self.check_right_data_is_kept(member);
        }
    }

    /// The promises 1 and 2.
    fn check_right_data_is_kept(&mut self, member: usize) {
        let host = &self.hosts[member];
        let disk = readable_copy(&host.disk);
        let has_database = |kept: &Kept| disk::Disk::exists(&disk, &kept.path.join(layout::DB.text)).unwrap_or(false);
        let newest = member_dir().kept(&disk).into_iter().rfind(has_database);
        let copy = newest.filter(|kept| self.data_in(member, kept) != Data::Wrong);
        let is_guarded = host.data.is_guarded && !self.differences.is_wrong_verified;
        assert!(copy.is_some() || !is_guarded, "{} has lost its verified right data without a copy", host.name);
        let is_lasting = copy.as_ref().is_some_and(|kept| !kept.reason.is_precaution());
        assert!(
            is_lasting || !host.data.knows_difference,
            "{} knew that its data differs, and has no lasting copy of its right data: {copy:?}",
            host.name
        );
        self.statistics.counts.add(EventKind::RightCopyKept, u64::from(copy.is_some()));
        if self.members_with(Data::Right).next().is_none() {
            let survives = self.members().any(|member| self.has_right_copy(member));
            self.statistics.counts.one(if survives { EventKind::LastCopyKept } else { EventKind::LastCopyUnguarded });
        }
        self.hosts[member].data.lasting_copies.extend(copy.filter(|_| is_lasting));
    }

    fn data_in(&self, member: usize, kept: &Kept) -> Data {
        let [db, checksums] = [layout::DB, layout::CHECKSUMS].map(|name| kept.path.join(name.text));
        self.differences.content_of(&self.hosts[member].disk, &db, &checksums).data
    }

    fn has_right_copy(&self, member: usize) -> bool {
        let kept = member_dir().kept(&readable_copy(&self.hosts[member].disk));
        kept.iter().any(|kept| self.data_in(member, kept) == Data::Right)
    }

    /// The promise 3, for a member that is about to count as verified.
    pub fn check_verification(&mut self, member: usize) {
        if !self.has_wrong_data(member) || std::mem::replace(&mut self.differences.is_wrong_verified, true) {
            return;
        }
        let Some(running) = &self.hosts[member].running else { return };
        let view = running.booted.reader.view();
        let is_voter = |id: u64| view.members().get(id).is_some_and(|listed| !listed.is_learner);
        let mut right = self.members_with(Data::Right).map(|other| &self.hosts[other]);
        let witness = right.find(|other| other.data.is_verified && is_voter(other.id)).map(|other| &other.name);
        assert!(witness.is_none(), "the wrong data of {} is verified against {witness:?}", self.hosts[member].name);
    }

    /// The promise 6. A verdict that stays would make a sound member refuse requests after its next start.
    pub fn check_stored_verdict(&self, member: usize, own: &IntegrityFacts) {
        let host = &self.hosts[member];
        // A disk without power can't be read.
        let has_file = disk::Disk::exists(&host.disk, &member_dir().path(layout::VERDICT)).unwrap_or(false);
        assert!(!has_file || integrity::may_differ(own), "{} keeps a verdict that has ended", host.name);
    }

    /// Whether the member's services refuse a write or a linearizable read. Checks the promise 4.
    pub fn refuses_as_overruled(&mut self, member: usize, kind: RequestKind) -> bool {
        let host = &self.hosts[member];
        let Some(running) = &host.running else { return false };
        let refuses = integrity::check_request(kind, running.comparisons.is_overruled()).is_err();
        assert!(refuses || !host.data.is_overruled, "{} was overruled, and takes a request", host.name);
        self.statistics.counts.add(EventKind::OverruledRefused, u64::from(refuses));
        refuses
    }

    /// Checks the promises 2 and 5 at the end. Returns whether a difference remains that only an operator can settle.
    pub fn check_differences_at_end(&self) -> bool {
        for member in self.members() {
            let host = &self.hosts[member];
            for kept in &host.data.lasting_copies {
                let is_there =
                    member_dir().kept(&host.disk).contains(kept) && self.data_in(member, kept) != Data::Wrong;
                assert!(is_there, "{} has lost {kept:?}", host.name);
            }
        }
        let facts_with = |data| self.members_with(data).filter_map(|member| self.integrity_facts(member));
        for right in facts_with(Data::Right).filter(|_| self.is_applied()) {
            let unnoticed = facts_with(Data::Wrong).find(|wrong| !right.differing_ids.contains(&wrong.id));
            assert!(unnoticed.is_none() || right.repairing, "a difference is unnoticed: {right:?} and {unnoticed:?}");
        }
        let mut facts = self.members().filter_map(|member| self.integrity_facts(member));
        let has_verdict = facts.any(|facts| integrity::may_differ(&facts));
        // Members with wrong data may differ from each other too.
        self.members_with(Data::Wrong).next().is_some()
            && (has_verdict || self.members_with(Data::Right).next().is_some())
    }
}
