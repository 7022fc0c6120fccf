//! Remembers the keys of batches that a hub had no room for. Watchers of other keys have missed nothing, so they don't
//! have to read history, which may already be compacted.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::router::QuietRange;
use super::watcher_index::WatchTarget;
use crate::event::EventBatch;

const KEYS_MAX: usize = 1 << 14;
const KEY_BYTES_MAX: usize = 256;

/// Consecutive deliveries to one hub.
#[derive(Debug)]
pub struct Missed {
    /// The revisions before the first batch that did not concern the hub.
    pub(super) quiet: QuietRange,
    pub(super) first: i64,
    pub(super) last: i64,
    /// Keys that are `prefix_len` bytes long are prefixes.
    keys: BTreeSet<Box<[u8]>>,
    prefix_len: usize,
    /// If there are more keys than this, they are shortened and treated as prefixes. Not zero.
    keys_max: usize,
}

impl Missed {
    pub fn new(quiet: QuietRange, batch: &EventBatch) -> Missed {
        Missed::with_keys_max(KEYS_MAX, quiet, batch)
    }

    pub(super) fn with_keys_max(keys_max: usize, quiet: QuietRange, batch: &EventBatch) -> Missed {
        let (first, last) = (batch.first_revision(), batch.last_revision());
        let mut missed = Missed { quiet, first, last, keys: BTreeSet::new(), prefix_len: KEY_BYTES_MAX, keys_max };
        missed.add_keys(batch);
        missed
    }

    pub fn add(&mut self, QuietRange(after, until): QuietRange, batch: &EventBatch) {
        // The revisions of a snapshot arrive in no batch, and may concern any watcher.
        if after > self.last || until + 1 != batch.first_revision() {
            self.shorten_to(0);
        }
        self.last = batch.last_revision();
        self.add_keys(batch);
    }

    fn add_keys(&mut self, batch: &EventBatch) {
        for event in &batch.events {
            let key = prefix(&event.kv.key, self.prefix_len);
            if !self.keys.contains(key) {
                self.keys.insert(key.into());
            }
            while self.keys.len() > self.keys_max {
                let longest = self.keys.iter().map(|key| key.len()).max().unwrap_or(0);
                self.shorten_to(longest - longest.div_ceil(16));
            }
        }
    }

    fn shorten_to(&mut self, len: usize) {
        self.prefix_len = len;
        self.keys = self.keys.iter().map(|key| prefix(key, len).into()).collect();
    }

    pub(super) fn may_concern(&self, target: &WatchTarget) -> bool {
        let (WatchTarget::Key(start) | WatchTarget::Range(start, _)) = target;
        let start = prefix(start, self.prefix_len);
        let next = self.keys.range::<[u8], _>((Bound::Included(start), Bound::Unbounded)).next();
        next.is_some_and(|key| **key == *start || target.contains(key))
    }
}

fn prefix(key: &[u8], len_max: usize) -> &[u8] {
    &key[..key.len().min(len_max)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, new_store, put};

    /// One batch for each key, from revision 2 on.
    fn batches(keys: &[&str]) -> Vec<std::sync::Arc<EventBatch>> {
        let mut store = new_store();
        let write = |key: &&str| {
            put(&mut store, key.as_bytes(), b"");
            store.publish().unwrap()
        };
        keys.iter().map(write).collect()
    }

    fn missed(keys: &[&str]) -> Missed {
        let batches = batches(keys);
        let mut missed = Missed::new(QuietRange(1, 1), &batches[0]);
        (2..).zip(&batches[1..]).for_each(|(before, batch)| missed.add(QuietRange(before, before), batch));
        missed
    }

    fn may_concern(missed: &Missed, key: &str, range_end: &str) -> bool {
        missed.may_concern(&WatchTarget::new(key.as_bytes(), range_end.as_bytes()).unwrap())
    }

    #[test]
    fn a_few_keys_are_exact() {
        let missed = missed(&["key/1", "key/2", "key/3", "key/3"]);
        assert_eq!((missed.first, missed.last), (2, 5));
        for (key, range_end, expected) in [
            ("key/1", "", true),
            ("key/", "key0", true),
            ("key/9", "", false),
            ("key/11", "key/2", false),
            ("a", "key/", false),
            ("key0", "\0", false),
        ] {
            assert_eq!(may_concern(&missed, key, range_end), expected, "{key}..{range_end}");
        }
    }

    #[test]
    fn too_many_keys_become_prefixes_that_cover_them_and_little_else() {
        let (mut store, keys) = (new_store(), Vec::from_iter((0..=KEYS_MAX).map(|number| format!("key/{number:06}"))));
        apply(&mut store, |txn| Vec::from_iter(keys.iter().map(|key| txn.put(key.as_bytes(), b"", 0))));
        let missed = Missed::new(QuietRange(1, 1), &store.publish().unwrap());
        assert!(missed.keys.len() <= KEYS_MAX);
        assert!(keys.iter().all(|key| may_concern(&missed, key, "") && may_concern(&missed, key, &format!("{key}0"))));
        for (key, range_end) in [("key.", ""), ("a", "key/"), ("key0", "\0")] {
            assert!(!may_concern(&missed, key, range_end), "{key}..{range_end}");
        }
    }

    #[test]
    fn revisions_that_are_neither_quiet_nor_in_a_batch_may_concern_anybody() {
        let batches = batches(&["a", "b", "c", "d"]);
        for (quiet, is_concerned) in
            [(QuietRange(2, 4), false), (QuietRange(1, 4), false), (QuietRange(3, 4), true), (QuietRange(2, 3), true)]
        {
            let mut missed = Missed::new(QuietRange(1, 1), &batches[0]);
            missed.add(quiet, &batches[3]);
            assert_eq!(may_concern(&missed, "other", ""), is_concerned, "{quiet:?}");
        }
    }
}
