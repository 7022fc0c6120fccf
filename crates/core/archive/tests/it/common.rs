//! A log, a state and a store in memory, with writers that share them.

use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use archive::retention::Policy;
use archive::store::{Listed, Store, StoreError};
use archive::{
    Archive, EarlierTimes, Marks, Member, MemberCondition, Notice, Now, Target, Time, Workspace, Writer, WriterOptions,
};
use bytes::Bytes;
use disk::{Disk, MemDisk};
use mvcc::SnapshotSource;
use nonpoison::Mutex;
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use proto::raftpb::{Entry, HardState};
use state::{State, StateOptions};
use wal::Wal;

pub const CLUSTER_ID: u64 = 7;
const START: Time = Time(1_800_000_000_000_000);

#[derive(Default)]
pub struct MemStore {
    pub objects: Mutex<BTreeMap<String, Bytes>>,
    /// Makes creations fail.
    pub is_full: AtomicBool,
}

impl MemStore {
    pub fn delete_folder(&self, folder: &str) {
        self.objects.lock().retain(|name, _| !name.starts_with(folder));
    }
}

impl Store for MemStore {
    fn create(&self, name: &str, content: Bytes) -> Result<(), StoreError> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(StoreError::Unavailable("full".to_owned()));
        }
        let mut objects = self.objects.lock();
        if objects.contains_key(name) {
            return Err(StoreError::Exists(name.to_owned()));
        }
        objects.insert(name.to_owned(), content);
        Ok(())
    }

    fn get(&self, name: &str) -> Result<Bytes, StoreError> {
        self.objects.lock().get(name).cloned().ok_or_else(|| StoreError::Missing(name.to_owned()))
    }

    fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, StoreError> {
        let objects = self.objects.lock();
        let found = objects.iter().filter(|(name, _)| name.starts_with(folder) && Some(name.as_str()) > after);
        Ok(found.map(|(name, content)| Listed { name: name.clone(), size_bytes: content.len() as u64 }).collect())
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.objects.lock().remove(name);
        Ok(())
    }
}

/// What the members of a cluster have in common. Entry N creates a key at revision N + 1.
pub struct Cluster {
    pub store: Arc<MemStore>,
    pub now: Now,
    /// Of the next keys.
    pub prefix: &'static str,
    /// Of the member that has created the first archiver. All others are sound.
    pub first_condition: MemberCondition,
    disk: Arc<dyn Disk>,
    wal: Wal,
    state: State,
    marks: Vec<Marks>,
}

pub struct Archiver {
    pub writer: Writer,
    pub is_leader: bool,
}

struct TestMember<'a> {
    state: &'a mut State,
    is_leader: bool,
    first_condition: MemberCondition,
}

impl Member for TestMember<'_> {
    fn term(&self) -> u64 {
        1
    }

    fn is_leader(&self) -> bool {
        self.is_leader
    }

    fn has_had_others(&self) -> bool {
        false
    }

    fn condition_of(&self, member_id: u64) -> MemberCondition {
        if member_id == 1 { self.first_condition } else { MemberCondition::Sound }
    }

    fn snapshot(&mut self) -> Option<SnapshotSource> {
        if let Some(job) = self.state.seal(u64::MAX) {
            self.state.committed(job.run().unwrap());
        }
        self.state.snapshot()
    }

    fn random(&mut self) -> [u8; 32] {
        [1; 32]
    }
}

impl Cluster {
    pub fn new() -> Cluster {
        let disk: Arc<dyn Disk> = Arc::new(MemDisk::new(0));
        let options = wal::Options { segment_bytes: 1 << 10 };
        Cluster {
            store: Arc::default(),
            prefix: "key",
            first_condition: MemberCondition::Sound,
            now: Now { monotonic: Duration::ZERO, wall: START },
            wal: Wal::create(disk.clone(), Path::new("/wal"), 1, CLUSTER_ID, options).unwrap(),
            state: State::open(StateOptions::new(disk.clone(), "/db", 1)).unwrap(),
            disk,
            marks: Vec::new(),
        }
    }

    /// A cluster whose leader has archived a snapshot at revision 3.
    pub fn archived() -> (Cluster, Archiver) {
        let mut cluster = Cluster::new();
        let mut leader = cluster.archiver(CLUSTER_ID);
        cluster.put(2);
        let notices = cluster.run(&mut leader, 1);
        assert_matches!(notices[..], [Notice::Writing, Notice::SnapshotArchived(_)], "{notices:?}");
        (cluster, leader)
    }

    /// The first one leads.
    pub fn archiver(&mut self, cluster_id: u64) -> Archiver {
        let options = WriterOptions {
            store: self.store.clone(),
            key: None,
            disk: self.disk.clone(),
            wal_dir: "/wal".into(),
            cluster_id,
            member_id: self.marks.len() as u64 + 1,
            policy: Policy { snapshot_interval: Duration::from_secs(100), retention: Duration::from_secs(150) },
            object_bytes: 8 << 10,
            lease_checkpoint_persist: false,
        };
        let (marks, is_leader) = (Marks::default(), self.marks.is_empty());
        self.marks.push(marks.clone());
        Archiver { writer: Writer::new(options, marks, EarlierTimes::default(), self.now), is_leader }
    }

    pub fn put(&mut self, keys: u64) {
        for _ in 0..keys {
            let index = self.state.applied().index + 1;
            let put = Some(PutRequest { key: format!("{}-{index}", self.prefix).into(), ..PutRequest::default() });
            let data = InternalRaftRequest { put, ..InternalRaftRequest::default() }.encode_to_vec().into();
            let entry = Entry { term: 1, index, data, ..Entry::default() };
            self.wal.save(&HardState { term: 1, vote: 1, commit: index }, std::slice::from_ref(&entry)).unwrap();
            self.wal.sync().unwrap();
            self.state.apply(&entry).unwrap();
            self.state.publish();
            self.marks.iter().for_each(|marks| marks.note(&self.state.reader().view(), self.now));
        }
    }

    /// Steps one writer for this many seconds, while the others stand still.
    pub fn run(&mut self, archiver: &mut Archiver, seconds: u64) -> Vec<Notice> {
        let end = self.now.monotonic + Duration::from_secs(seconds);
        for _ in 0..10_000 {
            if self.now.monotonic >= end {
                return archiver.writer.take_notices();
            }
            let mut member = TestMember {
                state: &mut self.state,
                is_leader: archiver.is_leader,
                first_condition: self.first_condition,
            };
            let pause = archiver.writer.step(&mut member, self.now);
            self.now.monotonic += pause;
            self.now.wall.0 += pause.as_micros() as u64;
        }
        panic!("the writer never pauses");
    }

    pub fn flush(&mut self, archiver: &mut Archiver) {
        let mut member =
            TestMember { state: &mut self.state, is_leader: archiver.is_leader, first_condition: self.first_condition };
        archiver.writer.flush(&mut member, self.now).unwrap();
    }

    /// Removes all segments of the log but the last.
    pub fn purge_log(&self) {
        let (last, _) = self.wal.position();
        let paths = self.disk.list(Path::new("/wal")).unwrap().into_iter().map(|name| Path::new("/wal").join(name));
        paths.filter(|path| *path != last).for_each(|path| self.disk.remove_file(&path).unwrap());
    }

    pub fn open(&self) -> Archive {
        Archive::open(self.store.clone(), None).unwrap()
    }

    /// The revision that the target restores to.
    pub fn restore(&self, target: Target) -> archive::Result<i64> {
        let archive = self.open();
        let view = archive.replay(target, &workspace(), &mut |_| {})?.view();
        assert_eq!(view.live_keys(), view.revision() - 1);
        Ok(view.revision())
    }

    /// First and last revision of each span, and whether a gap follows.
    pub fn spans(&self) -> Vec<(i64, i64, bool)> {
        let spans = self.open().spans().unwrap();
        spans.iter().map(|span| (span.snapshot.position.revision, span.end.revision, span.ends_in_gap)).collect()
    }
}

pub fn workspace() -> Workspace {
    Workspace { disk: Arc::new(MemDisk::new(0)), file: "/restored".into() }
}
