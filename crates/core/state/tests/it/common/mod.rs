//! A state on an in-memory disk, with a log of all applied entries.

pub mod script;

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, MemDisk};
use mvcc::{EntryId, HashRule};
use prost::Message;
use proto::etcdserverpb as pb;
use proto::raftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType};
use state::members::{ChangeContext, Member};
use state::{ApplyResult, ResponseMode, State, StateOptions, V2Snapshot, Version};

pub const DB: &str = "/m/snap/db";
pub const SELF: u64 = 1;

/// The state machine of one member, with its log.
pub struct Machine {
    pub disk: MemDisk,
    pub state: State,
    pub log: Vec<Entry>,
    pub release: Version,
    pub answer: ResponseMode,
    /// The newest snapshot. The log starts after it.
    pub snapshot: Option<V2Snapshot>,
    pub snapshot_conf_state: Option<ConfState>,
    pub quota_bytes: i64,
}

pub fn options(disk: &MemDisk, release: Version, snapshot: Option<V2Snapshot>, quota_bytes: i64) -> StateOptions {
    StateOptions {
        compat_version: release,
        v2_snapshot: snapshot,
        quota: state::quota::Quota::from_flag(quota_bytes),
        ..StateOptions::new(Arc::new(disk.clone()), DB, SELF)
    }
}

pub fn new_disk(seed: u64) -> MemDisk {
    let disk = MemDisk::new(seed);
    disk.create_dir_all(Path::new("/m/snap"), 0o700).unwrap();
    for dir in ["/", "/m"] {
        disk.sync_dir(Path::new(dir)).unwrap();
    }
    disk
}

impl Machine {
    pub fn new(release: Version, answer: ResponseMode) -> Machine {
        let disk = new_disk(1);
        let state = State::open(options(&disk, release, None, 0)).unwrap();
        Machine {
            disk,
            state,
            log: Vec::new(),
            release,
            answer,
            snapshot: None,
            snapshot_conf_state: None,
            quota_bytes: 0,
        }
    }

    /// A machine whose state has other options until it is reopened.
    pub fn with_options(change: impl FnOnce(StateOptions) -> StateOptions) -> Machine {
        let disk = new_disk(1);
        let state = State::open(change(options(&disk, Version::V3_7, None, 0))).unwrap();
        Machine { disk, state, ..Machine::new(Version::V3_7, ResponseMode::Full) }
    }

    /// A machine of this release after these commands.
    pub fn after(release: Version, commands: &str) -> Machine {
        let mut machine = Machine::new(release, ResponseMode::Full);
        machine.run_all(commands);
        machine
    }

    pub fn view(&self) -> state::StateView {
        self.state.reader().view()
    }

    /// Commits, and returns the options for opening a copy of the database.
    pub fn copy(&mut self) -> StateOptions {
        self.commit();
        options(&self.disk.fork(1).kill(), self.release, self.snapshot.clone(), 0)
    }

    pub fn next_index(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |s| s.index) + self.log.len() as u64 + 1
    }

    pub fn append(&mut self, entry_type: EntryType, data: Vec<u8>) -> ApplyResult {
        let entry = Entry { term: 2, index: self.next_index(), entry_type: entry_type as i32, data: data.into() };
        self.apply(entry)
    }

    /// Appends an entry to the log and applies it.
    pub fn apply(&mut self, entry: Entry) -> ApplyResult {
        let applied = self.state.apply_for(&entry, self.answer).unwrap();
        self.log.push(entry);
        self.state.publish();
        applied
    }

    pub fn request(&mut self, request: pb::InternalRaftRequest) -> ApplyResult {
        self.append(EntryType::EntryNormal, request.encode_to_vec())
    }

    pub fn conf_change(&mut self, kind: ConfChangeType, member: Member, is_promote: bool) -> ApplyResult {
        let node_id = member.id;
        let context = ChangeContext { member, is_promote }.to_json().into();
        let change = ConfChange { id: 5, change_type: kind as i32, node_id, context };
        self.append(EntryType::EntryConfChange, change.encode_to_vec())
    }

    /// Commits everything to the file.
    pub fn commit(&mut self) {
        if let Some(job) = self.state.seal(u64::MAX) {
            let committed = job.run().unwrap();
            self.state.committed(committed);
        }
    }

    /// Takes a snapshot at the applied index and truncates the log before it.
    pub fn take_snapshot(&mut self) {
        self.commit();
        let EntryId { term, index } = self.state.applied();
        self.snapshot_conf_state = Some(self.state.conf_state());
        self.snapshot = Some(V2Snapshot { index, term, json: self.state.snapshot_json() });
        self.log.retain(|entry| entry.index > index);
    }

    /// Reopens the state from the disk and replays the log after the snapshot.
    pub fn reopen(&mut self) -> Vec<ApplyResult> {
        self.reopen_as(self.release)
    }

    pub fn reopen_as(&mut self, release: Version) -> Vec<ApplyResult> {
        self.release = release;
        self.disk = self.disk.kill();
        self.open()
    }

    /// Like [`Machine::reopen`], after a power failure.
    pub fn lose_power(&mut self) -> Vec<ApplyResult> {
        self.disk = self.disk.power_loss();
        self.open()
    }

    fn open(&mut self) -> Vec<ApplyResult> {
        let mut options = options(&self.disk, self.release, self.snapshot.clone(), self.quota_bytes);
        options.snapshot_conf_state = self.snapshot_conf_state.clone();
        self.state = State::open(options).unwrap();
        let answer = self.answer;
        let applied = self.log.iter().map(|entry| self.state.apply_for(entry, answer).unwrap()).collect();
        self.state.publish();
        applied
    }

    /// A text of everything that must be equal on all members.
    pub fn digest(&mut self) -> String {
        while self.state.sweep(1000).unwrap() != mvcc::SweepProgress::Idle {}
        self.state.publish();
        let view = self.state.reader().view();
        let hash = view.hash(HashRule::V3_7).unwrap();
        // below cluster version 3.6, remaining TTLs are not on disk and are lost in a restart
        let leases: Vec<_> = view.leases().iter().map(|lease| (lease.id, lease.ttl_secs, &lease.keys)).collect();
        format!(
            "applied {:?} hash {hash} rev {} compacted {} leases {leases:?} auth {:?} {} alarms {:?} members {:?} versions {:?}",
            view.applied_entry(),
            view.revision(),
            view.compact_revision(),
            view.auth().is_enabled(),
            view.auth().revision(),
            view.alarms(),
            view.members(),
            (view.versions().cluster, view.versions().downgrade),
        )
    }
}
