//! Starts with directories in which log, snapshot files and database do not quite match.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use crate::tools::{read, write};
use datadir::boot::{BootError, BootNote, BootOptions};
use disk::{Disk, MemDisk, Open};
use mvcc::{Bucket, Store};
use node::Config;
use proto::raftpb::HardState;
use wal::{Contents, InitialRecords, Wal};

const WAL: &str = "/data/member/wal";
const DB: &str = "/data/member/snap/db";

/// A member that was cleanly stopped after some writes. Returns their number.
fn stopped(disk: &MemDisk) -> u64 {
    let mut member = start(disk);
    for n in 0..10 {
        member.put(&format!("k{n}"), "v", 0).unwrap();
    }
    member.stop();
    10
}

/// Rewrites the log from its beginning with another hard state.
fn rewrite_log(disk: &MemDisk, change: impl Fn(&Contents) -> HardState) -> u64 {
    let contents = wal::read_all(disk, Path::new(WAL), &Default::default()).unwrap();
    let last_index = contents.entries.last().unwrap().index;
    disk.remove_dir_all(Path::new(WAL)).unwrap();
    let initial = InitialRecords { hard_state: change(&contents), entries: contents.entries, snapshot: None };
    let ids = contents.identity;
    let shared = Arc::new(disk.clone());
    let made = Wal::create_with(shared, Path::new(WAL), ids.node_id, ids.cluster_id, &initial, Default::default());
    made.unwrap().close().unwrap();
    last_index
}

fn refusal(disk: &MemDisk) -> BootError {
    Member::start(options(Arc::new(disk.clone()), config())).err().expect("a directory to be refused")
}

/// etcd commits its backend without waiting for a hard state that covers it.
#[test]
fn a_commit_index_behind_the_database_is_raised_before_anything_rests_on_it() {
    let disk = MemDisk::new(1);
    let written = stopped(&disk);
    let last_index = rewrite_log(&disk, |contents| HardState { commit: 3, ..contents.hard_state });
    let member = start(&disk);
    assert_eq!(member.get("k9").as_deref(), Some("v"));
    assert_eq!(member.revision(), 1 + written as i64);
    drop(member);
    // the log must already contain it if the power fails now
    let after = disk.power_loss();
    let contents = wal::read_all(&after, Path::new(WAL), &Default::default()).unwrap();
    assert!(contents.hard_state.commit >= last_index, "{:?}", contents.hard_state);
    let mut member = start(&after);
    assert_eq!(member.get("k9").as_deref(), Some("v"));
    member.put("more", "x", 0).unwrap();
}

#[test]
fn a_log_without_what_it_says_is_committed_is_refused_by_name() {
    let disk = MemDisk::new(2);
    stopped(&disk);
    let last =
        rewrite_log(&disk, |contents| HardState { commit: contents.hard_state.commit + 1, ..contents.hard_state });
    let text = refusal(&disk).to_string();
    let told = format!("tocommit({}) is out of range [lastIndex({last})] in {WAL}. ", last + 1);
    assert_eq!(text, told + "Was the raft log corrupted, truncated, or lost?");
}

#[test]
fn a_removed_member_does_not_start_again() {
    let disk = MemDisk::new(3);
    let mut member = start(&disk);
    member.wait(Duration::from_secs(5));
    let own = member.booted.member_id;
    member.stop();
    let mut store = Store::open(Arc::new(disk.clone()), Path::new(DB), Default::default()).unwrap();
    let mut edit = store.offline();
    edit.clear(Bucket::Members).unwrap();
    edit.put_raw(Bucket::MembersRemoved, format!("{own:x}").as_bytes(), b"removed");
    let committed = store.seal(u64::MAX).unwrap().run().unwrap();
    store.committed(committed);
    drop(store);
    let error = refusal(&disk);
    assert_matches!(error, BootError::Removed, "{error}");
    assert_eq!(error.to_string(), "the member has been permanently removed from the cluster");
}

/// A cleanly stopped member whose log no longer contains its first entries; `k` is 19.
fn with_snapshots(disk: &MemDisk) {
    let node = Config { snapshot_count: 5, catch_up_entries: 2, ..config() };
    let mut member = Member::start(options(Arc::new(disk.clone()), node)).unwrap();
    for n in 0..20 {
        member.put("k", &n.to_string(), 0).unwrap();
        member.wait(Duration::from_millis(150));
    }
    assert!(member.booted.node.status().snapshot_index > 0);
    member.stop();
}

fn remove_all(disk: &MemDisk, dir: &str, suffix: &str) {
    for name in disk.list(Path::new(dir)).unwrap().iter().filter(|name| name.ends_with(suffix)) {
        disk.remove_file(&Path::new(dir).join(name)).unwrap();
    }
}

fn cut(disk: &MemDisk, len: u64) {
    disk.open(Path::new(DB), Open::Write).unwrap().set_len(len).unwrap();
}

/// A way to damage a database.
type Loss<'a> = &'a dyn Fn(&MemDisk);

/// Entries that are no longer in the log cannot be restored, neither at the first start nor at the next one.
#[test]
fn a_lost_database_is_missed_each_time() {
    let whole = MemDisk::new(4);
    with_snapshots(&whole);
    let empty_database = || {
        let fresh = MemDisk::new(9);
        drop(bolt::Db::open(Arc::new(fresh.clone()), Path::new("/db"), Default::default()).unwrap());
        let file = fresh.open(Path::new("/db"), Open::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(0, &mut bytes).unwrap();
        bytes
    };
    let losses: [(&str, Loss<'_>); 5] = [
        ("is missing", &|disk| disk.remove_file(Path::new(DB)).unwrap()),
        ("is empty", &|disk| cut(disk, 0)),
        ("can't be read: invalid database: no valid meta page", &|disk| cut(disk, 30)),
        ("can't be read: invalid database: the file is cut short", &|disk| cut(disk, 3 * 4096)),
        // as `defrag` of other releases leaves an empty file
        ("is at entry 0", &|disk| {
            cut(disk, 0);
            disk.open(Path::new(DB), Open::Write).unwrap().write_all_at(0, &empty_database()).unwrap();
        }),
    ];
    for (fault, lose) in losses {
        let disk = whole.fork(1);
        lose(&disk);
        for _ in 0..2 {
            let text = refusal(&disk).to_string();
            let told =
                format!("failed to recover v3 backend from snapshot: database file ({DB}) of the backend {fault}. ");
            assert!(text.starts_with(&told) && text.contains("Put the file back"), "{text}");
        }
        // the log alone is not sufficient either, if the snapshot files are missing too
        remove_all(&disk, "/data/member/snap", ".snap");
        assert_matches!(refusal(&disk), BootError::DbUnfit { .. }, "{fault}");
    }
    assert_eq!(start(&whole).get("k").as_deref(), Some("19"));
}

#[test]
fn a_log_that_holds_everything_makes_up_for_an_emptied_database() {
    let disk = MemDisk::new(6);
    stopped(&disk);
    let damaged = disk.fork(1);
    cut(&disk, 0);
    let member = start(&disk);
    assert!(member.booted.notes.contains(&BootNote::RebuildsDb { path: DB.into() }));
    assert_eq!(member.get("k9").as_deref(), Some("v"));
    // the file may still contain data, so only the operator may discard it
    cut(&damaged, 5000);
    let text = refusal(&damaged).to_string();
    assert!(text.contains(DB) && text.contains("move the file away"), "{text}");
    damaged.remove_file(Path::new(DB)).unwrap();
    assert_eq!(start(&damaged).get("k9").as_deref(), Some("v"));
}

/// A directory with other files of a member but without its log must not count as new.
#[test]
fn a_log_that_lies_elsewhere_is_asked_for() {
    let disk = MemDisk::new(7);
    let moved = |wal_dir: Option<&str>| BootOptions {
        wal_dir: wal_dir.map(Into::into),
        ..options(Arc::new(disk.clone()), Config { snapshot_count: 5, ..config() })
    };
    let refused = |wal_dir| Member::start(moved(wal_dir)).err().expect("a directory to be refused").to_string();
    let mut member = Member::start(moved(Some("/fast"))).unwrap();
    for n in 0..10 {
        member.put("k", &n.to_string(), 0).unwrap();
    }
    member.wait(Duration::from_secs(1));
    member.stop();
    let text = refused(None);
    assert!(text.starts_with(&format!("found {DB} with entries up to ")), "{text}");
    assert!(text.contains("If the log is in another directory, specify it with --wal-dir"), "{text}");
    let whole = disk.fork(1);
    cut(&disk, 0);
    assert!(refused(None).starts_with(&format!("found an empty {DB}, but no write-ahead log in {WAL}.")));
    disk.remove_file(Path::new(DB)).unwrap();
    assert!(refused(None).starts_with("found /data/member/snap/00"));

    // the reverse: the log is in its default place, but another one is requested
    whole.rename(Path::new("/fast"), Path::new(WAL)).unwrap();
    let options = BootOptions { wal_dir: Some("/fast".into()), ..options(Arc::new(whole), config()) };
    let text = Member::start(options).err().unwrap().to_string();
    assert!(text.contains(&format!("Found a log in {WAL}: omit --wal-dir")), "{text}");
}

/// The new cluster is durable as soon as the forced start has finished.
#[test]
fn a_forced_new_cluster_outlives_a_power_cut_at_once() {
    let disk = MemDisk::new(5);
    let three = |force_new_cluster| {
        let url = |port: u16| vec![format!("http://localhost:{port}")];
        let member = |name: &str, port| datadir::boot::InitialMember { name: name.into(), peer_urls: url(port) };
        let initial_cluster = vec![member("default", 2380), member("b", 2480), member("c", 2580)];
        BootOptions { initial_cluster, force_new_cluster, ..options(Arc::new(disk.clone()), config()) }
    };
    let mut member = Member::start(three(false)).unwrap();
    member.wait(Duration::from_secs(1));
    drop(member);
    drop(datadir::boot::boot(three(true), node::Now { monotonic: Duration::ZERO, unix_millis: 0 }).unwrap());
    let after = disk.power_loss();
    let mut member = start(&after);
    assert_eq!(member.booted.reader.view().members().len(), 1);
    member.put("k", "v", 0).unwrap();
}

/// etcd writes a snapshot only after many entries, whatever their size.
#[test]
fn a_start_holds_only_the_newest_entries_of_a_long_log() {
    let (disk, value) = (MemDisk::new(1), "v".repeat(1000));
    let mut member = start(&disk);
    for n in 0..100 {
        member.put(&format!("k{n}"), &value, 0).unwrap();
    }
    member.stop();
    let small = || options(Arc::new(disk.clone()), Config { log_bytes_max: 10_000, ..config() });
    let booted = datadir::boot::boot(small(), node::Now { monotonic: Duration::ZERO, unix_millis: 1 }).unwrap();
    assert!((9000..=10_000).contains(&booted.node.status().log_bytes), "{:?}", booted.node.status());
    drop(booted);
    let mut member = Member::start(small()).unwrap();
    member.put("more", "x", 0).unwrap();
    assert_eq!((member.get("k0"), member.revision()), (Some(value), 102));
    let view = member.booted.reader.view();
    assert_eq!(Vec::from_iter(view.members().iter().map(|member| member.name.as_str())), ["default"]);
}

#[test]
fn a_start_needs_neither_old_segments_nor_snapshot_files() {
    let disk = MemDisk::new(30);
    let small = || BootOptions {
        wal_segment_bytes: 4096,
        ..options(Arc::new(disk.clone()), Config { snapshot_count: 10, ..config() })
    };
    let mut member = Member::start(small()).unwrap();
    for n in 0..60 {
        member.put(&format!("k{n}"), &"v".repeat(1000), 0).unwrap();
    }
    member.stop();
    let damage = |dir: &str, name: &str| {
        disk.open(&Path::new(dir).join(name), Open::Write).unwrap().write_all_at(20, b"damage").unwrap();
    };
    let oldest = || disk.list(Path::new(WAL)).unwrap().into_iter().find(|name| name.ends_with(".wal")).unwrap();
    damage(WAL, &oldest());
    let member = Member::start(small()).unwrap();
    assert_eq!(member.revision(), 61);
    member.stop();

    damage(WAL, &oldest());
    let snap = "/data/member/snap";
    disk.list(Path::new(snap))
        .unwrap()
        .iter()
        .filter(|name| name.ends_with(".snap"))
        .for_each(|name| damage(snap, name));
    assert_eq!(Member::start(small()).unwrap().revision(), 61);
}

#[test]
fn a_hole_in_the_synced_log_is_not_taken_for_a_torn_write() {
    let disk = MemDisk::new(31);
    let mut member = Member::start(options(Arc::new(disk.clone()), config())).unwrap();
    let older_db = read(&disk, "/data/member/snap/db");
    for n in 0..12 {
        member.put(&format!("k{n}"), &"v".repeat(5000), 0).unwrap();
    }
    member.stop();
    let segment = Path::new(WAL).join("0000000000000000-0000000000000000.wal");
    disk.open(&segment, Open::Write).unwrap().write_all_at(7 * 4096, &[0; 512]).unwrap();
    // Neither of these databases shows how long the log was.
    for db in [older_db, vec![1; 20_000]] {
        write(&disk, "/data/member/snap/db", &db);
        let refusal = Member::start(options(Arc::new(disk.clone()), config())).err().expect("entries are lost");
        assert!(refusal.to_string().contains("was committed and synced"), "{refusal}");
    }
}
