//! Free pages, and pages that become free when no reader needs them any more.
//!
//! Free pages are stored as a bitmap. Allocation takes the lowest sufficient run, so that the file fills from its
//! start and can be truncated.

use std::collections::BTreeMap;
use std::ops::Range;

/// The free pages between two commits.
#[derive(Clone, Debug, Default)]
pub(crate) struct FreeList {
    /// Bit `id % 64` of word `id / 64` is set if the page is free.
    words: Vec<u64>,
    free: u64,
    /// By length of a run: no run of at least this length begins before this page. Valid until pages are freed.
    hints: BTreeMap<u64, u64>,
    /// Pages replaced by the commit with this id. Earlier states still need them.
    pending: BTreeMap<u64, Vec<u64>>,
    pending_pages: u64,
}

impl FreeList {
    pub(crate) fn is_free(&self, id: u64) -> bool {
        self.words.get((id / 64) as usize).is_some_and(|word| word >> (id % 64) & 1 == 1)
    }

    pub(crate) fn free_pages(&self) -> u64 {
        self.free
    }

    pub(crate) fn pending_pages(&self) -> u64 {
        self.pending_pages
    }

    /// The ascending ids of all free and pending pages, as in a stored free list.
    pub(crate) fn all_ids(&self) -> Vec<u64> {
        let mut ids: Vec<u64> = self.free_ids().collect();
        ids.extend(self.pending.values().flatten());
        ids.sort_unstable();
        ids
    }

    /// The ascending ids of the pending pages.
    pub(crate) fn pending_ids(&self) -> Vec<u64> {
        let mut ids: Vec<u64> = self.pending.values().flatten().copied().collect();
        ids.sort_unstable();
        ids
    }

    pub(crate) fn free_ids(&self) -> impl Iterator<Item = u64> + '_ {
        let bits = |(index, word): (usize, &u64)| {
            let word = *word;
            (0..64).filter(move |bit| word >> bit & 1 == 1).map(move |bit| index as u64 * 64 + bit)
        };
        self.words.iter().enumerate().filter(|(_, word)| **word != 0).flat_map(bits)
    }

    /// Marks `count` pages from `id` on as free.
    pub(crate) fn add(&mut self, id: u64, count: u64) {
        let words_needed = ((id + count).div_ceil(64)) as usize;
        if self.words.len() < words_needed {
            self.words.resize(words_needed, 0);
        }
        for page in id..id + count {
            let word = &mut self.words[(page / 64) as usize];
            self.free += u64::from(*word >> (page % 64) & 1 == 0);
            *word |= 1 << (page % 64);
        }
        self.hints.clear();
    }

    fn take(&mut self, id: u64, count: u64) {
        for page in id..id + count {
            assert!(self.is_free(page), "page {page} would be allocated, but is not free");
            self.words[(page / 64) as usize] &= !(1 << (page % 64));
        }
        self.free -= count;
    }

    /// Removes the free pages among `ids`, and returns them.
    pub(crate) fn take_all(&mut self, ids: Range<u64>) -> Vec<u64> {
        let taken: Vec<u64> = ids.filter(|id| self.is_free(*id)).collect();
        taken.iter().for_each(|id| self.take(*id, 1));
        taken
    }

    /// Allocates the lowest run of `count` pages.
    pub(crate) fn allocate(&mut self, count: u64) -> Option<u64> {
        if count == 0 || self.free < count {
            return None;
        }
        let from = self.hints.range(..=count).map(|(_, from)| *from).max().unwrap_or(0);
        match self.find_run(from, count) {
            Some(id) => {
                self.take(id, count);
                self.hints.insert(count, id);
                Some(id)
            }
            None => {
                self.hints.insert(count, self.words.len() as u64 * 64);
                None
            }
        }
    }

    fn find_run(&self, from: u64, count: u64) -> Option<u64> {
        let mut run = 0;
        let mut id = from;
        let end = self.words.len() as u64 * 64;
        while id < end {
            let word = self.words[(id / 64) as usize] >> (id % 64);
            if word == 0 {
                run = 0;
                id = (id / 64 + 1) * 64;
                continue;
            }
            let used = u64::from(word.trailing_zeros());
            if used > 0 {
                run = 0;
                id += used;
            }
            let ones = u64::from((!(word >> used)).trailing_zeros()).min(64 - id % 64);
            run += ones;
            id += ones;
            if run >= count {
                return Some(id - run);
            }
        }
        None
    }

    /// Adds the pages that commit `txid` has replaced.
    pub(crate) fn retire(&mut self, txid: u64, pages: Vec<u64>) {
        self.pending_pages += pages.len() as u64;
        self.pending.entry(txid).or_default().extend(pages);
    }

    /// Frees the pages replaced by commits up to `txid`. Requires that no reader is older than `txid` and that its
    /// meta page is durable. Returns their ids.
    pub(crate) fn release(&mut self, txid: u64) -> Vec<u64> {
        let later = self.pending.split_off(&(txid + 1));
        let pages: Vec<u64> = std::mem::replace(&mut self.pending, later).into_values().flatten().collect();
        self.pending_pages -= pages.len() as u64;
        for page in &pages {
            self.add(*page, 1);
        }
        pages
    }

    /// Removes the free pages at the end of the file. Returns the new high-water mark.
    pub(crate) fn trim(&mut self, high_water: u64) -> u64 {
        let mut mark = high_water;
        while mark > 2 && self.is_free(mark - 1) {
            self.take(mark - 1, 1);
            mark -= 1;
        }
        if mark < high_water {
            self.words.truncate(mark.div_ceil(64) as usize);
            self.hints.clear();
        }
        mark
    }
}

impl FromIterator<u64> for FreeList {
    fn from_iter<I: IntoIterator<Item = u64>>(ids: I) -> FreeList {
        let mut list = FreeList::default();
        for id in ids {
            list.add(id, 1);
        }
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(ids: &[u64]) -> FreeList {
        ids.iter().copied().collect()
    }

    #[test]
    fn takes_the_lowest_run_that_is_long_enough() {
        let mut free = list(&[3, 5, 6, 62, 63, 64, 65, 200]);
        assert_eq!(free.allocate(3), Some(62));
        assert_eq!(free.allocate(1), Some(3));
        assert_eq!(free.allocate(2), Some(5));
        assert_eq!(free.allocate(2), None);
        assert_eq!(free.allocate(1), Some(65));
        assert_eq!(free.allocate(1), Some(200));
        assert_eq!(free.allocate(1), None);
        assert_eq!(free.free_pages(), 0);
    }

    #[test]
    fn runs_longer_than_a_word() {
        let mut free = FreeList::default();
        free.add(60, 300);
        assert_eq!(free.allocate(257), Some(60));
        assert_eq!(free.allocate(44), None);
        assert_eq!(free.allocate(43), Some(317));
    }

    #[test]
    fn hints_are_reset_when_pages_are_freed() {
        let mut free = list(&[10, 11, 20]);
        assert_eq!(free.allocate(3), None);
        free.add(12, 1);
        assert_eq!(free.allocate(3), Some(10));
        free.retire(7, vec![4, 5]);
        free.retire(8, vec![30]);
        assert_eq!((free.free_pages(), free.pending_pages()), (1, 3));
        assert_eq!(free.all_ids(), [4, 5, 20, 30]);
        free.release(7);
        assert_eq!((free.free_pages(), free.pending_pages()), (3, 1));
        assert_eq!(free.allocate(2), Some(4));
    }

    #[test]
    fn free_pages_at_the_end_are_trimmed() {
        let mut free = list(&[4, 97, 98, 99]);
        assert_eq!(free.trim(100), 97);
        assert_eq!(free.free_ids().collect::<Vec<_>>(), [4]);
        assert_eq!(free.trim(97), 97);
        assert_eq!(free.trim(5), 4);
        assert_eq!(free.free_pages(), 0);
    }

    #[test]
    fn agrees_with_a_plain_set() {
        let mut rng = testkit::Rng(1);
        let mut free = FreeList::default();
        let mut model = std::collections::BTreeSet::new();
        let (mut long_runs, mut refusals) = (0, 0);
        for _ in 0..3000 {
            if rng.below(2) == 0 {
                let id = 2 + rng.below(400);
                if model.insert(id) {
                    free.add(id, 1);
                }
            } else {
                let count = 1 + rng.below(4);
                let expected = model.iter().copied().find(|id| (*id..id + count).all(|page| model.contains(&page)));
                assert_eq!(free.allocate(count), expected);
                long_runs += u32::from(count > 1 && expected.is_some());
                refusals += u32::from(expected.is_none());
                for id in expected.iter().flat_map(|id| *id..id + count) {
                    model.remove(&id);
                }
            }
            assert_eq!(free.free_pages(), model.len() as u64);
        }
        assert!(long_runs > 0, "only single pages were allocated");
        assert!(refusals > 0, "there was always a run");
    }

    #[test]
    fn long_runs_pending_pages_and_trimming_agree_with_plain_sets() {
        use std::collections::BTreeSet;
        let mut rng = testkit::Rng(1);
        let (mut free, mut model, mut pending) = (FreeList::default(), BTreeSet::new(), BTreeSet::new());
        for txid in 10..700 {
            let count_max = rng.pick(&[3, 20, 150]);
            let (id, count) = (2 + rng.below(300), rng.below(count_max));
            match rng.below(8) {
                0 | 1 => {
                    free.add(id, count);
                    model.extend(id..id + count);
                }
                2 => {
                    let expected: Vec<u64> = model.extract_if(id..id + count, |_| true).collect();
                    assert_eq!(free.take_all(id..id + count), expected);
                }
                3 => {
                    let ids = [id + 7, id];
                    free.retire(txid, ids.to_vec());
                    pending.extend(ids.map(|id| (txid, id)));
                }
                4 => {
                    let last = txid - rng.below(10);
                    let mut expected: Vec<u64> =
                        pending.extract_if(..(last + 1, 0), |_| true).map(|(_, id)| id).collect();
                    let mut released = free.release(last);
                    expected.sort_unstable();
                    released.sort_unstable();
                    assert_eq!(released, expected);
                    model.extend(released);
                }
                5 => {
                    let high_water = model.last().map_or(2, |last| last + 1 + rng.below(2));
                    let mark = (2..high_water).rev().find(|id| !model.remove(id)).map_or(2, |used| used + 1);
                    assert_eq!(free.trim(high_water), mark);
                }
                _ => {
                    let fits = |id: &u64| {
                        count > 0
                            && model.contains(&(id + count - 1))
                            && (*id..id + count).all(|id| model.contains(&id))
                    };
                    let expected = model.iter().copied().find(fits);
                    assert_eq!(free.allocate(count), expected, "{count} pages of {model:?}");
                    model.retain(|id| expected.is_none_or(|first| !(first..first + count).contains(id)));
                }
            }
            let mut pending_ids: Vec<u64> = pending.iter().map(|(_, id)| *id).collect();
            pending_ids.sort_unstable();
            assert!(free.free_ids().eq(model.iter().copied()));
            assert_eq!((free.free_pages(), free.pending_pages()), (model.len() as u64, pending.len() as u64));
            assert_eq!(free.pending_ids(), pending_ids);
        }
    }

    #[test]
    fn a_run_may_begin_and_end_anywhere_in_a_word() {
        for first in [2, 63, 64, 65, 127, 128, 200] {
            for count in [2, 63, 64, 65, 130] {
                // A run that is one page too short comes first, at some distance.
                for gap in [1, 64, 130] {
                    let second = first + count - 1 + gap;
                    let mut free: FreeList = (first..first + count - 1).chain(second..second + count).collect();
                    assert_eq!([free.allocate(count + 1), free.allocate(count)], [None, Some(second)]);
                }
            }
        }
    }

    #[test]
    fn trimming_keeps_the_meta_pages_and_returns_memory() {
        let mut free: FreeList = (0..200).collect();
        assert_eq!((free.trim(200), free.words.len()), (2, 1));
    }

    #[test]
    fn a_failed_search_is_not_repeated() {
        let mut free = list(&[10, 20, 300]);
        assert_eq!(free.allocate(2), None);
        assert_eq!(free.trim(400), 400);
        assert!(free.hints[&2] > 300);
    }
}
