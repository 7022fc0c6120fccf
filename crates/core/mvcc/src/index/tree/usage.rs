//! Sums of keys, bytes and recent changes, from the counts of subtrees.

use std::ops::{Add, AddAssign, Bound};

use super::scan::positions;
use super::{Bounds, Node, Tree, pair_bytes};
use crate::index::common_prefix_len;

/// A value for `writes_after` that counts no writes, so that no leaf is visited for them.
pub const NO_WRITES: i64 = i64::MAX;

/// What some keys use at present.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub keys: i64,
    /// The size of the keys and their values, without history.
    pub bytes: i64,
    /// Puts and deletions after the revision that the caller has named.
    pub writes: i64,
}

impl Add for Usage {
    type Output = Usage;

    fn add(self, other: Usage) -> Usage {
        Usage { keys: self.keys + other.keys, bytes: self.bytes + other.bytes, writes: self.writes + other.writes }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        *self = *self + other;
    }
}

/// The parameters of [`Tree::usage_in_parts`] that are the same for all subtrees.
struct Walk<'w, P, V> {
    writes_after: i64,
    is_one_part: &'w P,
    visit: &'w mut V,
}

impl Tree {
    /// Visits the range in key order, in parts: single keys, and whole subtrees if `is_one_part` accepts a prefix that
    /// all their keys have. `visit` gets that key or prefix. Subtrees with changes after main revision `writes_after`
    /// are always visited key by key.
    pub fn usage_in_parts<'a>(
        &'a self,
        bounds: Bounds<'_>,
        writes_after: i64,
        is_one_part: &impl Fn(&[u8]) -> bool,
        visit: &mut impl FnMut(&'a [u8], Usage),
    ) {
        Walk { writes_after, is_one_part, visit }.subtree(self, bounds, (b"", b""));
    }
}

impl<'a, P: Fn(&[u8]) -> bool, V: FnMut(&'a [u8], Usage)> Walk<'_, P, V> {
    /// `low` and `high` are the separators around the subtree, or empty at the ends of the tree.
    fn subtree(&mut self, tree: &'a Tree, bounds: Bounds<'_>, (low, high): (&'a [u8], &'a [u8])) {
        if matches!(bounds, (Bound::Unbounded, Bound::Unbounded)) && tree.counts.changed <= self.writes_after {
            if tree.counts.alive == 0 {
                return;
            }
            let prefix = &low[..common_prefix_len(low, high)];
            if (self.is_one_part)(prefix) {
                let usage = Usage { keys: tree.counts.alive as i64, bytes: tree.counts.bytes, writes: 0 };
                return (self.visit)(prefix, usage);
            }
        }
        match &tree.node {
            Node::Leaf(leaf) => {
                for history in positions(leaf, bounds).map(|i| leaf.get(i)) {
                    let (key, last) = (history.key(), history.last());
                    let is_recent = last.revision.main > self.writes_after;
                    let writes = if is_recent { history.changes_after(self.writes_after) as i64 } else { 0 };
                    if is_recent || !last.is_tombstone() {
                        let keys = i64::from(!last.is_tombstone());
                        (self.visit)(key, Usage { keys, bytes: pair_bytes(key, last.value_len()), writes });
                    }
                }
            }
            Node::Branch(branch) => {
                for (i, inner) in branch.children_within(bounds) {
                    let low = if i == 0 { low } else { branch.separators.get(i - 1) };
                    let high = if i == branch.separators.len() { high } else { branch.separators.get(i) };
                    self.subtree(&branch.children[i], inner, (low, high));
                }
            }
        }
    }
}
