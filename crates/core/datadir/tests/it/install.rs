//! What happens to waiting requests when a received snapshot replaces the state.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use datadir::boot::{BootedMember, boot};
use disk::MemDisk;
use mvcc::Store;
use node::{ApplierOutput, ApplyBatch, Event, LogBatch, Now, SnapshotTo};
use prost::Message as _;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthRoleAddRequest, AuthUserAddRequest, CompactionRequest, InternalRaftRequest,
    LeaseGrantRequest, PutRequest, RequestHeader,
};
use proto::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};
use proto::raftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message, MessageType, Snapshot, SnapshotMetadata,
};
use state::Version;
use state::members::{ChangeContext, Member as Description};

const NOW: Now = Now { monotonic: Duration::from_secs(100), unix_millis: 1_800_000_000_000 };

/// A copy of the member from before `snapshot`, whose database is already on its disk.
struct LaggingMember {
    booted: BootedMember,
    snapshot: Arc<Snapshot>,
    index: u64,
    disk: MemDisk,
}

impl LaggingMember {
    fn start() -> LaggingMember {
        LaggingMember::of(|_| ())
    }

    /// Like `start`, with a snapshot of the state after `before`.
    fn of(before: impl FnOnce(&mut Member)) -> LaggingMember {
        let disk = MemDisk::new(1);
        let mut ahead = start(&disk);
        for n in 0..5 {
            ahead.put(&format!("k{n}"), "old", 0).unwrap();
        }
        ahead.wait(Duration::from_secs(1));
        let early = disk.fork(1).kill();
        for n in 0..50 {
            ahead.put(&format!("k{n}"), "new", 0).unwrap();
        }
        ahead.grant(77, 1000).unwrap();
        before(&mut ahead);
        let (message, bytes) = sent(&mut ahead);
        let mut booted = boot(options(Arc::new(early.clone()), config()), NOW).unwrap();
        let snapshot = *message.snapshot.unwrap();
        let index = snapshot.metadata.as_ref().unwrap().index;
        let mut receiving = booted.snapshot_receiver.begin(index).unwrap();
        receiving.write(&bytes).unwrap();
        drop(receiving.finish().unwrap());
        // applies the log, like the node would
        let log = wal::read_all(&early, booted.dir.wal(), &Default::default()).unwrap();
        let applied = booted.applier.applied_index();
        let entries: Vec<Entry> = log.entries.into_iter().filter(|entry| entry.index > applied).collect();
        booted.applier.apply(ApplyBatch { snapshot: None, entries }, NOW).unwrap();
        let index = booted.applier.applied_index();
        LaggingMember { booted, snapshot: Arc::new(snapshot), index, disk: early }
    }

    fn entry(&mut self, entry_type: EntryType, data: Vec<u8>) -> Entry {
        self.index += 1;
        Entry { entry_type: entry_type as i32, term: 2, index: self.index, data: data.into() }
    }

    /// An entry with a request of this member, and its ticket.
    fn request(&mut self, request: InternalRaftRequest) -> (u64, Entry) {
        let id = self.booted.ids.next();
        let header = Some(RequestHeader { id, ..RequestHeader::default() });
        (id, self.entry(EntryType::EntryNormal, InternalRaftRequest { header, ..request }.encode_to_vec()))
    }

    fn conf_change(&mut self) -> (u64, Entry) {
        let id = self.booted.ids.next();
        let member =
            Description { id: 9, peer_urls: vec!["http://x:1".into()], is_learner: true, ..Default::default() };
        let context = ChangeContext { member, is_promote: false }.to_json().into();
        let change_type = ConfChangeType::ConfChangeAddLearnerNode as i32;
        let change = ConfChange { id, change_type, node_id: 9, context };
        (id, self.entry(EntryType::EntryConfChange, change.encode_to_vec()))
    }

    fn apply(&mut self, entries: Vec<Entry>) -> ApplierOutput {
        self.booted.applier.apply(ApplyBatch { snapshot: None, entries }, NOW).unwrap()
    }

    fn install(&mut self) -> ApplierOutput {
        let snapshot = Some(self.snapshot.clone());
        self.booted.applier.apply(ApplyBatch { snapshot, entries: Vec::new() }, NOW).unwrap()
    }

    fn value(&self, key: &str) -> Option<String> {
        let kv = self.booted.reader.view().get_kv(key.as_bytes(), 0).unwrap();
        kv.map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
    }
}

/// The snapshot that the member sends to a peer: message and database.
fn sent(member: &mut Member) -> (Message, Vec<u8>) {
    let asked = Message { to: 9, ..Message::default() };
    member.snapshot_for(asked);
    let ready = member.snapshots.pop().expect("a snapshot at once");
    let SnapshotTo::Peer(message) = ready.to else { panic!("not for a peer") };
    let mut chunks = ready.source.stream();
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.next_chunk().unwrap() {
        bytes.extend_from_slice(&chunk);
    }
    (*message, bytes)
}

fn applied(output: ApplierOutput) -> node::AppliedBatch {
    let mut all = output.driver.into_iter().filter_map(|event| match event {
        Event::Applied(applied) => Some(applied),
        _ => None,
    });
    all.next().expect("something was applied")
}

#[test]
fn the_state_is_replaced_whole() {
    let mut member = LaggingMember::start();
    assert_eq!((member.value("k1").as_deref(), member.value("k40")), (Some("old"), None));
    let view = member.booted.reader.view();
    let output = member.install();
    assert!(output.installed);
    let applied = applied(output);
    assert!(applied.snapshot_installed && applied.members.is_some());
    assert_eq!(applied.index, member.snapshot.metadata.as_ref().unwrap().index);
    assert_eq!(applied.leases, [node::LeaseChange::Granted { id: 77, ttl_secs: 1000 }]);
    assert_eq!((member.value("k1").as_deref(), member.value("k40").as_deref()), (Some("new"), Some("new")));
    assert_eq!(view.get_kv(b"k1", 0).unwrap().unwrap().value, "old", "an open view must keep the old file");
    assert!(
        disk::Disk::list(&member.disk, &member.booted.dir.snap())
            .unwrap()
            .iter()
            .all(|name| !name.ends_with(".snap.db"))
    );
}

#[test]
fn no_table_of_the_old_state_outlasts_a_snapshot() {
    let mut member = LaggingMember::start();
    let alarm = AlarmRequest { action: AlarmAction::Activate as i32, member_id: 9, alarm: AlarmType::Nospace as i32 };
    let requests = [
        InternalRaftRequest { lease_grant: Some(LeaseGrantRequest { id: 5, ttl: 100 }), ..Default::default() },
        InternalRaftRequest { auth_role_add: Some(AuthRoleAddRequest { name: "r".into() }), ..Default::default() },
        InternalRaftRequest { alarm: Some(alarm), ..Default::default() },
    ];
    let mut entries = requests.map(|request| member.request(request).1).to_vec();
    entries.push(member.conf_change().1);
    member.apply(entries);
    let has_rows = |view: state::StateView| {
        [
            view.leases().get(5).is_some(),
            view.auth().role("r").is_some(),
            view.alarms().is_on(AlarmType::Nospace),
            view.members().get(9).is_some(),
        ]
    };
    assert_eq!(has_rows(member.booted.reader.view()), [true; 4]);
    assert!(member.install().installed);
    assert_eq!(has_rows(member.booted.reader.view()), [false; 4]);
}

/// The log records a second snapshot before the applier has installed the first.
#[test]
fn a_second_snapshot_leaves_the_database_of_the_first() {
    let mut member = LaggingMember::start();
    let mut second = Snapshot::clone(&member.snapshot);
    second.metadata.as_mut().unwrap().index += 100;
    for (seq, snapshot) in [(1, member.snapshot.clone()), (2, Arc::new(second))] {
        member.booted.log_writer.append(LogBatch { seq, snapshot: Some(snapshot), ..Default::default() }).unwrap();
        member.booted.log_writer.sync().unwrap();
    }
    assert!(member.install().installed);
    assert_eq!(member.value("k40").as_deref(), Some("new"));
}

/// The snapshot was taken while the cluster version was already 3.6 but the storage still 3.7. It replaces the old
/// log, which must no longer block the migration.
#[test]
fn a_log_that_is_gone_does_not_hold_the_storage_up() {
    let versions = |view: state::StateView| (view.versions().cluster, view.versions().storage);
    let mut member = LaggingMember::of(|ahead| {
        ahead.wait(Duration::from_secs(10));
        let set = DowngradeInfoSetRequest { enabled: true, ver: "3.6.0".into() };
        ahead.call(InternalRaftRequest { downgrade_info_set: Some(set), ..Default::default() }).unwrap();
        let set = ClusterVersionSetRequest { ver: "3.6.0".into() };
        ahead.call(InternalRaftRequest { cluster_version_set: Some(set), ..Default::default() }).unwrap();
        assert_eq!(versions(ahead.booted.reader.view()), (Some(Version::V3_6), Some(Version::V3_7)));
    });
    assert_eq!(versions(member.booted.reader.view()).0, Some(Version::V3_7), "the member's log has set the version");
    member.install();
    let commit = member.booted.applier.wake(NOW).unwrap().job.expect("the migration is committed at once");
    member.booted.applier.committed(commit.run().unwrap(), NOW).unwrap();
    assert_eq!(versions(member.booted.reader.view()), (Some(Version::V3_6), Some(Version::V3_6)));
}

/// The database sent to a peer contains exactly the entries up to the message's index, even if more are applied before
/// it is sent.
#[test]
fn a_snapshot_for_a_peer_stands_exactly_at_its_index() {
    let mut member = LaggingMember::start();
    let put = |key: &'static str| {
        let put = PutRequest { key: key.into(), value: "v".into(), ..Default::default() };
        InternalRaftRequest { put: Some(put), ..Default::default() }
    };
    let (_, before) = member.request(put("before"));
    let sealed_at = before.index;
    member.apply(vec![before]);
    let asked = Message { to: 9, ..Message::default() };
    let output = member.booted.applier.send_snapshot(asked, NOW).unwrap();
    assert!(output.snapshots.is_empty() && output.job.is_none(), "the commit must wait for the log");
    assert!(
        output.driver.iter().any(|event| matches!(event, Event::DurableCommitNeeded { index } if *index == sealed_at))
    );
    let (_, between) = member.request(put("between"));
    let newest = between.index;
    member.apply(vec![between]);
    let job = member.booted.applier.durable(newest, NOW).unwrap().job.expect("the sealed commit can start");
    let (_, during) = member.request(put("during"));
    member.apply(vec![during]);
    let output = member.booted.applier.committed(job.run().unwrap(), NOW).unwrap();
    let ready = output.snapshots.into_iter().next().expect("it is ready");
    let SnapshotTo::Peer(message) = ready.to else { panic!("not for a peer") };
    assert_eq!(message.snapshot.unwrap().metadata.unwrap().index, sealed_at);

    let disk = Arc::new(MemDisk::new(2));
    let file = disk::Disk::open(disk.as_ref(), Path::new("/db"), disk::Open::CreateNew { mode: 0o600 }).unwrap();
    let mut chunks = ready.source.stream();
    let mut at = 0;
    while let Some(chunk) = chunks.next_chunk().unwrap() {
        file.write_all_at(at, &chunk).unwrap();
        at += chunk.len() as u64;
    }
    let store = Store::open(disk, Path::new("/db"), Default::default()).unwrap();
    assert_eq!(store.applied().index, sealed_at);
    let has = |key: &[u8]| store.image().get_kv(key, 0).unwrap().is_some();
    assert!(has(b"before") && !has(b"between") && !has(b"during"));
}

/// Entries wait while a password is hashed; then a conf change and the snapshot are processed in the same run.
#[test]
fn a_conf_change_of_the_same_run_is_still_answered() {
    let mut member = LaggingMember::start();
    let user = AuthUserAddRequest { name: "u".into(), password: "p".into(), ..Default::default() };
    let request = InternalRaftRequest { auth_user_add: Some(user), ..Default::default() };
    let (user_ticket, user_add) = member.request(request);
    let (change_ticket, conf_change) = member.conf_change();
    let hash_at = user_add.index;
    let output = member.apply(vec![user_add, conf_change]);
    let job = output.hash.expect("a password to be hashed");
    assert_eq!(job.index, hash_at);
    assert!(!member.install().installed, "the snapshot must wait for earlier entries");
    let output = member.booted.applier.hashed(job.index, "$2a$04$x".into(), NOW).unwrap();
    assert!(output.installed);
    assert!(output.replies.iter().any(|(ticket, _)| *ticket == user_ticket));
    let applied = applied(output);
    assert!(applied.snapshot_installed);
    assert_eq!(applied.tickets, [user_ticket, change_ticket]);
    let changes: Vec<_> = applied.conf_changes.iter().map(|change| (change.ticket, change.index)).collect();
    assert_eq!(changes, [(change_ticket, hash_at + 1)]);
}

/// The sweep has finished, but its commit waits for a durable hard state that will not come.
#[test]
fn a_physical_compaction_that_waits_for_its_commit_is_answered() {
    let mut member = LaggingMember::start();
    let compaction = Some(CompactionRequest { revision: 4, physical: true });
    let (ticket, entry) = member.request(InternalRaftRequest { compaction, ..Default::default() });
    let grant = Some(LeaseGrantRequest { id: 5, ttl: 100 });
    let (_, granted) = member.request(InternalRaftRequest { lease_grant: grant, ..Default::default() });
    let output = member.apply(vec![entry, granted]);
    assert!(output.replies.iter().all(|(answered, _)| *answered != ticket));
    for second in 1..10 {
        let later = Now { monotonic: NOW.monotonic + Duration::from_secs(second), ..NOW };
        let output = member.booted.applier.wake(later).unwrap();
        assert!(output.job.is_none(), "the commit must wait for the log");
    }
    let output = member.install();
    assert!(output.replies.iter().any(|(answered, outcome)| *answered == ticket && outcome.is_ok()));
}

/// A snapshot cannot be installed without its database: the member must stop and report the path.
#[test]
fn a_missing_database_is_named() {
    let mut member = LaggingMember::start();
    let index = member.snapshot.metadata.as_ref().unwrap().index;
    let path = member.booted.dir.snap().join(format!("{index:016x}.snap.db"));
    disk::Disk::remove_file(&member.disk, &path).unwrap();
    let batch = ApplyBatch { snapshot: Some(member.snapshot.clone()), entries: Vec::new() };
    let text = member.booted.applier.apply(batch, NOW).err().unwrap().to_string();
    assert!(text.starts_with(&format!("failed to install the database of a snapshot, {}: ", path.display())), "{text}");
}

/// A lagging member receives databases from several leaders, each deposed before raft accepts its snapshot. They must
/// not use up the limit for the database that the member needs.
#[test]
fn databases_that_raft_passes_over_make_room() {
    let disk = MemDisk::new(1);
    let mut member = start(&disk);
    let (_, bytes) = sent(&mut member);
    let arrive = |member: &Member, index: u64| {
        let mut receiving = member.booted.snapshot_receiver.begin(index)?;
        receiving.write(&bytes)?;
        let claim = receiving.finish()?;
        member.booted.snapshot_receiver.claims().announce(index);
        drop(claim);
        std::io::Result::Ok(())
    };
    let waiting = |member: &Member| {
        let names = disk::Disk::list(&disk, &member.booted.dir.snap()).unwrap();
        names.into_iter().filter(|name| name.ends_with(".snap.db")).count()
    };
    for index in 1000..1010 {
        arrive(&member, index).unwrap();
        let conf_state = Some(ConfState { voters: vec![9, member.booted.member_id], ..Default::default() });
        let metadata = Some(SnapshotMetadata { conf_state, index, term: 1 });
        let snapshot = Some(Snapshot { metadata, ..Default::default() });
        let (msg_type, to) = (MessageType::MsgSnap as i32, member.booted.member_id);
        member.handle(Event::Step(Box::new(Message {
            msg_type,
            from: 9,
            to,
            term: 1,
            snapshot: snapshot.map(Box::new),
            ..Default::default()
        })));
        assert_eq!(waiting(&member), 1, "the next database replaces it");
    }
    // accepted ones stay, up to the limit
    for index in 2000..2004 {
        arrive(&member, index).unwrap();
        member.booted.snapshot_receiver.claims().settle(index, true);
    }
    assert_eq!(arrive(&member, 2004).unwrap_err().kind(), std::io::ErrorKind::ResourceBusy);
    assert_eq!(waiting(&member), 4);
}

/// A new member of 3.6 after it has installed a snapshot of 3.7 of the state after `before`.
fn install_at_3_6(before: impl FnOnce(&mut Member)) -> Result<BootedMember, node::ApplierError> {
    let at = |compat| options(Arc::new(MemDisk::new(1)), node::Config { compat, ..config() });
    let mut ahead = Member::start(at(Version::V3_7)).unwrap();
    ahead.wait(Duration::from_secs(10));
    assert_eq!(ahead.booted.reader.view().versions().storage, Some(Version::V3_7));
    before(&mut ahead);
    let (message, bytes) = sent(&mut ahead);
    let snapshot = Arc::new(*message.snapshot.unwrap());
    let mut older = boot(at(Version::V3_6), NOW).unwrap();
    let mut receiving = older.snapshot_receiver.begin(snapshot.metadata.as_ref().unwrap().index).unwrap();
    receiving.write(&bytes).unwrap();
    drop(receiving.finish().unwrap());
    older.applier.apply(ApplyBatch { snapshot: Some(snapshot), entries: Vec::new() }, NOW).map(|_| older)
}

#[test]
fn the_snapshot_of_a_newer_cluster_is_refused_for_the_cluster_version() {
    let error = install_at_3_6(|_| ()).err().unwrap();
    assert!(error.to_string().ends_with("3.6.0 runs here, the cluster is at 3.7.0"), "{error}");
}

#[test]
fn a_downgraded_member_migrates_a_snapshot_that_its_sender_has_not_yet() {
    let mut older = install_at_3_6(|ahead| {
        let set = DowngradeInfoSetRequest { enabled: true, ver: "3.6.0".into() };
        ahead.call(InternalRaftRequest { downgrade_info_set: Some(set), ..Default::default() }).unwrap();
        let set = ClusterVersionSetRequest { ver: "3.6.0".into() };
        ahead.call(InternalRaftRequest { cluster_version_set: Some(set), ..Default::default() }).unwrap();
    })
    .unwrap();
    assert_eq!(older.reader.view().versions().storage, Some(Version::V3_7));
    let commit = older.applier.wake(NOW).unwrap().job.expect("the migration is committed at once");
    assert_eq!(older.reader.view().versions().storage, Some(Version::V3_7));
    older.applier.committed(commit.run().unwrap(), NOW).unwrap();
    assert_eq!(older.reader.view().versions().storage, Some(Version::V3_6));
}
