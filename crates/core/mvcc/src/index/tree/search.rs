//! Tree walks that skip the subtrees which can't contain a match.

use std::ops::ControlFlow;

use super::scan::positions;
use super::{Bounds, KeyCounts, Node, Tree};
use crate::index::key_history::KeyHistory;

/// The keys that a search must visit. It may visit their neighbours too.
#[derive(Clone, Copy, Debug)]
pub enum Wanted {
    /// Keys with a change after this main revision.
    ChangedAfter(i64),
    /// Keys of which a compaction may drop an older change or a tombstone.
    Compactable,
}

impl Wanted {
    fn may_be_among(self, counts: KeyCounts) -> bool {
        match self {
            Wanted::ChangedAfter(revision) => counts.changed > revision,
            Wanted::Compactable => counts.changes > counts.alive,
        }
    }
}

impl Tree {
    /// Visits keys of the range in key order, until `visit` breaks.
    pub fn search<'a, T>(
        &'a self,
        bounds: Bounds<'_>,
        wanted: Wanted,
        visit: &mut impl FnMut(KeyHistory<'a>) -> ControlFlow<T>,
    ) -> ControlFlow<T> {
        if !wanted.may_be_among(self.counts) {
            return ControlFlow::Continue(());
        }
        match &self.node {
            Node::Leaf(leaf) => positions(leaf, bounds).try_for_each(|i| visit(leaf.get(i))),
            Node::Branch(branch) => branch
                .children_within(bounds)
                .try_for_each(|(i, inner)| branch.children[i].search(inner, wanted, visit)),
        }
    }
}
