//! Scans and counts of key ranges.

use std::ops::{Bound, Range};

use super::leaf::Leaf;
use super::{Node, Tree};
use crate::index::key_history::KeyHistory;

/// The start and end of a key range. It is empty if the end is before the start.
pub type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
}

/// Finds each leaf from the root, so it needs no stack.
struct Scan<'a> {
    root: &'a Tree,
    direction: Direction,
    /// The current leaf, and its positions that are not yielded yet.
    current: Option<(&'a Leaf, Range<usize>)>,
    /// The part of the range beyond that leaf.
    rest: Option<Bounds<'a>>,
}

impl Tree {
    pub fn scan<'a>(&'a self, bounds: Bounds<'a>, direction: Direction) -> impl Iterator<Item = KeyHistory<'a>> {
        Scan { root: self, direction, current: None, rest: Some(bounds) }
    }

    /// The number of keys in the range that exist at main revision `at`. Visits the leaves at both ends, and those in
    /// which keys were created or deleted later.
    pub fn count(&self, bounds: Bounds<'_>, at: i64) -> usize {
        if matches!(bounds, (Bound::Unbounded, Bound::Unbounded)) && at >= self.counts.since {
            return self.counts.alive as usize;
        }
        match &self.node {
            Node::Leaf(leaf) => positions(leaf, bounds).filter(|i| leaf.get(*i).meta_at(at).is_some()).count(),
            Node::Branch(branch) => {
                branch.children_within(bounds).map(|(i, inner)| branch.children[i].count(inner, at)).sum()
            }
        }
    }
}

impl super::Branch {
    /// The first and the last child that can have keys of the range.
    fn children_for(&self, (start, end): Bounds<'_>) -> (usize, usize) {
        let first = match start {
            Bound::Included(key) | Bound::Excluded(key) => self.child_for(key),
            Bound::Unbounded => 0,
        };
        (first, self.position(|separator| is_before_end(separator, end)))
    }

    /// The positions of those children. Each comes with the bounds that its keys can violate.
    pub(super) fn children_within<'a>(&self, bounds: Bounds<'a>) -> impl Iterator<Item = (usize, Bounds<'a>)> {
        let (first, last) = self.children_for(bounds);
        (first..=last).map(move |i| {
            let start = if i == first { bounds.0 } else { Bound::Unbounded };
            let end = if i == last { bounds.1 } else { Bound::Unbounded };
            (i, (start, end))
        })
    }
}

impl<'a> Scan<'a> {
    /// Moves to the first leaf of the range in the scan's direction.
    fn descend(&mut self, bounds: Bounds<'a>) {
        // `inner` leaves out the bound that no key of the subtree can violate, to save comparisons.
        let (mut tree, mut inner) = (self.root, bounds);
        loop {
            let branch = match &tree.node {
                Node::Leaf(leaf) => return self.current = Some((leaf, positions(leaf, inner))),
                Node::Branch(branch) => branch,
            };
            let (first, last) = branch.children_for(inner);
            let mut child = first;
            if first < last && self.direction == Direction::Forward {
                self.rest = Some((Bound::Included(branch.separators.get(first)), bounds.1));
                inner.1 = Bound::Unbounded;
            } else if first < last {
                self.rest = Some((bounds.0, Bound::Excluded(branch.separators.get(last - 1))));
                (child, inner.0) = (last, Bound::Unbounded);
            }
            tree = &branch.children[child];
        }
    }
}

impl<'a> Iterator for Scan<'a> {
    type Item = KeyHistory<'a>;

    fn next(&mut self) -> Option<KeyHistory<'a>> {
        loop {
            if let Some((leaf, positions)) = &mut self.current {
                let next = if self.direction == Direction::Forward { positions.next() } else { positions.next_back() };
                if let Some(i) = next {
                    return Some(leaf.get(i));
                }
            }
            let rest = self.rest.take()?;
            self.descend(rest);
        }
    }
}

pub(super) fn positions(leaf: &Leaf, (start, end): Bounds<'_>) -> Range<usize> {
    let first = match start {
        Bound::Included(start) => leaf.position(|key| key < start),
        Bound::Excluded(start) => leaf.position(|key| key <= start),
        Bound::Unbounded => 0,
    };
    first..if end == Bound::Unbounded { leaf.len() } else { leaf.position(|key| is_before_end(key, end)) }
}

fn is_before_end(key: &[u8], end: Bound<&[u8]>) -> bool {
    match end {
        Bound::Included(end) => key <= end,
        Bound::Excluded(end) => key < end,
        Bound::Unbounded => true,
    }
}
