//! The keys of batches that a hub had no room for. Watchers of other keys have missed nothing, so they need no history,
//! which may be compacted by then.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::router::Quiet;
use super::watcher_index::WatchTarget;
use crate::event::EventBatch;

/// With more, the keys are shortened, and stand for all that begin with them.
const KEYS_MAX: usize = if cfg!(test) { 4 } else { 1 << 14 };
const KEY_BYTES_MAX: usize = 256;

/// Consecutive deliveries to one hub.
#[derive(Debug)]
pub struct Missed {
    /// The revisions before the first batch that did not concern the hub.
    pub(super) quiet: Quiet,
    pub(super) first: i64,
    pub(super) last: i64,
    /// Those of `prefix_len` bytes are prefixes.
    keys: BTreeSet<Box<[u8]>>,
    prefix_len: usize,
}

impl Missed {
    pub fn new(quiet: Quiet, batch: &EventBatch) -> Missed {
        let (first, last) = (batch.first_revision(), batch.last_revision());
        let mut missed = Missed { quiet, first, last, keys: BTreeSet::new(), prefix_len: KEY_BYTES_MAX };
        missed.add_keys(batch);
        missed
    }

    pub fn add(&mut self, Quiet(after, until): Quiet, batch: &EventBatch) {
        // The revisions of a snapshot come in no batch, and may concern anybody.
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
            while self.keys.len() > KEYS_MAX {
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
