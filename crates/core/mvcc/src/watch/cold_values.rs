//! Previous values that watchers want, and that only the device has.
//!
//! The thread of a hub also serves calls, so it must not wait for the device once for each event. It lets another thread load
//! such values before it publishes their batch. That only saves time: [`Hub::publish`] reads whatever is still missing.

use super::hub::Hub;
use super::publish::Hit;
use crate::backend::file_view::FileView;
use crate::event::{Event, EventBatch};
use crate::revision::RecordKey;
use crate::view::View;

/// Only so much is loaded ahead, because the cache has to keep it.
const BYTES_MAX: usize = 8 << 20;
/// What a small value takes there.
const LEAF_BYTES_MIN: usize = 4096;

/// See the module documentation.
#[derive(Default)]
pub struct ColdValues {
    /// Those of each commit of the file, with their lengths.
    records: Vec<(FileView, Vec<(RecordKey, usize)>)>,
    /// Of all values that were looked at, since those in memory are cached too.
    bytes: usize,
}

impl ColdValues {
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Blocks until they are in memory.
    pub fn load(self) {
        self.prefetch();
        for (file, records) in &self.records {
            let mut lookup = bolt::SequentialLookup::default();
            for (key, _) in records {
                // The read for the watcher fails in the same way, and reports it.
                let _cached = file.get_sequential(key.to_bytes().as_slice(), &mut lookup);
            }
        }
    }

    fn prefetch(&self) {
        self.records.iter().for_each(|(file, records)| file.prefetch(records.iter().copied()));
    }

    fn add<'a>(&mut self, events: impl Iterator<Item = &'a Event>, view: &View) {
        let first_unwritten = view.layers.first_unwritten();
        let mut cold = Vec::new();
        for event in events.filter(|event| !event.is_create()) {
            if self.bytes >= BYTES_MAX {
                break;
            }
            let previous = view.index.meta_at(&event.kv.key, event.revision.main - 1);
            let Some(meta) = previous.filter(|meta| first_unwritten.is_none_or(|first| meta.revision < first)) else {
                continue;
            };
            self.bytes += meta.value_len().max(LEAF_BYTES_MIN);
            let key = RecordKey { revision: meta.revision, tombstone: false };
            if view.layers.file.would_wait_for(key) {
                cold.push((key, meta.value_len()));
            }
        }
        if !cold.is_empty() {
            self.records.push((view.layers.file.clone(), cold));
        }
    }
}

impl Hub {
    /// Adds the values that [`Hub::publish`] would wait for.
    pub fn find_cold_values(&self, batch: &EventBatch, cold: &mut ColdValues) {
        if !self.watchers.has_synced_with_prev_kv() {
            return;
        }
        let mut found = Vec::new();
        let is_wanted = |event: &&Event| {
            self.watchers.synced.find_all(&event.kv.key, &mut found);
            found.drain(..).any(|number| self.wants_previous(number, event))
        };
        cold.add(batch.events.iter().filter(is_wanted), &batch.view);
    }

    /// A slice of history is read on the hub's thread. So its previous values can only be fetched together.
    pub(super) fn prefetch_previous_values(&self, hits: &[Hit], events: &[Event], view: &View) {
        let wanted = hits.iter().filter(|(watcher, number)| self.wants_previous(*watcher, &events[*number as usize]));
        let mut is_new = vec![true; events.len()];
        let numbers = wanted.map(|(_, number)| *number as usize).filter(|number| std::mem::take(&mut is_new[*number]));
        let mut cold = ColdValues::default();
        cold.add(numbers.map(|number| &events[number]), view);
        cold.prefetch();
    }

    fn wants_previous(&self, watcher: u32, event: &Event) -> bool {
        self.watchers.get(watcher).is_some_and(|watcher| watcher.prev_kv && watcher.wants(event))
    }
}
