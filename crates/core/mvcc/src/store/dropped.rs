//! The records that a compaction drops, collected from the index before its sweep.
//!
//! The index has them in key order, and the sweep needs them in file order. They are put into groups by revision, and a group is
//! sorted when the sweep gets there, so that no step takes long. The set stays valid during the sweep, because new entries do
//! not change what exists at the compacted revision.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use crate::index::{Change, Index, Wanted};
use crate::revision::{RecordKey, Revision};

const GROUP_REVISIONS: i64 = if cfg!(test) { 16 } else { 4096 };

/// The unit in which the length of a value is kept.
const LENGTH_UNIT_BYTES: usize = 1024;
/// A record that is further from the previous one probably needs a read of its own, which is worth so many bytes.
const NEAR_REVISIONS_MAX: i64 = 32;
const READ_COST_BYTES: usize = 64 << 10;

struct SortedRecord {
    key: RecordKey,
    /// About the length of the value, but at least one unit.
    value_len: usize,
    /// What it costs the device.
    cost_bytes: usize,
}

/// See the module documentation.
#[derive(Default)]
pub(super) struct Dropped {
    /// The next ones, in order.
    sorted: VecDeque<SortedRecord>,
    /// How many of these [`Dropped::take_upcoming`] has returned, and the sum of their costs.
    taken: usize,
    taken_bytes: usize,
    /// All later ones, by the first main revision of their group.
    groups: BTreeMap<i64, Vec<GroupedRecord>>,
}

/// A [`SortedRecord`] in less than a third of its size.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed)]
struct GroupedRecord {
    main_offset: u16,
    sub: i64,
    tombstone: bool,
    length_units: u8,
}

/// Where the collection goes on. A key may have more changes than one step can take.
#[derive(Default)]
pub(super) struct Position {
    key: Bytes,
    /// The changes of that key that are collected already.
    changes: usize,
}

impl Dropped {
    /// Visits about `steps_max` keys and changes. Returns where to go on, or `None` at the end.
    pub fn gather(&mut self, index: &Index, at: i64, from: &Position, steps_max: usize) -> Option<Position> {
        let mut steps = 0;
        index.search((Bound::Included(&from.key), Bound::Unbounded), Wanted::Compactable, |entry| {
            let first = if entry.key() == from.key { from.changes } else { 0 };
            let dropped_len = entry.dropped_len(at);
            let end = dropped_len.min(first.saturating_add(steps_max.saturating_sub(steps)));
            entry.changes_from_position(first).take(end - first).for_each(|change| self.add(change));
            if end < dropped_len || steps >= steps_max {
                return ControlFlow::Break(Position { key: Bytes::copy_from_slice(entry.key()), changes: end });
            }
            steps += 1 + end - first;
            ControlFlow::Continue(())
        })
    }

    fn add(&mut self, change: Change) {
        let Revision { main, sub } = change.revision;
        let offset = main.rem_euclid(GROUP_REVISIONS);
        let length_units = u8::try_from(change.value_len().unwrap_or(0) / LENGTH_UNIT_BYTES + 1).unwrap_or(u8::MAX);
        let record = GroupedRecord { main_offset: offset as u16, sub, tombstone: change.is_tombstone(), length_units };
        self.groups.entry(main - offset).or_default().push(record);
    }

    /// Forgets the records before `from`, and sorts at least `count` of the others if there are so many. Returns the revision up
    /// to which [`Dropped::keys`] is then complete, or `None` if it has all.
    pub fn advance(&mut self, from: Revision, count: usize) -> Option<Revision> {
        loop {
            let passed = self.sorted.partition_point(|record| record.key.revision < from);
            for record in self.sorted.drain(..passed).take(self.taken) {
                self.taken -= 1;
                self.taken_bytes -= record.cost_bytes;
            }
            if self.sorted.len() >= count {
                return self.groups.first_key_value().map(|(main, _)| Revision::first_of(*main));
            }
            self.sort_next_group()?;
        }
    }

    /// `None` if there is none.
    fn sort_next_group(&mut self) -> Option<()> {
        let (first_main, mut group) = self.groups.pop_first()?;
        group.sort_unstable();
        let mut previous_main = first_main;
        for GroupedRecord { main_offset, sub, tombstone, length_units } in group {
            let main = first_main + i64::from(main_offset);
            let value_len = usize::from(length_units) * LENGTH_UNIT_BYTES;
            let is_near = main - std::mem::replace(&mut previous_main, main) <= NEAR_REVISIONS_MAX;
            let cost_bytes = if is_near { value_len } else { value_len.max(READ_COST_BYTES) };
            let key = RecordKey { revision: Revision { main, sub }, tombstone };
            self.sorted.push_back(SortedRecord { key, value_len, cost_bytes });
        }
        Some(())
    }

    /// The next records, in order.
    pub fn keys(&self) -> impl Iterator<Item = RecordKey> {
        self.sorted.iter().map(|record| record.key)
    }

    /// Of the next records that cost `bytes_max`, those that this function has not returned yet, with about the lengths of their values.
    pub fn take_upcoming(&mut self, bytes_max: usize) -> impl Iterator<Item = (RecordKey, usize)> {
        let first = self.taken;
        while self.taken_bytes < bytes_max && (self.taken < self.sorted.len() || self.sort_next_group().is_some()) {
            self.taken_bytes += self.sorted[self.taken].cost_bytes;
            self.taken += 1;
        }
        self.sorted.range(first..self.taken).map(|record| (record.key, record.value_len))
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
            let (mut dropped, mut from) = (Dropped::default(), Some(Position::default()));
            while let Some(position) = from {
                let collected = |dropped: &Dropped| dropped.groups.values().map(Vec::len).sum::<usize>();
                let before = collected(&dropped);
                from = dropped.gather(&index, at, &position, 7);
                assert!(collected(&dropped) - before <= 7, "a long history takes several steps");
            }
            let (mut found, mut from) = (Vec::<RecordKey>::new(), Some(Revision::default()));
            while let Some(revision) = from {
                from = dropped.advance(revision, 5);
                found.extend(dropped.keys());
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
