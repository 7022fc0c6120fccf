//! Compaction frees space in the file. Later writes use it, and a defragmentation returns it to the disk step by step, while
//! the store is in use and views are open.

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, MemDisk};
use mvcc::{EntryId, HashRule, Options, RangeQuery, ShrinkProgress, Store, SweepProgress};
use testkit::Rng;

const KEYS: u64 = 300;
const PATH: &str = "/db";

fn put(store: &mut Store, key: u64, length: usize) {
    let EntryId { term, index } = store.applied();
    let mut txn = store.begin(EntryId { term: term.max(1), index: index + 1 });
    txn.put(format!("key{key:04}").as_bytes(), &vec![b'v'; length], 0);
    txn.commit();
}

fn commit(store: &mut Store) {
    if let Some(job) = store.seal(u64::MAX) {
        store.committed(job.run().unwrap());
    }
    store.publish();
}

fn set_compaction_mark(store: &mut Store, revision: i64) {
    let EntryId { term, index } = store.applied();
    let mut txn = store.begin(EntryId { term, index: index + 1 });
    txn.compact(revision).unwrap();
    txn.commit();
}

fn compact(store: &mut Store) {
    compact_at(store, store.image().revision());
}

fn compact_at(store: &mut Store, revision: i64) {
    set_compaction_mark(store, revision);
    while store.sweep(100).unwrap() != SweepProgress::Idle {
        commit(store);
    }
    commit(store);
}

fn shrink(store: &mut Store, pages: u64) -> ShrinkProgress {
    let shrunk = store.shrink_step(pages).unwrap().run(None).unwrap();
    store.shrunk(shrunk)
}

#[test]
fn the_file_shrinks_while_the_store_works() {
    let disk = MemDisk::new(1);
    let mut store = Store::open(Arc::new(disk.clone()), Path::new(PATH), Options::default()).unwrap();
    for round in 0..10 {
        for key in 0..KEYS {
            put(&mut store, key, 1000);
        }
        if round % 2 == 0 {
            commit(&mut store);
        }
    }
    commit(&mut store);
    let full = store.image().size();
    assert!(full > 10 * KEYS * 1000, "{full}");
    let held = store.reader().view();

    compact(&mut store);
    assert!(store.image().size() >= full);
    let mut steps = 0;
    let mut held = Some(held);
    // A write that needs another page extends the file in advance again.
    let mut file_min = u64::MAX;
    loop {
        let progress = shrink(&mut store, 50);
        file_min = file_min.min(disk.metadata(Path::new(PATH)).unwrap().len);
        // writes continue between the steps
        put(&mut store, steps % KEYS, 10);
        commit(&mut store);
        steps += 1;
        assert!(steps < 100);
        match (progress, held.take()) {
            // the view must not change until it is dropped
            (ShrinkProgress::Held, Some(view)) => {
                assert_eq!(
                    view.range(&RangeQuery { range_end: vec![0].into(), ..Default::default() }).unwrap().count(),
                    KEYS as i64
                );
                assert!(view.get_kv(b"key0007", 5).unwrap().is_none());
                view.events(2).unwrap().for_each(|event| assert!(event.is_ok()));
            }
            (ShrinkProgress::Done, None) => break,
            (ShrinkProgress::More, view) => held = view,
            (progress, _) => panic!("{progress:?} after {steps} steps"),
        }
    }
    let small = store.image().size();
    assert!(small < full / 5, "{small} of {full} bytes left after {steps} steps");
    assert!(store.image().size_in_use() <= small);
    assert!(file_min < full / 5, "the file has never had less than {file_min} bytes");
    assert!(store.check().unwrap().problems.is_empty());
    let hash = store.image().hash_kv(0, HashRule::V3_7).unwrap();
    drop(store);
    let store = Store::open(Arc::new(disk), Path::new(PATH), Options::default()).unwrap();
    assert_eq!(store.image().hash_kv(0, HashRule::V3_7).unwrap(), hash);
}

/// Large values need runs of free pages, which small ones could cut into pieces for ever.
#[test]
fn the_file_of_a_steady_load_stops_growing_without_a_defragmentation() {
    for seed in 0..3 {
        let mut rng = Rng(seed);
        let mut store = Store::open(Arc::new(MemDisk::new(seed)), Path::new(PATH), Options::default()).unwrap();
        let (mut sizes, mut in_use_max) = (Vec::new(), 0);
        for _ in 0..120 {
            // As in Kubernetes, a compaction keeps the history since the previous one.
            let revision = store.image().revision();
            for _ in 0..KEYS {
                let length_max = match rng.below(100) {
                    0..45 => 900,
                    45..80 => 5000,
                    80..99 => 16_000,
                    _ => 200_000,
                };
                // Some keys are rarely written, so their values stay between the gaps.
                let key = rng.below(KEYS).min(rng.below(KEYS));
                put(&mut store, key, rng.below(length_max) as usize);
                if rng.below(30) == 0 {
                    commit(&mut store);
                }
            }
            in_use_max = in_use_max.max(store.image().size_in_use());
            compact_at(&mut store, revision);
            sizes.push(store.image().size());
        }
        assert!(sizes.is_sorted(), "seed {seed}: the file has given up free pages");
        assert!(sizes[119] <= sizes[59] * 11 / 10, "seed {seed}: {sizes:?}");
        assert!(sizes[119] <= in_use_max * 3 / 2, "seed {seed}: {} bytes for at most {in_use_max}", sizes[119]);
    }
}

/// A store with `KEYS` values of 16 KiB in its file.
fn large_store(disk: &MemDisk) -> Store {
    let mut store = Store::open(Arc::new(disk.clone()), Path::new(PATH), Options::default()).unwrap();
    (0..KEYS).for_each(|key| put(&mut store, key, 16 << 10));
    commit(&mut store);
    store
}

#[test]
fn a_large_free_end_is_returned_in_small_parts_and_completely() {
    let disk = MemDisk::new(1);
    let mut store = large_store(&disk);
    (0..KEYS).for_each(|key| put(&mut store, key, 1));
    compact(&mut store);
    let len = || disk.metadata(Path::new(PATH)).unwrap().len;
    let mut cuts = Vec::new();
    loop {
        let before = len();
        let progress = shrink(&mut store, 16);
        cuts.extend(before.checked_sub(len()).filter(|cut| *cut > 0));
        if progress == ShrinkProgress::Done {
            break;
        }
    }
    // the first cut also removes preallocated space, which has no blocks on the disk
    assert!(cuts.len() > 15 && cuts[1..].iter().all(|cut| *cut <= 256 << 10), "{cuts:?}");
    assert!(len() < 256 << 10, "{} bytes are left", len());
}

#[test]
fn a_view_that_is_open_briefly_does_not_end_a_series_of_small_steps() {
    let mut store = large_store(&MemDisk::new(1));
    (0..KEYS).for_each(|key| put(&mut store, key, 16 << 10));
    compact(&mut store);
    put(&mut store, 0, 1);
    commit(&mut store);
    let (full, mut view) = (store.image().size(), Some(store.reader().view()));
    for step in 0.. {
        view.take_if(|_| step == 6);
        if shrink(&mut store, 32) == ShrinkProgress::Done {
            break;
        }
    }
    assert!(store.image().size() < full * 2 / 3, "{} of {full} bytes are left", store.image().size());
}
