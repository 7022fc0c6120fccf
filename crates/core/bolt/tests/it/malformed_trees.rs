//! Trees whose pages are each valid, but don't fit together. Readers and the writer get the right result or a clear error.

use bolt::{Db, SequentialLookup, Shrinker};

use crate::common::image::*;

fn delete_bucket(db: &Db) -> bolt::Result<bolt::Commit> {
    let mut tx = db.write()?;
    tx.delete_bucket(BUCKET)?;
    tx.commit()
}

#[test]
fn a_tree_may_have_64_levels() {
    type Operation = fn(&Db) -> bolt::Result<()>;
    let operations: [Operation; 5] = [
        |db| bucket(db).get(&key(0)).map(|value| assert_eq!(value, Some(pair(0, 5).1))),
        |db| bucket(db).cursor().first().map(|first| assert_eq!(first, Some(pair(0, 5)))),
        |db| bucket(db).cursor().seek(&key(0)).map(|first| assert_eq!(first, Some(pair(0, 5)))),
        |db| change(db, &pairs(1..2, 5), &[]).map(|_| ()),
        |db| delete_bucket(db).map(|_| ()),
    ];
    for (i, operation) in operations.iter().enumerate() {
        assert!(operation(&Image::of_depth(64).open_unvisited()).is_ok(), "operation {i}");
        let error = error_of(operation(&Image::of_depth(65).open_unvisited()));
        assert!(error.ends_with("the tree is too deep"), "operation {i}: {error}");
    }
}

#[test]
fn nested_buckets_count_as_levels_when_they_are_deleted() {
    let nested = |levels: u64| {
        let leaf = ROOT + levels - 1;
        let image = (ROOT..leaf).fold(Image::new(), |image, id| image.elements(id, &[bucket_at(b"b", id + 1)]));
        delete_bucket(&image.leaf(leaf, &[]).open_unvisited())
    };
    assert!(nested(64).is_ok());
    assert_eq!(error_of(nested(65)), "page 67: the tree is too deep");
}

#[test]
fn a_cycle_ends_a_defragmentation() {
    let db = Image::new().branch(ROOT, &[(0, ROOT)]).open_unvisited();
    assert_eq!(error_of(Shrinker::default().step(&db, 10, None)), "page 3: the tree is too deep");
    assert!(!bucket(&db).would_wait_for(&key(0)));
    let db = Image::new().branch(ROOT, &[(0, ROOT)]).up_to(8).leaf(8, &pairs(0..1, 5)).open_unvisited();
    assert_eq!(db.shrink(10).unwrap().moved, 0, "no tree leads to the last page");
}

#[test]
fn leaves_that_are_out_of_order_are_not_repacked() {
    let image = Image::of_two_branches(2, 2).leaf(100, &pairs(15..16, 5));
    let error = error_of(Shrinker::default().step(&image.open_unvisited(), 10, None));
    assert_eq!(error, "page 3: the leaves of its tree are out of order");
}

#[test]
fn repacking_passes_over_an_empty_leaf_and_a_branch_among_leaves() {
    let image = Image::of_leaves((0..4).map(|n| (10 + n, pairs(10 * n..10 * n + 1, 600))));
    let db = image.leaf(11, &[]).subtree(12, [(14, pairs(20..21, 600))]).open_unvisited();
    let before = walk(bucket(&db).cursor()).unwrap();
    let mut shrinker = Shrinker::default();
    for _ in 0..2 {
        shrinker.step(&db, 10, None).unwrap();
    }
    assert_eq!(walk(bucket(&db).cursor()).unwrap(), before);
}

#[test]
fn a_shared_page_is_not_freed_twice() {
    let sharing = |children: u64| {
        let image = Image::new().branch(ROOT, &Vec::from_iter((0..children).map(|n| (n, 4))));
        error_of(delete_bucket(&image.leaf(4, &[]).open_unvisited()))
    };
    // The file has five pages. The walk gives up once it has collected more.
    assert_eq!(sharing(2), "page 4: it would be freed although it is not in use");
    assert_eq!(sharing(5), "page 4: it would be freed although it is not in use");
    assert_eq!(sharing(6), "page 4: a bucket has more pages than the file");
}

#[test]
fn a_commit_does_not_free_a_page_that_only_claims_to_be_the_free_list() {
    let image = || Image::of_depth(1).stored_free_list(4, &[]);
    for image in [image().patch(4, 0, &[5]), image().patch(4, 8, &[0x02])] {
        assert_eq!(error_of(change(&image.open_unvisited(), &pairs(1..2, 5), &[])), "page 4: it is no free list");
    }
    assert!(change(&image().open_unvisited(), &pairs(1..2, 5), &[]).is_ok());
}

#[test]
fn a_cursor_refuses_a_leaf_that_does_not_follow_the_previous_one() {
    let image = Image::new().branch(ROOT, &[(0, 4), (10, 5), (20, 6)]).leaf(4, &pairs(0..3, 5)).leaf(5, &[]);
    let from = |first| walk(bucket(&image.clone().leaf(6, &pairs(first..30, 5)).open_read_only()).cursor());
    assert_eq!(from(3).unwrap(), pairs(0..30, 5));
    for first in [1, 2] {
        assert_eq!(error_of(from(first)), "page 6: its keys do not follow those of the page before");
    }
}

#[test]
fn a_cursor_passes_a_limited_number_of_empty_leaves() {
    let between = |empty: u64| {
        let children = (0..=2 * empty).map(|n| (n, if n == empty { 100 } else { 101 }));
        let image = Image::new().branch(ROOT, &Vec::from_iter(children)).leaf(100, &pairs(empty..empty + 1, 5));
        let mut cursor = bucket(&image.leaf(101, &[]).open_read_only()).cursor();
        [cursor.first(), cursor.last(), cursor.seek(&key(0))].map(|found| found.map_err(|error| error.to_string()))
    };
    assert_eq!(between(3), [(); 3].map(|()| Ok(Some(pair(3, 5)))));
    assert_eq!(between(1024), [(); 3].map(|()| Err("page 100: too many empty pages".to_owned())));
}

/// Leaf 4 is a child of the root, and leaves 6 and 7 are one level deeper.
fn uneven() -> Image {
    let image = Image::new().branch(ROOT, &[(0, 4), (10, 5)]).leaf(4, &pairs(0..2, 5));
    image.subtree(5, [(6, pairs(10..12, 5)), (7, pairs(20..22, 5))])
}

#[test]
fn look_ups_find_leaves_of_any_depth() {
    let bucket = bucket(&uneven().open_read_only());
    for keys in [[0, 10, 21, 1, 11, 5], [21, 0, 10, 20, 1, 15]] {
        let mut lookup = SequentialLookup::default();
        for n in keys {
            let expected = (n % 10 < 2).then(|| pair(n, 5).1);
            assert_eq!(bucket.get_sequential(&key(n), &mut lookup).unwrap(), expected, "key {n} of {keys:?}");
        }
    }
    assert_eq!(bucket.prefetch([(key(0), 5)]), 0, "a leaf has no children to fetch");
}

#[test]
fn a_leaf_is_not_merged_with_a_branch() {
    let error = error_of(change(&uneven().open_unvisited(), &[], &[0]));
    assert_eq!(error, "page 0: neighbours of one level are a branch and a leaf");
}
