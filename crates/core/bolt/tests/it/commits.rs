//! What a commit writes, which pages it reuses, and what it tells the statistics and the journal.

use std::collections::BTreeSet;
use std::sync::Arc;

use bolt::{Db, FreePages, Journal, Options, PlannedCommit};
use bytes::Bytes;
use disk::MemDisk;
use nonpoison::Mutex;
use testkit::Rng;
use testkit::events::{Events, happened_if};

use crate::common::image::*;
use crate::common::scenario::dump;
use crate::common::spy::{Kind, Spy};
use crate::common::{Model, assert_sound, open, random_changes, seeds};

const PAGE_BYTES: u64 = PAGE as u64;

/// The pair that fills this many pages exactly.
fn pair_of_pages(n: u64, pages: usize) -> Pair {
    pair(n, pages * PAGE - HEADER_BYTES - PAIR_BYTES)
}

#[test]
fn adjacent_pages_are_written_together_and_synced_before_the_meta_page() {
    let spy = Spy::new(Image::of_leaves([(6, pairs(0..2, 5)), (8, pairs(10..12, 5))]).up_to(20).disk());
    let db = spy.open_db(uncached()).unwrap();
    let (commit, accesses) = spy.record(|| change(&db, &[pair(0, 1), pair(10, 1)], &[]).unwrap());
    assert_eq!(commit, bolt::Commit { txid: 2, pages: 4 });
    assert_eq!(accesses.pages(Kind::Write), [(4, 2), (7, 1), (9, 1), (0, 1)]);
    assert_eq!(accesses.changes()[3..], [Kind::Sync, Kind::Write, Kind::Sync]);
}

#[test]
fn a_large_commit_has_few_writes_of_bounded_size_unless_a_page_is_larger() {
    let spy = Spy::new(Image::new().leaf(ROOT, &[]).disk());
    let db = spy.open_db(uncached()).unwrap();
    let puts: Vec<_> = (0..80).map(|n| pair_of_pages(n, 100)).chain([pair_of_pages(80, 5000)]).collect();
    let writes = spy.record(|| change(&db, &puts, &[]).unwrap()).1.pages(Kind::Write);
    assert!(writes.len() <= 40 && writes.iter().all(|(_, pages)| *pages <= 4096 || *pages == 5000), "{writes:?}");
    assert!(walk(bucket(&db).cursor()).unwrap() == puts);
}

#[test]
fn the_file_grows_when_it_has_no_page_beyond_a_risen_mark() {
    let grown_by = |spare_pages: usize, image: Image| {
        let disk = image.disk();
        write_file(&disk, crate::common::PATH, &[dump(&disk), vec![0; spare_pages * PAGE]].concat());
        let db = open(&disk, &Options { grow_bytes: 5000, ..uncached() }).unwrap();
        change(&db, &pairs(1..2, 500), &[]).unwrap();
        assert_eq!(db.stats().file_len, dump(&disk).len() as u64);
        db.stats().file_len - db.stats().size
    };
    // The commit needs two pages.
    assert_eq!([0, 2, 3, 4].map(|spare| grown_by(spare, Image::of_depth(1))), [1024 + 5000, 1024 + 5000, 1024, 2048]);
    assert_eq!(grown_by(0, Image::of_depth(1).up_to(6)), 0);
}

#[test]
fn by_default_pages_are_cached_and_the_file_grows_by_16_mib() {
    let db = open(&MemDisk::new(0), &Options::default()).unwrap();
    change(&db, &pairs(0..1, 500_000), &[]).unwrap();
    let stats = db.stats();
    assert_eq!(stats.file_len, stats.size + 4096 + 16 * 1024 * 1024);
    assert!(stats.cache_bytes > 500_000);
    assert_eq!(db.read().cache_bytes() as u64, stats.cache_bytes);
}

#[test]
fn replaced_pages_rest_for_two_commits_unless_they_are_many() {
    let commits_until_free = |leaf_pages| {
        let db = open(&Image::new().leaf(ROOT, &[pair_of_pages(0, leaf_pages)]).disk(), &uncached()).unwrap();
        change(&db, &pairs(0..1, 1), &[]).unwrap();
        (1..10).find(|n| change(&db, &pairs(*n..n + 1, 1), &[]).is_ok() && db.stats().free_pages > 10)
    };
    assert_eq!([20, 1000].map(commits_until_free), [Some(3), Some(1)]);
}

#[test]
fn readers_are_counted_until_their_last_clone_is_dropped() {
    let db = Image::of_depth(1).open_unvisited();
    let readers = || (db.stats().pins, db.stats().oldest_pin);
    let (first, second) = (db.read(), db.read());
    change(&db, &pairs(1..2, 5), &[]).unwrap();
    let (clone, third) = (second.clone(), db.read());
    assert_eq!((readers(), third.open_readers(), third.txid()), ((3, Some(1)), 3, 2));
    drop((first, second));
    assert_eq!(readers(), (2, Some(1)));
    drop(clone);
    assert_eq!((readers(), third.open_readers()), ((1, Some(2)), 1));
}

/// Follows the free pages as [`PlannedCommit`] describes it.
struct FreePagesJournal(Mutex<FreePages>);

impl Journal for FreePagesJournal {
    fn record(&self, commit: &PlannedCommit<'_>) -> u32 {
        let mut free = self.0.lock();
        let written: BTreeSet<u64> = commit.written().flatten().collect();
        free.ids.retain(|id| *id < commit.high_water() && !written.contains(id));
        free.ids.extend(commit.freed());
        free.ids.sort_unstable();
        let stamp = crc32c::crc32c(&free.fingerprint).max(1);
        free.fingerprint = commit.fingerprint(stamp);
        stamp
    }
}

#[test]
fn the_journal_and_the_statistics_follow_the_file() {
    let events = Events::count();
    for seed in 0..seeds(4) {
        let (spy, mut rng, mut model) = (Spy::new(Image::new().elements(TOP, &[]).disk()), Rng(seed), Model::new());
        let options = Options { freelist_sync: seed % 2 == 1, ..cached() };
        let db = spy.open_db(options.clone()).unwrap();
        let journal = Arc::new(FreePagesJournal(Mutex::new(db.free_pages().unwrap())));
        db.set_journal(journal.clone());
        let (mut pages_written, mut fingerprints) = (0, BTreeSet::new());
        for _ in 0..25 {
            let size = db.stats().size;
            let ((), accesses) = spy.record(|| {
                if rng.one_in(2) {
                    db.shrink(20).unwrap();
                } else {
                    let mut tx = db.write().unwrap();
                    random_changes(&mut rng, &mut tx, &mut model, PAGE_BYTES, 300);
                    tx.commit().unwrap();
                }
            });
            let writes = accesses.pages(Kind::Write);
            pages_written += writes.iter().filter(|(id, _)| *id >= 2).map(|(_, pages)| pages).sum::<u64>();
            let (stats, free) = (db.stats(), db.free_pages().unwrap());
            happened_if(stats.size < size, "mark lowered");
            assert_eq!(*journal.0.lock(), free, "seed {seed}");
            assert!(fingerprints.insert(free.fingerprint) || writes.is_empty(), "two commits have one fingerprint");
            assert_eq!((stats.commits, stats.pages_written), (stats.txid - 1, pages_written), "seed {seed}");
            assert_eq!(stats.free_pages + stats.pending_pages, free.ids.len() as u64, "seed {seed}");
            assert_eq!(stats.size - stats.in_use, stats.free_pages * PAGE_BYTES, "seed {seed}");
        }
        drop(db);
        let free = journal.0.lock().clone();
        assert_sound(&lock(&spy.disk, options).unwrap().resume(&free).unwrap(), "resumed from the journal");
    }
    events.require(&["mark lowered"]);
}

#[test]
fn a_stored_free_list_takes_no_more_pages_than_it_may_need() {
    for high_water in (120..136).chain(250..262) {
        let disk = Image::of_depth(1).up_to(high_water).disk();
        let db = open(&disk, &Options { freelist_sync: true, ..uncached() }).unwrap();
        for n in 1..3 {
            change(&db, &pairs(n..n + 1, 500), &[]).unwrap();
            assert_sound(&db, "with a stored free list");
            let file = dump(&disk);
            let list = &file[number(newest_meta(&file), 48, 8) as usize * PAGE..];
            let (ids, pages) = (number(list, 10, 2), number(list, 12, 4) + 1);
            // Its size is chosen while its own pages are still free, and allows for the count of a long list.
            assert_eq!(pages, (16 + 8 * (ids + pages + 1)).div_ceil(PAGE_BYTES), "{ids} ids");
        }
    }
}

fn copy_of(pairs: impl Iterator<Item = Pair>) -> Db {
    let [from, to] = [0, 1].map(|seed| open(&MemDisk::new(seed), &uncached()).unwrap());
    change(&from, &pairs.collect::<Vec<_>>(), &[]).unwrap();
    bolt::compact_into(&from.read(), &to).unwrap();
    to
}

#[test]
fn a_copy_is_committed_in_large_batches_and_fills_its_pages() {
    let small = copy_of((0..25_000_u32).map(|n| (Bytes::copy_from_slice(&n.to_be_bytes()), Bytes::new())));
    let report = small.check().unwrap();
    assert_eq!(report.keys, 25_000);
    // Each pair takes 20 bytes.
    assert!(report.leaf_pages * PAGE_BYTES <= 25_000 * 20 * 5 / 4, "{report:?}");
    let large = copy_of((0..6).map(key).zip(std::iter::repeat(Bytes::from(vec![1; 4 << 20]))));
    for commits in [small.stats().commits, large.stats().commits] {
        assert!((2..=10).contains(&commits), "{commits}");
    }
}
