//! A defragmentation erases all deleted values, and nothing that a reader or a meta page needs.
//!
//! Each value repeats a mark with its own number. So the oracle finds any piece of it, wherever that is in the file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bolt::{Db, Options, ShrinkProgress, Shrinker};
use bytes::Bytes;
use disk::{Disk, MemDisk, Open};
use testkit::Rng;
use testkit::events::{Events, happened, happened_if};

use crate::common::scenario::dump;
use crate::common::{Model, PATH, assert_sound, content, open, seeds};
use crate::space::{shrink, with_checksums};

/// Precedes the four hexadecimal digits of a value's number.
const MARK: &[u8] = b"<<#>";
/// The small bucket is stored inline at times.
const BUCKETS: [(&str, u64); 2] = [("key", 400), ("small", 4)];

/// Replaces and deletes values of all sizes.
struct Load {
    rng: Rng,
    /// The number of each present value, by bucket and key.
    present: BTreeMap<(&'static str, u64), u64>,
    next: u64,
}

impl Load {
    fn new(seed: u64) -> Load {
        Load { rng: Rng(seed), present: BTreeMap::new(), next: 0 }
    }

    fn commit(&mut self, db: &Db, changes: u64) {
        let mut tx = db.write().unwrap();
        for _ in 0..changes {
            let (bucket, keys) = BUCKETS[usize::from(self.rng.below(20) == 0)];
            let key = self.rng.below(keys);
            let name = Bytes::copy_from_slice(&key.to_be_bytes());
            tx.create_bucket_if_missing(bucket.as_bytes()).unwrap();
            if self.rng.below(3) == 0 {
                tx.delete(bucket.as_bytes(), name).unwrap();
                self.present.remove(&(bucket, key));
            } else {
                let marks_max = [10, 10, 100, 100, 100, 500, 1500][self.rng.below(7) as usize];
                let mark = [MARK, format!("{:04x}", self.next).as_bytes()].concat();
                tx.put(bucket.as_bytes(), name, mark.repeat(1 + self.rng.below(marks_max) as usize).into()).unwrap();
                self.present.insert((bucket, key), self.next);
                self.next += 1;
            }
        }
        tx.commit().unwrap();
    }

    fn fill(&mut self, db: &Db, commits: u64) {
        for _ in 0..commits {
            let changes = 1 + self.rng.below(80);
            self.commit(db, changes);
        }
    }

    /// The numbers of the values that were replaced or deleted.
    fn gone(&self) -> BTreeSet<u64> {
        &(0..self.next).collect::<BTreeSet<u64>>() - &self.present.values().copied().collect()
    }
}

/// The numbers of the values of which the bytes have a piece.
fn values_in(bytes: &[u8]) -> BTreeSet<u64> {
    let number = |part: &[u8]| u64::from_str_radix(str::from_utf8(part.strip_prefix(MARK)?).ok()?, 16).ok();
    bytes.windows(MARK.len() + 4).filter(|part| part[0] == MARK[0]).filter_map(number).collect()
}

fn options_for(seed: u64) -> Options {
    Options { freelist_sync: seed % 5 == 4, page_cache_bytes: 0, ..with_checksums() }
}

/// Checks the state of each meta page in a copy of the disk. Returns that of the newer one.
fn assert_both_states_are_whole(disk: &MemDisk, options: &Options, what: &str) -> Model {
    let [_, newest] = [true, false].map(|previous_commit| {
        let db = open(disk, &Options { read_only: true, previous_commit, ..options.clone() }).unwrap();
        assert_sound(&db, what);
        content(&db.read()).unwrap()
    });
    newest
}

fn content_of_file(bytes: &[u8]) -> Model {
    let disk = MemDisk::new(0);
    disk.open(Path::new(PATH), Open::Create { mode: 0o600 }).unwrap().write_all_at(0, bytes).unwrap();
    let db = open(&disk, &Options::default()).unwrap();
    assert_sound(&db, "a snapshot");
    content(&db.read()).unwrap()
}

#[test]
fn no_piece_of_a_deleted_value_stays_in_the_file() {
    let events = Events::count();
    for seed in 0..seeds(12) {
        let (mut disk, mut load, options) = (MemDisk::new(seed), Load::new(seed), options_for(seed));
        for round in 0..3 {
            let mut db = open(&disk, &options).unwrap();
            load.fill(&db, [20, 1, 4][round]);
            if seed % 4 == 3 {
                drop(db);
                db = open(&disk, &options).unwrap();
            }
            let gone = load.gone();
            happened_if(!gone.is_disjoint(&values_in(&dump(&disk))), "deleted values in the file");
            let (is_busy, is_full) = (seed % 2 == 1, seed % 3 == 2);
            let mut reader = is_busy.then(|| db.read());
            let between = |_: &Shrinker| {
                if is_busy {
                    reader = reader.take().or(Some(db.read())).filter(|_| load.rng.below(3) > 0);
                    load.commit(&db, 1);
                }
                is_full.then_some(0)
            };
            shrink(&db, 24 << (seed % 4), between).unwrap();
            happened_if(db.stats().free_pages > 0, "free pages left");
            assert_sound(&db, "after a defragmentation");
            disk = disk.power_loss();
            let found = values_in(&dump(&disk));
            assert!(found.is_disjoint(&gone), "seed {seed}, round {round}: {:?} are left", &found & &gone);
            assert!(load.present.values().all(|number| found.contains(number)), "seed {seed}, round {round}");
        }
    }
    events.require(&["deleted values in the file", "free pages left"]);
}

#[test]
fn no_piece_of_a_deleted_value_is_in_a_snapshot() {
    for seed in 0..seeds(6) {
        let (disk, mut load) = (MemDisk::new(seed), Load::new(seed));
        let db = open(&disk, &options_for(seed)).unwrap();
        load.fill(&db, 10);
        // It keeps replaced pages from becoming free.
        let mut older_reader = (seed % 2 == 0).then(|| db.read());
        load.fill(&db, 5);
        let (tx, gone) = (db.read(), load.gone());
        assert!(!gone.is_disjoint(&values_in(&dump(&disk))), "seed {seed}: the file has no deleted values");
        let (mut stream, mut snapshot) = (tx.stream(), Vec::new());
        while let Some(chunk) = stream.next_chunk().unwrap() {
            snapshot.extend_from_slice(&chunk);
            older_reader.take_if(|_| load.rng.below(4) == 0);
            load.commit(&db, 3);
        }
        assert!(values_in(&snapshot).is_disjoint(&gone), "seed {seed}");
        assert!(content_of_file(&snapshot) == content(&tx).unwrap(), "seed {seed}");
    }
}

#[test]
fn readers_snapshots_and_both_meta_pages_keep_their_pages() {
    let events = Events::count();
    for seed in 0..seeds(6) {
        let (disk, mut load, options) = (MemDisk::new(seed), Load::new(seed), options_for(seed));
        let db = open(&disk, &options).unwrap();
        load.fill(&db, 8);
        let (mut shrinker, mut reader) = (Shrinker::default(), None);
        for step in 0.. {
            let what = format!("seed {seed}, step {step}");
            assert!(step < 2000, "{what}: it does not end");
            let (tx, expected) = reader.take().unwrap_or_else(|| (db.read(), content(&db.read()).unwrap()));
            // The snapshot has sent its meta pages. The commit then replaces pages that only it and the older meta page need.
            let mut stream = tx.stream();
            let mut snapshot = [stream.next_chunk(), stream.next_chunk()].map(|chunk| chunk.unwrap().unwrap()).concat();
            load.commit(&db, 2);
            let reader_of_step = (load.rng.below(2) == 0).then_some((tx, stream));
            let progress = shrinker.step(&db, 48, None).unwrap();
            happened_if(progress == ShrinkProgress::Held, "held by a reader");
            let newest = assert_both_states_are_whole(&disk.fork(seed).kill(), &options, &what);
            assert!(newest == content(&db.read()).unwrap(), "{what}");
            if let Some((tx, mut stream)) = reader_of_step {
                while let Some(chunk) = stream.next_chunk().unwrap() {
                    snapshot.extend_from_slice(&chunk);
                }
                assert!(content(&tx).unwrap() == expected && content_of_file(&snapshot) == expected, "{what}");
                happened_if(progress == ShrinkProgress::Done, "erased beside a reader");
                reader = Some((tx, expected));
            }
            if progress == ShrinkProgress::Done {
                break;
            }
        }
    }
    events.require(&["held by a reader", "erased beside a reader"]);
}

#[test]
fn a_power_failure_while_pages_are_erased_loses_nothing() {
    let events = Events::count();
    for seed in 0..seeds(5) {
        let (filled, mut load, options) = (MemDisk::new(seed), Load::new(seed), options_for(seed));
        let db = open(&filled, &options).unwrap();
        load.fill(&db, 5);
        let (expected, gone) = (content(&db.read()).unwrap(), load.gone());
        drop(db);
        // Erasing comes last, so the power fails in each of the last operations.
        let whole = filled.fork(seed);
        shrink(&open(&whole, &options).unwrap(), 64, |_| None).unwrap();
        let operations = whole.operations() - filled.operations();
        for cut in operations.saturating_sub(25)..operations {
            let disk = filled.fork(cut);
            disk.cut_after(cut);
            let outcome = open(&disk, &options).and_then(|db| shrink(&db, 64, |_| None));
            happened_if(outcome.as_ref().is_err_and(|error| error.to_string().contains("erase")), "cut while erasing");
            assert!(outcome.is_err() && disk.is_cut(), "{outcome:?}");
            let (disk, what) = (disk.power_loss(), format!("seed {seed}, after {cut} operations"));
            let db = open(&disk, &options).unwrap();
            assert_sound(&db, &what);
            assert!(content(&db.read()).unwrap() == expected, "{what}");
            shrink(&db, 64, |_| None).unwrap();
            assert!(values_in(&dump(&disk.power_loss())).is_disjoint(&gone), "{what}");
            happened("completed by the next one");
        }
    }
    events.require(&["cut while erasing", "completed by the next one"]);
}
