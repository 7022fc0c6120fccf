//! Sorts keys by their values within a bound on memory.
//!
//! The keys are divided into runs whose records fit into that memory. Each run is read once, in file order, and sorted. If there
//! are several, they are merged, which reads their values again.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use bytes::{Bytes, BytesMut};

use crate::error::Result;
use crate::index::{KeyHistory, KeyMeta};
use crate::record;
use crate::revision::Revision;
use crate::view::image::Image;

/// An upper bound for what a record in memory takes beside its key and value.
pub const SORTED_RECORD_OVERHEAD_BYTES: usize = 192;
/// Small records share blocks of this size. The allocator reuses such blocks, but gets much larger ones from the system
/// for each sort, and then touching them takes longer than the sort.
const BLOCK_BYTES: usize = 1 << 20;
/// A larger record has a block of its own, so that little of each block stays unused.
const SHARING_BYTES_MAX: usize = BLOCK_BYTES / 16;

/// The records that a sort has read, in revision order.
pub type HeldRecords = Vec<(Revision, Bytes)>;

#[derive(Clone, Copy)]
struct Candidate<'a> {
    entry: KeyHistory<'a>,
    revision: Revision,
    memory_bytes: usize,
}

/// Takes keys in key order and returns the first ones in the order of their values. Equal values stay in key order.
pub struct ValueSorter<'a> {
    image: &'a Image,
    is_descending: bool,
    limit: usize,
    memory_bytes_max: usize,
    unsorted: Vec<Candidate<'a>>,
    unsorted_bytes: usize,
    /// Sorted and cut at the limit. The keys of each are greater than those of the one before.
    runs: Vec<Vec<Candidate<'a>>>,
    runs_len: usize,
}

impl<'a> ValueSorter<'a> {
    pub fn new(image: &'a Image, is_descending: bool, limit: usize, memory_bytes_max: usize) -> ValueSorter<'a> {
        let (unsorted, runs) = (Vec::new(), Vec::new());
        ValueSorter { image, is_descending, limit, memory_bytes_max, unsorted, unsorted_bytes: 0, runs, runs_len: 0 }
    }

    pub fn push(&mut self, entry: KeyHistory<'a>, meta: &KeyMeta) -> Result<()> {
        let memory_bytes = entry.key().len() + meta.value_len() + SORTED_RECORD_OVERHEAD_BYTES;
        if self.unsorted_bytes + memory_bytes > self.memory_bytes_max && !self.unsorted.is_empty() {
            self.sort_run()?;
            // The candidates must not take much more memory than the response.
            if self.runs_len >= self.limit.saturating_mul(2).saturating_add(super::sort::SLACK) {
                self.merge_runs()?;
            }
        }
        self.unsorted.push(Candidate { entry, revision: meta.revision, memory_bytes });
        self.unsorted_bytes += memory_bytes;
        Ok(())
    }

    /// Also returns the records if they have all fitted into memory.
    pub fn finish(mut self) -> Result<(Vec<KeyHistory<'a>>, HeldRecords)> {
        let sorted = self.sort_run()?;
        let records = (self.runs.len() == 1).then_some(sorted);
        self.merge_runs()?;
        Ok((self.runs.into_iter().flatten().map(|candidate| candidate.entry).collect(), records.unwrap_or_default()))
    }

    /// Makes a run of the unsorted candidates, and returns at least the records of that run.
    fn sort_run(&mut self) -> Result<HeldRecords> {
        let candidates = std::mem::take(&mut self.unsorted);
        let mut positions = Vec::from_iter(0..candidates.len());
        positions.sort_unstable_by_key(|position| candidates[*position].revision);
        let in_file_order = positions.into_iter().map(|position| (position, candidates[position].revision));
        let bytes = std::mem::take(&mut self.unsorted_bytes);
        // Above half, a selection would copy nearly all records too, and each into a block of its own.
        let (ranks, records) = if self.limit <= candidates.len() / 2 {
            self.select_first(in_file_order)?
        } else {
            self.sort_all(in_file_order, bytes)?
        };
        let run = Vec::from_iter(ranks.iter().take(self.limit).map(|rank| candidates[rank.position]));
        self.runs_len += run.len();
        self.runs.push(run);
        Ok(records)
    }

    /// Ranks the records at these positions and revisions, which take at most `bytes`.
    fn sort_all(
        &self,
        in_file_order: impl Iterator<Item = (usize, Revision)>,
        mut bytes: usize,
    ) -> Result<(Vec<Rank>, HeldRecords)> {
        let (mut ranks, mut records) = (Vec::new(), HeldRecords::new());
        let (mut block, mut lookup) = (BytesMut::new(), bolt::SequentialLookup::uncached());
        for (position, revision) in in_file_order {
            // A copy, because the record would keep its whole page in memory.
            let record = self.image.record_sequential(revision, &mut lookup)?;
            let copy = if record.len() > SHARING_BYTES_MAX {
                Bytes::copy_from_slice(&record)
            } else {
                if block.capacity() < record.len() {
                    block = BytesMut::with_capacity(bytes.min(BLOCK_BYTES));
                }
                block.extend_from_slice(&record);
                block.split().freeze()
            };
            bytes = bytes.saturating_sub(record.len());
            ranks.push(self.rank(copy.clone(), position)?);
            records.push((revision, copy));
        }
        ranks.sort_unstable();
        Ok((ranks, records))
    }

    /// Like [`ValueSorter::sort_all`], but copies only the records that are within the limit so far, and returns only those.
    fn select_first(&self, in_file_order: impl Iterator<Item = (usize, Revision)>) -> Result<(Vec<Rank>, HeldRecords)> {
        let (mut first, mut lookup) = (BinaryHeap::new(), bolt::SequentialLookup::uncached());
        for (position, revision) in in_file_order {
            let record = self.image.record_sequential(revision, &mut lookup)?;
            let rank = self.rank(record.clone(), position)?;
            if first.len() >= self.limit && first.peek().is_some_and(|(last, _)| rank < *last) {
                first.pop();
            }
            if first.len() < self.limit {
                let copy = Bytes::copy_from_slice(&record);
                first.push((self.rank(copy.clone(), position)?, (revision, copy)));
            }
        }
        let (ranks, mut records): (Vec<Rank>, HeldRecords) = first.into_sorted_vec().into_iter().unzip();
        records.sort_unstable_by_key(|(revision, _)| *revision);
        Ok((ranks, records))
    }

    /// Leaves one run. A merge holds one record of each of its runs, so it takes as many as the memory allows, and at least two.
    fn merge_runs(&mut self) -> Result<()> {
        while self.runs.len() > 1 {
            let (mut group, mut group_bytes) = (Vec::new(), 0);
            for run in std::mem::take(&mut self.runs) {
                let largest_bytes = run.iter().map(|candidate| candidate.memory_bytes).max().unwrap_or(0);
                if group.len() >= 2 && group_bytes + largest_bytes > self.memory_bytes_max {
                    self.runs.push(self.merge(std::mem::take(&mut group))?);
                    group_bytes = 0;
                }
                group.push(run);
                group_bytes += largest_bytes;
            }
            self.runs.push(self.merge(group)?);
        }
        self.runs_len = self.runs.iter().map(Vec::len).sum();
        Ok(())
    }

    fn merge(&self, mut runs: Vec<Vec<Candidate<'a>>>) -> Result<Vec<Candidate<'a>>> {
        if runs.len() == 1 {
            return Ok(runs.remove(0));
        }
        let mut lookup = bolt::SequentialLookup::uncached();
        let mut head_of = |run: usize, next: usize| -> Result<Option<Reverse<(Rank, usize)>>> {
            let Some(candidate) = runs[run].get(next) else { return Ok(None) };
            let record = self.image.record_sequential(candidate.revision, &mut lookup)?;
            Ok(Some(Reverse((self.rank(Bytes::copy_from_slice(&record), run)?, next))))
        };
        let (mut heads, mut merged) = (BinaryHeap::new(), Vec::new());
        for run in 0..runs.len() {
            heads.extend(head_of(run, 0)?);
        }
        while merged.len() < self.limit
            && let Some(Reverse((Rank { position: run, .. }, next))) = heads.pop()
        {
            merged.push(runs[run][next]);
            heads.extend(head_of(run, next + 1)?);
        }
        Ok(merged)
    }

    fn rank(&self, record: Bytes, position: usize) -> Result<Rank> {
        Ok(Rank { value: record::decode(record)?.value, is_descending: self.is_descending, position })
    }
}

/// Ordered as in the response.
#[derive(PartialEq, Eq)]
struct Rank {
    value: Bytes,
    is_descending: bool,
    /// Of a candidate or a run, in key order.
    position: usize,
}

impl Ord for Rank {
    fn cmp(&self, other: &Rank) -> Ordering {
        let order = self.value.cmp(&other.value);
        (if self.is_descending { order.reverse() } else { order }).then(self.position.cmp(&other.position))
    }
}

impl PartialOrd for Rank {
    fn partial_cmp(&self, other: &Rank) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::testing::*;
    use crate::view::sort::SLACK;
    use crate::{EntryId, Options, RangeQuery, SortOrder, SortTarget, Store};

    #[test]
    fn any_memory_gives_the_result_of_a_stable_sort() {
        let mut rng = SmallRng::seed_from_u64(1);
        let mut store = Store::open(Arc::new(disk::MemDisk::new(1)), Path::new("/db"), Options::default()).unwrap();
        let mut pairs = std::collections::BTreeMap::new();
        for index in 1..4000 {
            let key = format!("{:04}", rng.random_range(0..3000)).into_bytes();
            let mut value = Vec::from_iter((0..rng.random_range(0..8)).map(|_| rng.random_range(0..2_u8)));
            // Together, these values exceed the memory that a range gets in any case.
            if rng.random_bool(0.02) {
                value.extend_from_slice(&[0; 100_000]);
            }
            let mut txn = store.begin(EntryId { term: 1, index });
            txn.put(&key, &value, 0);
            txn.commit();
            pairs.insert(key, value);
        }
        for sort_order in [SortOrder::Ascend, SortOrder::Descend] {
            let mut expected = Vec::from_iter(pairs.clone());
            expected.sort_by(|a, b| if sort_order == SortOrder::Ascend { a.1.cmp(&b.1) } else { b.1.cmp(&a.1) });
            for (limit, sort_memory_bytes) in
                [(0, 0), (1, 2000), (7, 2000), (500, 2000), (0, 30_000), (0, 1 << 30), (9, 1 << 30), (900, 1 << 30)]
            {
                let (key, range_end, sort_target) = ("\0".into(), "\0".into(), SortTarget::Value);
                let query = RangeQuery {
                    key,
                    range_end,
                    limit,
                    sort_order,
                    sort_target,
                    sort_memory_bytes,
                    ..RangeQuery::default()
                };
                let mut range = store.image().range(&query).unwrap();
                let found = std::iter::from_fn(|| range.next_kv().unwrap()).map(|kv| (kv.key.into(), kv.value.into()));
                let len = if limit == 0 { expected.len() } else { limit as usize };
                assert!(Vec::from_iter(found) == expected[..len], "{query:?}");

                // By itself, the sorter gets no more than the reserved memory. So it has many runs, and merges them in several passes.
                let mut sorter =
                    ValueSorter::new(store.image(), sort_order == SortOrder::Descend, len, sort_memory_bytes);
                push_all(&mut sorter, |_| {});
                let keys = sorter.finish().unwrap().0.into_iter().map(KeyHistory::key);
                assert!(keys.eq(expected[..len].iter().map(|(key, _)| &key[..])), "{query:?}");
            }
        }
    }

    const VALUE_BYTES: usize = 50;
    /// The memory for eight keys.
    const MEMORY_BYTES: usize = 8 * (5 + VALUE_BYTES + SORTED_RECORD_OVERHEAD_BYTES);

    fn push_all<'a>(sorter: &mut ValueSorter<'a>, mut after_each: impl FnMut(&ValueSorter<'a>)) {
        for entry in sorter.image.index.from(b"") {
            sorter.push(entry, &entry.meta_at(i64::MAX).unwrap()).unwrap();
            after_each(sorter);
        }
    }

    #[test]
    fn records_are_returned_only_from_a_single_run_and_a_low_limit_copies_few() {
        for (keys, limit, held) in [(8, usize::MAX, 8..=8), (8, 5, 5..=8), (8, 1, 1..=2), (9, usize::MAX, 0..=0)] {
            let mut store = new_store();
            put_together(&mut store, 0..keys, VALUE_BYTES);
            let mut sorter = ValueSorter::new(store.image(), false, limit, MEMORY_BYTES);
            push_all(&mut sorter, |_| {});
            let (entries, records) = sorter.finish().unwrap();
            assert_eq!(entries.len(), keys.min(limit));
            assert!(held.contains(&records.len()), "{} records for {limit} of {keys}", records.len());
        }
    }

    #[test]
    fn a_sort_with_a_limit_holds_a_bounded_number_of_candidates() {
        let mut store = new_store();
        put_together(&mut store, 0..2 * SLACK, VALUE_BYTES);
        let mut sorter = ValueSorter::new(store.image(), false, 8, MEMORY_BYTES);
        push_all(&mut sorter, |sorter| assert!(sorter.runs.iter().map(Vec::len).sum::<usize>() <= 2 * 8 + SLACK));
        assert!(sorter.finish().unwrap().0.iter().map(|entry| entry.key()).eq((0..8).map(key)));
    }

    #[test]
    fn a_merge_takes_as_many_runs_as_the_memory_allows() {
        let (disk, record_bytes) = (disk::MemDisk::new(1), 5 + 5000 + SORTED_RECORD_OVERHEAD_BYTES);
        let mut store = open(&disk, uncached());
        // The runs take turns in a merge, so each record costs a read of its leaf.
        (0..16).for_each(|number| put(&mut store, &key(number), &[number as u8 % 4; 5000]));
        commit(&mut store);
        let merged_bytes = |memory_bytes_max| {
            let mut sorter = ValueSorter::new(store.image(), false, usize::MAX, 4 * record_bytes);
            push_all(&mut sorter, |_| {});
            sorter.sort_run().unwrap();
            sorter.memory_bytes_max = memory_bytes_max;
            bytes_read_by(&disk, || sorter.merge_runs().unwrap())
        };
        let [ample, four, three, two, none] =
            [1 << 30, 4 * record_bytes, 4 * record_bytes - 1, 2 * record_bytes, 0].map(merged_bytes);
        assert!(ample == four && four < three && three < two && two == none, "{ample} {four} {three} {two} {none}");
    }
}
