//! The shape of the tree, its counts, and the subtrees that its walks skip.

use std::ops::{Bound, ControlFlow};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::index::{Change, Index, KeyRange};
use crate::record::FieldLengths;
use crate::revision::Revision;
use crate::testing::key;

const ALL: Bounds<'static> = (Bound::Unbounded, Bound::Unbounded);

fn put(index: &mut Index, number: usize, main: i64) {
    index.put(&key(number), Revision::first_of(main), FieldLengths::new(number % 7, 0));
}

/// Keys that were all created in revision 2, in leaves of 28.
fn loaded(keys: usize) -> Index {
    let change = Change { revision: Revision::first_of(2), created: 2, version: 1, lengths: FieldLengths::default() };
    let mut builder = TreeBuilder::default();
    assert!((0..keys).all(|number| builder.push(OwnedHistory::new(&key(number), change).borrowed())));
    Index::of_sorted(builder)
}

/// The number of keys or children in each child of the root.
fn shape(index: &Index) -> Vec<usize> {
    check(&index.entries);
    match &index.entries.node {
        Node::Leaf(_) => Vec::new(),
        Node::Branch(branch) => branch.children.iter().map(|child| child.fill().0).collect(),
    }
}

/// Checks the invariants and the counts of all nodes. Returns the height.
fn check(tree: &Tree) -> usize {
    let histories = Vec::from_iter(tree.scan(ALL, Direction::Forward));
    let sizes = Vec::from_iter(histories.iter().filter_map(|it| Some(it.key().len() + it.last().value_len()?)));
    let KeyCounts { all, alive, bytes, changed, changes, .. } = tree.counts;
    assert_eq!((all as usize, alive as usize), (histories.len(), sizes.len()));
    assert_eq!((tree.len(), tree.alive_len()), (histories.len(), sizes.len()));
    assert_eq!(bytes as usize, sizes.iter().sum::<usize>());
    assert_eq!(changes as usize, histories.iter().map(|it| it.changes().count()).sum::<usize>());
    assert!(histories.iter().all(|it| it.last().revision.main <= changed));
    let Node::Branch(branch) = &tree.node else {
        assert!(histories.len() <= LEAF_KEYS_MAX);
        return 1;
    };
    assert!(branch.children.len() <= CHILDREN_MAX);
    assert_eq!(branch.separators.len() + 1, branch.children.len());
    for (i, pair) in branch.children.windows(2).enumerate() {
        let last = pair[0].scan(ALL, Direction::Backward).next().expect("no child is empty");
        let first = pair[1].scan(ALL, Direction::Forward).next().expect("no child is empty");
        assert!(last.key() < branch.separators.get(i) && branch.separators.get(i) <= first.key());
    }
    let heights = Vec::from_iter(branch.children.iter().map(check));
    assert!(heights.iter().all(|height| *height == heights[0]), "{heights:?}");
    heights[0] + 1
}

#[test]
fn all_nodes_have_exact_counts_while_the_tree_grows_and_shrinks() {
    let (mut rng, mut index, mut main, mut heights) = (SmallRng::seed_from_u64(1), Index::default(), 1, Vec::new());
    for deleted_part in [0.1, 0.1, 0.3, 0.9, 1.0, 1.0, 1.0, 1.0] {
        for _ in 0..900 {
            let number = rng.random_range(0..900);
            let before = index.get(&key(number)).map(KeyHistory::owned);
            main += 1;
            if !rng.random_bool(deleted_part) {
                put(&mut index, number, main);
            } else if index.meta_at(&key(number), main).is_some() {
                index.tombstone(&key(number), Revision::first_of(main));
            }
            if rng.random_bool(0.1) {
                index.restore(&key(number), before);
            }
        }
        check(&index.entries);
        index.compact_slice(main - 20, b"", usize::MAX);
        heights.push(check(&index.entries));
    }
    assert!(heights.contains(&3) && heights[7] < 3, "{heights:?}");
}

#[test]
fn a_node_is_split_in_halves_once_it_is_overfull() {
    let mut index = Index::default();
    for (keys, expected) in [(32, vec![]), (33, vec![16, 17]), (48, vec![16, 32]), (49, vec![16, 16, 17])] {
        (index.len()..keys).for_each(|number| put(&mut index, number, 2));
        assert_eq!(shape(&index), expected, "{keys} keys");
    }
    (49..17 * 16).for_each(|number| put(&mut index, number, 2));
    assert_eq!(shape(&index).len(), 16);
    put(&mut index, 17 * 16, 2);
    assert_eq!(shape(&index), [8, 9]);
}

#[test]
fn siblings_are_merged_once_they_fill_three_quarters_of_one_node() {
    let mut index = loaded(4 * 28);
    for (removed, expected) in [
        (28..44, vec![28, 12, 28, 28]),
        (56..71, vec![28, 12, 13, 28]),
        (71..72, vec![28, 24, 28]),
        (0..27, vec![1, 24, 28]),
        (84..111, vec![1, 24, 1]),
        (111..112, vec![1, 24]),
        // The only child becomes the root.
        (44..45, vec![]),
    ] {
        removed.clone().for_each(|number| index.restore(&key(number), None));
        assert_eq!(shape(&index), expected, "without {removed:?}");
    }
}

#[test]
fn a_loaded_tree_keeps_an_eighth_of_each_node_free() {
    assert_eq!(shape(&loaded(28)), [0_usize; 0]);
    assert_eq!(shape(&loaded(2 * 28 + 1)), [28, 28, 1]);
    assert_eq!(shape(&loaded(2 * 14 * 28 + 1)), [14, 14, 1]);
}

#[test]
fn a_separator_is_as_short_as_possible() {
    assert_eq!(separator(b"apple", b"apricot"), b"apr");
    assert_eq!(separator(b"app", b"apple"), b"appl");
}

#[test]
fn a_search_visits_only_the_leaves_in_which_it_can_find_something() {
    let visited = |index: &Index, wanted| {
        let mut keys = Vec::new();
        index.search(ALL, wanted, |history| {
            keys.push(history.key().to_vec());
            ControlFlow::<()>::Continue(())
        });
        keys
    };
    let (mut index, leaf) = (loaded(20 * 28), Vec::from_iter((3 * 28..4 * 28).map(key)));
    put(&mut index, 100, 9);
    assert_eq!(visited(&index, Wanted::ChangedAfter(8)), leaf);
    assert!(visited(&index, Wanted::ChangedAfter(9)).is_empty());
    assert_eq!(visited(&index, Wanted::Compactable), leaf);
    index.compact_slice(9, b"", usize::MAX);
    assert!(visited(&index, Wanted::Compactable).is_empty());
}

#[test]
fn only_creations_and_deletions_make_a_count_of_an_older_revision_visit_keys() {
    let mut index = loaded(100);
    put(&mut index, 5, 3);
    assert_eq!(index.entries.counts.since, 2);
    index.tombstone(&key(5), Revision::first_of(4));
    assert_eq!(index.entries.counts.since, 4);
    put(&mut index, 5, 5);
    put(&mut index, 100, 6);
    assert_eq!([1, 3, 4, 5, 6].map(|at| index.entries.count(ALL, at)), [0, 100, 99, 100, 101]);
}

#[test]
fn usage_is_summed_by_whole_subtrees_unless_they_have_recent_writes() {
    let mut index = loaded(20 * 28);
    index.tombstone(&key(3), Revision::first_of(3));
    index.tombstone(&key(30), Revision::first_of(3));
    let parts = |writes_after| {
        let (mut keys, range) = (Vec::new(), KeyRange::new(b"\0", b"\0"));
        index.usage_in_parts(range, writes_after, |_| true, |_, usage| keys.push(usage.keys));
        keys
    };
    // The start of the range cuts the first leaf and the first branch.
    assert_eq!(parts(3), [vec![1; 27], vec![27], vec![28; 12], vec![6 * 28]].concat());
    assert_eq!(parts(2).len(), 2 * 28 + 12 + 1);
}

#[test]
fn a_slice_of_a_compaction_ends_with_the_leaf_in_which_its_keys_are_used_up() {
    let mut index = loaded(5 * 28);
    // The compaction has to look at the keys of the first leaf, but drops nothing there.
    (0..5 * 28).for_each(|number| put(&mut index, number, if number < 28 { 9 } else { 3 }));
    for (keys_max, next, compacted) in [
        (10, Some(10), 0),
        (28, Some(28), 0),
        (29, Some(28), 28),
        (56, Some(28), 28),
        (57, Some(56), 56),
        (141, None, 112),
    ] {
        let mut index = index.clone();
        assert_eq!(index.compact_slice(5, b"", keys_max), next.map(key), "{keys_max} keys");
        assert_eq!(index.from(b"").filter(|history| history.len() == 1).count(), compacted, "{keys_max} keys");
    }
}

#[test]
fn copies_of_a_leaf_share_their_overflows_until_one_of_these_changes() {
    let overflow = |index: &Index| std::ptr::from_ref(index.get(&key(0)).unwrap().overflow.unwrap());
    let mut index = Index::default();
    (2..2 + 63).for_each(|main| put(&mut index, 0, main));
    let snapshot = index.clone();
    put(&mut index, 0, 100);
    put(&mut index, 1, 100);
    assert_eq!(overflow(&index), overflow(&snapshot));
    put(&mut index, 0, 101);
    assert_ne!(overflow(&index), overflow(&snapshot), "the second run is full");
}
