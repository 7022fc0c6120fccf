//! The directory of a member: modes, clean-up, purging.

use std::assert_matches;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::common::*;
use disk::{Disk, Lock, MemDisk, Open, Operation, RealDisk};
use wal::layout::{self, Parent};
use wal::{MemberDir, Options, SnapFiles, Wal, WalError};

fn names(paths: &[PathBuf]) -> Vec<&str> {
    paths.iter().map(|path| path.file_name().unwrap().to_str().unwrap()).collect()
}

#[test]
fn paths_are_those_of_etcd() {
    let dir = MemberDir::new(Path::new("/d"), None);
    assert_eq!(dir.wal(), Path::new("/d/member/wal"));
    assert_eq!(dir.db(), Path::new("/d/member/snap/db"));
    let elsewhere = MemberDir::new(Path::new("/d"), Some(Path::new("/fast/wal")));
    assert_eq!(elsewhere.wal(), Path::new("/fast/wal"));
    assert_eq!(elsewhere.snap(), Path::new("/d/member/snap"));
    assert_eq!(MemberDir::new(Path::new("/d"), Some(Path::new(""))).wal(), Path::new("/d/member/wal"));
    let files = SnapFiles::new(std::sync::Arc::new(RealDisk), &dir.snap());
    assert_eq!(files.received_db(0x1f), Path::new("/d/member/snap/000000000000001f.snap.db"));
}

#[test]
fn preparing_makes_private_directories_and_removes_leftovers() {
    let disk = MemDisk::new(1);
    let dir = MemberDir::new(Path::new("/a/b"), None);
    let prepared = dir.prepare(&disk).unwrap();
    assert!(prepared.open_modes.is_empty() && prepared.removed.is_empty());
    let disk = disk.power_loss();
    assert_eq!(disk.metadata(&dir.snap()).unwrap().mode, 0o700);

    for name in ["tmp123", "db.tmp.7", "db", "0000000000000002.snap.db"] {
        write(&disk, &dir.snap().join(name), b"x");
    }
    let prepared = dir.prepare(&disk).unwrap();
    assert_eq!(names(&prepared.removed), ["db.tmp.7", "tmp123"]);
    assert_eq!(disk.list(&dir.snap()).unwrap(), ["0000000000000002.snap.db", "db"]);

    disk.create_dir_all(Path::new("/open/member"), 0o755).unwrap();
    let prepared = MemberDir::new(Path::new("/open"), None).prepare(&disk).unwrap();
    assert_eq!(prepared.open_modes, [(PathBuf::from("/open"), 0o755), (PathBuf::from("/open/member"), 0o755)]);
}

#[test]
fn partly_created_directories_are_durable_after_the_next_start() {
    for failing in 0..3 {
        let disk = MemDisk::new(failing);
        let dir = MemberDir::new(Path::new("/data"), None);
        let error = std::io::ErrorKind::Other;
        disk.inject(disk::Fault { operation: disk::Operation::Sync, after: failing, times: 1, error });
        assert!(dir.prepare(&disk).is_err());
        let disk = disk.kill();
        dir.prepare(&disk).unwrap();
        let disk = disk.power_loss();
        assert!(disk.exists(&dir.snap()).unwrap(), "sync {failing}");
    }
}

#[test]
fn parent_directories_that_cannot_be_synced_are_accepted() {
    use std::io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, StorageFull};
    for (error, starts) in
        [(InvalidInput, true), (ReadOnlyFilesystem, true), (PermissionDenied, true), (StorageFull, false)]
    {
        let disk = MemDisk::new(1);
        let dir = MemberDir::new(Path::new("/data"), None);
        dir.prepare(&disk).unwrap();
        disk.inject(disk::Fault { operation: disk::Operation::Sync, after: 0, times: 1, error });
        assert_eq!(dir.prepare(&disk).is_ok(), starts, "{error:?}");
    }
}

/// A second process that waits for the first one retries constantly. It must not remove files that the first one is
/// writing.
#[test]
fn files_of_a_running_process_are_not_removed() {
    let disk = MemDisk::new(1);
    let dir = MemberDir::new(Path::new("/d"), None);
    dir.prepare(&disk).unwrap();
    let wal = Wal::create(shared(&disk), dir.wal(), 1, 2, Options::default()).unwrap();
    let under_way = dir.snap().join("tmp-0000000000000001-0000000000000005.snap");
    write(&disk, &under_way, b"x");
    let syncs = disk.counters().syncs;
    for _ in 0..3 {
        assert_matches!(dir.prepare(&disk), Err(WalError::Locked { .. }));
    }
    assert_eq!(disk.counters().syncs, syncs, "a waiting process must not sync");
    assert!(disk.exists(&under_way).unwrap());
    drop(wal);
    assert_eq!(dir.prepare(&disk).unwrap().removed, [under_way]);
    // the waiting process holds no lock
    Wal::open(shared(&disk), dir.wal(), &Default::default(), Options::default()).unwrap();
}

#[test]
fn an_unwritable_directory_is_detected() {
    let disk = MemDisk::new(1);
    let dir = MemberDir::new(Path::new("/d"), None);
    dir.prepare(&disk).unwrap();
    disk.set_read_only(true);
    let error = dir.prepare(&disk).unwrap_err();
    assert!(error.to_string().contains("/d/.touch"), "{error}");
}

#[test]
fn the_oldest_snapshot_files_are_purged_despite_locks_and_foreign_files() {
    let disk = MemDisk::new(1);
    let dir = MemberDir::new(Path::new("/d"), None);
    dir.prepare(&disk).unwrap();
    for index in 1..=7 {
        write(&disk, &dir.snap().join(format!("0000000000000001-{index:016x}.snap")), b"x");
        write(&disk, &dir.snap().join(format!("{index:016x}.snap.db")), b"x");
    }
    write(&disk, &dir.db(), b"x");
    write(&disk, &dir.snap().join("backup.snap"), b"x");
    let oldest = ["0000000000000001-0000000000000001.snap", "0000000000000001-0000000000000002.snap"];
    let held = disk.open(&dir.snap().join(oldest[0]), Open::Write).unwrap();
    assert!(held.try_lock(Lock::OpenFileDescription).unwrap());
    assert_eq!(dir.purge_snapshots(&disk, 0).unwrap().len(), 0);
    assert_eq!(names(&dir.purge_snapshots(&disk, 5).unwrap()), oldest);
    assert_eq!(disk.list(&dir.snap()).unwrap().len(), 5 + 7 + 2);
    let files = SnapFiles::new(shared(&disk), &dir.snap());
    assert_eq!(files.release_dbs_before(6).unwrap().len(), 5);
}

#[test]
fn segments_are_purged_only_once_released() {
    let disk = MemDisk::new(1);
    let dir = MemberDir::new(Path::new("/d"), None);
    dir.prepare(&disk).unwrap();
    let mut wal = Wal::create(shared(&disk), dir.wal(), 1, 2, Options { segment_bytes: 1000 }).unwrap();
    for index in 1..=10 {
        wal.save(&state(1, 1, index), &[entry(index, 1, vec![1; 600])]).unwrap();
    }
    wal.sync().unwrap();
    wal.prepare_next().unwrap();
    assert_eq!(disk.list(dir.wal()).unwrap().len(), 7);
    assert_eq!(dir.purge_segments(&disk, 1, usize::MAX).unwrap().len(), 0);
    wal.save_snapshot(&record(7, 1)).unwrap();
    wal.release_to(7);
    write(&disk, &dir.wal().join("0.wal"), b"not a segment");
    let removed = dir.purge_segments(&disk, 1, usize::MAX).unwrap();
    assert_eq!(removed.len(), 3);
    drop(wal);
    let opened = Wal::open(shared(&disk), dir.wal(), &record(7, 1), Options::default()).unwrap();
    assert_eq!(opened.contents.entries.iter().map(|entry| entry.index).collect::<Vec<_>>(), [8, 9, 10]);
    opened.wal.close().unwrap();
}

#[test]
fn works_on_the_real_disk() {
    let home = tempfile::tempdir().unwrap();
    let dir = MemberDir::new(&home.path().join("x.etcd"), None);
    dir.prepare(&RealDisk).unwrap();
    let disk: std::sync::Arc<dyn Disk> = std::sync::Arc::new(RealDisk);
    let options = Options { segment_bytes: 100_000 };
    let mut wal = Wal::create(disk.clone(), dir.wal(), 1, 2, options).unwrap();
    assert!(matches!(Wal::create(disk.clone(), dir.wal(), 1, 2, options), Err(wal::WalError::Exists { .. })));
    for index in 1..=300 {
        wal.save(&state(1, 1, index), &[entry(index, 1, vec![1; 1000])]).unwrap();
    }
    wal.sync().unwrap();
    assert!(matches!(
        Wal::open(disk.clone(), dir.wal(), &Default::default(), options),
        Err(wal::WalError::Locked { .. })
    ));
    wal.close().unwrap();
    let opened = Wal::open(disk, dir.wal(), &Default::default(), options).unwrap();
    assert_eq!(opened.contents.entries.len(), 300);
    assert_eq!(RealDisk.metadata(dir.wal()).unwrap().mode, 0o700);
}

#[test]
fn temporary_files_and_those_of_quorate_have_their_documented_paths() {
    let dir = MemberDir::new(Path::new("/d"), None);
    let paths = [dir.key_index(), dir.checksums(), dir.db_tmp(7), dir.receiving(7)];
    let expected = ["key-index", "checksums", "snap/db.tmp.7", "snap/tmp7"];
    assert_eq!(paths, expected.map(|name| Path::new("/d/member").join(name)));
}

#[test]
fn a_name_is_known_only_in_its_own_directory() {
    for (parent, found, expected) in [
        (Parent::Member, "checksums", Some(layout::CHECKSUMS)),
        (Parent::Member, "checksums.tmp", Some(layout::CHECKSUMS)),
        (Parent::Member, "checksums.new", Some(layout::CHECKSUMS)),
        (Parent::Member, "checksums.bak", None),
        (Parent::Snap, "checksums", None),
        (Parent::Snap, "1.broken", Some(layout::BROKEN_SNAPSHOT)),
        (Parent::Log, "1.broken", Some(layout::BROKEN_SEGMENT)),
        (Parent::DataDir, "replaced-17", Some(layout::REPLACED)),
    ] {
        assert_eq!(layout::find(parent, found).copied(), expected, "{found} in {parent:?}");
    }
}

#[test]
fn the_data_directory_alone_can_be_created_durably() {
    let (disk, dir) = (MemDisk::new(1), MemberDir::new(Path::new("/a/b"), None));
    dir.create_data_dir(&disk).unwrap();
    let disk = disk.power_loss();
    assert_eq!(disk.metadata(dir.data_dir()).unwrap().mode, 0o700);
    disk.set_read_only(true);
    dir.create_data_dir(&disk).unwrap();
    assert!(disk.list(dir.data_dir()).unwrap().is_empty());
}

#[test]
fn a_relative_data_directory_is_created_in_the_working_directory() {
    let (disk, dir) = (MemDisk::new(1), MemberDir::new(Path::new("default.etcd"), None));
    dir.prepare(&disk).unwrap();
    assert!(disk.power_loss().exists(&dir.snap()).unwrap());
}

#[test]
fn a_directory_for_the_log_that_others_can_read_is_reported() {
    for mode in [0o700, 0o750] {
        let (disk, dir) = (MemDisk::new(1), MemberDir::new(Path::new("/d"), Some(Path::new("/log"))));
        disk.create_dir_all(dir.wal(), mode).unwrap();
        let expected = (mode != 0o700).then(|| (PathBuf::from("/log"), mode));
        assert_eq!(dir.prepare(&disk).unwrap().open_modes, expected.as_slice());
    }
}

#[test]
fn a_directory_that_cannot_be_examined_is_not_taken_for_a_missing_one() {
    let (disk, dir) = (MemDisk::new(1), MemberDir::new(Path::new("/d"), None));
    fail(&disk, Operation::Read, 0, ErrorKind::PermissionDenied);
    assert!(dir.prepare(&disk).unwrap_err().is_io());
}

/// Five segments, which begin with the entries 0, 3, 5, 7 and 9.
fn five_segments() -> (sketch::Sketch, MemberDir) {
    let log = sketch::Sketch::new("1/1 1/2 | head 1/3 1/4 | head 1/5 1/6 | head 1/7 1/8 | head 1/9");
    [sketch::dir(), Path::new("/")].iter().for_each(|dir| log.disk.sync_dir(dir).unwrap());
    (log, MemberDir::new(Path::new("/d"), Some(sketch::dir())))
}

#[test]
fn segments_are_counted_on_either_side_of_an_index() {
    let (log, dir) = five_segments();
    let around = |index| dir.segments_around(&log.disk, index).unwrap();
    assert_eq!([0, 2, 3, 6, 99].map(around), [(0, 5), (0, 5), (1, 4), (2, 3), (4, 1)]);
}

#[test]
fn a_purge_of_segments_keeps_its_limits_and_reports_only_a_foreign_lock() {
    // `None` stands for the error. The log itself locks all segments from some one on.
    for (keep, count, locked, removed) in [
        (0, 9, &[][..], Some(0)),
        (2, 9, &[], Some(3)),
        (2, 2, &[], Some(2)),
        (5, 9, &[], Some(0)),
        (1, 9, &[1], Some(1)),
        (1, 9, &[0, 1, 2, 3, 4], Some(0)),
        (1, 1, &[0], None),
        (1, 9, &[0], None),
        (1, 0, &[0], Some(0)),
        (1, 0, &[], Some(0)),
    ] {
        let (log, dir) = five_segments();
        let held: Vec<_> =
            locked.iter().map(|at: &usize| log.disk.open(&log.files[*at], Open::Write).unwrap()).collect();
        assert!(held.iter().all(|file| file.try_lock(Lock::OpenFileDescription).unwrap()));
        let syncs = log.disk.counters().syncs;
        let outcome = dir.purge_segments(&log.disk, keep, count);
        let case = format!("keep {keep}, count {count}, locked {locked:?}");
        match removed {
            Some(removed) => assert_eq!(outcome.unwrap(), log.files[..removed], "{case}"),
            None => assert_matches!(outcome, Err(WalError::Locked { file }) if file == log.files[0], "{case}"),
        }
        let removed = removed.unwrap_or(0);
        assert_eq!(log.disk.counters().syncs - syncs, u64::from(removed > 0), "{case}");
        assert_eq!(log.disk.power_loss().list(dir.wal()).unwrap(), names(&log.files[removed..]), "{case}");
    }
}

#[test]
fn a_purge_of_snapshot_files_syncs_only_if_it_has_removed_one() {
    let (disk, dir) = (MemDisk::new(1), MemberDir::new(Path::new("/d"), None));
    dir.prepare(&disk).unwrap();
    let files = SnapFiles::new(shared(&disk), &dir.snap());
    (1..=3).for_each(|index| write(&disk, &files.path(1, index), b"x"));
    for (keep, expected) in [(3, 0), (2, 1)] {
        let syncs = disk.counters().syncs;
        assert_eq!(dir.purge_snapshots(&disk, keep).unwrap().len() as u64, expected);
        assert_eq!(disk.counters().syncs - syncs, expected);
    }
}
