//! The key index: the revisions of every key, in memory, in key order, with snapshots in O(1).
//!
//! The index holds no values. Its answers for revisions at or above the compacted one are the same before, during and
//! after a sweep.

mod key_history;
mod older_runs;
mod run;
mod tree;
mod varint;

use std::ops::{Bound, ControlFlow};

use crate::record::FieldLengths;
use crate::revision::Revision;
use tree::{Edit, Tree};

pub use key_history::{KeyHistory, OwnedHistory};
pub use run::Change;
pub use tree::{Bounds, Direction, NO_WRITES, TreeBuilder, Usage, Wanted};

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
    pub fn value_len(&self) -> usize {
        self.lengths.value()
    }

    pub fn has_lease(&self) -> bool {
        self.lengths.lease() > 0
    }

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

    pub fn bounds(self) -> Bounds<'a> {
        match self {
            KeyRange::One(key) => (Bound::Included(key), Bound::Included(key)),
            KeyRange::From { start, end } => (Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded)),
        }
    }
}

pub fn common_prefix_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Persistent: a clone is a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Index {
    entries: Tree,
    /// The sum of [`KeyHistory::memory_bytes`].
    memory_bytes: usize,
}

impl Index {
    pub fn of_sorted(keys: TreeBuilder) -> Index {
        Index { memory_bytes: keys.memory_bytes(), entries: keys.finish() }
    }

    pub fn get(&self, key: &[u8]) -> Option<KeyHistory<'_>> {
        self.entries.get(key)
    }

    /// The key as of main revision `at`.
    pub fn meta_at(&self, key: &[u8], at: i64) -> Option<KeyMeta> {
        self.get(key)?.meta_at(at)
    }

    /// The entries within bounds, including deleted keys.
    pub fn within<'a>(&'a self, bounds: Bounds<'a>, direction: Direction) -> impl Iterator<Item = KeyHistory<'a>> {
        self.entries.scan(bounds, direction)
    }

    /// The entries from this key on, in key order.
    pub fn from<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = KeyHistory<'a>> {
        self.within((Bound::Included(key), Bound::Unbounded), Direction::Forward)
    }

    /// Visits the wanted entries within bounds, and some of their neighbours, in key order. Returns the value with which `visit`
    /// breaks.
    pub fn search<'a, T>(
        &'a self,
        bounds: Bounds<'_>,
        wanted: Wanted,
        mut visit: impl FnMut(KeyHistory<'a>) -> ControlFlow<T>,
    ) -> Option<T> {
        self.entries.search(bounds, wanted, &mut visit).break_value()
    }

    /// The keys in the range that exist at main revision `at`, in key order.
    pub fn alive<'a>(&'a self, range: KeyRange<'a>, at: i64) -> impl Iterator<Item = (KeyHistory<'a>, KeyMeta)> {
        self.alive_towards(range, at, Direction::Forward)
    }

    /// Like [`Index::alive`], in either direction.
    pub fn alive_towards<'a>(
        &'a self,
        range: KeyRange<'a>,
        at: i64,
        direction: Direction,
    ) -> impl Iterator<Item = (KeyHistory<'a>, KeyMeta)> {
        let (one, many) = match range {
            KeyRange::One(key) => (self.get(key), None),
            KeyRange::From { .. } => (None, Some(self.within(range.bounds(), direction))),
        };
        one.into_iter().chain(many.into_iter().flatten()).filter_map(move |entry| Some((entry, entry.meta_at(at)?)))
    }

    /// The number of keys that [`Index::alive`] yields; in O(log n) for the current revision.
    pub fn count(&self, range: KeyRange<'_>, at: i64) -> usize {
        self.entries.count(range.bounds(), at)
    }

    /// See [`Tree::usage_in_parts`].
    pub fn usage_in_parts<'a>(
        &'a self,
        range: KeyRange<'_>,
        writes_after: i64,
        is_one_part: impl Fn(&[u8]) -> bool,
        mut visit: impl FnMut(&'a [u8], Usage),
    ) {
        self.entries.usage_in_parts(range.bounds(), writes_after, &is_one_part, &mut visit);
    }

    /// Records a put. Returns the key's new state, and its previous entry for [`Index::restore`].
    pub fn put(&mut self, key: &[u8], revision: Revision, lengths: FieldLengths) -> (KeyMeta, Option<OwnedHistory>) {
        let mut change = Change { revision, created: revision.main, version: 1, lengths };
        let mut before = None;
        self.update(key, |entry| {
            before = entry.map(KeyHistory::owned);
            append(key, entry, &mut change, |last| change_after(last, revision, Some(lengths)))
        });
        (KeyMeta { create_revision: change.created, revision, version: change.version, lengths }, before)
    }

    /// Records the deletion of an existing key.
    pub fn tombstone(&mut self, key: &[u8], revision: Revision) {
        let mut change = Change { revision, created: revision.main, version: 0, lengths: FieldLengths::default() };
        self.update(key, |entry| append(key, entry, &mut change, |last| change_after(last, revision, None)));
    }

    /// Adds a change read from the file. Changes of one key must come in revision order.
    pub fn load(&mut self, key: &[u8], mut change: Change) {
        // The record of a tombstone does not name the creation revision.
        let next =
            move |last: Change| if change.is_tombstone() { Change { created: last.created, ..change } } else { change };
        self.update(key, |entry| append(key, entry, &mut change, next));
    }

    /// Replaces the entry of a key with an earlier one.
    pub fn restore(&mut self, key: &[u8], history: Option<OwnedHistory>) {
        let last = history.as_ref().map(|history| history.borrowed().last());
        let len = |history: Option<KeyHistory<'_>>| history.map_or(0, KeyHistory::len) as isize;
        self.update(key, |entry| Edit {
            changes_added: len(history.as_ref().map(OwnedHistory::borrowed)) - len(entry),
            history,
            value_len_before: entry.and_then(|entry| entry.last().value_len()),
            value_len: last.and_then(|last| last.value_len()),
            revision: last.map_or(0, |last| last.revision.main),
        });
    }

    /// Compacts about `keys_max` entries from `from` on. Returns the key with which to go on, or `None` at the end.
    pub fn compact_slice(&mut self, at: i64, from: &[u8], keys_max: usize) -> Option<Vec<u8>> {
        let mut next = from.to_vec();
        let mut keys_left = keys_max;
        while keys_left > 0 {
            let mut seen = 0;
            let found = self.search((Bound::Included(&next), Bound::Unbounded), Wanted::Compactable, |entry| {
                if seen == keys_left || entry.dropped_len(at) > 0 {
                    return ControlFlow::Break(entry.key().to_vec());
                }
                seen += 1;
                ControlFlow::Continue(())
            });
            let key = found?;
            next = key;
            keys_left -= seen;
            if keys_left > 0 {
                keys_left = keys_left.saturating_sub(self.entries.compact_leaf(&next, at, &mut self.memory_bytes));
            }
        }
        Some(next)
    }

    /// The number of keys, including deleted ones that are not compacted yet.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// The number of existing keys, in O(1).
    pub fn alive_len(&self) -> usize {
        self.entries.alive_len()
    }

    /// An estimate, without the nodes that only older snapshots have.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    fn update(&mut self, key: &[u8], edit: impl FnOnce(Option<KeyHistory<'_>>) -> Edit) {
        self.entries.update(key, |entry| {
            let edit = edit(entry);
            self.memory_bytes += edit.history.as_ref().map_or(0, |history| history.borrowed().memory_bytes());
            self.memory_bytes -= entry.map_or(0, KeyHistory::memory_bytes);
            edit
        });
    }
}

/// Appends `change` to a key's history. If the key has one, `change` is first set to what `next` derives from the
/// newest change.
fn append(key: &[u8], entry: Option<KeyHistory<'_>>, change: &mut Change, next: impl FnOnce(Change) -> Change) -> Edit {
    let mut value_len_before = None;
    let history = match entry {
        None => OwnedHistory::new(key, *change),
        Some(entry) => entry.with(|last| {
            (value_len_before, *change) = (last.value_len(), next(last));
            *change
        }),
    };
    let (value_len, revision) = (change.value_len(), change.revision.main);
    Edit { history: Some(history), value_len_before, value_len, revision, changes_added: 1 }
}

fn change_after(last: Change, revision: Revision, put: Option<FieldLengths>) -> Change {
    assert!(last.revision < revision, "revisions of a key must grow: {revision:?} is not after {last:?}");
    last.next(revision, put)
}

#[cfg(test)]
mod tests;
