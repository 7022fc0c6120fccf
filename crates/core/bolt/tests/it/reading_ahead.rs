//! The reads that cursors, series of look-ups and prefetching ask of the disk. A read is written as its first page and its
//! number of pages. Leaves lie from page 100 on.

use bolt::{Db, SequentialLookup};

use crate::common::image::*;
use crate::common::spy::{Accesses, Kind, Spy};

fn leaf_reads(accesses: &Accesses) -> Vec<(u64, u64)> {
    assert_eq!(accesses.pages(Kind::Read), [], "the kernel would read ahead too");
    accesses.pages(Kind::ScatteredRead).into_iter().filter(|(id, _)| *id >= 100).collect()
}

fn one_by_one(ids: impl IntoIterator<Item = u64>) -> Vec<(u64, u64)> {
    ids.into_iter().map(|id| (id, 1)).collect()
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
fn a_walk_doubles_its_reads_up_to_256_kib() {
    let doubling = (1..=8).map(|power| (99 + (1 << power), 1 << power));
    assert_eq!(reads_of_leaves(100..900, 1), doubling.chain([(611, 256), (867, 33)]).collect::<Vec<_>>());
    let large = reads_of_leaves((100..700).step_by(100), 100);
    assert_eq!(large, [(200, 1), (200, 100), (300, 200), (500, 200)], "a third leaf would not fit");
}

#[test]
fn leaves_are_read_together_if_they_are_close_and_ascend() {
    // The last leaf of a read gets a page more than the previous one had, if there is room before the next.
    assert_eq!(reads_of_leaves((100..126).step_by(5), 1), [(105, 7), (115, 11)]);
    assert_eq!(reads_of_leaves((100..126).step_by(6), 1), one_by_one([106, 112, 118, 124]));
    assert_eq!(reads_of_leaves((100..104).rev(), 1), one_by_one([102, 101, 100]));
}

#[test]
fn a_leaf_is_expected_to_be_as_long_as_the_previous_one() {
    assert_eq!(reads_of_leaves((100..116).step_by(3), 3), [(103, 5), (106, 9), (115, 3)]);
    assert_eq!(reads_of_leaves((100..137).step_by(9), 3), [(109, 1), (109, 3), (118, 21)]);
    assert_eq!(reads_of_leaves((100..131).step_by(10), 3), [(110, 1), (110, 3), (120, 3), (130, 3)]);
    assert_eq!(reads_of_leaves((100..121).step_by(10), 2), [(110, 1), (110, 2), (120, 2)]);
}

#[test]
fn a_leaf_beyond_256_kib_is_read_in_the_usual_way() {
    assert_eq!(reads_of_leaves([100, 400], 256), [(400, 1), (400, 256)]);
    assert_eq!(reads_of_leaves([100, 400], 257), [(400, 1), (400, 1), (401, 256)]);
}

#[test]
fn reading_ahead_ends_at_the_high_water_mark() {
    let leaves = [(100, pairs(0..1, 10)), (110, pairs(1..2, 3000)), (120, pairs(2..3, 10))];
    let expected: Vec<_> = leaves.iter().flat_map(|(_, pairs)| pairs.clone()).collect();
    let spy = Spy::new(Image::of_leaves(leaves).disk());
    assert_eq!(reads_of_walk(&spy, &spy.open_db(uncached()).unwrap(), &expected), [(110, 1), (110, 3), (120, 1)]);
}

#[test]
fn a_bad_sector_between_leaves_ends_only_the_readahead() {
    let (image, expected) = leaves_at((100..126).step_by(5), 1);
    let spy = Spy::new(image.disk());
    let db = spy.open_db(uncached()).unwrap();
    spy.fail_reads_of(107);
    assert_eq!(reads_of_walk(&spy, &db, &expected), [vec![(105, 7)], one_by_one((105..126).step_by(5))].concat());
}

#[test]
fn a_leaf_that_was_read_ahead_is_checked() {
    let (image, expected) = leaves_at([100, 110, 120], 1);
    let spy = Spy::new(image.sealed_disk());
    let db = spy.open_db(checked()).unwrap();
    flip(&spy.disk, 110, 40, 1);
    // The usual way reads a page twice before it corrects it.
    assert_eq!(reads_of_walk(&spy, &db, &expected), one_by_one([110, 110, 110, 120]));
    flip(&spy.disk, 110, 41, 1);
    assert_eq!(error_of(walk(bucket(&db).cursor().with_readahead())), "page 110: it differs from its checksum");
}

#[test]
fn a_walk_uses_the_cache_but_adds_only_branches_and_their_first_leaves() {
    let spy = Spy::new(Image::of_two_branches(4, 4).disk());
    let db = spy.open_db(cached()).unwrap();
    bucket(&db).get(&key(10)).unwrap();
    let (found, accesses) = spy.record(|| walk(bucket(&db).cursor().with_readahead()).unwrap());
    assert_eq!(leaf_reads(&accesses), [(100, 1), (102, 2), (104, 1), (105, 3)]);
    let (again, accesses) = spy.record(|| walk(bucket(&db).cursor()).unwrap());
    assert_eq!(accesses.pages(Kind::ScatteredRead), one_by_one([102, 103, 105, 106, 107]));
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
fn look_ups_read_ahead_after_eight_consecutive_leaves() {
    let (image, all) = (Image::of_two_branches(40, 1), Vec::from_iter(0..40));
    let ahead = [one_by_one(100..108), vec![(108, 9), (117, 18), (135, 5)]].concat();
    assert_eq!(look_up(&image, SequentialLookup::default(), &all), (one_by_one(100..140), all.clone()));
    assert_eq!(look_up(&image, SequentialLookup::with_readahead(), &all), (ahead.clone(), Vec::from_iter(0..8)));
    assert_eq!(look_up(&image, SequentialLookup::uncached(), &all), (ahead, vec![0]));
}

#[test]
fn a_series_of_look_ups_may_skip_one_leaf() {
    let image = Image::of_two_branches(40, 1);
    let reads = |leaves: Vec<u64>| look_up(&image, SequentialLookup::with_readahead(), &leaves).0;
    let ahead = [one_by_one((100..116).step_by(2)), vec![(116, 9), (126, 14)]].concat();
    assert_eq!(reads((0..40).step_by(2).collect()), ahead);
    assert_eq!(reads((0..40).step_by(3).collect()), one_by_one((100..140).step_by(3)));
    assert_eq!(reads((0..40).rev().collect()), one_by_one((100..140).rev()));
    assert_eq!(reads((0..8).chain(20..28).collect()), one_by_one((100..108).chain(120..128)));
}

#[test]
fn a_series_of_look_ups_goes_on_in_the_next_branch() {
    let image = Image::of_two_branches(10, 20);
    let last_read = |leaves_of_first: u64, then: u64| {
        let leaves: Vec<u64> = (0..leaves_of_first).chain([then]).collect();
        look_up(&image, SequentialLookup::with_readahead(), &leaves).0.pop().unwrap()
    };
    assert_eq!(last_read(10, 10), (110, 11));
    assert_eq!(last_read(9, 10), (110, 10), "it skips the last leaf of the first branch");
    assert_eq!(last_read(10, 11), (111, 11), "it skips the first leaf of the second branch");
    assert_eq!(last_read(8, 10), (110, 1));
    assert_eq!(last_read(10, 12), (112, 1));
}

#[test]
fn a_series_of_look_ups_reads_each_branch_once() {
    let spy = Spy::new(Image::of_two_branches(3, 3).disk());
    let (bucket, mut lookup) = (bucket(&spy.open_db(uncached()).unwrap()), SequentialLookup::default());
    let (_, accesses) =
        spy.record(|| [0, 10, 20, 30, 40, 50].map(|n| bucket.get_sequential(&key(n), &mut lookup).unwrap()));
    assert_eq!(accesses.pages(Kind::ScatteredRead), one_by_one([ROOT, 4, 100, 101, 102, 5, 103, 104, 105]));
}

#[test]
fn prefetching_joins_close_leaves_and_reports_its_cost() {
    let spy = Spy::new(leaves_at([100, 109, 119, 101, 600, 700], 1).0.disk());
    let bucket = bucket(&spy.open_db(cached()).unwrap());
    let prefetch = |keys: &[(u64, usize)]| {
        let (cost_bytes, accesses) = spy.record(|| bucket.prefetch(keys.iter().map(|(n, len)| (key(*n), *len))));
        assert!(leaf_reads(&accesses).iter().all(|(id, _)| *id == 700), "it waits for a leaf: {accesses:?}");
        (accesses.pages(Kind::Prefetch), cost_bytes / PAGE)
    };
    assert_eq!(prefetch(&[]), (vec![], 0));
    assert_eq!(prefetch(&[(0, 0)]), (vec![(100, 1)], 64));
    assert_eq!(prefetch(&[(1, 10), (0, 10)]), (vec![(100, 10)], 64));
    assert_eq!(prefetch(&[(1, 10), (2, 10), (4, 10)]), (vec![(109, 1), (119, 1), (600, 1)], 192));
    // There is room for a second value of the same length, or of 128 KiB.
    assert_eq!(prefetch(&[(0, 511)]), (vec![(100, 1)], 64));
    assert_eq!(prefetch(&[(0, 512)]), (vec![(100, 2)], 64));
    assert_eq!(prefetch(&[(0, 10), (0, 2000), (0, 10), (3, 10)]), (vec![(100, 4)], 64));
    assert_eq!(prefetch(&[(0, 200 << 10), (4, 10)]), (vec![(100, 329), (600, 1)], 329 + 64));
    bucket.get(&key(0)).unwrap();
    assert_eq!(prefetch(&[(0, 10), (1, 10)]), (vec![(109, 1)], 64), "a cached leaf needs no read");
}

#[test]
fn prefetching_finds_the_leaves_of_all_branches() {
    let prefetched = |image: Image| {
        let spy = Spy::new(image.disk());
        let bucket = bucket(&spy.open_db(uncached()).unwrap());
        spy.record(|| bucket.prefetch([0, 191, 350, 20].map(|n| (key(n), 50)))).1.pages(Kind::Prefetch)
    };
    assert_eq!(prefetched(Image::of_two_branches(20, 20)), [(100, 3), (119, 1), (135, 1)]);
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
