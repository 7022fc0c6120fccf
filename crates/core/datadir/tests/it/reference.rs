//! Directories of real etcd 3.4.23 and 3.5.1 and of our own first release (`fixtures/README.md`) can be opened,
//! contain the same data, and can be used further.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use datadir::boot::BootOptions;
use disk::{Disk, MemDisk, Open};
use mvcc::HashRule;
use node::Config;
use state::Version;

/// A fixture on an in-memory disk.
fn load(name: &str) -> MemDisk {
    let disk = MemDisk::new(1);
    let (wal, snap) = (PathBuf::from("/data/member/wal"), PathBuf::from("/data/member/snap"));
    disk.create_dir_all(&wal, 0o700).unwrap();
    disk.create_dir_all(&snap, 0o700).unwrap();
    let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name);
    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let dir = if path.extension().is_some_and(|extension| extension == "wal") { &wal } else { &snap };
        let file = disk.open(&dir.join(path.file_name().unwrap()), Open::CreateNew { mode: 0o600 }).unwrap();
        file.write_all_at(0, &std::fs::read(&path).unwrap()).unwrap();
        file.sync_all().unwrap();
    }
    for dir in ["/", "/data", "/data/member", "/data/member/wal", "/data/member/snap"] {
        disk.sync_dir(Path::new(dir)).unwrap();
    }
    disk
}

fn capped(disk: &MemDisk, version: Version) -> BootOptions {
    options(Arc::new(disk.clone()), Config { compat: version, ..config() })
}

fn check(member: &Member, hash: u32, rule: HashRule, id: u64) {
    assert_eq!(member.booted.member_id, id);
    assert!(!member.booted.fresh);
    let view = member.booted.reader.view();
    let found = view.hash_kv(15, rule).unwrap();
    assert_eq!((found.hash, found.compact_revision), (hash, 5));
    assert_eq!(member.get("a1").as_deref(), Some("second"));
    assert_eq!((member.get("a2"), member.get("b5").as_deref()), (None, Some("w5")));
    let lease = view.leases().iter().next().unwrap();
    assert_eq!((lease.ttl_secs, lease.keys.len()), (1000, 1));
    assert_eq!(view.members().iter().map(|member| member.name.as_str()).collect::<Vec<_>>(), ["default"]);
}

fn goes_on(name: &str, version: Version, hash: u32, rule: HashRule, id: u64) {
    let disk = load(name);
    let mut member = Member::start(capped(&disk, version)).unwrap();
    check(&member, hash, rule, id);
    assert_eq!(member.revision(), 15);
    member.put("new", "1", 0).unwrap();
    member.wait(Duration::from_secs(5));
    assert_eq!(member.booted.reader.view().versions().cluster, Some(version), "capped");
    drop(member);
    let disk = disk.power_loss();
    let mut member = Member::start(capped(&disk, version)).unwrap();
    check(&member, hash, rule, id);
    assert_eq!(member.get("new").as_deref(), Some("1"));
    // enough entries for own snapshots
    for n in 0..50 {
        member.put("many", &n.to_string(), 0).unwrap();
    }
    member.stop();
    let member = Member::start(capped(&disk, version)).unwrap();
    check(&member, hash, rule, id);
    assert_eq!(member.get("many").as_deref(), Some("49"));
}

#[test]
fn a_directory_of_3_4_goes_on() {
    goes_on("etcd-3.4.23", Version::V3_4, 1_385_554_352, HashRule::V3_4, 13_922_825_120_356_555_596);
}

#[test]
fn a_directory_of_3_5_goes_on() {
    goes_on("etcd-3.5.1", Version::V3_5, 4_070_995_081, HashRule::V3_5, 14_110_398_080_384_419_260);
}

#[test]
fn a_directory_of_our_first_release_goes_on() {
    goes_on("quorate-first", Version::V3_7, 619_246_612, HashRule::V3_7, 10_276_657_743_932_975_437);
}

#[test]
fn a_directory_of_3_5_is_raised_to_the_newest() {
    let disk = load("etcd-3.5.1");
    let mut member = Member::start(options(Arc::new(disk.clone()), config())).unwrap();
    member.wait(Duration::from_secs(10));
    let view = member.booted.reader.view();
    assert_eq!(view.versions().cluster, Some(Version::V3_7));
    assert_eq!(view.versions().storage, Some(Version::V3_7));
    drop(view);
    member.put("new", "1", 0).unwrap();
    member.stop();
    assert_eq!(v2_requests(&disk), 0);
    let member = Member::start(options(Arc::new(disk), config())).unwrap();
    assert_eq!(member.get("new").as_deref(), Some("1"));
    assert_eq!(member.booted.reader.view().members().len(), 1);
}

const LOG: &str = "/data/member/wal";

fn newest_record(disk: &MemDisk) -> proto::walpb::Snapshot {
    let records = wal::valid_snapshot_records(disk, Path::new(LOG)).unwrap();
    records.into_iter().max_by_key(|record| record.index).unwrap()
}

/// The number of v2 requests in the log since its last snapshot. etcd 3.6 and later crash on them when they start on
/// the directory.
fn v2_requests(disk: &MemDisk) -> usize {
    let entries = wal::read_all(disk, Path::new(LOG), &newest_record(disk)).unwrap().entries;
    let commands = entries.iter().map(|entry| state::command::decode(entry).unwrap().command);
    commands.filter(|command| matches!(command, state::Command::V2(_))).count()
}

/// Earlier Quorate releases upgraded directories but left such requests in the log.
#[test]
fn a_directory_that_was_raised_lets_go_of_v2_at_the_next_start() {
    let disk = load("etcd-3.5.1");
    let before = newest_record(&disk);
    let mut member = Member::start(options(Arc::new(disk.clone()), config())).unwrap();
    member.wait(Duration::from_secs(10));
    member.stop();
    // the log as if no snapshot had been taken during the upgrade
    let contents = wal::read_all(&disk, Path::new(LOG), &before).unwrap();
    let snap = Path::new("/data/member/snap");
    let newer = format!("{:016x}-{:016x}.snap", before.term, before.index);
    for name in disk.list(snap).unwrap().iter().filter(|name| name.ends_with(".snap") && **name > newer) {
        disk.remove_file(&snap.join(name)).unwrap();
    }
    disk.remove_dir_all(Path::new(LOG)).unwrap();
    let (hard_state, entries, snapshot) = (contents.hard_state, contents.entries, Some(before));
    let (ids, initial) = (contents.identity, wal::InitialRecords { hard_state, entries, snapshot });
    let shared = Arc::new(disk.clone());
    let made = wal::Wal::create_with(shared, Path::new(LOG), ids.node_id, ids.cluster_id, &initial, Default::default());
    made.unwrap().close().unwrap();
    assert!(v2_requests(&disk) > 0);

    Member::start(options(Arc::new(disk.clone()), config())).unwrap().stop();
    assert_eq!(v2_requests(&disk), 0);
    let member = Member::start(options(Arc::new(disk), config())).unwrap();
    assert_eq!(member.get("a1").as_deref(), Some("second"));
}

/// An upgraded cluster refuses an older program.
#[test]
fn a_raised_directory_refuses_an_older_release() {
    let disk = load("etcd-3.5.1");
    let mut member = Member::start(options(Arc::new(disk.clone()), config())).unwrap();
    member.wait(Duration::from_secs(10));
    member.stop();
    let error = Member::start(capped(&disk, Version::V3_5)).err().unwrap().to_string();
    assert_eq!(error, "storage version 3.7.0 is newer than this program's 3.5.0");
}
