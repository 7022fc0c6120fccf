//! Bounds on what cursors, series of look-ups and prefetching ask of the disk. A read is written as its first page and its
//! number of pages. Leaves lie from page 100 on.

use bolt::{Db, SequentialLookup};

use crate::common::image::*;
use crate::common::spy::{Accesses, Kind, Spy};

fn leaf_reads(accesses: &Accesses) -> Vec<(u64, u64)> {
    assert_eq!(accesses.pages(Kind::Read), [], "the kernel would read ahead too");
    accesses.pages(Kind::ScatteredRead).into_iter().filter(|(id, _)| *id >= 100).collect()
}

fn pages_in(reads: &[(u64, u64)]) -> u64 {
    reads.iter().map(|(_, pages)| pages).sum()
}

fn reads_with_page(reads: &[(u64, u64)], id: u64) -> usize {
    reads.iter().filter(|(first, pages)| (*first..first + pages).contains(&id)).count()
}

/// A leaf of this many pages at each id, and all their pairs. Leaf `n` has the key `n`.
fn leaves_at(ids: impl IntoIterator<Item = u64>, pages: usize) -> (Image, Vec<Pair>) {
    let leaves: Vec<_> = (0..).zip(ids).map(|(n, id)| (id, vec![pair(n, (pages - 1) * PAGE + 10)])).collect();
    (Image::of_leaves(leaves.clone()), leaves.into_iter().flat_map(|(_, pairs)| pairs).collect())
}

/// The reads of a walk after its first leaf, which is read like that of a look-up.
fn reads_of_walk(spy: &Spy, db: &Db, expected: &[Pair]) -> Vec<(u64, u64)> {
    let mut cursor = bucket(db).cursor().with_readahead();
    let first = cursor.first().unwrap();
    let rest = std::iter::from_fn(|| cursor.next().unwrap());
    let (found, accesses) = spy.record(|| first.into_iter().chain(rest).collect::<Vec<_>>());
    assert!(found == expected);
    leaf_reads(&accesses)
}

fn reads_of_leaves(ids: impl IntoIterator<Item = u64>, pages: usize) -> Vec<(u64, u64)> {
    let (image, expected) = leaves_at(ids, pages);
    let spy = Spy::new(image.disk());
    reads_of_walk(&spy, &spy.open_db(read_only(uncached())).unwrap(), &expected)
}

#[test]
fn a_walk_reads_close_leaves_together_in_bounded_memory() {
    for (leaves, pages, distance) in [(3000, 1, 1), (100, 1, 4), (100, 3, 3), (100, 3, 6)] {
        let reads = reads_of_leaves((100..).step_by(distance).take(leaves), pages);
        assert!(reads.len() <= leaves / 10, "{reads:?}");
        assert!(pages_in(&reads) as usize <= leaves * distance * 11 / 10, "{reads:?}");
        assert!(reads.iter().all(|(_, pages)| *pages as usize * PAGE <= 1 << 20), "{reads:?}");
    }
}

#[test]
fn a_short_walk_reads_little() {
    let spy = Spy::new(leaves_at(100..900, 1).0.disk());
    let mut cursor = bucket(&spy.open_db(read_only(uncached())).unwrap()).cursor().with_readahead();
    cursor.first().unwrap();
    let ((), accesses) = spy.record(|| (0..10).for_each(|_| assert!(cursor.next().unwrap().is_some())));
    assert!(pages_in(&leaf_reads(&accesses)) <= 40, "{accesses:?}");
}

#[test]
fn a_walk_reads_scattered_leaves_once_and_little_between_them() {
    let (distant, descending) =
        (Vec::from_iter((100..).step_by(200).take(20)), Vec::from_iter((100..160).rev().step_by(3)));
    for (ids, pages) in [(&distant, 1), (&distant, 3), (&distant, 50), (&descending, 1), (&descending, 3)] {
        let reads = reads_of_leaves(ids.clone(), pages);
        assert!(reads.len() <= ids.len() && pages_in(&reads) as usize <= 2 * ids.len() * pages, "{reads:?}");
    }
}

#[test]
fn a_large_leaf_takes_few_reads() {
    for pages in [100, 256, 257, 2000] {
        let reads = reads_of_leaves([100, 2100], pages);
        assert!(reads.len() <= 3 && pages_in(&reads) as usize <= pages * 11 / 10, "{reads:?}");
    }
}

#[test]
fn reading_ahead_ends_at_the_high_water_mark() {
    let leaves = [(100, pairs(0..1, 10)), (110, pairs(1..2, 3000)), (120, pairs(2..3, 10))];
    let expected: Vec<_> = leaves.iter().flat_map(|(_, pairs)| pairs.clone()).collect();
    let spy = Spy::new(Image::of_leaves(leaves).disk());
    let reads = reads_of_walk(&spy, &spy.open_db(uncached()).unwrap(), &expected);
    assert_eq!(reads.iter().map(|(id, pages)| id + pages).max(), Some(121), "{reads:?}");
}

#[test]
fn a_bad_sector_between_leaves_fails_no_walk_and_is_tried_at_most_once() {
    let (image, expected) = leaves_at((100..140).step_by(2), 1);
    for bad in [103, 111, 137] {
        let spy = Spy::new(image.disk());
        let db = spy.open_db(uncached()).unwrap();
        spy.fail_reads_of(bad);
        let reads = reads_of_walk(&spy, &db, &expected);
        assert!(reads_with_page(&reads, bad) <= 1, "page {bad}: {reads:?}");
    }
}

#[test]
fn a_leaf_that_was_read_ahead_is_checked() {
    let (image, expected) = leaves_at(100..106, 1);
    for id in 101..106 {
        let disk = image.sealed_disk();
        let db = crate::common::open(&disk, &checked()).unwrap();
        flip(&disk, id, 40, 1);
        assert_eq!(walk(bucket(&db).cursor().with_readahead()).unwrap(), expected, "one wrong byte is corrected");
        flip(&disk, id, 41, 1);
        assert_eq!(
            error_of(walk(bucket(&db).cursor().with_readahead())),
            format!("page {id}: it differs from its checksum")
        );
    }
}

#[test]
fn a_walk_uses_the_cache_but_adds_few_leaves() {
    let spy = Spy::new(Image::of_two_branches(20, 20).disk());
    let db = spy.open_db(cached()).unwrap();
    bucket(&db).get(&key(10)).unwrap();
    let (found, accesses) = spy.record(|| walk(bucket(&db).cursor().with_readahead()).unwrap());
    assert!(leaf_reads(&accesses).iter().all(|(id, _)| *id != 101), "{accesses:?}");
    let (again, accesses) = spy.record(|| walk(bucket(&db).cursor()).unwrap());
    assert!(pages_in(&leaf_reads(&accesses)) >= 35, "{accesses:?}");
    assert_eq!(found, again);
}

/// Looks up the second key of these leaves, and then their first one. Returns the reads, and the leaves that are cached.
fn look_up(image: &Image, mut lookup: SequentialLookup, leaves: &[u64]) -> (Vec<(u64, u64)>, Vec<u64>) {
    let spy = Spy::new(image.disk());
    let bucket = bucket(&spy.open_db(read_only(cached())).unwrap());
    let ((), accesses) = spy.record(|| {
        for n in leaves.iter().flat_map(|leaf| [10 * leaf + 1, 10 * leaf]) {
            assert_eq!(bucket.get_sequential(&key(n), &mut lookup).unwrap(), Some(pair(n, 50).1));
        }
    });
    assert_eq!(lookup.leaves_bytes(), leaves.len() * PAGE);
    let is_cached = |leaf: &u64| spy.record(|| bucket.get(&key(10 * leaf)).unwrap()).1.0.is_empty();
    (leaf_reads(&accesses), leaves.iter().copied().filter(is_cached).collect())
}

#[test]
fn a_series_of_look_ups_reads_ahead_and_caches_few_leaves() {
    let image = Image::of_two_branches(40, 40);
    for leaves in [Vec::from_iter(0..80), Vec::from_iter((0..80).step_by(2))] {
        assert_eq!(look_up(&image, SequentialLookup::default(), &leaves).1, leaves);
        for (lookup, cached_max) in [(SequentialLookup::with_readahead(), 20), (SequentialLookup::uncached(), 1)] {
            let (reads, cached) = look_up(&image, lookup, &leaves);
            assert!(reads.len() <= 20 && pages_in(&reads) <= 100, "{reads:?}");
            assert!(
                reads.iter().filter(|(id, _)| *id >= 140).count() <= 5,
                "it starts anew in the second branch: {reads:?}"
            );
            assert!(cached.len() <= cached_max, "{cached:?}");
        }
    }
}

#[test]
fn scattered_look_ups_read_little_more_than_their_leaves_and_cache_them() {
    let image = Image::of_two_branches(40, 40);
    let short_series = (0..80).filter(|leaf| leaf % 10 < 3).collect();
    for leaves in [Vec::from_iter((0..80).step_by(7)), Vec::from_iter((0..80).rev()), short_series] {
        let (reads, cached) = look_up(&image, SequentialLookup::with_readahead(), &leaves);
        assert!(pages_in(&reads) as usize <= leaves.len() * 3 / 2, "{reads:?}");
        assert_eq!(cached, leaves);
    }
}

#[test]
fn a_series_of_look_ups_reads_each_branch_once() {
    let spy = Spy::new(Image::of_two_branches(3, 3).disk());
    let (bucket, mut lookup) = (bucket(&spy.open_db(uncached()).unwrap()), SequentialLookup::default());
    let (_, accesses) =
        spy.record(|| [0, 10, 20, 30, 40, 50].map(|n| bucket.get_sequential(&key(n), &mut lookup).unwrap()));
    assert_eq!([4, 5].map(|id| reads_with_page(&accesses.pages(Kind::ScatteredRead), id)), [1, 1]);
}

#[test]
fn prefetching_covers_the_leaves_joins_close_ones_and_reports_its_cost() {
    let ids = [100, 104, 102, 101, 600, 1100, 1600];
    let spy = Spy::new(leaves_at(ids, 1).0.disk());
    let bucket = bucket(&spy.open_db(cached()).unwrap());
    let prefetch = |keys: &[u64], value_len: usize| {
        let (cost_bytes, accesses) = spy.record(|| bucket.prefetch(keys.iter().map(|n| (key(*n), value_len))));
        assert!(leaf_reads(&accesses).iter().all(|(id, _)| *id == 1600), "it waits for a leaf: {accesses:?}");
        (accesses.pages(Kind::Prefetch), cost_bytes)
    };
    assert_eq!(prefetch(&[], 0), (vec![], 0));
    for (keys, value_len, reads_max) in
        [(&[0][..], 0, 1), (&[1, 0, 3, 2, 0], 10, 1), (&[0, 4, 5], 10, 3), (&[0, 3], 2000, 1), (&[0, 4], 200 << 10, 2)]
    {
        let ((reads, cost_bytes), leaf_pages) = (prefetch(keys, value_len), (value_len / PAGE + 1) as u64);
        let mut needed = keys.iter().map(|n| ids[*n as usize]).flat_map(|id| id..id + leaf_pages);
        assert!(needed.all(|id| reads_with_page(&reads, id) == 1), "{keys:?}: {reads:?}");
        assert!(
            reads.len() <= reads_max && pages_in(&reads) <= 3 * leaf_pages * keys.len() as u64,
            "{keys:?}: {reads:?}"
        );
        assert!(cost_bytes >= pages_in(&reads) as usize * PAGE, "{cost_bytes} bytes for {reads:?}");
    }
    assert!(prefetch(&[0, 4, 5], 10).1 > prefetch(&[0, 1, 2], 10).1, "scattered leaves cost more than close ones");
    bucket.get(&key(0)).unwrap();
    assert_eq!(prefetch(&[0], 10), (vec![], 0), "a cached leaf needs no read");
}

#[test]
fn prefetching_finds_the_leaves_of_all_branches() {
    let prefetched = |image: Image| {
        let spy = Spy::new(image.disk());
        let bucket = bucket(&spy.open_db(uncached()).unwrap());
        spy.record(|| bucket.prefetch([0, 191, 350, 20].map(|n| (key(n), 50)))).1.pages(Kind::Prefetch)
    };
    let reads = prefetched(Image::of_two_branches(20, 20));
    assert_eq!([100, 102, 119, 135].map(|id| reads_with_page(&reads, id)), [1; 4], "{reads:?}");
    assert_eq!(prefetched(Image::of_depth(1)), []);
}

#[test]
fn a_look_up_would_wait_for_a_page_that_no_cache_has() {
    let spy = Spy::new(Image::of_two_branches(20, 20).disk());
    let bucket = bucket(&spy.open_db(cached()).unwrap());
    bucket.get(&key(0)).unwrap();
    spy.disk.empty_cache();
    assert_eq!([0, 100, 300].map(|n| bucket.would_wait_for(&key(n))), [false, true, true]);
    bucket.prefetch([(key(100), 50), (key(150), 50)]);
    assert_eq!([100, 300].map(|n| bucket.would_wait_for(&key(n))), [false, true]);
    spy.fail_reads_of(115);
    assert!(!bucket.would_wait_for(&key(150)), "the look-up would fail at once");
    spy.disk.empty_cache();
    assert!(!bucket.would_wait_for(&key(100)), "the first question has cached the leaf");
}
