//! The directory of a member: modes, clean-up, purging.

use std::path::{Path, PathBuf};

use crate::common::*;
use disk::{Disk, Lock, MemDisk, Open, RealDisk};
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
        assert!(matches!(dir.prepare(&disk), Err(WalError::Locked { .. })));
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
