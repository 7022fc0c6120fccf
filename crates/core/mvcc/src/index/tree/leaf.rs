//! A leaf: histories in key order.

use std::sync::Arc;

use super::strings::{Strings, partition_point};
use crate::index::key_history::{CompactOutcome, KeyHistory, UnpackedHistory};

#[derive(Clone, Debug, Default)]
pub struct Leaf {
    /// The n-th empty string stands for `unpacked[n]`. A packed history is never empty.
    packed: Strings,
    unpacked: Vec<Arc<UnpackedHistory>>,
}

impl Leaf {
    pub fn len(&self) -> usize {
        self.packed.len()
    }

    pub fn get(&self, i: usize) -> KeyHistory<'_> {
        match self.packed.get(i) {
            [] => KeyHistory::Unpacked(&self.unpacked[self.unpacked_before(i)]),
            bytes => KeyHistory::Packed(bytes),
        }
    }

    fn unpacked_before(&self, i: usize) -> usize {
        if self.unpacked.len() == self.len() { i } else { (0..i).filter(|i| self.packed.get(*i).is_empty()).count() }
    }

    /// The number of leading keys for which `is_before` holds.
    pub fn position(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        partition_point(self.len(), |i| is_before(self.get(i).key()))
    }

    /// Where the key is or belongs, and its history.
    pub fn find(&self, key: &[u8]) -> (usize, Option<KeyHistory<'_>>) {
        let i = self.position(|other| other < key);
        (i, (i < self.len()).then(|| self.get(i)).filter(|history| history.key() == key))
    }

    pub fn insert(&mut self, i: usize, history: KeyHistory<'_>) {
        match history {
            KeyHistory::Packed(bytes) => self.packed.insert(i, bytes),
            KeyHistory::Unpacked(long) => {
                self.unpacked.insert(self.unpacked_before(i), long.clone());
                self.packed.insert(i, &[]);
            }
        }
    }

    pub fn remove(&mut self, i: usize) {
        if self.packed.get(i).is_empty() {
            self.unpacked.remove(self.unpacked_before(i));
        }
        self.packed.remove(i);
    }

    pub fn replace(&mut self, i: usize, history: KeyHistory<'_>) {
        match history {
            KeyHistory::Packed(bytes) if !self.packed.get(i).is_empty() => self.packed.replace(i, bytes),
            _ => {
                self.remove(i);
                self.insert(i, history);
            }
        }
    }

    /// Leaves what a compaction at main revision `at` keeps. Begins at the end, so that removals move few bytes.
    pub fn compact(&mut self, at: i64) {
        for i in (0..self.len()).rev() {
            match self.get(i).compacted(at) {
                CompactOutcome::Unchanged => {}
                CompactOutcome::Shortened(rest) => self.replace(i, rest.borrowed()),
                CompactOutcome::Removed => self.remove(i),
            }
        }
    }

    pub fn memory_bytes(&self) -> usize {
        (0..self.len()).map(|i| self.get(i).memory_bytes()).sum()
    }

    pub fn append(&mut self, other: &Leaf) {
        self.packed.append(&other.packed);
        self.unpacked.extend_from_slice(&other.unpacked);
    }

    pub fn split_off(&mut self, at: usize) -> Leaf {
        let unpacked = self.unpacked.split_off(self.unpacked_before(at));
        Leaf { packed: self.packed.split_off(at), unpacked }
    }
}
