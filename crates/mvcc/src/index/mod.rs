//! The key index: the revisions of every key, in memory, in key order, with snapshots in O(1).
//!
//! The index holds no values. Its answers for revisions at or above the compacted one are the same before, during and
//! after a sweep.

mod key_history;
mod prefetch;
mod varint;

use std::ops::Bound;

use imbl::OrdSet;

use crate::record::FieldLengths;
use crate::revision::Revision;

pub use key_history::{Change, CompactOutcome, KeyHistory};
pub use prefetch::Prefetch;

/// The state of a key at a revision, as far as the index knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyMeta {
    pub create_revision: i64,
    /// Revision of the last change.
    pub revision: Revision,
    /// The number of puts since the creation.
    pub version: i64,
    /// Lengths of the fields that the index does not hold.
    pub(crate) lengths: FieldLengths,
}

impl KeyMeta {
    /// The main revision of the last change.
    pub fn mod_revision(&self) -> i64 {
        self.revision.main
    }
}

/// The keys that a request selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRange<'a> {
    One(&'a [u8]),
    /// `end: None` means no upper bound.
    From {
        start: &'a [u8],
        end: Option<&'a [u8]>,
    },
}

impl<'a> KeyRange<'a> {
    /// By etcd's rules: an empty end selects one key, a single zero byte means no upper bound, any other end is
    /// exclusive.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> KeyRange<'a> {
        match range_end {
            [] => KeyRange::One(key),
            [0] => KeyRange::From { start: key, end: None },
            end => KeyRange::From { start: key, end: Some(end) },
        }
    }
}

/// Persistent: a clone is a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Index {
    entries: OrdSet<KeyHistory>,
}

type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

impl Index {
    pub fn get(&self, key: &[u8]) -> Option<&KeyHistory> {
        self.entries.get(key)
    }

    /// The key as of main revision `at`.
    pub fn meta_at(&self, key: &[u8], at: i64) -> Option<KeyMeta> {
        self.get(key)?.meta_at(at)
    }

    /// All entries in the range, including deleted keys, in key order from either end.
    pub fn range(&self, range: KeyRange<'_>) -> impl DoubleEndedIterator<Item = &KeyHistory> {
        let (one, bounds): (Option<&KeyHistory>, Option<Bounds<'_>>) = match range {
            KeyRange::One(key) => (self.get(key), None),
            // `OrdSet::range` panics if the end is before the start
            KeyRange::From { start, end: Some(end) } if end <= start => (None, None),
            KeyRange::From { start, end: Some(end) } => (None, Some((Bound::Included(start), Bound::Excluded(end)))),
            KeyRange::From { start, end: None } => (None, Some((Bound::Included(start), Bound::Unbounded))),
        };
        one.into_iter().chain(bounds.into_iter().flat_map(|bounds| self.within(bounds)))
    }

    /// The entries within bounds. The end must not be before the start.
    pub fn within(&self, bounds: Bounds<'_>) -> impl DoubleEndedIterator<Item = &KeyHistory> {
        self.entries.range::<_, [u8]>(bounds)
    }

    /// The entries from this key on, in key order.
    pub fn from(&self, key: &[u8]) -> impl Iterator<Item = &KeyHistory> {
        Prefetch::new(self.within((Bound::Included(key), Bound::Unbounded)))
    }

    /// The keys in the range that exist at main revision `at`.
    pub fn alive(&self, range: KeyRange<'_>, at: i64) -> impl Iterator<Item = (&KeyHistory, KeyMeta)> {
        Prefetch::new(self.range(range)).filter_map(move |entry| Some((entry, entry.meta_at(at)?)))
    }

    /// Like [`Index::alive`], in reverse key order.
    pub fn alive_backward(&self, range: KeyRange<'_>, at: i64) -> impl Iterator<Item = (&KeyHistory, KeyMeta)> {
        Prefetch::new(self.range(range).rev()).filter_map(move |entry| Some((entry, entry.meta_at(at)?)))
    }

    /// Records a put. Returns the key's new state, and its previous entry for [`Index::restore`].
    pub fn put(&mut self, key: &[u8], revision: Revision, lengths: FieldLengths) -> (KeyMeta, Option<KeyHistory>) {
        let first = Change { revision, created: revision.main, version: 1, lengths };
        let (entry, change) = match self.get(key) {
            Some(entry) => entry.with(revision, Some(lengths)),
            None => (KeyHistory::new(key, first), first),
        };
        let meta = KeyMeta { create_revision: change.created, revision, version: change.version, lengths };
        (meta, self.entries.insert(entry))
    }

    /// Records the deletion of an existing key, given its entry.
    pub fn tombstone(&mut self, entry: &KeyHistory, revision: Revision) {
        let (entry, _) = entry.with(revision, None);
        self.entries.insert(entry);
    }

    /// Adds a change read from the file. Changes of one key must come in revision order.
    pub fn load(&mut self, key: &[u8], change: Change) {
        let entry = match self.get(key) {
            Some(entry) => entry.with_change(change),
            None => KeyHistory::new(key, change),
        };
        self.entries.insert(entry);
    }

    /// Adds a key with all its changes.
    pub fn insert(&mut self, entry: KeyHistory) {
        self.entries.insert(entry);
    }

    /// Undoes a change by restoring the key's previous entry.
    pub fn restore(&mut self, key: &[u8], before: Option<KeyHistory>) {
        match before {
            Some(entry) => self.entries.insert(entry),
            None => self.entries.remove(key),
        };
    }

    /// Compacts up to `keys_max` entries from `from` on. Returns the first key not visited, or `None` at the end.
    pub fn compact_slice(&mut self, at: i64, from: &[u8], keys_max: usize) -> Option<Vec<u8>> {
        let mut results = Vec::new();
        let mut next = None;
        for (position, entry) in self.from(from).enumerate() {
            if position == keys_max {
                next = Some(entry.key().to_vec());
                break;
            }
            match entry.compacted(at) {
                CompactOutcome::Unchanged => {}
                CompactOutcome::Shortened(left) => results.push((entry.clone(), Some(left))),
                CompactOutcome::Removed => results.push((entry.clone(), None)),
            }
        }
        for (old, new) in results {
            self.restore(old.key(), new);
        }
        next
    }

    /// The number of keys, including deleted ones that are not compacted yet.
    pub fn len(&self) -> usize {
        self.entries.len()
    }
}

#[cfg(test)]
mod tests;
