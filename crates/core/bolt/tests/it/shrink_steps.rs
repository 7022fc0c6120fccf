//! What each single step of a defragmentation does (README.md, "Defragmentation"), in files that are laid out by hand.

use std::io;

use bolt::{Db, Error, Options, ShrinkProgress, Shrinker};
use disk::MemDisk;

use crate::common::image::*;
use crate::common::scenario::dump;
use crate::common::spy::{Access, Kind, Spy};
use crate::common::{assert_sound, content, open};
use crate::space::shrink;

const PAGE_BYTES: u64 = PAGE as u64;

/// Leaves at these ids, each with this many pairs of 100 bytes. Nine of them make a leaf as full as repacking does.
fn leaves_with(ids: impl IntoIterator<Item = u64>, count: u64) -> Vec<(u64, Vec<Pair>)> {
    (0..).zip(ids).map(|(n, id)| (id, pairs(10 * n..10 * n + count, 80))).collect()
}

fn opened(image: &Image) -> (Spy, Db) {
    let spy = Spy::new(image.disk());
    let db = spy.open_db(Options { grow_bytes: 0, ..cached() }).unwrap();
    (spy, db)
}

fn leaf_ids(disk: &MemDisk) -> Vec<u64> {
    leaves(disk).into_iter().map(|(id, _)| id).collect()
}

#[test]
fn leaves_are_repacked_if_that_saves_one_page_in_32() {
    let leaves_after = |count: u64, spare_pairs: usize| {
        let mut leaves = leaves_with(4..4 + count, 9);
        leaves[0].1.truncate(9 - spare_pairs);
        let (spy, db) = opened(&Image::of_leaves(leaves));
        Shrinker::default().step(&db, 100, None).unwrap();
        (leaf_ids(&spy.disk).len(), db.stats().commits)
    };
    // The last leaf can take a tenth pair.
    assert_eq!([leaves_after(32, 8), leaves_after(33, 8), leaves_after(32, 7)], [(31, 1), (33, 0), (32, 0)]);
}

#[test]
fn a_step_repacks_as_many_leaves_as_its_budget_allows_but_at_least_four() {
    let steps = |budget_pages| {
        let (spy, db) = opened(&Image::of_leaves(leaves_with(4..24, 1)).up_to(50));
        let mut shrinker = Shrinker::default();
        // The next leaf joins them too, if they fill at most half a page.
        [(); 2].map(|()| {
            let (_, accesses) = spy.record(|| shrinker.step(&db, budget_pages, None).unwrap());
            (accesses.pages(Kind::Read).len(), leaf_lengths(&spy.disk)[0])
        })
    };
    assert_eq!(steps(0), [(4, 5), (4, 8)]);
    assert_eq!(steps(4), [(4, 5), (4, 8)]);
    assert_eq!(steps(6), [(6, 6), (6, 9)]);
}

#[test]
fn repacking_reads_each_leaf_of_all_branches_and_caches_none() {
    let leaves = leaves_with(100..112, 9);
    let image = Image::new().branch(ROOT, &[(0, 4), (30, 5), (60, 6)]);
    let image =
        image.subtree(4, leaves[..3].to_vec()).subtree(5, leaves[3..6].to_vec()).subtree(6, leaves[6..].to_vec());
    let steps = |budget_pages, count| {
        let (spy, db) = opened(&image);
        let mut shrinker = Shrinker::default();
        let mut step = || spy.record(|| shrinker.step(&db, budget_pages, None).unwrap()).1.pages(Kind::Read);
        let reads: Vec<_> = (0..count).map(|_| step().iter().map(|(id, _)| id - 100).collect::<Vec<_>>()).collect();
        assert_eq!(db.stats().commits, 0);
        reads
    };
    assert_eq!(steps(100, 2), [Vec::from_iter(0..12), vec![]]);
    assert_eq!(steps(6, 2), [Vec::from_iter(0..6), Vec::from_iter(6..12)]);
    assert_eq!(steps(3, 4), [vec![0, 1, 2], vec![3, 4, 5], vec![6, 7, 8, 9], vec![9, 10, 11]]);
}

#[test]
fn all_buckets_are_repacked() {
    let names: [&[u8]; 3] = [b"a", b"a\0", b"z"];
    let top = [bucket_at(names[0], 3), bucket_at(names[1], 4), inline_bucket(b"m", &[]), bucket_at(names[2], 5)];
    let image = (3..6).fold(Image::new().elements(TOP, &top), |image, root| {
        image.subtree(root, leaves_with(10 * root..10 * root + 8, 1))
    });
    let (_, db) = opened(&image);
    let expected = content(&db.read()).unwrap();
    shrink(&db, 4, |_| None).unwrap();
    let report = db.check().unwrap();
    assert_eq!((report.branch_pages, report.leaf_pages, report.problems), (0, 4, vec![]));
    assert!(content(&db.read()).unwrap() == expected);
}

#[test]
fn a_step_does_less_rather_than_take_more_than_a_quarter_of_the_free_space() {
    let step = |free_bytes| {
        let (spy, db) = opened(&Image::of_leaves(leaves_with(4..44, 4)));
        let mut shrinker = Shrinker::default();
        shrinker.step(&db, 40, Some(free_bytes)).unwrap();
        assert_eq!(db.stats().size - 44 * PAGE_BYTES, shrinker.borrowed_bytes());
        assert_sound(&db, "after a step");
        (leaf_ids(&spy.disk).iter().filter(|id| **id < 44).count(), shrinker.borrowed_bytes() / PAGE_BYTES)
    };
    // All 40 leaves make 18, 20 make 9, 10 make 5, and 5 make 3. The branch and the tree of buckets are copied too.
    assert_eq!(step(4 * 20 * PAGE_BYTES), (0, 20));
    assert_eq!(step(4 * 20 * PAGE_BYTES - 1), (20, 11));
    assert_eq!(step(4 * 10 * PAGE_BYTES), (30, 7));
    assert_eq!(step(4 * 6 * PAGE_BYTES), (35, 5));
    assert_eq!(step(0), (40, 0));
}

#[test]
fn a_step_moves_the_last_pages_that_fit_in_front_with_their_ancestors() {
    let moved = |free_pages: u64, budget_pages| {
        let end = 4 + free_pages + 8;
        let (spy, db) = opened(&Image::of_leaves(leaves_with(end - 8..end, 9)));
        let moved = db.shrink(budget_pages).unwrap().moved;
        let (stayed, copies): (Vec<u64>, Vec<u64>) = leaf_ids(&spy.disk).iter().partition(|id| **id >= end - 8);
        assert_eq!((stayed, copies), (Vec::from_iter(end - 8..end - moved), Vec::from_iter(4..4 + moved)));
        moved
    };
    assert_eq!([0, 2, 3, 4, 7, 10, 20].map(|free_pages| moved(free_pages, 100)), [0, 0, 1, 2, 5, 8, 8]);
    assert_eq!([0, 1, 3].map(|budget_pages| moved(20, budget_pages)), [0, 1, 3]);
}

#[test]
fn a_step_moves_half_as_much_if_the_copies_need_more_room_than_expected() {
    // The branch has an overflow page, and its copy is split.
    let (_, db) = opened(&Image::of_leaves(leaves_with(15..75, 9)));
    assert_eq!(db.shrink(100).unwrap().moved, 4);
    assert_eq!(db.stats().size, 75 * PAGE_BYTES);
}

#[test]
fn a_value_that_looks_like_a_page_is_moved_with_its_leaf() {
    let lookalike = Image::new().leaf(21, &pairs(0..1, 1500)).bytes;
    let value = [&vec![1; PAGE - HEADER_BYTES - PAIR_BYTES], &lookalike[21 * PAGE..]].concat();
    let (spy, db) = opened(&Image::of_leaves([(20, vec![(key(0), value.into())]), (4, pairs(10..11, 5))]));
    let expected = content(&db.read()).unwrap();
    let (result, accesses) = spy.record(|| db.shrink(1).unwrap());
    assert_eq!((result.moved, leaf_ids(&spy.disk)), (3, vec![5, 4]));
    // Only the header is read of the pages that can't begin a run to the end of the file.
    assert_eq!(accesses.pages(Kind::Read), [(22, 0), (21, 0), (21, 1), (22, 1), (20, 0), (20, 1), (21, 2)]);
    assert!(content(&db.read()).unwrap() == expected);
}

#[test]
fn empty_leaves_and_the_tree_of_buckets_are_moved_but_no_free_list() {
    let image = Image::new().elements(TOP, &[bucket_at(BUCKET, 20)]).leaf(20, &[]).stored_free_list(21, &[]);
    let (_, db) = opened(&image);
    assert_eq!(db.shrink(10).unwrap().moved, 1);
    while !db.shrink(10).unwrap().done {}
    assert_sound(&db, "shrunk");
    assert_eq!(db.stats().size, 3 * PAGE_BYTES, "the bucket has become inline");
}

#[test]
fn the_file_is_cut_in_parts_once_both_meta_pages_have_the_lower_mark() {
    let (spy, db) = opened(&Image::of_leaves(leaves_with(4..6, 9)).up_to(36));
    let step = |budget_pages| {
        let (result, accesses) = spy.record(|| db.shrink(budget_pages).unwrap());
        assert_eq!((result.moved, result.new_size, result.blocked_by_txid), (0, 6 * PAGE_BYTES, None));
        assert_eq!(db.stats().file_len, dump(&spy.disk).len() as u64);
        (db.stats().file_len / PAGE_BYTES, result.excess / PAGE_BYTES, result.done, accesses.changes())
    };
    use Kind::{SetLen, Sync, Write};
    assert_eq!(step(3), (36, 0, false, vec![Sync, Write, Sync]));
    assert_eq!(step(3), (24, 18, false, vec![Sync, Write, Sync, SetLen, Sync]));
    assert_eq!(step(0), (20, 14, false, vec![SetLen, Sync]));
    assert_eq!(step(3), (8, 2, false, vec![SetLen, Sync]));
    assert_eq!(step(3), (6, 0, false, vec![SetLen]));
    assert_eq!(step(3), (6, 0, true, vec![]));
}

#[test]
fn a_reader_keeps_its_pages_and_the_length_of_the_file() {
    let (_, db) = opened(&Image::of_leaves(leaves_with(20..22, 9)).up_to(30));
    let finish = || std::iter::repeat_with(|| db.shrink(100).unwrap()).take(10).find(|result| result.done).unwrap();
    let old = db.read();
    let blocked = finish();
    assert_eq!((blocked.blocked_by_txid, blocked.new_size), (Some(old.txid()), 22 * PAGE_BYTES));
    assert_eq!(db.stats().file_len, old.size());
    drop(old);
    finish();
    let _current = db.read();
    assert_eq!(finish().blocked_by_txid, None);
    assert!(db.stats().file_len <= 8 * PAGE_BYTES);
}

/// Runs steps until one does not return `More`.
fn run(shrinker: &mut Shrinker, db: &Db, budget_pages: u64) -> ShrinkProgress {
    let mut steps = (0..200).map(|_| shrinker.step(db, budget_pages, None).unwrap());
    steps.find(|progress| *progress != ShrinkProgress::More).expect("it does not end")
}

#[test]
fn steps_go_on_beside_a_reader_until_it_costs_space() {
    let written_until_held = |image: Image, budget_pages| {
        let (_, db) = opened(&image);
        let (reader, mut shrinker) = (db.read(), Shrinker::default());
        assert_eq!(run(&mut shrinker, &db, budget_pages), ShrinkProgress::Held);
        let held = db.stats();
        assert_eq!((shrinker.step(&db, budget_pages, None).unwrap(), db.stats()), (ShrinkProgress::Held, held));
        drop(reader);
        assert_eq!(run(&mut shrinker, &db, budget_pages), ShrinkProgress::Done);
        assert_eq!((shrinker.borrowed_bytes(), run(&mut shrinker, &db, 1)), (0, ShrinkProgress::Done));
        held.pages_written
    };
    // Each step also writes the branch and the tree of buckets.
    assert_eq!(written_until_held(Image::of_leaves(leaves_with(4..44, 4)), 10), 5 + 2, "the file has grown");
    assert_eq!(written_until_held(Image::of_leaves(leaves_with(30..40, 9)), 4), 10 + 3 * 2, "nothing is left to move");
    let large = (0..10).map(|n| (1100 + 100 * n, pairs(n..n + 1, 100 * PAGE - 100)));
    assert_eq!(written_until_held(Image::of_leaves(large), 100), 8 * 102, "it holds 768 pages");
}

#[test]
fn a_reader_of_the_last_step_holds_up_no_other() {
    let (_, db) = opened(&Image::of_leaves(leaves_with(4..44, 4)));
    let mut shrinker = Shrinker::default();
    let mut steps = (0..200).map(|_| {
        let _reader = db.read();
        shrinker.step(&db, 10, None).unwrap()
    });
    assert_eq!(steps.find(|progress| *progress != ShrinkProgress::More), Some(ShrinkProgress::Done));
}

/// This many leaves that are each followed by a free page, from page 4 on, and then a leaf of ten pages.
fn with_gaps(gaps: u64) -> Image {
    let end = 4 + 2 * gaps;
    Image::of_leaves(leaves_with((4..end).step_by(2), 9).into_iter().chain([(end, pairs(900..901, 9500))]))
}

#[test]
fn gaps_are_joined_from_the_fifth_on_in_parts_that_fit_the_budget() {
    // Without free space, neither 50 pages nor 25 find room outside their own range.
    for (budget_pages, free_bytes, moved) in [(8, None, 8), (100, Some(0), 12)] {
        let (spy, db) = opened(&with_gaps(45));
        let (before, mut first_change) = (leaf_ids(&spy.disk), None);
        let between = |_: &Shrinker| {
            first_change = first_change.take().or(Some(leaf_ids(&spy.disk)).filter(|ids| *ids != before));
            assert!(free_bytes.is_none() || db.stats().size <= 104 * PAGE_BYTES);
            free_bytes
        };
        shrink(&db, budget_pages, between).unwrap();
        let after = first_change.unwrap();
        let emptied = 13..13 + 2 * moved;
        assert!(before.iter().zip(&after).all(|(old, new)| emptied.contains(old) == (old != new)), "{after:?}");
        assert!(!after.iter().any(|id| emptied.contains(id)), "{after:?}");
        assert_sound(&db, "with joined gaps");
        assert!(db.stats().size <= (4 + 45 + 10 + 16) * PAGE_BYTES, "{:?}", db.stats());
    }
}

#[test]
fn joining_gaps_reads_only_the_pages_that_it_moves() {
    let (spy, db) = opened(&with_gaps(45));
    let mut shrinker = Shrinker::default();
    let mut steps = (0..100).map(|_| spy.record(|| shrinker.step(&db, 8, None).unwrap()).1);
    let first_move = steps.find(|accesses| !accesses.changes().is_empty()).unwrap();
    assert_eq!(first_move.pages(Kind::Read), Vec::from_iter((14..30).step_by(2).map(|id| (id, 1))));
}

#[test]
fn sixteen_free_pages_are_not_worth_joining() {
    for (gaps, is_joined) in [(16, false), (17, true)] {
        let (_, db) = opened(&with_gaps(gaps));
        shrink(&db, 100, |_| None).unwrap();
        assert_eq!(db.stats().pages_written > 0, is_joined, "{gaps} gaps");
    }
}

#[test]
fn a_stored_free_list_has_room_for_the_pages_that_a_step_avoids() {
    let leaves = leaves_with((8..400).step_by(4), 9).into_iter().chain([(400, pairs(2000..2001, 9500))]);
    let db = open(&Image::of_leaves(leaves).disk(), &Options { freelist_sync: true, ..cached() }).unwrap();
    let between = |_: &Shrinker| {
        assert_sound(&db, "between two steps");
        None
    };
    shrink(&db, 60, between).unwrap();
    assert!(db.stats().size < 140 * PAGE_BYTES, "{:?}", db.stats());
}

/// Pages 4 to 13 are free, and 5, 6 and 11 have old data. The last page belongs to a nested bucket, so it stays.
fn with_old_data() -> Image {
    let image = Image::new().elements(ROOT, &[bucket_at(b"nested", 14)]).leaf(14, &[]);
    image.patch(5, 0, &[1]).patch(6, PAGE - 1, &[1]).patch(11, 500, &[1])
}

#[test]
fn erasing_writes_only_the_pages_that_have_data_or_cannot_be_read() {
    let steps = |unreadable: u64| {
        let (spy, db) = opened(&with_old_data());
        spy.fail(move |access| {
            access.is_read() && (access.offset, access.len) == (unreadable * PAGE_BYTES, PAGE_BYTES)
        });
        let (mut shrinker, mut steps) = (Shrinker::default(), Vec::new());
        loop {
            let (progress, accesses) = spy.record(|| shrinker.step(&db, 4, None).unwrap());
            let erased: Vec<u64> =
                accesses.pages(Kind::Write).iter().map(|(id, _)| *id).filter(|id| *id >= 2).collect();
            steps.extend(Some((erased, accesses.pages(Kind::Sync).len())).filter(|(_, syncs)| *syncs > 0));
            if progress == ShrinkProgress::Done {
                assert!(dump(&spy.disk)[4 * PAGE..14 * PAGE] == [0; 10 * PAGE]);
                return steps;
            }
        }
    };
    // Two syncs belong to the commit that begins each step.
    assert_eq!(steps(99), [(vec![5, 6], 3), (vec![11], 3), (vec![], 2)]);
    assert_eq!(steps(13), [(vec![5, 6], 3), (vec![11], 3), (vec![13], 3)]);
}

#[test]
fn a_failed_sync_of_erased_pages_poisons_the_database() {
    let (spy, db) = opened(&with_old_data());
    spy.once_after(2, |access| access.kind == Kind::Sync, || Err(io::Error::other("injected")));
    assert_eq!(error_of(shrink(&db, 4, |_| None)), "sync erased pages: injected");
    assert!(matches!(db.write(), Err(Error::Poisoned)));
}

#[test]
fn a_step_that_fails_to_read_or_write_pages_leaves_the_free_pages_right() {
    let is_of_pages = |access: &Access| (access.is_read() || access.kind == Kind::Write) && access.offset >= 2048;
    for others in 0.. {
        let (spy, db) = opened(&Image::of_leaves(leaves_with(20..23, 9)).up_to(30));
        let free = db.free_pages().unwrap();
        spy.once_after(others, is_of_pages, || Err(io::Error::other("injected")));
        let Err(error) = db.shrink(10) else {
            assert!(others > 6, "a failure of access {others} was ignored");
            break;
        };
        assert!(matches!(error, Error::Io { .. }), "{error}");
        assert_eq!(db.free_pages().unwrap(), free, "after {others} accesses");
        assert_eq!(db.shrink(10).unwrap().moved, 3);
    }
}
