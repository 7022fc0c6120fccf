//! Deleted data frees its space, whatever the sizes of the values. The oracle is a new file with the same content.

use bolt::{Db, Options, ShrinkProgress, Shrinker};
use bytes::Bytes;
use disk::MemDisk;
use testkit::Rng;
use testkit::events::{Events, happened_if};

use crate::common::{assert_sound, content, open, options, seeds};

const PAGE_BYTES: u64 = 1024;
const BUCKET: &[u8] = b"key";

pub fn with_checksums() -> Options {
    Options { checksums: Some("checksums".into()), ..options(PAGE_BYTES as u32) }
}

fn write(db: &Db, changes: impl IntoIterator<Item = (u64, Option<u64>)>) {
    let mut tx = db.write().unwrap();
    tx.create_bucket_if_missing(BUCKET).unwrap();
    tx.set_fill_percent(BUCKET, 90).unwrap();
    let encode = |(key, len): (u64, Option<u64>)| {
        (Bytes::copy_from_slice(&key.to_be_bytes()), len.map(|len| vec![key as u8; len as usize].into()))
    };
    tx.apply_sorted(BUCKET, changes.into_iter().map(encode)).unwrap();
    tx.commit().unwrap();
}

/// Fills this many pages, and deletes two thirds of the keys in this many commits. Each seed has its own mix of sizes.
pub fn thin(db: &Db, seed: u64, pages: u64, commits: u64) {
    let mut rng = Rng(seed);
    let usual = [100, 280, 350, 560, 750, 1300, 5000][seed as usize % 7];
    let mut lens = Vec::new();
    let mut bytes = 0;
    while bytes < pages * PAGE_BYTES {
        let len = match seed % 3 {
            0 => usual,
            1 => rng.below(2 * usual),
            _ if rng.below(50) == 0 => rng.below(50 * PAGE_BYTES),
            _ => usual,
        };
        bytes += len;
        lens.push((lens.len() as u64, Some(len)));
    }
    lens.chunks(500).for_each(|chunk| write(db, chunk.iter().copied()));
    let mut deletions = vec![Vec::new(); commits as usize];
    for (key, _) in lens {
        if rng.below(3) > 0 {
            deletions[rng.below(commits) as usize].push((key, None));
        }
    }
    deletions.into_iter().for_each(|keys| write(db, keys));
}

/// Runs all steps. `between` precedes each one, and returns the free space of the disk.
pub fn shrink(db: &Db, pages: u64, mut between: impl FnMut(&Shrinker) -> Option<u64>) -> bolt::Result<()> {
    let mut shrinker = Shrinker::default();
    for _ in 0..5000 {
        if shrinker.step(db, pages, between(&shrinker))? == ShrinkProgress::Done {
            return Ok(());
        }
    }
    panic!("shrinking does not end: {shrinker:?}");
}

fn percent_of_new_file(db: &Db, bytes: u64) -> u64 {
    let new = open(&MemDisk::new(0), &options(PAGE_BYTES as u32)).unwrap();
    bolt::compact_into(&db.read(), &new).unwrap();
    bytes * 100 / new.stats().size
}

#[test]
fn a_defragmented_file_is_about_as_small_as_a_new_one() {
    let events = Events::count();
    for seed in 0..seeds(21) {
        let db = open(&MemDisk::new(seed), &Options { freelist_sync: seed % 5 == 4, ..with_checksums() }).unwrap();
        thin(&db, seed, 3000, 40);
        let mut expected = content(&db.read()).unwrap();
        let mut rng = Rng(seed);
        let mut reader = None;
        let mut key = 1 << 32;
        let is_busy = seed % 2 == 1;
        let between = |shrinker: &Shrinker| {
            happened_if(shrinker.borrowed_bytes() > 0, "file grew for a while");
            if is_busy {
                reader = reader.take().or(Some(db.read())).filter(|_| rng.below(2) == 0);
                key += 1;
                write(&db, [(key, Some(20))]);
                expected.get_mut("key").unwrap().insert(key.to_be_bytes().into(), vec![key as u8; 20]);
            }
            None
        };
        shrink(&db, if is_busy { 32 } else { 256 }, between).unwrap();
        assert_sound(&db, "after a defragmentation");
        assert!(content(&db.read()).unwrap() == expected, "seed {seed}");
        let percent = percent_of_new_file(&db, db.stats().size);
        assert!(percent <= 110, "seed {seed}: {percent} % of a new file; {:?}", db.stats());
    }
    events.require(&["file grew for a while"]);
}

#[test]
fn a_defragmentation_needs_few_syncs_whatever_the_sizes_of_the_values() {
    for seed in 0..seeds(21) {
        let disk = MemDisk::new(seed);
        let db = open(&disk, &with_checksums()).unwrap();
        thin(&db, seed, 3000, 40);
        let before = disk.counters().syncs;
        shrink(&db, 256, |_| None).unwrap();
        let syncs = disk.counters().syncs - before;
        assert!(syncs <= 90, "seed {seed}: {syncs} syncs");
    }
}

#[test]
fn deletions_free_their_pages_without_a_defragmentation() {
    for seed in 0..seeds(7) {
        for (commits, percent_max) in [(1, 115), (100, 150)] {
            let db = open(&MemDisk::new(seed), &with_checksums()).unwrap();
            thin(&db, seed, 1500, commits);
            let percent = percent_of_new_file(&db, db.stats().in_use - db.stats().pending_pages * PAGE_BYTES);
            assert!(percent <= percent_max, "seed {seed}, {commits} commits: {percent} % of a new file");
        }
    }
}

#[test]
fn a_defragmentation_needs_no_room_on_the_disk() {
    for seed in 0..seeds(7) {
        let db = open(&MemDisk::new(seed), &with_checksums()).unwrap();
        thin(&db, seed, 1500, 40);
        let capacity = db.stats().size;
        let free_bytes = |_: &Shrinker| Some(capacity.checked_sub(db.stats().size).expect("the disk has overflowed"));
        shrink(&db, 64, free_bytes).unwrap();
        assert!(db.stats().size < capacity / 2, "seed {seed}: {:?} of {capacity} bytes", db.stats());
    }
}

#[test]
fn a_power_failure_during_a_defragmentation_loses_nothing() {
    for seed in 0..seeds(6) {
        let thinned = MemDisk::new(seed);
        let db = open(&thinned, &with_checksums()).unwrap();
        thin(&db, seed, 300, 20);
        let expected = content(&db.read()).unwrap();
        drop(db);
        for operations in (seed..).step_by(17) {
            let disk = thinned.fork(operations);
            let db = open(&disk, &with_checksums()).unwrap();
            disk.cut_after(operations);
            let outcome = shrink(&db, 32, |_| None);
            assert!(outcome.is_ok() || disk.is_cut(), "{outcome:?}");
            let db = open(&disk.power_loss(), &with_checksums()).unwrap();
            assert_sound(&db, "after a power failure");
            assert!(content(&db.read()).unwrap() == expected, "seed {seed}, after {operations} operations");
            if outcome.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn a_deletion_does_not_rewrite_the_large_values_beside_it() {
    let db = open(&MemDisk::new(1), &with_checksums()).unwrap();
    write(&db, (0..).zip([100_000, 10, 10, 100_000].map(Some)));
    let before = db.stats().pages_written;
    write(&db, [(1, None)]);
    assert_eq!(db.stats().pages_written - before, 3, "the leaf, its branch and the tree of buckets");
}
