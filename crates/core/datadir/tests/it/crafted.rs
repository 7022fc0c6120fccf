//! Builds a data directory from a list of entries, without running a member. So a test decides exactly where the log, its
//! snapshot and the database end.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use datadir::boot::{BootError, BootOptions, BootedMember};
use disk::{Disk, MemDisk};
use node::Now;
use prost::Message;
use proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest, Metadata, PutRequest, RequestHeader, V2Request};
use proto::quoratepb::IntegrityFacts;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState, Snapshot, SnapshotMetadata};
use state::members::{ChangeContext, Member};
use state::{State, StateOptions, Version};
use wal::{Contents, InitialRecords, LogStart, MemberDir, SnapFiles, Wal, layout};

use crate::tools::{read, write};

pub const OWN: Metadata = Metadata { node_id: 1, cluster_id: 9 };
pub const DB: &str = "/data/member/snap/db";
pub const SEGMENT: &str = "/data/member/wal/0000000000000000-0000000000000000.wal";
pub const SMALL_SEGMENTS: wal::Options = wal::Options { segment_bytes: 1 << 14 };
pub const NOW_UNIX_SECS: u64 = 1_700_000_000;

pub fn dir() -> MemberDir {
    MemberDir::new(Path::new("/data"), None)
}

pub fn shared(disk: &MemDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

pub fn empty_dir() -> MemDisk {
    let disk = MemDisk::new(1);
    dir().prepare(&disk).unwrap();
    disk
}

/// The entries of a cluster.
#[derive(Clone)]
pub struct History {
    pub entries: Vec<Entry>,
    /// Of the next entry.
    term: u64,
    release: Version,
}

impl History {
    /// One entry of term 1 for each founder. Later entries have term 2.
    pub fn founded_by(ids: &[u64]) -> History {
        let empty = History { entries: Vec::new(), term: 1, release: Version::V3_7 };
        ids.iter().fold(empty, |history, id| history.change(ConfChangeType::ConfChangeAddNode, *id)).in_term(2)
    }

    pub fn in_term(self, term: u64) -> History {
        History { term, ..self }
    }

    /// The release that writes the database.
    pub fn of_release(self, release: Version) -> History {
        History { release, ..self }
    }

    pub fn up_to(&self, index: u64) -> History {
        History { entries: self.entries[..index as usize].to_vec(), ..*self }
    }

    pub fn entry(mut self, entry_type: EntryType, data: Vec<u8>) -> History {
        let index = self.entries.len() as u64 + 1;
        self.entries.push(Entry { index, term: self.term, entry_type: entry_type as i32, data: data.into() });
        self
    }

    pub fn empty(self) -> History {
        self.entry(EntryType::EntryNormal, Vec::new())
    }

    pub fn request(self, fill: impl FnOnce(&mut InternalRaftRequest)) -> History {
        let mut request = InternalRaftRequest { header: Some(RequestHeader::default()), ..Default::default() };
        fill(&mut request);
        self.entry(EntryType::EntryNormal, request.encode_to_vec())
    }

    pub fn put(self, key: &str, value: &str) -> History {
        let put = PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() };
        self.request(|request| request.put = Some(put))
    }

    pub fn delete(self, key: &str) -> History {
        let delete = DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() };
        self.request(|request| request.delete_range = Some(delete))
    }

    pub fn v2(self, method: &str, path: &str) -> History {
        let request = V2Request { id: 1, method: method.into(), path: path.into(), ..Default::default() };
        self.entry(EntryType::EntryNormal, state::v2::encode_request(&request))
    }

    pub fn change(self, kind: ConfChangeType, id: u64) -> History {
        let is_learner = kind == ConfChangeType::ConfChangeAddLearnerNode;
        let member = Member { id, peer_urls: vec![format!("http://m{id}:2380")], is_learner, ..Member::default() };
        self.change_with(kind, ChangeContext { member, is_promote: false })
    }

    pub fn change_with(self, kind: ConfChangeType, context: ChangeContext) -> History {
        let (node_id, context) = (context.member.id, context.to_json().into());
        let change = ConfChange { id: 0, change_type: kind as i32, node_id, context };
        self.entry(EntryType::EntryConfChange, change.encode_to_vec())
    }

    /// A directory whose log has all entries, and whose database has those up to `applied`.
    pub fn directory(&self, commit: u64, applied: u64) -> MemDisk {
        let disk = empty_dir();
        self.write_log(&disk, 0, commit);
        self.up_to(applied).write_database(&disk);
        disk
    }

    /// The member has voted for itself in the last term.
    pub fn write_log(&self, disk: &MemDisk, snapshot_index: u64, commit: u64) {
        self.write_log_with(disk, snapshot_index, HardState { term: self.term, vote: OWN.node_id, commit });
    }

    /// Also writes the file of the snapshot, unless its index is 0.
    pub fn write_log_with(&self, disk: &MemDisk, snapshot_index: u64, hard_state: HardState) {
        let snapshot = (snapshot_index > 0).then(|| {
            let snapshot = self.up_to(snapshot_index).snapshot().0;
            SnapFiles::new(shared(disk), &dir().snap()).save(&snapshot).unwrap();
            LogStart::of_file(snapshot).record
        });
        let initial = InitialRecords { hard_state, entries: self.entries.clone(), snapshot };
        let wal = Wal::create_with(shared(disk), dir().wal(), OWN.node_id, OWN.cluster_id, &initial, SMALL_SEGMENTS);
        wal.unwrap().close().unwrap();
    }

    /// Writes the database with its checksums. It is locked while the result exists.
    pub fn write_database(&self, disk: &MemDisk) -> State {
        let usual = StateOptions::new(shared(disk), DB, OWN.node_id);
        let options = StateOptions { checksums_path: Some(dir().checksums()), compat_version: self.release, ..usual };
        let mut state = State::open(options).unwrap();
        self.entries.iter().for_each(|entry| drop(state.apply(entry).unwrap()));
        state.migrate_storage(self.release, Version::V3_0);
        if let Some(job) = state.seal(u64::MAX) {
            state.committed(job.run().unwrap());
        }
        state.publish();
        state
    }

    /// What a member with these entries sends to another one: the snapshot, and the content of its database.
    pub fn snapshot(&self) -> (Snapshot, Vec<u8>) {
        let state = self.write_database(&empty_dir());
        let (mut chunks, mut bytes) = (state.snapshot().unwrap().stream(), Vec::new());
        while let Some(chunk) = chunks.next_chunk().unwrap() {
            bytes.extend_from_slice(&chunk);
        }
        let mvcc::EntryId { term, index } = state.applied();
        let metadata = SnapshotMetadata { conf_state: Some(state.conf_state()), index, term };
        (Snapshot { data: state.snapshot_json(), metadata: Some(metadata) }, bytes)
    }
}

/// The sole member has the five entries: its addition, `a=1`, `b=needle`, `a=2`, and the deletion of `a`.
pub fn five_entries() -> History {
    History::founded_by(&[1]).put("a", "1").put("b", "needle").put("a", "2").delete("a")
}

pub fn boot_with(disk: &MemDisk, change: impl FnOnce(BootOptions) -> BootOptions) -> Result<BootedMember, BootError> {
    let usual = crate::common::options(shared(disk), crate::common::config());
    let options = change(BootOptions { wal_segment_bytes: SMALL_SEGMENTS.segment_bytes, ..usual });
    datadir::boot::boot(options, Now { monotonic: Duration::ZERO, unix_millis: 1000 * NOW_UNIX_SECS })
}

pub fn boot(disk: &MemDisk) -> Result<BootedMember, BootError> {
    boot_with(disk, |usual| usual)
}

/// The log after its newest snapshot, and the index of that.
pub fn read_log(disk: &MemDisk) -> (u64, Contents) {
    let files = SnapFiles::new(shared(disk), &dir().snap());
    let (start, contents) = files.read_log(dir().wal(), |at| wal::read_all(disk, dir().wal(), at)).unwrap();
    (start.record.index, contents)
}

/// Changes the database like a program that knows nothing of its checksums.
pub fn edit_database(disk: &MemDisk, edit: impl FnOnce(&mut bolt::WriteTx)) {
    let db = bolt::Db::open(shared(disk), Path::new(DB), bolt::Options::default()).unwrap();
    let mut tx = db.write().unwrap();
    edit(&mut tx);
    tx.commit().unwrap();
}

/// Changes this many bytes of a text in a file. Checksums can correct one byte.
pub fn damage(disk: &MemDisk, path: &str, text: &str, bytes: u64) {
    let start = read(disk, path).windows(text.len()).position(|part| part == text.as_bytes()).unwrap() as u64;
    (start..start + bytes).for_each(|offset| disk.corrupt(Path::new(path), offset, 4).unwrap());
}

pub fn store_verdict(disk: &MemDisk, differing_ids: &[u64]) {
    let differing_ids = differing_ids.to_vec();
    let facts = IntegrityFacts { id: OWN.node_id, disputed: true, differing_ids, ..IntegrityFacts::default() };
    write(disk, dir().path(layout::VERDICT).to_str().unwrap(), &node::verdict::encode(&facts));
}
