//! A position in a bucket that moves in key order.
//!
//! In a damaged tree, pages may be shared or form cycles. Each step therefore checks that keys ascend (or descend,
//! backwards), so that every walk ends.

use bytes::Bytes;

use super::readahead::Readahead;
use super::{ReadTx, Root};
use crate::error::{Error, Result};
use crate::page::{DEPTH_MAX, Page};

/// Consecutive leaves without elements after which a walk fails. Only the root of a tree can normally be empty.
const EMPTY_LEAVES_MAX: usize = 1024;

/// A cursor over one bucket. Keys and values are slices of pages where possible. A nested bucket appears as its name
/// with an empty value; [`Cursor::is_bucket`] identifies it.
#[derive(Clone)]
pub struct Cursor {
    tx: ReadTx,
    root: Root,
    /// The path from the root to the leaf: pages with the selected elements. Empty while the cursor has no position.
    path: Vec<(Page, usize)>,
    readahead: Option<Readahead>,
    /// The number of leaves that it has passed since it was positioned.
    passed_leaves: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Forward,
    Backward,
}

impl Cursor {
    pub(crate) fn new(tx: ReadTx, root: Root) -> Cursor {
        Cursor { tx, root, path: Vec::new(), readahead: None, passed_leaves: 0 }
    }

    /// Enables readahead, for forward walks over large parts of the bucket. Keys and values should be dropped soon,
    /// because each may keep 256 KiB in memory.
    pub fn with_readahead(self) -> Cursor {
        Cursor { readahead: Some(Readahead::default()), ..self }
    }

    /// Moves to the first key.
    pub fn first(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        self.reset_to_root()?;
        self.descend(Direction::Forward)?;
        self.skip_empty_leaves(Direction::Forward)
    }

    /// Moves to the last key.
    pub fn last(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        self.reset_to_root()?;
        self.descend(Direction::Backward)?;
        self.skip_empty_leaves(Direction::Backward)
    }

    /// Moves to the first key greater than or equal to `key`.
    pub fn seek(&mut self, key: &[u8]) -> Result<Option<(Bytes, Bytes)>> {
        self.reset_to_root()?;
        while let Some((page, i)) = self.path.last_mut() {
            if page.is_leaf() {
                *i = page.search(key).0;
                break;
            }
            *i = page.child_for(key);
            let child = page.child(*i);
            self.push(child, 0)?;
        }
        self.skip_empty_leaves(Direction::Forward)
    }

    /// Moves to the next key; `None` after the last one, or if the cursor has no position.
    #[expect(clippy::should_implement_trait, reason = "a cursor also seeks, and its steps can fail")]
    pub fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let Some((page, i)) = self.path.last_mut() else { return Ok(None) };
        *i += 1;
        if *i < page.count() {
            return Ok(Some(pair(page, *i)));
        }
        self.skip_empty_leaves(Direction::Forward)
    }

    /// Visits the current pair and all later ones, and leaves the cursor without a position. For small pairs, that takes a
    /// fraction of the time of [`Cursor::next`], which counts references to each.
    pub fn visit_rest<E: From<Error>>(
        &mut self,
        mut visit: impl FnMut(&[u8], &[u8]) -> std::result::Result<(), E>,
    ) -> std::result::Result<(), E> {
        while let Some((leaf, position)) = self.path.last_mut() {
            for i in std::mem::replace(position, leaf.count())..leaf.count() {
                visit(leaf.key(i), if leaf.is_bucket(i) { &[] } else { &leaf.bytes()[leaf.value_range(i)] })?;
            }
            self.skip_empty_leaves(Direction::Forward)?;
        }
        Ok(())
    }

    /// Whether the current position is a nested bucket.
    pub fn is_bucket(&self) -> bool {
        self.path.last().is_some_and(|(page, i)| *i < page.count() && page.is_bucket(*i))
    }

    fn reset_to_root(&mut self) -> Result<()> {
        self.path.clear();
        self.passed_leaves = 0;
        match &self.root {
            Root::Inline(page) => self.path.push((page.clone(), 0)),
            Root::Page(id) => self.push(*id, 0)?,
        }
        Ok(())
    }

    fn push(&mut self, id: u64, i: usize) -> Result<()> {
        if self.path.len() >= DEPTH_MAX {
            return Err(Error::corrupt(id, "the tree is too deep"));
        }
        let page = self.tx.page(id)?;
        self.path.push((page, i));
        Ok(())
    }

    /// Extends the path from its last page down to the first or last leaf.
    fn descend(&mut self, direction: Direction) -> Result<()> {
        while let Some((page, i)) = self.path.last_mut() {
            if direction == Direction::Backward {
                *i = page.count().wrapping_sub(1);
            }
            if page.is_leaf() {
                break;
            }
            let child = page.child(*i);
            self.push(child, 0)?;
        }
        Ok(())
    }

    /// If the position is outside the elements of its leaf, moves to the nearest leaf with an element.
    fn skip_empty_leaves(&mut self, direction: Direction) -> Result<Option<(Bytes, Bytes)>> {
        let mut previous_edge: Option<Bytes> = None;
        for _ in 0..EMPTY_LEAVES_MAX {
            let Some((page, i)) = self.path.last() else { return Ok(None) };
            if *i < page.count() {
                let found = pair(page, *i);
                return match previous_edge {
                    Some(edge) if !in_order(&edge, &found.0, direction) => {
                        Err(Error::corrupt(page.id(), "its keys do not follow those of the page before"))
                    }
                    _ => Ok(Some(found)),
                };
            }
            if let Some(edge) = edge_key(page, direction) {
                previous_edge = Some(edge);
            }
            if !self.move_to_adjacent_leaf(direction)? {
                self.path.clear();
                return Ok(None);
            }
        }
        let last = self.path.last().map_or(0, |(page, _)| page.id());
        Err(Error::corrupt(last, "too many empty pages"))
    }

    /// The selected child of the last branch of the path. A walk reads as many leaves ahead as it has passed, so that a short
    /// one wastes little.
    fn read_ahead(&mut self) -> Option<Page> {
        let (readahead, (parent, i)) = (self.readahead.as_mut()?, self.path.last()?);
        self.passed_leaves += 1;
        let at_hand = self.tx.cached_page(parent.child(*i)).or_else(|| readahead.buffered(&self.tx, parent, *i));
        at_hand.or_else(|| readahead.read(&self.tx, parent, *i, self.passed_leaves))
    }

    /// Moves to the adjacent leaf. Returns false if there is none.
    fn move_to_adjacent_leaf(&mut self, direction: Direction) -> Result<bool> {
        self.path.pop();
        let mut is_above_leaf = true;
        while let Some((page, i)) = self.path.last_mut() {
            let adjacent = match direction {
                Direction::Forward => *i + 1,
                Direction::Backward => i.wrapping_sub(1),
            };
            if adjacent < page.count() {
                *i = adjacent;
                let child = page.child(adjacent);
                match (is_above_leaf && direction == Direction::Forward).then(|| self.read_ahead()).flatten() {
                    Some(page) => self.path.push((page, 0)),
                    None => self.push(child, 0)?,
                }
                self.descend(direction)?;
                return Ok(true);
            }
            is_above_leaf = false;
            self.path.pop();
        }
        Ok(false)
    }
}

/// The last key of a leaf in walking direction.
fn edge_key(leaf: &Page, direction: Direction) -> Option<Bytes> {
    let last = leaf.count().checked_sub(1)?;
    Some(leaf.key_bytes(if direction == Direction::Forward { last } else { 0 }))
}

fn in_order(edge: &[u8], found: &[u8], direction: Direction) -> bool {
    match direction {
        Direction::Forward => edge < found,
        Direction::Backward => edge > found,
    }
}

#[inline]
fn pair(leaf: &Page, i: usize) -> (Bytes, Bytes) {
    let value = if leaf.is_bucket(i) { Bytes::new() } else { leaf.value_bytes(i) };
    (leaf.key_bytes(i), value)
}
