//! An in-memory log, for tests and for applications that store the durable log elsewhere and keep its end here.

use std::collections::VecDeque;
use std::ops::Range;

use proto::raftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};

use super::Storage;
use crate::error::StorageError;
use crate::sizes::limit_size;

/// A snapshot, and entries from some index on. They are independent: entries before the snapshot's index may be kept
/// for slow followers until [`MemoryStorage::compact`].
#[derive(Clone, Debug, Default)]
pub struct MemoryStorage {
    hard_state: HardState,
    snapshot: Snapshot,
    /// Index and term of the entry before `entries[0]`.
    compacted_index: u64,
    compacted_term: u64,
    entries: VecDeque<Entry>,
    /// The total length of their data.
    data_bytes: usize,
}

/// The metadata of a snapshot; zeros if absent.
fn metadata(snapshot: &Snapshot) -> SnapshotMetadata {
    snapshot.metadata.clone().unwrap_or_default()
}

impl MemoryStorage {
    /// An empty log without members, starting at index 1.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty log with these members, starting at index 1.
    pub fn with_conf_state(conf_state: ConfState) -> Self {
        let metadata = SnapshotMetadata { conf_state: Some(conf_state), ..Default::default() };
        Self { snapshot: Snapshot { metadata: Some(metadata), ..Default::default() }, ..Default::default() }
    }

    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    /// The configuration returned by [`Storage::initial_state`].
    pub fn conf_state(&self) -> ConfState {
        metadata(&self.snapshot).conf_state.unwrap_or_default()
    }

    /// Replaces log and snapshot with a received snapshot. Fails with `SnapOutOfDate` if it is not newer than the
    /// current one.
    pub fn apply_snapshot(&mut self, snapshot: Snapshot) -> Result<(), StorageError> {
        let new = metadata(&snapshot);
        if new.index <= metadata(&self.snapshot).index {
            return Err(StorageError::SnapOutOfDate);
        }
        self.compacted_index = new.index;
        self.compacted_term = new.term;
        self.entries.clear();
        self.data_bytes = 0;
        self.snapshot = snapshot;
        Ok(())
    }

    /// Creates a snapshot at `index`, which must be in the log, without changing the log. If `conf_state` is `None`,
    /// the previous one is kept. Fails with `SnapOutOfDate` if it is not newer than the current snapshot.
    pub fn create_snapshot(
        &mut self,
        index: u64,
        conf_state: Option<ConfState>,
        data: bytes::Bytes,
    ) -> Result<Snapshot, StorageError> {
        let old = metadata(&self.snapshot);
        if index <= old.index {
            return Err(StorageError::SnapOutOfDate);
        }
        let term = self.term(index)?;
        let conf_state = conf_state.or(old.conf_state);
        self.snapshot = Snapshot { data, metadata: Some(SnapshotMetadata { conf_state, index, term }) };
        Ok(self.snapshot.clone())
    }

    /// Removes the entries up to and including `index`. Fails with `Compacted` if they were removed before, and with
    /// `Unavailable` after the end of the log.
    pub fn compact(&mut self, index: u64) -> Result<(), StorageError> {
        if index <= self.compacted_index {
            return Err(StorageError::Compacted);
        }
        let term = self.term(index)?;
        self.remove(0..(index - self.compacted_index) as usize);
        self.compacted_index = index;
        self.compacted_term = term;
        Ok(())
    }

    /// Appends entries, and replaces existing ones from their first index on. Skips compacted ones. Fails with
    /// `Unavailable` if there is a gap.
    pub fn append(&mut self, entries: &[Entry]) -> Result<(), StorageError> {
        let live = entries.iter().position(|entry| entry.index > self.compacted_index);
        let Some(entries) = live.map(|position| &entries[position..]) else {
            return Ok(());
        };
        let keep = entries[0].index - self.compacted_index - 1;
        if keep > self.entries.len() as u64 {
            return Err(StorageError::Unavailable);
        }
        self.remove(keep as usize..self.entries.len());
        self.entries.extend(entries.iter().cloned());
        self.data_bytes += entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        Ok(())
    }

    fn remove(&mut self, positions: Range<usize>) {
        self.data_bytes -= self.entries.drain(positions).map(|entry| entry.data.len()).sum::<usize>();
    }

    /// The total length of the data of all entries.
    pub fn data_bytes(&self) -> usize {
        self.data_bytes
    }

    /// The index up to which to compact so that at most `bytes_max` bytes of data stay, but not beyond `index_max`.
    pub fn index_leaving(&self, bytes_max: usize, index_max: u64) -> u64 {
        let (mut index, mut bytes) = (self.compacted_index, self.data_bytes);
        for entry in &self.entries {
            if bytes <= bytes_max || entry.index > index_max {
                break;
            }
            (index, bytes) = (entry.index, bytes - entry.data.len());
        }
        index
    }
}

impl Storage for MemoryStorage {
    fn initial_state(&self) -> Result<(HardState, ConfState), StorageError> {
        Ok((self.hard_state, self.conf_state()))
    }

    fn entries(&self, range: Range<u64>, max_size: u64) -> Result<Vec<Entry>, StorageError> {
        if range.start <= self.compacted_index {
            return Err(StorageError::Compacted);
        }
        if range.end > self.last_index() + 1 {
            return Err(StorageError::Unavailable);
        }
        let position = |index| (index - self.compacted_index - 1) as usize;
        let found = self.entries.range(position(range.start)..position(range.end).max(position(range.start)));
        Ok(limit_size(found, max_size))
    }

    fn term(&self, index: u64) -> Result<u64, StorageError> {
        if index == self.compacted_index {
            return Ok(self.compacted_term);
        }
        let Some(position) = index.checked_sub(self.compacted_index + 1) else {
            return Err(StorageError::Compacted);
        };
        let entry = usize::try_from(position).ok().and_then(|position| self.entries.get(position));
        entry.map(|entry| entry.term).ok_or(StorageError::Unavailable)
    }

    fn last_index(&self) -> u64 {
        self.compacted_index + self.entries.len() as u64
    }

    fn first_index(&self) -> u64 {
        self.compacted_index + 1
    }

    fn snapshot(&self) -> Result<Snapshot, StorageError> {
        Ok(self.snapshot.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(term: u64, range: Range<u64>) -> Vec<Entry> {
        range.map(|index| Entry { term, index, ..Default::default() }).collect()
    }

    fn snapshot(term: u64, index: u64) -> Snapshot {
        let metadata = SnapshotMetadata { index, term, ..Default::default() };
        Snapshot { metadata: Some(metadata), ..Default::default() }
    }

    /// A snapshot at 3, and entries 4 to 6 of term 1.
    fn sample() -> MemoryStorage {
        let mut storage = MemoryStorage::new();
        storage.apply_snapshot(snapshot(1, 3)).unwrap();
        storage.append(&entries(1, 4..7)).unwrap();
        storage
    }

    #[test]
    fn bytes_follow_appends_overwrites_and_compactions() {
        let sized = |term, range, len| -> Vec<Entry> {
            entries(term, range).into_iter().map(|entry| Entry { data: vec![0; len].into(), ..entry }).collect()
        };
        let mut storage = MemoryStorage::new();
        storage.append(&sized(1, 1..7, 10)).unwrap();
        storage.append(&sized(2, 5..6, 3)).unwrap();
        storage.compact(1).unwrap();
        assert_eq!(storage.data_bytes(), 33);
        let indexes = [(33, 9), (13, 9), (12, 9), (0, 2), (0, 0)].map(|(bytes, max)| storage.index_leaving(bytes, max));
        assert_eq!(indexes, [1, 3, 4, 2, 1]);
        storage.apply_snapshot(snapshot(2, 9)).unwrap();
        assert_eq!(storage.data_bytes(), 0);
    }

    #[test]
    fn an_empty_log_begins_at_1() {
        let storage = MemoryStorage::new();
        assert_eq!((storage.first_index(), storage.last_index(), storage.term(0)), (1, 0, Ok(0)));
        assert_eq!(storage.entries(1..1, 0), Ok(vec![]));
    }

    #[test]
    fn distinguishes_compacted_from_unavailable_entries() {
        let storage = sample();
        assert_eq!(storage.term(2), Err(StorageError::Compacted));
        assert_eq!((storage.term(3), storage.term(6)), (Ok(1), Ok(1)));
        assert_eq!(storage.term(7), Err(StorageError::Unavailable));
        assert_eq!(storage.entries(3..5, 0), Err(StorageError::Compacted));
        assert_eq!(storage.entries(4..8, 0), Err(StorageError::Unavailable));
        assert_eq!(storage.entries(4..7, 0).unwrap().len(), 1);
        assert_eq!(storage.entries(4..7, u64::MAX).unwrap().len(), 3);
    }

    #[test]
    fn any_range_within_the_log_can_be_read_after_a_compaction() {
        let mut storage = sample();
        storage.append(&entries(1, 7..12)).unwrap();
        storage.compact(8).unwrap();
        for range in (9..=12).flat_map(|start| (start..=12).map(move |end| start..end)) {
            assert_eq!(storage.entries(range.clone(), u64::MAX), Ok(entries(1, range)));
        }
    }

    #[test]
    fn new_entries_replace_old_ones() {
        let mut storage = sample();
        storage.append(&entries(2, 5..6)).unwrap();
        assert_eq!((storage.last_index(), storage.term(5)), (5, Ok(2)));
        // compacted entries are skipped
        storage.append(&entries(3, 2..5)).unwrap();
        assert_eq!((storage.first_index(), storage.last_index(), storage.term(4)), (4, 4, Ok(3)));
        storage.append(&entries(3, 1..4)).unwrap();
        assert_eq!(storage.last_index(), 4);
        assert_eq!(storage.append(&entries(3, 6..7)), Err(StorageError::Unavailable));
    }

    #[test]
    fn compaction_and_snapshots_are_independent() {
        let mut storage = sample();
        let made = storage.create_snapshot(5, None, "state".into()).unwrap();
        assert_eq!((metadata(&made).index, metadata(&made).term), (5, 1));
        assert_eq!((storage.first_index(), storage.snapshot()), (4, Ok(made)));
        assert_eq!(storage.create_snapshot(5, None, "".into()), Err(StorageError::SnapOutOfDate));
        assert_eq!(storage.create_snapshot(7, None, "".into()), Err(StorageError::Unavailable));

        storage.compact(4).unwrap();
        assert_eq!((storage.first_index(), storage.last_index(), storage.term(4)), (5, 6, Ok(1)));
        assert_eq!(storage.compact(4), Err(StorageError::Compacted));
        assert_eq!(storage.compact(7), Err(StorageError::Unavailable));

        assert_eq!(storage.apply_snapshot(snapshot(2, 5)), Err(StorageError::SnapOutOfDate));
        storage.apply_snapshot(snapshot(2, 9)).unwrap();
        assert_eq!((storage.first_index(), storage.last_index(), storage.term(9)), (10, 9, Ok(2)));
    }
}
