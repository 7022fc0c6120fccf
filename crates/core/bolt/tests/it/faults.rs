//! Disks that fail, are full or locked, and incorrect calls.

use std::assert_matches;
use std::io;
use std::path::Path;

use crate::common::{PATH, assert_sound, open};
use bolt::{Error, Options};
use bytes::Bytes;
use disk::{Disk, Fault, MemDisk, Operation};

fn fault(operation: Operation, after: u64) -> Fault {
    Fault { operation, after, times: 1, error: io::ErrorKind::Other }
}

fn put(db: &bolt::Db, key: &'static str, len: usize) -> bolt::Result<()> {
    let mut tx = db.write()?;
    tx.create_bucket_if_missing(b"b")?;
    tx.put(b"b", Bytes::from(key), Bytes::from(vec![1; len]))?;
    tx.commit().map(|_| ())
}

fn get(db: &bolt::Db, key: &str) -> Option<usize> {
    let bucket = db.read().bucket(b"b").unwrap()?;
    bucket.get(key.as_bytes()).unwrap().map(|value| value.len())
}

#[test]
fn a_failed_sync_poisons_the_database() {
    for after in [0, 1] {
        let disk = MemDisk::new(3);
        let db = open(&disk, &Options::default()).unwrap();
        put(&db, "a", 10).unwrap();
        disk.inject(fault(Operation::Sync, after));
        assert_matches!(put(&db, "b", 10), Err(Error::Io { .. }));
        assert_matches!(put(&db, "c", 10), Err(Error::Poisoned));
        assert_matches!(db.shrink(10).err(), Some(Error::Poisoned));
        assert!(db.stats().poisoned);
        assert_eq!((get(&db, "a"), get(&db, "b")), (Some(10), None), "readers must still see the last commit");
        drop(db);
        let db = open(&disk, &Options::default()).unwrap();
        assert_sound(&db, "opened anew");
        put(&db, "d", 10).unwrap();
        assert_eq!((get(&db, "a"), get(&db, "d")), (Some(10), Some(10)));
    }
}

#[test]
fn a_full_disk_does_not_poison_the_database() {
    let disk = MemDisk::new(3);
    let db = open(&disk, &Options::default()).unwrap();
    put(&db, "a", 10).unwrap();
    disk.set_capacity(Some(disk.used() + 20_000));
    for _ in 0..3 {
        let error = put(&db, "large", 100_000).err();
        assert_matches!(&error, Some(Error::Io { source, .. }) if source.kind() == io::ErrorKind::StorageFull);
        assert_sound(&db, "after a refused commit");
    }
    assert_eq!((get(&db, "a"), get(&db, "large")), (Some(10), None));
    disk.set_capacity(None);
    put(&db, "large", 100_000).unwrap();
    assert_eq!(get(&db, "large"), Some(100_000));
    assert_sound(&db, "with room again");
}

#[test]
fn a_failed_write_of_the_meta_page_poisons_the_database() {
    let disk = MemDisk::new(3);
    let db = open(&disk, &Options { grow_bytes: 1 << 20, ..Options::default() }).unwrap();
    put(&db, "a", 10).unwrap();
    put(&db, "a", 11).unwrap();
    put(&db, "a", 12).unwrap();
    // one write for the pages, then one for the meta page
    let writes = disk.counters().writes;
    put(&db, "a", 13).unwrap();
    let per_commit = disk.counters().writes - writes;
    disk.inject(fault(Operation::Write, per_commit - 1));
    assert_matches!(put(&db, "a", 14), Err(Error::Io { action: "write a meta page", .. }));
    assert_matches!(put(&db, "a", 15), Err(Error::Poisoned));
}

#[test]
fn the_file_is_locked_against_other_processes() {
    let disk = MemDisk::new(3);
    let db = open(&disk, &Options::default()).unwrap();
    assert_matches!(open(&disk, &Options::default()).err(), Some(Error::Locked));
    let read_only = Options { read_only: true, ..Options::default() };
    assert_matches!(open(&disk, &read_only).err(), Some(Error::Locked));
    put(&db, "a", 1).unwrap();
    let reader = db.read();
    drop(db);
    assert_matches!(open(&disk, &read_only).err(), Some(Error::Locked), "an open reader keeps the file locked");
    drop(reader);
    let (one, two) = (open(&disk, &read_only).unwrap(), open(&disk, &read_only).unwrap());
    assert_matches!(one.write().err(), Some(Error::ReadOnly));
    assert_eq!(get(&two, "a"), Some(1));
    assert!(one.check().unwrap().is_ok());
}

#[test]
fn only_one_write_transaction_is_open() {
    let db = open(&MemDisk::new(3), &Options::default()).unwrap();
    let tx = db.write().unwrap();
    assert_matches!(db.write().err(), Some(Error::WriterBusy));
    drop(tx);
    assert!(db.write().is_ok());
}

#[test]
fn read_only_mode_creates_no_file() {
    let disk = MemDisk::new(3);
    let read_only = Options { read_only: true, ..Options::default() };
    assert_matches!(open(&disk, &read_only).err(), Some(Error::Io { .. }));
    assert!(!disk.exists(Path::new(PATH)).unwrap());
}

#[test]
fn invalid_calls_are_refused() {
    let db = open(&MemDisk::new(3), &Options::default()).unwrap();
    let mut tx = db.write().unwrap();
    let (key, value) = (Bytes::from("k"), Bytes::from("v"));
    assert_matches!(tx.put(b"b", key.clone(), value.clone()), Err(Error::BucketNotFound));
    assert_matches!(tx.delete(b"b", key.clone()), Err(Error::BucketNotFound));
    assert_matches!(tx.delete_bucket(b"b"), Err(Error::BucketNotFound));
    assert_matches!(tx.create_bucket_if_missing(b""), Err(Error::BucketNameRequired));
    tx.create_bucket_if_missing(b"b").unwrap();
    assert_matches!(tx.put(b"b", Bytes::new(), value.clone()), Err(Error::KeyRequired));
    let long = Bytes::from(vec![1; bolt::KEY_BYTES_MAX + 1]);
    assert_matches!(tx.put(b"b", long.clone(), value.clone()), Err(Error::KeyTooLarge));
    tx.put(b"b", long.slice(1..), value).unwrap();
    tx.commit().unwrap();
    assert_sound(&db, "with the longest key");
}

#[test]
fn a_commit_without_changes_writes_nothing() {
    let disk = MemDisk::new(3);
    let db = open(&disk, &Options::default()).unwrap();
    put(&db, "a", 1).unwrap();
    let (txid, operations) = (db.stats().txid, disk.operations());
    let mut tx = db.write().unwrap();
    tx.delete(b"b", Bytes::from("absent")).unwrap();
    tx.create_bucket_if_missing(b"b").unwrap();
    assert_eq!(tx.commit().unwrap().txid, txid);
    assert_eq!(disk.operations(), operations);
}
