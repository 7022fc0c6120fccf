//! Previous values that watchers want, and that only the device has.
//!
//! The thread of a hub also serves calls, so it must not wait for the device once for each event. It lets another thread load
//! such values before it publishes their batch. That only saves time: [`Hub::publish`] reads whatever is still missing.
//!
//! All watchers of the hub wait meanwhile, which would take too long for a large revision, such as the end of a lease with many keys.
//! If its values are cold, its events stay in the store, and are read while they are sent ([`super::StoredEvents`]).

use super::hub::Hub;
use super::publish::Hit;
use crate::backend::file_view::{FileView, LEAF_BYTES_MIN};
use crate::event::{Event, EventBatch};
use crate::revision::RecordKey;
use crate::view::View;

/// Only so much is loaded ahead, because the cache has to keep it.
const BYTES_MAX: usize = 8 << 20;
const LARGE_REVISION_EVENTS_MIN: usize = if cfg!(test) { 4 } else { 128 };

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

    pub(super) fn prefetch(&self) {
        for (file, records) in &self.records {
            file.prefetch(records.iter().copied());
        }
    }

    /// Takes all values from the first cold one on. Asking for a cold value starts its read, which takes this thread's time too.
    pub(super) fn add<'a>(&mut self, events: impl Iterator<Item = &'a Event>, view: &View) {
        let mut cold = Vec::new();
        for (key, value_len) in previous_records(events, view) {
            if self.bytes >= BYTES_MAX {
                break;
            }
            self.bytes += value_len.max(LEAF_BYTES_MIN);
            if !self.is_empty() || !cold.is_empty() || view.layers.file.would_wait_for(key) {
                cold.push((key, value_len));
            }
        }
        if !cold.is_empty() {
            self.records.push((view.layers.file.clone(), cold));
        }
    }
}

/// The previous values of these events that are in the file, with their lengths.
pub(super) fn previous_records<'a>(
    events: impl Iterator<Item = &'a Event>,
    view: &View,
) -> impl Iterator<Item = (RecordKey, usize)> {
    let first_unwritten = view.layers.first_unwritten();
    let previous = |event: &Event| view.index.meta_at(&event.kv.key, event.revision.main - 1);
    let written = events
        .filter(|event| !event.is_create())
        .filter_map(previous)
        .filter(move |meta| first_unwritten.is_none_or(|first| meta.revision < first));
    written.map(|meta| (RecordKey { revision: meta.revision, tombstone: false }, meta.value_len()))
}

/// Whether many of these events, which are in revision order, have this main revision.
pub(super) fn is_large_revision(events: &[Event], main: i64) -> bool {
    let first = || events.partition_point(|event| event.revision.main < main);
    events.len() >= LARGE_REVISION_EVENTS_MIN
        && events.get(first() + LARGE_REVISION_EVENTS_MIN - 1).is_some_and(|event| event.revision.main == main)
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
        let of_small_revisions = batch.events.iter().filter(|it| !is_large_revision(&batch.events, it.revision.main));
        cold.add(of_small_revisions.filter(is_wanted), &batch.view);
    }

    /// A slice of history is read on the hub's thread. So its previous values can only be fetched together.
    pub(super) fn prefetch_previous_values(&self, hits: &[Hit], events: &[Event], view: &View) {
        let wanted = hits.iter().filter(|(watcher, number)| self.wants_previous(*watcher, &events[*number as usize]));
        let mut is_new = vec![true; events.len()];
        let numbers = wanted.map(|(_, number)| *number as usize).filter(|number| std::mem::take(&mut is_new[*number]));
        let mut cold = ColdValues::default();
        cold.add(numbers.map(|number| &events[number]).filter(|it| !is_large_revision(events, it.revision.main)), view);
        cold.prefetch();
    }

    fn wants_previous(&self, watcher: u32, event: &Event) -> bool {
        self.watchers.get(watcher).is_some_and(|watcher| watcher.prev_kv && watcher.wants(event))
    }
}
