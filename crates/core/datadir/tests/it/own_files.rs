//! Quorate's own files beside files of etcd that scripts have copied, swapped and deleted.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use datadir::boot::{BootError, BootNote, BootOptions};
use disk::{Disk, MemDisk, Open};
use node::verdict::{self, Verdict};
use node::{Config, Event};
use proto::etcdserverpb::Metadata;
use proto::quoratepb::IntegrityFacts;
use proto::raftpb::{ConfChange, ConfChangeType};
use wal::{LogSpan, MemberDir, layout};

fn dir() -> MemberDir {
    MemberDir::new(Path::new("/data"), None)
}

fn boot_options(disk: &MemDisk) -> BootOptions {
    let options = options(Arc::new(disk.clone()), Config { snapshot_count: 20, ..config() });
    BootOptions { wal_segment_bytes: 1 << 16, ..options }
}

/// Starts the member, writes `count` values that begin with `text`, and stops it.
fn run(disk: &MemDisk, text: &str, count: usize) {
    let mut member = Member::start(boot_options(disk)).unwrap();
    for n in 0..count {
        member.put("key", &format!("{text}{n}"), 0).unwrap();
        member.put("padding", &"x".repeat(1000), 0).unwrap();
        member.wait(Duration::from_millis(50));
    }
    member.stop();
}

/// The disk, and an older copy of it.
fn used() -> (MemDisk, MemDisk) {
    let disk = MemDisk::new(1);
    run(&disk, "old", 30);
    let older = disk.fork(2);
    run(&disk, "new", 70);
    (disk, older)
}

fn read(disk: &MemDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, Open::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

/// An existing file stays the same file.
fn write(disk: &MemDisk, path: &Path, bytes: &[u8]) {
    disk.create_dir_all(path.parent().unwrap(), 0o700).unwrap();
    let file = disk.open(path, Open::Create { mode: 0o600 }).unwrap();
    file.set_len(0).unwrap();
    file.write_all_at(0, bytes).unwrap();
}

fn replace_dir(disk: &MemDisk, source: &MemDisk, dir: &Path) {
    disk.remove_dir_all(dir).unwrap();
    for name in source.list(dir).unwrap() {
        write(disk, &dir.join(&name), &read(source, &dir.join(&name)));
    }
}

fn value_at_start(disk: &MemDisk) -> Result<Option<String>, BootError> {
    let member = Member::start(boot_options(disk))?;
    let value = member.get("key");
    member.stop();
    Ok(value)
}

fn add_learner(disk: &MemDisk) {
    let mut member = Member::start(boot_options(disk)).unwrap();
    let learner =
        state::members::Member { id: 7, peer_urls: vec!["http://b:1".into()], is_learner: true, ..Default::default() };
    let change_type = ConfChangeType::ConfChangeAddLearnerNode as i32;
    let context = learner.to_json().into();
    member.handle(Event::ProposeConfChange(ConfChange { id: 1, change_type, node_id: 7, context }));
    member.wait(Duration::from_secs(1));
    assert_eq!(member.booted.reader.view().members().len(), 2);
    member.stop();
}

fn identity(disk: &MemDisk) -> Metadata {
    wal::identity(disk, dir().wal()).unwrap()
}

fn store_verdict(disk: &MemDisk) {
    let facts = IntegrityFacts { id: identity(disk).node_id, disputed: true, ..IntegrityFacts::default() };
    write(disk, &dir().path(layout::VERDICT), &verdict::encode(&facts));
}

#[test]
fn an_older_copy_of_snap_and_wal_starts_beside_all_own_files() {
    let (disk, older) = used();
    let span = LogSpan { identity: identity(&disk), last_index_min: 200, last_index_max: u64::MAX };
    for name in [layout::LOST_ENTRIES, layout::DISPUTED_REMOVAL] {
        span.write(&disk, &dir().path(name)).unwrap();
    }
    let untouched = disk.fork(3);
    replace_dir(&disk, &older, &dir().snap());
    replace_dir(&disk, &older, dir().wal());
    assert_eq!(value_at_start(&disk).unwrap().as_deref(), Some("old29"));
    assert_eq!(value_at_start(&untouched).unwrap().as_deref(), Some("new69"));
    for name in [layout::LOST_ENTRIES, layout::DISPUTED_REMOVAL] {
        assert!(!disk.exists(&dir().path(name)).unwrap() && untouched.exists(&dir().path(name)).unwrap(), "{name:?}");
    }
}

#[test]
fn a_copied_log_is_reported_if_it_lacks_committed_entries() {
    let (newest, older) = used();
    for (source, lacks_entries) in [(&older, true), (&newest, false)] {
        let disk = newest.fork(3);
        replace_dir(&disk, source, &dir().snap());
        replace_dir(&disk, source, dir().wal());
        let notes = Member::start(boot_options(&disk)).unwrap().booted.notes;
        assert_eq!(notes.iter().any(|note| matches!(note, BootNote::OlderLog { .. })), lacks_entries, "{notes:?}");
    }
}

#[test]
fn without_snap_and_wal_the_member_is_new() {
    let (disk, _) = used();
    store_verdict(&disk);
    write(&disk, &dir().path(layout::SETTINGS), b"{}");
    disk.remove_dir_all(&dir().snap()).unwrap();
    // As if it were a mount.
    disk.remove_dir_all(dir().wal())
        .and_then(|()| disk.create_dir_all(&dir().wal().join("lost+found"), 0o700))
        .unwrap();
    assert_eq!(value_at_start(&disk).unwrap(), None);
    assert_eq!(verdict::read(&disk, &dir()), Verdict::None);
    assert!(!disk.exists(&dir().path(layout::SETTINGS)).unwrap());
}

#[test]
fn a_lost_last_segment_is_noticed_without_the_database() {
    // The mark of Quorate 0.2.0 has only its first twelve bytes.
    for mark_bytes in [usize::MAX, 12] {
        let (disk, older) = used();
        let mark = dir().path(layout::COMMIT_MARK);
        write(&disk, &mark, &read(&disk, &mark).into_iter().take(mark_bytes).collect::<Vec<_>>());
        replace_dir(&disk, &older, &dir().snap());
        let mut segments = disk.list(dir().wal()).unwrap();
        segments.retain(|name| wal::is_segment_name(name));
        assert!(segments.len() > 1, "{segments:?}");
        disk.remove_file(&dir().wal().join(segments.last().unwrap())).unwrap();
        let error = value_at_start(&disk).unwrap_err();
        assert_matches!(error, BootError::LogBehindMark { .. }, "{error}");
        assert!(error.to_string().contains("`rm /data/member/log-commit`"), "{error}");
    }
}

#[test]
fn a_database_ahead_of_the_log_is_repairable_only_if_it_is_foreign_and_the_log_is_whole() {
    let (newer, alone) = used();
    let with_learner = alone.fork(7);
    add_learner(&with_learner);
    let with_newer = |older: &MemDisk, names: &[layout::Name]| {
        let disk = older.fork(4);
        names.iter().for_each(|name| write(&disk, &dir().path(*name), &read(&newer, &dir().path(*name))));
        disk
    };
    let copied_in = with_newer(&with_learner, &[layout::DB]);
    for attempt in 0..2 {
        let error = value_at_start(&copied_in).unwrap_err();
        assert!(error.is_database_damage() && error.has_newer_database(), "attempt {attempt}: {error}");
    }
    assert_eq!(read(&copied_in, &dir().db()), read(&newer, &dir().db()));

    let own = with_newer(&with_learner, &[layout::DB, layout::CHECKSUMS]);
    let without_mark = with_newer(&with_learner, &[layout::DB]);
    without_mark.remove_file(&dir().path(layout::COMMIT_MARK)).unwrap();
    let with_damaged_checksums = with_newer(&with_learner, &[layout::DB, layout::CHECKSUMS]);
    with_damaged_checksums.corrupt(&dir().checksums(), 40, 1).unwrap();
    for disk in [own, without_mark, with_damaged_checksums, with_newer(&alone, &[layout::DB])] {
        let error = value_at_start(&disk).unwrap_err();
        assert!(error.is_log_damage() && error.to_string().contains("`--force-new-cluster`"), "{error}");
        let mut forced = Member::start(BootOptions { force_new_cluster: true, ..boot_options(&disk) }).unwrap();
        assert_eq!(forced.get("key").as_deref(), Some("new69"));
        forced.put("key", "forced", 0).unwrap();
        forced.stop();
        assert_eq!(value_at_start(&disk).unwrap().as_deref(), Some("forced"));
    }
}

#[test]
fn a_verdict_ends_with_its_database_but_not_with_damage() {
    let (disk, older) = used();
    store_verdict(&disk);
    let stands = |change: &dyn Fn(&MemDisk)| {
        let disk = disk.fork(5);
        change(&disk);
        let before = verdict::read(&disk, &dir()).may_differ();
        drop(value_at_start(&disk));
        assert_eq!(verdict::read(&disk, &dir()).may_differ(), before, "a start has changed the verdict");
        before
    };
    assert!(stands(&|disk| replace_dir(disk, &disk.fork(6), &dir().snap())), "after a copy");
    assert!(stands(&|disk| disk.corrupt(&dir().checksums(), 40, 1).unwrap()), "with damaged checksums");
    assert!(stands(&|disk| disk.remove_file(&dir().checksums()).unwrap()), "without checksums");
    assert!(stands(&|disk| write(disk, &dir().db(), &[0; 16384])), "with a damaged database");
    run(&older, "other", 70);
    let restore = |disk: &MemDisk| [&dir().snap(), dir().wal()].iter().for_each(|dir| replace_dir(disk, &older, dir));
    assert!(!stands(&restore), "beside another database");
}

#[test]
fn a_forced_sole_voter_keeps_the_write_that_it_has_acknowledged_last() {
    let (disk, _) = used();
    let mut member = Member::start(boot_options(&disk)).unwrap();
    member.put("key", "last", 0).unwrap();
    let forced = Member::start(BootOptions { force_new_cluster: true, ..boot_options(&disk.kill()) }).unwrap();
    assert_eq!(forced.get("key").as_deref(), Some("last"));
}
