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
/// Records are prefetched in parts. A part ends at this many records, or at the byte limit below.
const PART_RECORDS_MAX: usize = 32;
const PART_BYTES_MAX: usize = 128 << 10;

/// See the module documentation.
#[derive(Default)]
pub(super) struct Dropped {
    /// The next records, in order. Each comes with the approximate length of its value, at least one unit.
    sorted: VecDeque<(RecordKey, usize)>,
    /// The parts that were prefetched and are not swept yet: the revision of the last record, and the cost.
    prefetched: VecDeque<(Revision, usize)>,
    /// All later ones, by the first main revision of their group.
    groups: BTreeMap<i64, Vec<GroupedRecord>>,
}

/// An item of [`Dropped::sorted`] in a third of its size.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed)]
struct GroupedRecord {
    main_offset: u16,
    sub: i64,
    tombstone: bool,
    length_units: u8,
}

/// Where the collection continues. A key may have more changes than one step can process.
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

    /// Forgets the records before `from`, and sorts at least `count` of the others, or all if there are fewer. Returns
    /// the revision up to which [`Dropped::keys`] is then complete, or `None` if it has all records.
    pub fn advance(&mut self, from: Revision, count: usize) -> Option<Revision> {
        self.prefetched.retain(|(last, _)| *last >= from);
        loop {
            self.sorted.drain(..self.sorted.partition_point(|(key, _)| key.revision < from));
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
        self.sorted.extend(group.into_iter().map(|GroupedRecord { main_offset, sub, tombstone, length_units }| {
            let revision = Revision { main: first_main + i64::from(main_offset), sub };
            (RecordKey { revision, tombstone }, usize::from(length_units) * LENGTH_UNIT_BYTES)
        }));
        Some(())
    }

    /// The next records, in order.
    pub fn keys(&self) -> impl Iterator<Item = RecordKey> {
        self.sorted.iter().map(|(key, _)| *key)
    }

    /// Passes further records to `prefetch`, until those ahead of the sweep cost `bytes_max`. That function returns their cost.
    pub fn prefetch_ahead(&mut self, bytes_max: usize, prefetch: impl Fn(&[(RecordKey, usize)]) -> usize) {
        let mut ahead_bytes: usize = self.prefetched.iter().map(|(_, cost)| cost).sum();
        let last = self.prefetched.back().map(|(last, _)| *last);
        let mut next = self.sorted.partition_point(|(key, _)| Some(key.revision) <= last);
        while ahead_bytes < bytes_max && (next < self.sorted.len() || self.sort_next_group().is_some()) {
            let (mut part, mut part_bytes) = (Vec::new(), 0);
            while next < self.sorted.len() && part.len() < PART_RECORDS_MAX && part_bytes < PART_BYTES_MAX {
                part.push(self.sorted[next]);
                part_bytes += self.sorted[next].1;
                next += 1;
            }
            // Cached records cost nothing, but looking at all of them would make this slice long.
            let cost = prefetch(&part).max(part_bytes);
            self.prefetched.push_back((self.sorted[next - 1].0.revision, cost));
            ahead_bytes += cost;
        }
    }
}

#[cfg(test)]
#[expect(clippy::single_range_in_vec_init, reason = "these are lists of ranges")]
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

    /// Puts in the revisions from 2 on.
    fn dropped_values(value_lens: &[usize]) -> Dropped {
        let mut dropped = Dropped::default();
        for (main, len) in (2..).zip(value_lens) {
            let lengths = FieldLengths::new(*len, 0);
            dropped.add(Change { revision: Revision::first_of(main), created: 2, version: 1, lengths });
        }
        dropped
    }

    /// The main revisions of each part that is prefetched, if the device says that it costs `cost`.
    fn prefetch(dropped: &mut Dropped, bytes_max: usize, cost: usize) -> Vec<std::ops::RangeInclusive<i64>> {
        let parts = std::cell::RefCell::new(Vec::new());
        dropped.prefetch_ahead(bytes_max, |part| {
            parts.borrow_mut().push(part[0].0.revision.main..=part[part.len() - 1].0.revision.main);
            cost
        });
        parts.into_inner()
    }

    #[test]
    fn a_key_and_each_of_its_dropped_changes_take_one_step() {
        let mut index = Index::default();
        for (main, key) in (2..6).flat_map(|main| (0..20).map(move |key| (main, key))) {
            index.put(&[key], Revision::first_of(main), FieldLengths::default());
        }
        // The compaction at 5 drops three changes of each key, and that at 2 none.
        for (at, (key, changes), steps_max, next) in
            [(5, (0, 0), 8, (2, 0)), (5, (0, 0), 6, (1, 2)), (5, (1, 2), 6, (3, 0)), (2, (0, 0), 5, (5, 0))]
        {
            let from = Position { key: vec![key].into(), changes };
            let found = Dropped::default().gather(&index, at, &from, steps_max).unwrap();
            assert_eq!((found.key[0], found.changes), next, "{steps_max} steps from key {key}");
        }
    }

    #[test]
    fn only_as_many_groups_are_sorted_as_the_slice_needs() {
        for (from, count, complete_to, sorted) in [
            (0, 14, Some(16), 14),
            (0, 15, Some(32), 30),
            (10, 6, Some(16), 6),
            (10, 7, Some(32), 22),
            (0, 50, None, 40),
        ] {
            let mut dropped = dropped_values(&[0; 40]);
            assert_eq!(dropped.advance(Revision::first_of(from), count), complete_to.map(Revision::first_of));
            assert_eq!(dropped.keys().count(), sorted, "{count} from {from}");
        }
    }

    #[test]
    fn lengths_are_rounded_up_as_far_as_a_byte_can_count() {
        let mut dropped = dropped_values(&[0, 1023, 1024, 5000, 1 << 20]);
        dropped.advance(Revision::default(), usize::MAX);
        assert_eq!(Vec::from_iter(dropped.sorted.iter().map(|(_, len)| *len)), [1, 1, 2, 5, 255].map(|kib| kib << 10));
    }

    #[test]
    fn a_prefetched_part_ends_with_its_group_or_at_its_records_or_bytes() {
        assert_eq!(prefetch(&mut dropped_values(&[0; 40]), usize::MAX, 0), [2..=15, 16..=31, 32..=41]);
        assert_eq!(prefetch(&mut dropped_values(&[63 << 10; 5]), usize::MAX, 0), [2..=3, 4..=5, 6..=6]);
        let mut dropped = dropped_values(&[0; 70]);
        dropped.advance(Revision::default(), usize::MAX);
        assert_eq!(prefetch(&mut dropped, usize::MAX, 0), [2..=33, 34..=65, 66..=71]);
        assert_eq!(prefetch(&mut dropped, usize::MAX, 0), []);
    }

    #[test]
    fn prefetching_stays_a_fixed_cost_ahead_of_the_sweep() {
        let mut dropped = dropped_values(&[0; 200]);
        for (from, cost, parts) in [
            (0, 0, vec![2..=33, 34..=65]),
            (33, 0, vec![]),
            (34, 0, vec![66..=97]),
            // A part whose leaves are scattered costs more than its values.
            (98, 64 << 10, vec![98..=129]),
        ] {
            dropped.advance(Revision::first_of(from), usize::MAX);
            assert_eq!(prefetch(&mut dropped, 64 << 10, cost), parts, "from {from}");
        }
    }
}
