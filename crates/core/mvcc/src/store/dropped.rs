//! The records that a compaction drops, collected from the index before its sweep.
//!
//! The index has them in key order, and the sweep needs them in file order. They are put into groups by revision, and a group is
//! sorted when the sweep gets there, so that no step takes long. The set stays valid during the sweep, because new entries do
//! not change what exists at the compacted revision.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use crate::index::{Index, Wanted};
use crate::revision::{RecordKey, Revision};

const GROUP_REVISIONS: i64 = if cfg!(test) { 16 } else { 4096 };

/// See the module documentation.
#[derive(Default)]
pub(super) struct Dropped {
    /// The next ones, in order.
    sorted: VecDeque<RecordKey>,
    /// All later ones, by the first main revision of their group.
    groups: BTreeMap<i64, Vec<GroupedKey>>,
}

/// A [`RecordKey`] in half its size.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed)]
struct GroupedKey {
    main_offset: u16,
    sub: i64,
    tombstone: bool,
}

impl Dropped {
    /// Visits keys from `from` on, until it has seen about `steps_max` keys and changes. Returns the first key not visited, or
    /// `None` at the end.
    pub fn gather(&mut self, index: &Index, at: i64, from: &[u8], steps_max: usize) -> Option<Bytes> {
        let mut steps = 0;
        index.search((Bound::Included(from), Bound::Unbounded), Wanted::Compactable, |entry| {
            if steps >= steps_max {
                return ControlFlow::Break(Bytes::copy_from_slice(entry.key()));
            }
            let dropped_len = entry.dropped_len(at);
            steps += 1 + dropped_len;
            for change in entry.changes().take(dropped_len) {
                let Revision { main, sub } = change.revision;
                let offset = main.rem_euclid(GROUP_REVISIONS);
                let key = GroupedKey { main_offset: offset as u16, sub, tombstone: change.is_tombstone() };
                self.groups.entry(main - offset).or_default().push(key);
            }
            ControlFlow::Continue(())
        })
    }

    /// Forgets the records before `from`, and sorts at least `count` of the others if there are so many. Returns the revision up
    /// to which [`Dropped::sorted`] is then complete, or `None` if it has all.
    pub fn advance(&mut self, from: Revision, count: usize) -> Option<Revision> {
        loop {
            self.sorted.drain(..self.sorted.partition_point(|key| key.revision < from));
            if self.sorted.len() >= count {
                return self.groups.first_key_value().map(|(main, _)| Revision::first_of(*main));
            }
            let (first_main, mut group) = self.groups.pop_first()?;
            group.sort_unstable();
            self.sorted.extend(group.into_iter().map(|GroupedKey { main_offset, sub, tombstone }| RecordKey {
                revision: Revision { main: first_main + i64::from(main_offset), sub },
                tombstone,
            }));
        }
    }

    pub fn sorted(&self) -> &VecDeque<RecordKey> {
        &self.sorted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::FieldLengths;
    use crate::view::KeptRevisions;

    #[test]
    fn has_what_the_index_does_not_keep_in_file_order() {
        let (mut index, mut written) = (Index::default(), Vec::new());
        for main in 2..400_i64 {
            let main = if main < 390 { main } else { main + (1 << 50) };
            for sub in [0, 1, 2, 70_000] {
                let revision = Revision { main, sub };
                let key = format!("{}", (main * 7 + sub * 3) % 50).into_bytes();
                let tombstone = main % 5 == 0 && index.get(&key).is_some_and(|entry| !entry.last().is_tombstone());
                if tombstone {
                    index.tombstone(&key, revision);
                } else {
                    index.put(&key, revision, FieldLengths::default());
                }
                written.push((key, RecordKey { revision, tombstone }));
            }
        }
        for at in [1, 99, 100, 395 + (1 << 50)] {
            let (mut dropped, mut from) = (Dropped::default(), Some(Bytes::new()));
            while let Some(key) = from {
                from = dropped.gather(&index, at, &key, 7);
            }
            let (mut found, mut from) = (Vec::<RecordKey>::new(), Some(Revision::default()));
            while let Some(revision) = from {
                from = dropped.advance(revision, 5);
                found.extend(dropped.sorted());
            }
            let is_dropped = |(key, record): &&(Vec<u8>, RecordKey)| {
                record.revision.main <= at && !KeptRevisions::new(&index, at).by_compaction(key, record.revision)
            };
            let expected = Vec::from_iter(written.iter().filter(is_dropped).map(|(_, record)| record));
            assert_eq!(Vec::from_iter(&found), expected, "at {at}");
            assert_eq!(found.is_empty(), at == 1);
        }
    }
}
