//! What the consistency check counts and reports, in files that are laid out by hand.

use bolt::{Error, Report};
use std::assert_matches;

use crate::common::image::*;
use crate::common::open;
use crate::common::spy::Spy;

fn problems(image: &Image) -> Vec<String> {
    let report = image.open_read_only().check().unwrap();
    assert_eq!(report.is_ok(), report.problems.is_empty());
    report.problems.iter().map(|problem| format!("{}: {}", problem.page, problem.reason)).collect()
}

/// The leaves are pages 4 and 5.
fn two_leaves() -> Image {
    Image::of_leaves([(4, pairs(10..13, 5)), (5, pairs(20..23, 5))])
}

#[test]
fn pages_keys_buckets_and_levels_are_counted() {
    let nested = [plain(pair(50, 5)), bucket_at(b"nested", 130), inline_bucket(b"small", &[plain(pair(0, 5))])];
    let image = Image::of_two_branches(3, 3).elements(105, &nested).leaf(130, &pairs(0..4, 700)).up_to(200);
    let image = image.elements(TOP, &[inline_bucket(b"empty", &[]), bucket_at(BUCKET, ROOT), bucket_at(b"z", 64)]);
    let expected = Report {
        problems: Vec::new(),
        high_water: 200,
        branch_pages: 3,
        leaf_pages: 1 + 6 + 1 + 1,
        overflow_pages: 2 + 1,
        free_pages: 200 - 2 - 3 - 9 - 3,
        keys: 5 * 2 + 1 + 4 + 1 + 1,
        buckets: 5,
        depth: 1 + 3 + 1,
    };
    assert_eq!(image.leaf(64, &pairs(0..1, 1500)).open_read_only().check().unwrap(), expected);
}

#[test]
fn keys_must_be_within_the_bounds_of_all_ancestors() {
    let with = |id, keys| problems(&Image::of_two_branches(2, 2).leaf(id, &pairs(keys, 5)));
    assert!(with(101, 10..20).is_empty() && with(102, 20..30).is_empty() && with(103, 0..0).is_empty());
    assert_eq!(with(100, 8..11), ["100: its last key lies beyond its parent's next"]);
    assert_eq!(with(101, 9..12), ["101: its first key lies before its parent's"]);
    assert_eq!(with(101, 18..21), ["101: its last key lies beyond its parent's next"]);
    assert_eq!(with(102, 19..22), ["102: its first key lies before its parent's"]);
    assert!(problems(&two_leaves().leaf(4, &pairs(0..3, 5))).is_empty(), "a first child has all smaller keys");
}

#[test]
fn each_page_must_be_inside_the_file_and_be_reached_once() {
    let with_child = |id| problems(&two_leaves().branch(ROOT, &[(10, 4), (20, id)]));
    assert_eq!(with_child(0), ["0: a tree points to a meta page"]);
    assert_eq!(with_child(1), ["1: a tree points to a meta page"]);
    for id in [TOP, ROOT, 4] {
        assert_eq!(with_child(id), [format!("{id}: it is reached more than once")]);
    }
    assert_eq!(with_child(6), ["6: 1 pages reach beyond the high-water mark 6"]);
    assert_eq!(problems(&two_leaves().patch(4, 12, &[1])), ["5: it is reached more than once"]);
    assert_eq!(problems(&two_leaves().patch(5, 12, &[1])), ["5: 1 overflow pages reach beyond 6"]);
    assert_eq!(problems(&two_leaves().patch(5, 0, &[4]).patch(5, 12, &[9])), ["5: its header names page 4"]);
}

#[test]
fn a_leaf_whose_overflow_page_is_taken_is_not_counted() {
    let image = two_leaves().leaf(4, &pairs(20..23, 5)).leaf(5, &pairs(10..13, 5)).patch(4, 12, &[1]);
    let image = image.branch(ROOT, &[(10, 5), (20, 4)]);
    assert_eq!(problems(&image), ["5: it is reached more than once"]);
    assert_eq!(image.open_read_only().check().unwrap().keys, 3);
}

#[test]
fn a_damaged_inline_bucket_is_reported_on_its_page() {
    let inline = |page: &[u8]| {
        let value = [&[0; 16], page].concat();
        problems(&Image::new().elements(ROOT, &[(1, key(0), value.into())]))
    };
    assert!(inline(&leaf_page(&[])).is_empty());
    assert_eq!(inline(&[]), ["3: inline bucket: shorter than a page header"]);
    let branch = two_leaves().patch(ROOT, 0, &[0]).bytes;
    assert_eq!(inline(&branch[ROOT as usize * PAGE..][..100]), ["3: an inline bucket is a branch"]);
}

#[test]
fn at_most_64_levels_are_followed() {
    // The tree of buckets is the first level.
    assert!(problems(&Image::of_depth(63)).is_empty());
    assert_eq!(problems(&Image::of_depth(64)), ["66: the tree is too deep"]);
    let nested = |levels| {
        let outermost = (1..levels).fold(inline_bucket(b"b", &[]), |inner, _| inline_bucket(b"b", &[inner]));
        problems(&Image::new().elements(TOP, &[outermost]))
    };
    assert!(nested(64).is_empty());
    assert_eq!(nested(65), ["0: its inline buckets are nested too deep"]);
}

#[test]
fn a_stored_free_list_must_have_exactly_the_unreachable_pages() {
    let listing = |ids: &[u64]| problems(&two_leaves().stored_free_list(6, ids).up_to(9));
    assert!(listing(&[7, 8]).is_empty());
    assert_eq!(listing(&[7]), ["8: it is neither reachable nor free"]);
    assert_eq!(listing(&[7, 7, 8]), ["7: it is free twice"]);
    assert_eq!(listing(&[7, 8, 9]), ["9: a free page lies beyond the high-water mark"]);
    for id in [1, 5, 6] {
        assert_eq!(listing(&[id, 7, 8]), [format!("{id}: it is reachable and free")]);
    }
}

#[test]
fn the_page_of_a_stored_free_list_is_checked() {
    let image = || two_leaves().stored_free_list(6, &[]);
    assert_eq!(problems(&image().patch(6, 0, &[7])), ["6: it is no free list"]);
    assert_eq!(problems(&image().patch(6, 8, &[0x02])), ["6: it is no free list"]);
    assert_eq!(problems(&image().patch(6, 12, &[1])), ["6: 1 overflow pages reach beyond 7"]);
    let overlapping = Image::of_leaves([(5, pairs(0..1, 5))]).stored_free_list(4, &[]).patch(4, 12, &[1]);
    assert_eq!(problems(&overlapping), ["5: it is reached more than once"]);
}

#[test]
fn a_stored_free_list_may_fill_its_page_in_both_forms() {
    let short = two_leaves().stored_free_list(6, &Vec::from_iter(7..7 + 126)).up_to(7 + 126);
    assert!(problems(&short).is_empty());
    assert_eq!(problems(&short.patch(6, 10, &[127])), ["6: 127 ids do not fit"]);
    let counted: Vec<u64> = [125].into_iter().chain(7..7 + 125).collect();
    let long = two_leaves().stored_free_list(6, &counted).patch(6, 10, &[0xff, 0xff]).up_to(7 + 125);
    assert!(problems(&long).is_empty());
    assert_eq!(problems(&long.patch(6, 16, &[126])), ["6: 126 ids do not fit"]);
}

#[test]
fn the_first_hundred_problems_are_reported() {
    let expected: Vec<_> = (7..107).map(|id| format!("{id}: it is neither reachable nor free")).collect();
    assert_eq!(problems(&two_leaves().stored_free_list(6, &[]).up_to(300)), expected);
}

#[test]
fn the_free_pages_of_the_writer_are_checked_too() {
    let report = two_leaves().up_to(7).open_unvisited().check().unwrap();
    assert_eq!(report.problems, [bolt::Problem { page: 6, reason: "it is neither reachable nor free".into() }]);
}

#[test]
fn opening_for_writing_fails_with_the_first_problem() {
    let image = two_leaves().patch(4, 0, &[8]).patch(5, 0, &[9]);
    assert_eq!(error_of(open(&image.disk(), &uncached())), "page 4: its header names page 8");
}

#[test]
fn a_failing_disk_is_an_error_and_no_problem() {
    let spy = Spy::new(two_leaves().stored_free_list(6, &[]).disk());
    let db = spy.open_db(uncached()).unwrap();
    for id in TOP..=6 {
        spy.fail_reads_of(id);
        assert_matches!(db.check(), Err(error @ Error::Io { .. }) if !error.is_corruption(), "page {id}");
    }
}
