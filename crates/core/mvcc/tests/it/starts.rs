//! How much a start reads, and that it finds the same keys with a good, a bad or no key index file.

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, MemDisk, Open};
use mvcc::{EntryId, KeyMeta, Options, Store, SweepProgress};

const INDEX: &str = "/index";

fn open(disk: &MemDisk) -> Store {
    let options = Options { index_path: Some(INDEX.into()), index_changes_min: 0, ..Options::default() };
    Store::open(Arc::new(disk.clone()), Path::new("/db"), options).unwrap()
}

/// Returns the store, and the part of the database's size that its start has read.
fn measured_start(disk: &MemDisk) -> (Store, f64) {
    let before = disk.counters().bytes_read;
    let store = open(disk);
    let part = (disk.counters().bytes_read - before) as f64 / store.stats().size as f64;
    (store, part)
}

fn keys(count: usize, len: usize) -> Vec<Vec<u8>> {
    (0..count).map(|number| format!("{number:-<len$}").into_bytes()).collect()
}

fn write(store: &mut Store, keys: &[Vec<u8>], value_bytes: usize) {
    let index = store.applied().index + 1;
    let mut txn = store.begin(EntryId { term: 1, index });
    for key in keys {
        txn.put(key, &vec![7; value_bytes], -5);
    }
    txn.commit();
    let leased = keys.iter().map(|key| (key.clone().into(), -5)).collect();
    let committed = store.seal(index).unwrap().with_leases(|| Box::new(|| leased)).run().unwrap();
    store.committed(committed);
}

fn metas(store: &Store, keys: &[Vec<u8>]) -> Vec<KeyMeta> {
    keys.iter().map(|key| store.image().key_meta(key).unwrap()).collect()
}

/// A disk with a store that has ended, and what its index said.
fn stopped(keys: &[Vec<u8>], value_bytes: usize) -> (MemDisk, Vec<KeyMeta>) {
    let disk = MemDisk::new(1);
    let mut store = open(&disk);
    write(&mut store, keys, value_bytes);
    (disk, metas(&store, keys))
}

#[test]
fn with_the_index_file_no_records_are_read() {
    // More than one block of the file.
    let keys = keys(6000, 200);
    let (disk, expected) = stopped(&keys, 2000);
    let (store, part) = measured_start(&disk);
    assert!(part < 0.11, "{part}");
    assert_eq!(metas(&store, &keys), expected);
    assert_eq!(store.check().unwrap().problems, []);
}

#[test]
fn without_it_small_records_are_read_once_and_large_values_are_skipped() {
    for (count, key_bytes, value_bytes, part_max) in
        [(5000, 10, 256, 1.05), (200, 10, 100_000, 0.09), (9, 30_000, 20_000, 5.0)]
    {
        let keys = keys(count, key_bytes);
        let (disk, expected) = stopped(&keys, value_bytes);
        disk.remove_file(Path::new(INDEX)).unwrap();
        let (mut store, part) = measured_start(&disk);
        assert!(part < part_max, "{part} for values of {value_bytes} bytes");
        assert_eq!(metas(&store, &keys), expected);
        assert_eq!(store.take_lease_attachments().iter().filter(|(_, lease)| *lease == -5).count(), count);
        assert_eq!(store.image().get_kv(&keys[3], 0).unwrap().unwrap().value, vec![7; value_bytes]);
    }
}

#[test]
fn a_damaged_or_incomplete_file_is_ignored() {
    let keys = keys(20, 10);
    let (disk, expected) = stopped(&keys, 10);
    let len = disk.metadata(Path::new(INDEX)).unwrap().len;
    for offset in 0..len {
        let (damaged, cut) = (disk.fork(offset), disk.fork(offset));
        damaged.corrupt(Path::new(INDEX), offset, 1).unwrap();
        cut.open(Path::new(INDEX), Open::Write).unwrap().set_len(offset).unwrap();
        for disk in [damaged, cut] {
            let mut store = open(&disk);
            assert_eq!(metas(&store, &keys), expected, "offset {offset}");
            assert!(!store.has_loaded_index(), "offset {offset}");
            assert_eq!(store.take_lease_attachments().len(), keys.len());
        }
    }
}

#[test]
fn a_file_is_ignored_after_another_program_has_written() {
    let keys = keys(20, 10);
    let (disk, _) = stopped(&keys[..10], 10);
    let mut other = Store::open(Arc::new(disk.clone()), Path::new("/db"), Options::default()).unwrap();
    write(&mut other, &keys, 30);
    let expected = metas(&other, &keys);
    drop(other);
    assert!(disk.exists(Path::new(INDEX)).unwrap());
    assert_eq!(metas(&open(&disk), &keys), expected);
}

/// The two databases differ only in a leaf that their last commit has not written.
#[test]
fn the_file_of_a_database_with_the_same_shape_is_ignored() {
    let history = |first: u8| {
        let (disk, mut keys) = (MemDisk::new(1), keys(200, 10));
        let mut store = open(&disk);
        keys[0][0] = first;
        write(&mut store, &keys, 100);
        write(&mut store, &keys[199..], 100);
        (disk, metas(&store, &keys), keys)
    };
    let ((disk, expected, keys), (other, ..)) = (history(b'a'), history(b'b'));
    replace(&disk, INDEX, &content(&other, INDEX));
    let store = open(&disk);
    assert!(!store.has_loaded_index());
    assert_eq!(metas(&store, &keys), expected);
}

fn content(disk: &MemDisk, path: &str) -> Vec<u8> {
    let file = disk.open(Path::new(path), Open::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

fn replace(disk: &MemDisk, path: &str, bytes: &[u8]) {
    disk.open(Path::new(path), Open::Create { mode: 0o600 }).unwrap().write_all_at(0, bytes).unwrap();
}

#[test]
fn the_file_stays_small_while_history_is_compacted() {
    let (disk, keys) = (MemDisk::new(1), keys(100, 10));
    let mut store = open(&disk);
    for _ in 0..200 {
        let mut txn = store.begin(EntryId { term: 1, index: store.applied().index + 1 });
        txn.compact(txn.image().revision()).unwrap();
        txn.commit();
        while store.sweep(1000).unwrap() != SweepProgress::Idle {}
        write(&mut store, &keys, 10);
    }
    let len = disk.metadata(Path::new(INDEX)).unwrap().len;
    assert!(len < 10_000, "{len}");
    let started = open(&disk.kill());
    assert!(started.has_loaded_index());
    assert_eq!(metas(&started, &keys), metas(&store, &keys));
}

#[test]
fn a_start_needs_no_room_for_the_file() {
    let keys = keys(3000, 100);
    let (disk, expected) = stopped(&keys, 10);
    disk.remove_file(Path::new(INDEX)).unwrap();
    disk.set_capacity(Some(disk.used() + 1000));
    assert_eq!(metas(&open(&disk), &keys), expected);
    assert_eq!(disk.list(Path::new("/")).unwrap(), ["db"]);
}
