//! The steps that the unit tests of this crate take on a store.

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, MemDisk, Open};

use crate::{EntryId, Options, RangeQuery, Store, SweepProgress, Txn};

pub const DB: &str = "/db";
pub const CHECKSUMS: &str = "/checksums";
pub const INDEX: &str = "/index";

/// The length of a record beside its value, for a [`key`], revisions below 128 and a value of 128 to 16,383 bytes.
pub const RECORD_HEAD_BYTES: usize = 16;

pub fn try_open(disk: &MemDisk, options: Options) -> crate::Result<Store> {
    Store::open(Arc::new(disk.clone()), Path::new(DB), options)
}

pub fn open(disk: &MemDisk, options: Options) -> Store {
    try_open(disk, options).unwrap()
}

pub fn new_store() -> Store {
    open(&MemDisk::new(1), Options::default())
}

/// Every read goes to the disk.
pub fn uncached() -> Options {
    Options { cache_bytes: 0, ..Options::default() }
}

/// With checksums and a key index file, as in a member.
pub fn with_all_files() -> Options {
    Options { checksums_path: Some(CHECKSUMS.into()), index_path: Some(INDEX.into()), ..uncached() }
}

/// Five bytes that sort like the number.
pub fn key(number: usize) -> Vec<u8> {
    format!("k{number:04}").into_bytes()
}

pub fn all_keys() -> RangeQuery {
    RangeQuery { key: "\0".into(), range_end: "\0".into(), ..RangeQuery::default() }
}

/// Applies the next entry.
pub fn apply<T>(store: &mut Store, change: impl FnOnce(&mut Txn<'_>) -> T) -> T {
    let mut txn = store.begin(EntryId { term: 1, index: store.applied().index + 1 });
    let result = change(&mut txn);
    txn.commit();
    result
}

pub fn put(store: &mut Store, key: &[u8], value: &[u8]) {
    apply(store, |txn| txn.put(key, value, 0));
}

/// Puts each key in a revision of its own.
pub fn put_each(store: &mut Store, numbers: impl IntoIterator<Item = usize>, value_len: usize) {
    numbers.into_iter().for_each(|number| put(store, &key(number), &vec![b'v'; value_len]));
}

/// Puts the keys in one revision.
pub fn put_together(store: &mut Store, numbers: impl IntoIterator<Item = usize>, value_len: usize) {
    apply(store, |txn| {
        for number in numbers {
            txn.put(&key(number), &vec![b'v'; value_len], 0);
        }
    });
}

pub fn delete(store: &mut Store, key: &[u8], range_end: &[u8]) {
    apply(store, |txn| txn.delete_range(key, range_end, &mut |_| {}));
}

/// Leaves the sweep to the caller.
pub fn compact(store: &mut Store, revision: i64) {
    apply(store, |txn| txn.compact(revision)).unwrap();
}

pub fn compact_all(store: &mut Store) {
    compact(store, store.image().revision());
}

pub fn sweep(store: &mut Store) {
    while store.sweep(1000).unwrap() != SweepProgress::Idle {}
}

/// Makes a commit even if nothing has changed, and publishes it.
pub fn commit(store: &mut Store) {
    store.request_commit();
    let job = store.seal(u64::MAX).unwrap().with_leases(|| Box::new(Vec::new));
    store.committed(job.run().unwrap());
    store.publish();
}

/// A store without keys, whose file has a little more than this many free bytes.
pub fn with_free_pages(disk: &MemDisk, options: Options, bytes: usize) -> Store {
    let mut store = open(disk, options);
    put_together(&mut store, 0..16, bytes / 16);
    commit(&mut store);
    delete(&mut store, b"\0", b"\0");
    compact_all(&mut store);
    sweep(&mut store);
    // Pages become free with the commits after the one that releases them.
    (0..3).for_each(|_| commit(&mut store));
    store
}

/// The first bytes of a file.
pub fn content(disk: &MemDisk, path: &str, bytes_max: usize) -> Vec<u8> {
    let file = disk.open(Path::new(path), Open::Read).unwrap();
    let mut bytes = vec![0; (file.len().unwrap() as usize).min(bytes_max)];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

pub fn bytes_read_by(disk: &MemDisk, work: impl FnOnce()) -> u64 {
    let before = disk.counters().bytes_read;
    work();
    disk.counters().bytes_read - before
}
