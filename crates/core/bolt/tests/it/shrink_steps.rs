//! What each single step of a defragmentation does (README.md, "Defragmentation"), in files that are laid out by hand.

use std::assert_matches;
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
fn leaves_are_repacked_only_if_that_saves_pages() {
    let leaves_after = |count: u64, spare_pairs: usize| {
        let mut leaves = leaves_with(4..4 + count, 9);
        leaves[0].1.truncate(9 - spare_pairs);
        let (spy, db) = opened(&Image::of_leaves(leaves));
        Shrinker::default().step(&db, 100, None).unwrap();
        (leaf_ids(&spy.disk).len(), db.stats().commits)
    };
    // The last leaf can take a tenth pair.
    assert_eq!([leaves_after(4, 8), leaves_after(4, 1), leaves_after(32, 0)], [(3, 1), (4, 0), (32, 0)]);
}

#[test]
fn a_step_repacks_about_as_many_leaves_as_its_budget_allows_and_always_some() {
    for budget_pages in [0, 4, 12] {
        let (spy, db) = opened(&Image::of_leaves(leaves_with(4..44, 1)).up_to(80));
        let mut shrinker = Shrinker::default();
        for _ in 0..2 {
            let before = leaf_ids(&spy.disk).len();
            let (_, accesses) = spy.record(|| shrinker.step(&db, budget_pages, None).unwrap());
            assert!(accesses.pages(Kind::Read).len() as u64 <= budget_pages + 8, "{accesses:?}");
            assert!((before - leaf_ids(&spy.disk).len()) as u64 > budget_pages / 2, "{budget_pages} pages");
        }
    }
}

#[test]
fn repacking_reads_each_leaf_of_all_branches_about_once() {
    let leaves = leaves_with(100..112, 9);
    let image = Image::new().branch(ROOT, &[(0, 4), (30, 5), (60, 6)]);
    let image =
        image.subtree(4, leaves[..3].to_vec()).subtree(5, leaves[3..6].to_vec()).subtree(6, leaves[6..].to_vec());
    for budget_pages in [100, 6, 3] {
        let (spy, db) = opened(&image);
        let (mut shrinker, mut read) = (Shrinker::default(), Vec::new());
        let is_complete = (0..12).any(|_| {
            let (_, accesses) = spy.record(|| shrinker.step(&db, budget_pages, None).unwrap());
            read.extend(accesses.pages(Kind::Read).into_iter().flat_map(|(id, pages)| id..id + pages));
            (100..112).all(|id| read.contains(&id))
        });
        assert!(is_complete && read.len() <= 18, "{budget_pages} pages: {read:?}");
        assert_eq!(db.stats().commits, 0);
    }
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
    for (free_pages, repacked) in [(200, 40..=40), (79, 10..=39), (40, 5..=39), (24, 1..=39), (0, 0..=0)] {
        let (spy, db) = opened(&Image::of_leaves(leaves_with(4..44, 4)));
        let mut shrinker = Shrinker::default();
        shrinker.step(&db, 40, Some(free_pages * PAGE_BYTES)).unwrap();
        assert_eq!(db.stats().size - 44 * PAGE_BYTES, shrinker.borrowed_bytes());
        assert!(shrinker.borrowed_bytes() <= free_pages * PAGE_BYTES / 4, "{free_pages} pages: {shrinker:?}");
        assert_sound(&db, "after a step");
        let untouched = leaf_ids(&spy.disk).iter().filter(|id| **id < 44).count();
        assert!(repacked.contains(&(40 - untouched)), "{free_pages} pages leave {untouched} leaves");
    }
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
fn a_step_moves_less_if_the_copies_need_more_room_than_expected() {
    // The branch has an overflow page, and its copy is split.
    let (_, db) = opened(&Image::of_leaves(leaves_with(15..75, 9)));
    assert!(db.shrink(100).unwrap().moved > 0);
    assert_eq!(db.stats().size, 75 * PAGE_BYTES);
}

#[test]
fn a_value_that_looks_like_a_page_is_moved_with_its_leaf() {
    let lookalike = Image::new().leaf(21, &pairs(0..1, 1500)).bytes;
    let value = [&vec![1; PAGE - HEADER_BYTES - PAIR_BYTES], &lookalike[21 * PAGE..]].concat();
    let (spy, db) = opened(&Image::of_leaves([(20, vec![(key(0), value.into())]), (4, pairs(10..11, 5))]));
    let expected = content(&db.read()).unwrap();
    assert_eq!((db.shrink(1).unwrap().moved, leaf_ids(&spy.disk)), (3, vec![5, 4]));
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
    let (spy, db) = opened(&Image::of_leaves(leaves_with(4..6, 9)).up_to(200));
    let step = |budget_pages| {
        let (result, accesses) = spy.record(|| db.shrink(budget_pages).unwrap());
        assert_eq!((result.moved, result.new_size, result.blocked_by_txid), (0, 6 * PAGE_BYTES, None));
        assert_eq!(db.stats().file_len, dump(&spy.disk).len() as u64);
        (db.stats().file_len / PAGE_BYTES, result.excess / PAGE_BYTES, result.done, accesses.changes())
    };
    use Kind::{SetLen, Sync, Write};
    assert_eq!(step(3), (200, 0, false, vec![Sync, Write, Sync]));
    let mut len = 200;
    for budget_pages in [3, 0].into_iter().cycle() {
        let (new_len, excess, is_done, changes) = step(budget_pages);
        assert!((1..=30).contains(&(len - new_len)), "from {len} to {new_len} pages");
        let other_meta_page = if len == 200 { vec![Sync, Write, Sync] } else { vec![] };
        let cut = if new_len > 6 { vec![SetLen, Sync] } else { vec![SetLen] };
        assert_eq!((excess, is_done, changes), (new_len - 6, false, [other_meta_page, cut].concat()));
        len = new_len;
        if len == 6 {
            break;
        }
    }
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
    let written = written_until_held(Image::of_leaves(leaves_with(4..44, 4)), 10);
    assert!((1..=10).contains(&written), "{written} pages, although the first step grows the file");
    let written = written_until_held(Image::of_leaves(leaves_with(30..40, 9)), 4);
    assert!((10..=20).contains(&written), "{written} pages to move ten leaves");
    let large = (0..30).map(|n| (3100 + 100 * n, pairs(n..n + 1, 100 * PAGE - 100)));
    let written = written_until_held(Image::of_leaves(large), 100);
    assert!((200..=2000).contains(&written), "the reader holds {written} pages");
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
fn gaps_are_joined_in_parts_that_fit_the_budget() {
    for (budget_pages, free_bytes) in [(8, None), (100, Some(0))] {
        let (spy, db) = opened(&with_gaps(45));
        let (before, mut first_change) = (leaf_ids(&spy.disk), None);
        let between = |_: &Shrinker| {
            first_change = first_change.take().or(Some(leaf_ids(&spy.disk)).filter(|ids| *ids != before));
            assert!(free_bytes.is_none() || db.stats().size <= 104 * PAGE_BYTES);
            free_bytes
        };
        shrink(&db, budget_pages, between).unwrap();
        let after = first_change.unwrap();
        let moved = before.iter().zip(&after).filter(|(old, new)| old != new).count() as u64;
        assert!((4..=budget_pages).contains(&moved), "{after:?}");
        assert_sound(&db, "with joined gaps");
        assert!(db.stats().size <= (4 + 45 + 10 + 16) * PAGE_BYTES, "{:?}", db.stats());
    }
}

#[test]
fn joining_gaps_reads_little_more_than_it_moves() {
    let (spy, db) = opened(&with_gaps(45));
    let mut shrinker = Shrinker::default();
    let mut steps = (0..100).map(|_| spy.record(|| shrinker.step(&db, 8, None).unwrap()).1);
    let first_move = steps.find(|accesses| !accesses.changes().is_empty()).unwrap();
    assert!(first_move.pages(Kind::Read).iter().map(|(_, pages)| pages).sum::<u64>() <= 2 * 8, "{first_move:?}");
}

#[test]
fn a_few_free_pages_are_not_worth_joining() {
    for (gaps, is_joined) in [(4, false), (45, true)] {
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
    use Kind::{Sync, Write};
    let written = |unreadable: u64| {
        let (spy, db) = opened(&with_old_data());
        spy.fail(move |access| {
            access.is_read() && (access.offset, access.len) == (unreadable * PAGE_BYTES, PAGE_BYTES)
        });
        let (mut shrinker, mut written) = (Shrinker::default(), Vec::new());
        loop {
            let (progress, accesses) = spy.record(|| shrinker.step(&db, 4, None).unwrap());
            let erased: Vec<u64> =
                accesses.pages(Kind::Write).iter().map(|(id, _)| *id).filter(|id| *id >= 2).collect();
            if !erased.is_empty() {
                // A commit without a change comes first.
                let changes = accesses.changes();
                assert_eq!(changes, [vec![Sync, Write, Sync], vec![Write; erased.len()], vec![Sync]].concat());
            }
            written.extend(erased);
            if progress == ShrinkProgress::Done {
                assert!(dump(&spy.disk)[4 * PAGE..14 * PAGE] == [0; 10 * PAGE]);
                return written;
            }
        }
    };
    assert_eq!(written(99), [5, 6, 11]);
    assert_eq!(written(13), [5, 6, 11, 13]);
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
        assert_matches!(error, Error::Io { .. }, "{error}");
        assert_eq!(db.free_pages().unwrap(), free, "after {others} accesses");
        assert_eq!(db.shrink(10).unwrap().moved, 3);
    }
}
