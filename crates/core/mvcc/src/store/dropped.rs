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

pub(super) const GROUP_REVISIONS: i64 = 4096;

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
mod tests {
    use std::cell::RefCell;

    use super::*;
    use crate::record::FieldLengths;
    use crate::view::KeptRevisions;

    #[test]
    fn has_what_the_index_does_not_keep_in_file_order() {
        let (mut index, mut written) = (Index::default(), Vec::new());
        // The revisions are spread over many groups, and the last ones are far away.
        let main_of = |number: i64| number * (GROUP_REVISIONS / 16 + 1) + if number < 390 { 0 } else { 1 << 50 };
        for number in 2..400 {
            let main = main_of(number);
            for sub in [0, 1, 2, 70_000] {
                let revision = Revision { main, sub };
                let key = format!("{}", (number * 7 + sub * 3) % 50).into_bytes();
                let tombstone = number % 5 == 0 && index.get(&key).is_some_and(|entry| !entry.last().is_tombstone());
                if tombstone {
                    index.tombstone(&key, revision);
                } else {
                    index.put(&key, revision, FieldLengths::default());
                }
                written.push((key, RecordKey { revision, tombstone }));
            }
        }
        for at in [1, main_of(99), main_of(100), main_of(395)] {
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

    #[test]
    fn a_step_ends_even_if_its_keys_have_nothing_to_drop() {
        let mut index = Index::default();
        for (main, key) in (2..4).flat_map(|main| (0..20).map(move |key| (main, key))) {
            index.put(&[key], Revision::first_of(main), FieldLengths::default());
        }
        let next = Dropped::default().gather(&index, 2, &Position::default(), 5).unwrap();
        assert!((1..=5).contains(&next.key[0]), "{:?}", next.key);
    }

    #[test]
    fn at_most_one_group_more_is_sorted_than_the_slice_needs() {
        let group = GROUP_REVISIONS as usize;
        for (from, count) in [(0, 10), (0, group), (GROUP_REVISIONS - 5, 5), (GROUP_REVISIONS - 5, 6)] {
            let mut dropped = dropped_values(&vec![0; 3 * group]);
            let complete_to = dropped.advance(Revision::first_of(from), count).unwrap();
            assert!(dropped.keys().map(|key| key.revision.main).eq(from.max(2)..complete_to.main));
            assert!((count..=count + group).contains(&dropped.keys().count()), "{count} from {from}");
        }
    }

    #[test]
    fn each_record_is_prefetched_once_and_a_bounded_cost_ahead_of_the_sweep() {
        const BYTES_MAX: usize = 4 << 20;
        const SLICE_RECORDS: usize = 5;
        let end = 3 * GROUP_REVISIONS;
        // A record in a leaf of its own costs the device more than its value.
        for (value_len, read_cost) in [(1000, 0), (20_000, 0), (300_000, 0), (0, 64 << 10)] {
            let (mut dropped, prefetched) =
                (dropped_values(&vec![value_len; end as usize - 2]), RefCell::new(Vec::new()));
            for from in (2..end).step_by(SLICE_RECORDS) {
                dropped.advance(Revision::first_of(from), SLICE_RECORDS);
                dropped.prefetch_ahead(BYTES_MAX, |part| {
                    prefetched.borrow_mut().extend(part.iter().map(|(key, _)| key.revision.main));
                    part.len() * read_cost
                });
                let ahead = (prefetched.borrow().last().unwrap() + 1 - from) as usize;
                assert!(ahead >= SLICE_RECORDS.min((end - from) as usize), "{ahead} records from {from}");
                assert!(ahead * value_len.max(read_cost) <= 2 * BYTES_MAX, "{ahead} records from {from}");
            }
            assert!(prefetched.take().into_iter().eq(2..end), "values of {value_len} bytes");
        }
    }
}
