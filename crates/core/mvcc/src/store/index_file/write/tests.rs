//! What the key index file contains by its documented format, and when it is written anew.

use std::path::Path;

use disk::MemDisk;
use prost::encoding::decode_varint;

use super::super::blocks::BlockReader;
use super::*;
use crate::testing::*;
use crate::{Options, Store};

const NEXT: &str = "/index.tmp";

/// The sizes of a file's parts.
#[derive(Debug, Default)]
struct Parts {
    free_pages: u64,
    leases: u64,
    changes: u64,
    /// Of all keys, without what they share with the previous one.
    key_bytes: usize,
    /// The weight of each entry, and its number of written runs and freed pages.
    entries: Vec<(u64, u64)>,
}

fn parts(disk: &MemDisk, path: &str) -> Parts {
    let mut input = BlockReader::new(disk.open(Path::new(path), Open::Read).unwrap());
    assert_eq!(input.bytes().unwrap(), "quorate key index 2");
    let _compaction = input.number().unwrap();
    let mut parts = Parts { free_pages: input.number().unwrap(), ..Parts::default() };
    (0..parts.free_pages).try_for_each(|_| input.number().map(drop)).unwrap();
    parts.leases = input.number().unwrap();
    (0..parts.leases).try_for_each(|_| input.bytes().and_then(|_| input.number()).map(drop)).unwrap();
    while let Ok(kind) = input.number() {
        if kind == KEY {
            let _shared = input.number().unwrap();
            parts.key_bytes += input.bytes().unwrap().len();
            let changes = input.number().unwrap();
            (0..5 * changes).try_for_each(|_| input.number().map(drop)).unwrap();
            parts.changes += changes;
            continue;
        }
        if kind == COMMIT {
            let mut entry = input.bytes().unwrap();
            let mut number = || decode_varint(&mut entry).unwrap();
            let (weight, _high_water, runs) = (number(), number(), number());
            let freed = (0..=2 * runs).map(|_| number()).last().unwrap();
            parts.entries.push((weight, runs + freed));
        }
        let _fingerprint = input.bytes().unwrap();
    }
    parts
}

fn options(index_changes_min: u64) -> Options {
    Options { index_path: Some(INDEX.into()), index_changes_min, ..Options::default() }
}

fn exists(disk: &MemDisk, path: &str) -> bool {
    disk.exists(Path::new(path)).unwrap()
}

/// The weights of the base and of the entries.
fn weights(store: &Store) -> (u64, u64) {
    let Weights { base, entries } = store.index_file.as_ref().unwrap().files().current.as_ref().unwrap().weights;
    (base, entries)
}

/// A store whose start has written a base with 300 keys, of which 50 have a lease and a second change, and with free pages.
fn with_base(disk: &MemDisk, index_changes_min: u64) -> Store {
    let mut store = with_free_pages(disk, Options::default(), 400_000);
    put(&mut store, &key(0), b"");
    compact_all(&mut store);
    sweep(&mut store);
    put_together(&mut store, 1..300, 1);
    apply(&mut store, |txn| Vec::from_iter((0..50).map(|number| txn.put(&key(number), b"", 7))));
    commit(&mut store);
    drop(store);
    open(disk, options(index_changes_min))
}

#[test]
fn a_start_finds_the_weights_that_the_commits_have_counted() {
    let disk = MemDisk::new(1);
    let mut store = with_base(&disk, 1000);
    for keys in [3, 20] {
        put_together(&mut store, 0..keys, 1);
        commit(&mut store);
    }
    let parts = parts(&disk, INDEX);
    assert_eq!((parts.changes, parts.leases, parts.entries.len()), (350, 50, 2));
    assert!(parts.free_pages > 50 && parts.key_bytes < 2 * 300, "{parts:?}");
    let expected =
        (350 + 50 + parts.free_pages / PAGES_PER_CHANGE, parts.entries.iter().map(|(weight, _)| weight).sum());
    assert_eq!(weights(&store), expected);
    assert_eq!(weights(&open(&disk.kill(), options(1000))), expected);
}

#[test]
fn an_entry_weighs_as_much_as_its_new_and_swept_records_and_its_pages() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, options(1000));
    let assert_commit_weighs = |store: &mut Store, records: u64| {
        commit(store);
        let (weight, pages) = *parts(&disk, INDEX).entries.last().unwrap();
        let least = records + pages / PAGES_PER_CHANGE;
        assert!((least + 1..=least + 10).contains(&weight), "{weight} for {records} records and {pages} pages");
        pages
    };
    apply(&mut store, |_| ());
    assert_commit_weighs(&mut store, 0);
    put_together(&mut store, 0..50, 4000);
    assert_commit_weighs(&mut store, 50);
    put_together(&mut store, 0..40, 4000);
    compact_all(&mut store);
    sweep(&mut store);
    assert!(assert_commit_weighs(&mut store, 40 + 40) > 40);
}

#[test]
fn a_new_base_is_due_when_the_entries_exceed_a_part_of_the_base_and_the_minimum() {
    let file = IndexFile::new(Arc::new(MemDisk::new(1)), INDEX.into(), 50, None);
    for (base, entries, is_due) in [(4000, 100, false), (4000, 4000, true), (40, 50, false), (40, 51, true)] {
        let out = BlockWriter::new(file.disk.open(Path::new(INDEX), Open::Create { mode: 0o600 }).unwrap());
        let current = Some(OpenFile { out, weights: Weights { base, entries } });
        assert_eq!(file.needs_base(&Files { current, ..Files::default() }), is_due, "{entries} after {base}");
    }
}

#[test]
fn small_commits_write_a_new_base_in_parts_and_soon_complete_it() {
    let disk = MemDisk::new(1);
    let mut store = with_base(&disk, 0);
    put_together(&mut store, 1000..1200, 1);
    commit(&mut store);
    let commits = (1..=50).find(|_| {
        commit(&mut store);
        !exists(&disk, NEXT)
    });
    assert!(commits.is_some_and(|commits| commits > 1), "{commits:?}");
    assert_eq!(parts(&disk, INDEX).changes, 550);
    assert!(!store.index_file.as_ref().unwrap().wants_index());
}

#[test]
fn after_a_failure_the_files_are_removed_and_the_next_attempt_waits_for_more_changes() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, options(30));
    let file = store.index_file.clone().unwrap();
    file.give_up(&mut file.files(), &io::Error::other("failed"));
    // With the consistent index and the term, each commit has ten changes.
    for files in [[false, false], [false, false], [false, false], [true, false], [false, true]] {
        put_together(&mut store, 0..8, 1);
        commit(&mut store);
        assert_eq!([NEXT, INDEX].map(|path| exists(&disk, path)), files);
    }
    assert!(open(&disk.kill(), options(30)).has_loaded_index());
}

#[test]
fn a_start_removes_an_unfinished_base() {
    let disk = MemDisk::new(1);
    drop(open(&disk, options(0)));
    disk.open(Path::new(NEXT), Open::Create { mode: 0o600 }).unwrap();
    assert!(open(&disk, options(0)).has_loaded_index());
    assert!(!exists(&disk, NEXT));
}
