//! Looks up many keys of one bucket that are often close to each other.
//!
//! The next leaf is found from the previous one, without a search from the root. If readahead is enabled, consecutive
//! leaves that are not cached are read together ([`crate::readahead`]).

use bytes::Bytes;

use super::Bucket;
use super::readahead::Readahead;
use crate::error::Result;
use crate::page::Page;

/// The most leaves that may be skipped between two consecutive look-ups.
const SKIPPED_LEAVES_MAX: usize = 4;
/// Consecutive leaves after which readahead begins.
const READAHEAD_AFTER_LEAVES: u32 = 8;

/// The position of the last look-up.
#[derive(Clone, Debug, Default)]
pub struct SequentialLookup {
    leaf: Option<Page>,
    /// The branch above the leaf, and the index of the leaf in it.
    parent: Option<(Page, usize)>,
    readahead: Readahead,
    /// The number of consecutive leaves so far.
    consecutive_leaves: u32,
}

impl SequentialLookup {
    /// Enables readahead, for look-ups of many keys. Their values should be dropped soon, because each may keep 128
    /// KiB in memory.
    pub fn with_readahead() -> SequentialLookup {
        SequentialLookup { readahead: Readahead::enabled(), ..SequentialLookup::default() }
    }
}

impl Bucket {
    /// Like [`Bucket::get`], but starts at the leaf of the previous key, for many keys that are often close to each
    /// other. `lookup` must always be used with the same bucket of the same transaction.
    pub fn get_sequential(&self, key: &[u8], lookup: &mut SequentialLookup) -> Result<Option<Bytes>> {
        let leaf = match lookup.leaf.take() {
            Some(leaf) if leaf.spans(key) => leaf,
            previous => {
                if !previous.is_some_and(|leaf| leaf.ends_before(key)) {
                    lookup.readahead.clear();
                }
                self.next_leaf(key, lookup)?
            }
        };
        let (i, found) = leaf.search(key);
        let value = (found && !leaf.is_bucket(i)).then(|| leaf.value_bytes(i));
        lookup.leaf = Some(leaf);
        Ok(value)
    }

    fn next_leaf(&self, key: &[u8], lookup: &mut SequentialLookup) -> Result<Page> {
        while let Some(leaf) = lookup.readahead.next() {
            // there are no keys between two consecutive leaves
            if !leaf.ends_before(key) {
                return Ok(leaf);
            }
        }
        let previous = lookup.parent.take();
        let (parent, i, mut leaf) = match &previous {
            Some((parent, _)) if parent.spans(key) => (parent.clone(), parent.child_for(key), None),
            _ => match self.leaf_for(key)? {
                (Some((parent, i)), leaf) => (parent, i, Some(leaf)),
                (None, leaf) => return Ok(leaf),
            },
        };
        let next = previous.filter(|(branch, _)| branch.id() == parent.id()).map_or(0, |(_, last)| last + 1);
        lookup.consecutive_leaves =
            if (next..=next + SKIPPED_LEAVES_MAX).contains(&i) { lookup.consecutive_leaves + 1 } else { 0 };
        leaf = leaf.or_else(|| self.tx().cached_page(parent.child(i)));
        let reads_ahead = leaf.is_none() && lookup.consecutive_leaves >= READAHEAD_AFTER_LEAVES;
        let leaves_read = if reads_ahead { lookup.readahead.read_leaves(self.tx(), &parent, i) } else { 0 };
        let id = parent.child(i);
        lookup.parent = Some((parent, i + leaves_read.saturating_sub(1)));
        let leaf = match leaf.or_else(|| lookup.readahead.next()) {
            Some(leaf) => leaf,
            None => self.tx().load_page(id)?,
        };
        // all leaves have the same depth, except in a damaged tree
        if leaf.is_leaf() { Ok(leaf) } else { Ok(self.leaf_for(key)?.1) }
    }
}
