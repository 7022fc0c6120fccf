//! Counts the bytes of the entries that wait for the applier, so that the node can limit them.

use std::collections::VecDeque;

/// A batch of entries that was written to the log.
#[derive(Debug)]
struct PendingBatch {
    first: u64,
    last: u64,
    bytes: usize,
}

/// Sizes of the entries that were written to the log and are not applied yet.
#[derive(Debug, Default)]
pub(super) struct UnappliedEntries {
    batches: VecDeque<PendingBatch>,
    bytes: usize,
    /// The number of completely committed batches at the front, and their bytes. They only wait for the applier.
    committed: usize,
    committed_bytes: usize,
}

impl UnappliedEntries {
    /// Adds entries from `first` on. They replace any later ones in the log.
    pub fn add(&mut self, first: u64, last: u64, bytes: usize) {
        while self.batches.len() > self.committed
            && let Some(replaced) = self.batches.pop_back_if(|batch| batch.first >= first)
        {
            self.bytes -= replaced.bytes;
        }
        if let Some(batch) = self.batches.back_mut() {
            batch.last = batch.last.min(first - 1);
        }
        self.batches.push_back(PendingBatch { first, last, bytes });
        self.bytes += bytes;
    }

    /// Called when a snapshot has replaced the log. Uncommitted entries are gone.
    pub fn replaced(&mut self, commit: u64) {
        self.committed(commit);
        self.batches.truncate(self.committed);
        self.bytes = self.committed_bytes;
    }

    pub fn committed(&mut self, index: u64) {
        while let Some(batch) = self.batches.get(self.committed).filter(|batch| batch.last <= index) {
            self.committed_bytes += batch.bytes;
            self.committed += 1;
        }
    }

    pub fn applied(&mut self, index: u64) {
        self.committed(index);
        while let Some(batch) = self.batches.pop_front_if(|batch| batch.last <= index) {
            self.bytes -= batch.bytes;
            self.committed -= 1;
            self.committed_bytes -= batch.bytes;
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes of the completely committed batches, as of the last call of [`Self::committed`].
    pub fn committed_bytes(&self) -> usize {
        self.committed_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unapplied_bytes_go_with_their_batch() {
        let mut unapplied = UnappliedEntries::default();
        unapplied.add(1, 10, 100);
        unapplied.add(11, 20, 50);
        unapplied.applied(19);
        assert_eq!(unapplied.bytes, 50);
        unapplied.applied(20);
        assert_eq!(unapplied.bytes, 0);
    }

    #[test]
    fn replaced_entries_count_no_more() {
        let mut unapplied = UnappliedEntries::default();
        unapplied.add(1, 10, 100);
        unapplied.add(11, 20, 50);
        unapplied.add(21, 30, 25);
        unapplied.committed(12);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (175, 100));
        // The second batch is only partly replaced.
        unapplied.add(15, 16, 1);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (151, 100));
        unapplied.committed(14);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (151, 150));
        unapplied.replaced(14);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (150, 150));
        unapplied.applied(40);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (0, 0));
    }
}
