//! Looks up many keys of one bucket that are often close to each other.
//!
//! The next leaf is found from the previous one, without a search from the root. If readahead is enabled, consecutive
//! leaves that are not cached are read together ([`super::readahead`]).

use bytes::Bytes;

use super::bucket::{Bucket, LeafParent};
use super::readahead::Readahead;
use crate::error::Result;
use crate::page::Page;

/// The most leaves that may be skipped between two consecutive look-ups.
const SKIPPED_LEAVES_MAX: usize = 1;
/// Consecutive leaves after which readahead begins. It then reads as many leaves as have been consecutive.
const READAHEAD_AFTER_LEAVES: usize = 8;

/// The position of the last look-up.
#[derive(Clone, Debug, Default)]
pub struct SequentialLookup {
    leaf: Option<Page>,
    /// The branch above the leaf, and the index of the leaf in it.
    parent: Option<(Page, usize)>,
    parent_depth: usize,
    caching: Caching,
    readahead: Readahead,
    /// The number of consecutive leaves so far.
    consecutive_leaves: usize,
    leaves_bytes: usize,
}

/// The leaves that a look-up adds to the cache.
#[derive(Clone, Copy, Debug, Default)]
enum Caching {
    #[default]
    All,
    Scattered,
    None,
}

impl SequentialLookup {
    /// Enables readahead, for look-ups of many keys. Their values should be dropped soon, because each may keep 256
    /// KiB in memory.
    pub fn with_readahead() -> SequentialLookup {
        SequentialLookup { caching: Caching::Scattered, ..SequentialLookup::default() }
    }

    /// Like [`SequentialLookup::with_readahead`], for values that are not worth a place in the cache.
    pub fn uncached() -> SequentialLookup {
        SequentialLookup { caching: Caching::None, ..SequentialLookup::default() }
    }

    /// The sum of the lengths of the leaves that the look-ups have visited.
    pub fn leaves_bytes(&self) -> usize {
        self.leaves_bytes
    }
}

impl Bucket {
    /// Like [`Bucket::get`], but starts at the leaf of the previous key, for many keys that are often close to each
    /// other. `lookup` must always be used with the same bucket of the same transaction.
    pub fn get_sequential(&self, key: &[u8], lookup: &mut SequentialLookup) -> Result<Option<Bytes>> {
        let leaf = match lookup.leaf.take().filter(|leaf| leaf.spans(key)) {
            Some(leaf) => leaf,
            None => self.next_leaf(key, lookup).inspect(|leaf| lookup.leaves_bytes += leaf.bytes().len())?,
        };
        let (i, found) = leaf.search(key);
        let value = (found && !leaf.is_bucket(i)).then(|| leaf.value_bytes(i));
        lookup.leaf = Some(leaf);
        Ok(value)
    }

    fn next_leaf(&self, key: &[u8], lookup: &mut SequentialLookup) -> Result<Page> {
        let (parent, previous) = match lookup.parent.take() {
            Some((parent, i)) if parent.spans(key) => (parent, Some(i)),
            Some((before, i)) => {
                let parent = self.branch_for(key, lookup.parent_depth)?;
                // The last leaf of a branch has keys beyond its span, and the next branch continues a series.
                let previous = (parent.id() == before.id()).then_some(i);
                if previous.is_none() && i + 1 + SKIPPED_LEAVES_MAX < before.count() {
                    lookup.consecutive_leaves = 0;
                }
                (parent, previous)
            }
            None => {
                let (parent, leaf) = self.leaf_for(key)?;
                let Some(LeafParent { page, position, depth }) = parent else { return Ok(leaf) };
                (lookup.parent, lookup.parent_depth) = (Some((page, position)), depth);
                return Ok(leaf);
            }
        };
        if parent.is_leaf() {
            return Ok(parent);
        }
        let i = parent.child_for(key);
        let next = previous.map_or(0, |previous| previous + 1);
        let is_consecutive = (next..=next + SKIPPED_LEAVES_MAX).contains(&i);
        lookup.consecutive_leaves = if is_consecutive { lookup.consecutive_leaves + 1 } else { 0 };
        let leaf = self.child(&parent, i, lookup)?;
        lookup.parent = Some((parent, i));
        // all leaves have the same depth, except in a damaged tree
        if leaf.is_leaf() { Ok(leaf) } else { Ok(self.leaf_for(key)?.1) }
    }

    fn child(&self, parent: &Page, i: usize, lookup: &mut SequentialLookup) -> Result<Page> {
        let (tx, id) = (self.tx(), parent.child(i));
        if let Some(page) = tx.cached_page(id).or_else(|| lookup.readahead.buffered(tx, parent, i)) {
            return Ok(page);
        }
        let following = if lookup.consecutive_leaves >= READAHEAD_AFTER_LEAVES { lookup.consecutive_leaves } else { 0 };
        let bypasses_cache = match lookup.caching {
            Caching::All => false,
            Caching::Scattered => following > 0,
            Caching::None => true,
        };
        let page = bypasses_cache.then(|| lookup.readahead.read(tx, parent, i, following)).flatten();
        page.map_or_else(|| tx.load_page(id), Ok)
    }
}
