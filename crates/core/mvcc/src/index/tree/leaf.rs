//! A leaf: histories in key order.

use std::sync::Arc;

use super::strings::{Strings, partition_point};
use crate::index::key_history::{CompactOutcome, KeyHistory, Overflow};

#[derive(Clone, Debug, Default)]
pub struct Leaf {
    inline: Strings,
    /// Bit `i` is set if history `i` has an overflow.
    has_overflow: u64,
    /// In key order. Shared between copies of the leaf, since few puts change them.
    overflows: Option<Arc<Vec<Overflow>>>,
}

impl Leaf {
    pub fn len(&self) -> usize {
        self.inline.len()
    }

    #[inline]
    pub fn get(&self, i: usize) -> KeyHistory<'_> {
        let overflows = self.overflows.as_ref().filter(|_| self.has_overflow >> i & 1 == 1);
        KeyHistory { inline: self.inline.get(i), overflow: overflows.map(|all| &all[self.overflows_before(i)]) }
    }

    fn overflows_before(&self, i: usize) -> usize {
        (self.has_overflow & bits_below(i)).count_ones() as usize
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
        self.inline.insert(i, history.inline);
        self.has_overflow = self.has_overflow & bits_below(i) | (self.has_overflow & !bits_below(i)) << 1;
        self.set_overflow(i, history.overflow);
    }

    pub fn remove(&mut self, i: usize) {
        self.set_overflow(i, None);
        self.has_overflow = self.has_overflow & bits_below(i) | (self.has_overflow & !bits_below(i)) >> 1;
        self.inline.remove(i);
    }

    pub fn replace(&mut self, i: usize, history: KeyHistory<'_>) {
        self.inline.replace(i, history.inline);
        self.set_overflow(i, history.overflow);
    }

    fn set_overflow(&mut self, i: usize, new: Option<&Overflow>) {
        let had_overflow = match (self.get(i).overflow, new) {
            (None, None) => return,
            (Some(old), Some(new)) if old.is_same(new) => return,
            (old, _) => old.is_some(),
        };
        let position = self.overflows_before(i);
        let overflows = Arc::make_mut(self.overflows.get_or_insert_default());
        overflows.splice(position..position + usize::from(had_overflow), new.cloned());
        self.has_overflow = self.has_overflow & !(1 << i) | u64::from(new.is_some()) << i;
        if self.has_overflow == 0 {
            self.overflows = None;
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

    /// The number of changes in all histories.
    pub fn changes_len(&self) -> usize {
        (0..self.len()).map(|i| self.get(i).len()).sum()
    }

    pub fn append(&mut self, other: &Leaf) {
        (0..other.len()).for_each(|i| self.insert(self.len(), other.get(i)));
    }

    pub fn split_off(&mut self, at: usize) -> Leaf {
        let overflows = Vec::from_iter((at..self.len()).filter_map(|i| self.get(i).overflow.cloned()));
        let has_overflow = self.has_overflow >> at;
        (at..self.len()).rev().for_each(|i| self.set_overflow(i, None));
        Leaf {
            inline: self.inline.split_off(at),
            has_overflow,
            overflows: (has_overflow != 0).then(|| overflows.into()),
        }
    }
}

fn bits_below(i: usize) -> u64 {
    (1 << i) - 1
}
