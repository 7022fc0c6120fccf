//! The shape that a commit gives a tree: merges, splits and inline buckets (README.md, "Commit").

use bolt::{CommitPhase, Error, SequentialLookup};
use bytes::Bytes;
use disk::MemDisk;
use std::assert_matches;

use crate::common::image::*;
use crate::common::spy::Spy;
use crate::common::{assert_sound, open};

/// The only pair of a leaf of this many bytes.
fn filling(n: u64, leaf_bytes: usize) -> Pair {
    pair(n, leaf_bytes - HEADER_BYTES - PAIR_BYTES)
}

#[derive(Clone, Copy, Debug)]
enum Neighbour {
    Untouched,
    Overwritten,
    Shrunk,
}

/// Whether a leaf that shrinks to this many bytes is merged with its only neighbour. The side must not matter.
fn is_merged(shrunk_bytes: usize, neighbour: Neighbour, neighbour_bytes: usize) -> bool {
    let [before, after] = [(10, 20), (20, 10)].map(|(own, other)| {
        let kept = [filling(own, shrunk_bytes), filling(other, neighbour_bytes)];
        let mut leaves = [(4, vec![kept[0].clone(), pair(own + 1, 1)]), (10, vec![kept[1].clone()])];
        leaves[1].1.extend(matches!(neighbour, Neighbour::Shrunk).then(|| pair(other + 1, 1)));
        leaves.sort_by_key(|(_, pairs)| pairs[0].0.clone());
        let disk = Image::of_leaves(leaves).disk();
        let db = open(&disk, &uncached()).unwrap();
        let puts = if matches!(neighbour, Neighbour::Overwritten) { &kept[1..] } else { &[] };
        change(&db, puts, &[own + 1, other + 1]).unwrap();
        assert_sound(&db, "after a deletion");
        assert!(kept.iter().all(|(key, value)| bucket(&db).get(key).unwrap().as_ref() == Some(value)));
        leaf_lengths(&disk) != [1, 1]
    });
    assert_eq!(before, after, "{shrunk_bytes} bytes beside {neighbour_bytes}, {neighbour:?}");
    before
}

#[test]
fn a_shrunk_leaf_is_merged_if_it_is_sparse_or_saves_a_page() {
    let cases = [(200, 1000, true), (400, 1000, false), (400, 500, true), (900, 900, false)];
    for (shrunk_bytes, neighbour_bytes, expected) in cases {
        for neighbour in [Neighbour::Untouched, Neighbour::Overwritten] {
            let found = is_merged(shrunk_bytes, neighbour, neighbour_bytes);
            assert_eq!(found, expected, "{shrunk_bytes} bytes beside {neighbour_bytes}, {neighbour:?}");
        }
        assert!(is_merged(shrunk_bytes, Neighbour::Shrunk, neighbour_bytes));
    }
}

#[test]
fn leaves_that_lose_nothing_are_not_merged() {
    let disk = Image::of_two_branches(2, 2).disk();
    let mut phases = Vec::new();
    let mut tx = open(&disk, &uncached()).unwrap().write().unwrap();
    tx.apply_sorted(BUCKET, [(key(0), Some(Bytes::new())), (key(12), Some(Bytes::new())), (key(25), None)]).unwrap();
    let commit = tx.commit_with_phases(&mut |phase| phases.push(phase)).unwrap();
    assert_eq!(leaf_lengths(&disk), [2, 3, 2, 2]);
    assert_eq!(commit.pages, 5, "two leaves, their branch, the root and the tree of buckets");
    assert!(!phases.contains(&CommitPhase::Rebalance));
}

#[test]
fn an_unreadable_neighbour_stays_but_a_failing_disk_stops_the_commit() {
    let spy = Spy::new(Image::of_leaves([(4, pairs(0..3, 5)), (5, pairs(10..13, 5))]).disk());
    let db = spy.open_db(uncached()).unwrap();
    spy.fail_reads_of(5);
    assert_matches!(change(&db, &[], &[0]), Err(Error::Io { .. }));
    spy.fail(|_| false);
    flip(&spy.disk, 5, 0, 1);
    change(&db, &[], &[0]).unwrap();
    assert_eq!(leaves(&spy.disk), [(6, 2), (5, 3)]);
}

#[test]
fn splits_follow_the_fill_percentage_unless_elements_were_removed() {
    // Each pair takes 100 bytes.
    let lengths = |fill_percent: Option<u8>, puts: &[Pair], deletions: &[u64]| {
        let disk = Image::of_leaves((0..4).map(|n| (4 + n, pairs(10 * n..10 * n + 10, 80)))).disk();
        let mut tx = open(&disk, &uncached()).unwrap().write().unwrap();
        fill_percent.into_iter().for_each(|percent| tx.set_fill_percent(BUCKET, percent).unwrap());
        puts.iter().cloned().for_each(|(key, value)| tx.put(BUCKET, key, value).unwrap());
        deletions.iter().for_each(|n| tx.delete(BUCKET, key(*n)).unwrap());
        tx.commit().unwrap();
        leaf_lengths(&disk)
    };
    assert_eq!(lengths(None, &pairs(40..46, 80), &[]), [10, 10, 10, 4, 4, 8]);
    assert_eq!(lengths(Some(90), &pairs(40..46, 80), &[]), [10, 10, 10, 9, 7]);
    assert_eq!(lengths(None, &[], &[0, 10, 11, 20]), [9, 9, 8, 10]);
    assert_eq!(lengths(Some(100), &[], &[0, 10, 11, 20]), [10, 10, 6, 10]);
}

#[test]
fn a_tree_loses_the_levels_that_it_no_longer_needs() {
    let after = |deletions: &[u64]| {
        let disk = Image::of_two_branches(2, 2).disk();
        let db = open(&disk, &uncached()).unwrap();
        change(&db, &[], deletions).unwrap();
        assert_sound(&db, "after deletions");
        (leaf_lengths(&disk), db.check().unwrap().branch_pages)
    };
    assert_eq!(after(&[0, 1]), (vec![2, 2, 2], 1), "a branch with one child is merged");
    assert_eq!(after(&[0]), (vec![3, 2, 2], 1));
    assert_eq!(after(&[0, 1, 10, 11]), (vec![2, 2], 1));
    assert_eq!(after(&[0, 1, 10, 11, 20, 21]), (vec![2], 0));
    assert_eq!(after(&[0, 1, 10, 11, 20, 21, 30, 31]), (vec![], 0));
}

#[test]
fn a_bucket_is_inline_up_to_a_quarter_of_a_page() {
    let disk = MemDisk::new(0);
    let db = open(&disk, &uncached()).unwrap();
    for (leaf_bytes, is_inline) in [(256, true), (257, false), (256, true)] {
        change(&db, &[filling(0, leaf_bytes)], &[]).unwrap();
        assert_eq!(leaves(&disk).is_empty(), is_inline, "{leaf_bytes} bytes");
    }
    let disk = Image::of_leaves([(4, pairs(0..2, 5)), (5, pairs(10..12, 5))]).disk();
    change(&open(&disk, &uncached()).unwrap(), &[], &[0]).unwrap();
    assert_eq!(leaves(&disk), [], "the merged leaves are small enough");
}

#[test]
fn a_bucket_with_a_nested_one_is_never_inline() {
    let disk = Image::new().elements(ROOT, &[plain(pair(0, 5)), inline_bucket(&key(5), &[])]).disk();
    let db = open(&disk, &uncached()).unwrap();
    change(&db, &pairs(4..5, 5), &[3]).unwrap();
    assert_eq!(leaf_lengths(&disk), [3]);
    let bucket = bucket(&db);
    assert_eq!(bucket.get_sequential(&key(5), &mut SequentialLookup::default()).unwrap(), None);
    assert_eq!([3, 4, 5, 6].map(|n| bucket.nested(&key(n)).unwrap().is_some()), [false, false, true, false]);
    let mut cursor = bucket.cursor();
    assert!(!cursor.is_bucket());
    assert!(cursor.last().unwrap().is_some() && cursor.is_bucket());
    assert!(cursor.next().unwrap().is_none() && !cursor.is_bucket());
}

#[test]
fn a_value_in_the_tree_of_buckets_is_no_bucket() {
    let db = Image::new().elements(TOP, &[plain(pair(1, 20)), inline_bucket(BUCKET, &[])]).open_unvisited();
    assert_eq!(db.read().buckets().unwrap(), [BUCKET]);
    let create = |n| {
        let mut tx = db.write().unwrap();
        tx.create_bucket_if_missing(&key(n)).unwrap();
        tx.commit()
    };
    assert_matches!(create(1), Err(Error::IncompatibleValue));
    assert!(create(0).is_ok());
}

#[test]
fn a_bucket_that_is_created_and_deleted_at_once_leaves_no_trace() {
    let db = Image::of_depth(1).open_unvisited();
    let mut tx = db.write().unwrap();
    tx.create_bucket_if_missing(b"a").unwrap();
    tx.delete_bucket(b"a").unwrap();
    assert_eq!(tx.commit().unwrap(), bolt::Commit { txid: 1, pages: 0 });
}

#[test]
fn the_last_change_of_a_key_counts() {
    let db = Image::of_depth(1).open_unvisited();
    change(&db, &[pair(1, 1), pair(1, 2), pair(2, 1)], &[2]).unwrap();
    change(&db, &[pair(4, 1), pair(3, 1), pair(4, 3)], &[0]).unwrap();
    assert_eq!(walk(bucket(&db).cursor()).unwrap(), [pair(1, 2), pair(3, 1), pair(4, 3)]);
}

#[test]
fn names_and_sorted_changes_have_the_limits_of_keys() {
    let mut tx = Image::of_depth(1).open_unvisited().write().unwrap();
    let long = vec![1; bolt::KEY_BYTES_MAX + 1];
    assert_matches!(tx.create_bucket_if_missing(&long), Err(Error::KeyTooLarge));
    tx.create_bucket_if_missing(&long[1..]).unwrap();
    assert_matches!(tx.apply_sorted(BUCKET, [(long.into(), Some(key(0)))]), Err(Error::KeyTooLarge));
    assert_matches!(tx.set_fill_percent(b"absent", 90), Err(Error::BucketNotFound));
}
