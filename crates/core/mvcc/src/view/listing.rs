//! Look-ups in the key index alone, for browsing: the next key, deleted keys, and the changes of a key.

use crate::index::{Direction, KeyMeta, KeyRange};
use crate::view::Image;

/// A put or a deletion of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyChange {
    pub revision: i64,
    /// `None` for a deletion.
    pub put: Option<KeyMeta>,
}

impl Image {
    /// The current keys of a range in key order, by etcd's rules for `range_end`.
    pub fn keys<'a>(&'a self, key: &'a [u8], range_end: &'a [u8]) -> impl Iterator<Item = (&'a [u8], KeyMeta)> {
        self.index.alive(KeyRange::new(key, range_end), self.revision).map(|(entry, meta)| (entry.key(), meta))
    }

    /// Every key of a range that the index knows. One that is deleted, and whose last value can still be read, comes
    /// with the revision of the deletion and its state before.
    pub fn deletions<'a>(
        &'a self,
        key: &'a [u8],
        range_end: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], Option<(i64, KeyMeta)>)> {
        self.index.within(KeyRange::new(key, range_end).bounds(), Direction::Forward).map(|entry| {
            let last = entry.last();
            let revision = last.revision.main;
            let before = (last.is_tombstone() && revision > self.compact_revision).then(|| entry.meta_at(revision - 1));
            (entry.key(), before.flatten().map(|before| (revision, before)))
        })
    }

    /// The changes of a key up to revision `at` that no compaction has removed, newest first. The oldest may be older
    /// than the compaction, and is then the state of the key at the compacted revision.
    pub fn changes(&self, key: &[u8], at: i64) -> impl Iterator<Item = KeyChange> {
        let history = self.index.get(key);
        // The index keeps compacted changes until the sweep reaches them.
        let kept = history.and_then(|history| history.kept_at(self.compact_revision));
        let oldest = kept.map_or(self.compact_revision + 1, |change| change.revision.main);
        let change_at = move |at: i64| {
            let history = history?;
            let revision = history.change_at(at)?.revision.main;
            (revision >= oldest).then(|| KeyChange { revision, put: history.meta_at(revision) })
        };
        std::iter::successors(change_at(at), move |newer| change_at(newer.revision - 1))
    }
}
