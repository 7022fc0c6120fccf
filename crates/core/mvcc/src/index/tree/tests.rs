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

/// Keys that were all created in revision 2.
fn loaded(keys: usize) -> Index {
    let change = Change { revision: Revision::first_of(2), created: 2, version: 1, lengths: FieldLengths::default() };
    let mut builder = TreeBuilder::default();
    assert!((0..keys).all(|number| builder.push(OwnedHistory::new(&key(number), change).borrowed())));
    Index::of_sorted(builder)
}

fn leaves(tree: &Tree) -> usize {
    match &tree.node {
        Node::Leaf(_) => 1,
        Node::Branch(branch) => branch.children.iter().map(leaves).sum(),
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
fn leaves_stay_well_filled_while_keys_come_and_go() {
    let fill_percent = |index: &Index| {
        check(&index.entries);
        100 * index.len() / (leaves(&index.entries) * LEAF_KEYS_MAX)
    };
    let mut grown = Index::default();
    (0..1000).for_each(|number| put(&mut grown, number, 2));
    assert!(fill_percent(&grown) >= 45);
    let mut index = loaded(1000);
    assert!((75..100).contains(&fill_percent(&index)), "the first new keys must not split all leaves");
    (0..1000).filter(|number| number % 10 > 0).for_each(|number| index.restore(&key(number), None));
    assert!(fill_percent(&index) >= 25);
    (10..1000).step_by(10).for_each(|number| index.restore(&key(number), None));
    assert_eq!((index.len(), check(&index.entries)), (1, 1));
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
    let mut index = loaded(600);
    put(&mut index, 100, 9);
    let leaf = visited(&index, Wanted::ChangedAfter(8));
    assert!(leaf.contains(&key(100)) && leaf.len() <= LEAF_KEYS_MAX, "{leaf:?}");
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
    let mut index = loaded(600);
    index.tombstone(&key(3), Revision::first_of(3));
    index.tombstone(&key(30), Revision::first_of(3));
    let parts = |writes_after| {
        let (mut keys, range) = (Vec::new(), KeyRange::new(b"\0", b"\0"));
        index.usage_in_parts(range, writes_after, |_| true, |_, usage| keys.push(usage.keys));
        keys
    };
    let (quiet, written) = (parts(3), parts(2));
    assert_eq!([&quiet, &written].map(|parts| parts.iter().sum::<i64>()), [598; 2]);
    assert!(quiet.len() < written.len() && written.len() <= 150, "{quiet:?} {written:?}");
}

#[test]
fn a_slice_of_a_compaction_exceeds_its_keys_by_at_most_a_leaf() {
    let compacted = |index: &Index| index.from(b"").filter(|history| history.len() == 1).count();
    for keys_max in [1, 10, 50, 100] {
        let mut index = loaded(300);
        // The compaction has to look at the first 150 keys, but drops nothing there.
        (0..300).for_each(|number| put(&mut index, number, if number < 150 { 9 } else { 3 }));
        let (mut from, mut slices) = (Some(Vec::new()), 0);
        while let Some(key) = from {
            let before = compacted(&index);
            from = index.compact_slice(5, &key, keys_max);
            slices += 1;
            assert!(
                compacted(&index) - before <= keys_max + LEAF_KEYS_MAX && slices <= 600 / keys_max,
                "{keys_max} keys"
            );
        }
        assert!(slices >= 300 / (keys_max + LEAF_KEYS_MAX), "{slices} slices of {keys_max} keys");
        assert_eq!(compacted(&index), 150);
    }
}

#[test]
fn copies_of_a_leaf_share_their_overflows_until_one_of_these_changes() {
    let overflow = |index: &Index| std::ptr::from_ref(index.get(&key(0)).unwrap().overflow.unwrap());
    let mut index = Index::default();
    (2..300).for_each(|main| put(&mut index, 0, main));
    let snapshot = index.clone();
    put(&mut index, 1, 300);
    assert_eq!(overflow(&index), overflow(&snapshot));
    (301..600).for_each(|main| put(&mut index, 0, main));
    assert_ne!(overflow(&index), overflow(&snapshot));
}
