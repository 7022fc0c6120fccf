//! Preloads the previous values that watchers want and that are *cold*, which means not in any cache.
//!
//! The thread of a hub also serves calls, so it must not wait for the device once for each event. It lets another thread load
//! such values before it publishes their batch. That only saves time: [`Hub::publish`] reads whatever is still missing.
//!
//! All watchers of the hub wait meanwhile, which would take too long for a large revision, such as the end of a lease with many keys.
//! If its values are cold, its events stay in the store, and are read while they are sent ([`super::StoredEvents`]).

use super::hub::{Hub, HubConfig};
use super::publish::Hit;
use crate::backend::file_view::{FileView, LEAF_BYTES_MIN};
use crate::event::{Event, EventBatch};
use crate::revision::RecordKey;
use crate::view::View;

/// The most bytes that are preloaded. The cache has to keep all of them.
const BYTES_MAX: usize = 8 << 20;

/// See the module documentation.
#[derive(Default)]
pub struct ColdValues {
    /// The records to load and their lengths, grouped by commit of the file.
    records: Vec<(FileView, Vec<(RecordKey, usize)>)>,
    /// The size of all examined values, because the values in memory are cached too.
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
pub(super) fn is_large_revision(events: &[Event], main: i64, config: &HubConfig) -> bool {
    let events_min = config.large_revision_events_min;
    let first = || events.partition_point(|event| event.revision.main < main);
    events.len() >= events_min && events.get(first() + events_min - 1).is_some_and(|event| event.revision.main == main)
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
        let is_of_small_revision =
            |event: &&Event| !is_large_revision(&batch.events, event.revision.main, &self.config);
        cold.add(batch.events.iter().filter(is_of_small_revision).filter(is_wanted), &batch.view);
    }

    /// A slice of history is read on the hub's thread. So its previous values can only be fetched together.
    pub(super) fn prefetch_previous_values(&self, hits: &[Hit], events: &[Event], view: &View) {
        let wanted = hits.iter().filter(|(watcher, number)| self.wants_previous(*watcher, &events[*number as usize]));
        let mut is_new = vec![true; events.len()];
        let numbers = wanted.map(|(_, number)| *number as usize).filter(|number| std::mem::take(&mut is_new[*number]));
        let mut cold = ColdValues::default();
        let is_of_small_revision = |event: &&Event| !is_large_revision(events, event.revision.main, &self.config);
        cold.add(numbers.map(|number| &events[number]).filter(is_of_small_revision), view);
        cold.prefetch();
    }

    fn wants_previous(&self, watcher: u32, event: &Event) -> bool {
        self.watchers.get(watcher).is_some_and(|watcher| watcher.prev_kv && watcher.wants(event))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use disk::MemDisk;
    use proto::etcdserverpb::WatchCreateRequest;

    use super::*;
    use crate::testing::*;
    use crate::watch::Route;

    /// Puts these keys again, each in its own revision. Only the device has the first value of key `n`, of revision `n + 2`.
    fn overwrite(numbers: &[usize]) -> Arc<EventBatch> {
        let disk = MemDisk::new(1);
        let mut store = open(&disk, uncached());
        put_each(&mut store, 0..30, 3000);
        commit(&mut store);
        put_each(&mut store, numbers.iter().copied(), 1);
        disk.empty_cache();
        store.publish().unwrap()
    }

    fn key_numbers(cold: &ColdValues) -> Vec<i64> {
        cold.records.iter().flat_map(|(_, records)| records).map(|(key, _)| key.revision.main - 2).collect()
    }

    #[test]
    fn only_previous_values_in_the_file_can_be_cold() {
        let batch = overwrite(&[7, 7, 99, 29, 29]);
        let records = previous_records(batch.events.iter(), &batch.view);
        assert_eq!(Vec::from_iter(records.map(|(key, len)| (key.revision.main, len))), [(9, 3000), (31, 3000)]);
    }

    #[test]
    fn all_values_from_the_first_cold_one_on_are_loaded() {
        let batch = overwrite(&[0, 15, 29, 22]);
        for number in [0, 29, 22] {
            batch.view.get_kv(&key(number), 31).unwrap();
        }
        let mut cold = ColdValues::default();
        for (events, expected) in [(0..1, &[][..]), (0..3, &[15, 29]), (3..4, &[15, 29, 22])] {
            cold.add(batch.events[events].iter(), &batch.view);
            assert_eq!((key_numbers(&cold), cold.is_empty()), (expected.to_vec(), expected.is_empty()));
        }
    }

    #[test]
    fn no_more_leaves_are_loaded_than_the_cache_can_keep() {
        let batch = overwrite(&[0, 10, 20]);
        let mut cold = ColdValues { bytes: BYTES_MAX - 2 * LEAF_BYTES_MIN, ..ColdValues::default() };
        cold.add(batch.events.iter(), &batch.view);
        assert_eq!(key_numbers(&cold), [0, 10]);
    }

    #[test]
    fn a_hub_loads_only_the_values_that_a_watcher_wants() {
        let watch = |number, prev_kv, filters| WatchCreateRequest {
            key: key(number).into(),
            prev_kv,
            filters,
            ..Default::default()
        };
        let batch = overwrite(&[0, 10, 20, 25]);
        let mut hub = Hub::new(&batch.view, HubConfig::default(), Route::default());
        let stream = hub.open_stream(Duration::ZERO, Duration::MAX);
        let no_puts = vec![proto::etcdserverpb::watch_create_request::FilterType::Noput as i32];
        for request in [watch(0, false, vec![]), watch(10, true, no_puts), watch(20, true, vec![])] {
            hub.create(stream, &request, 0);
        }
        let mut cold = ColdValues::default();
        hub.find_cold_values(&batch, &mut cold);
        assert_eq!(key_numbers(&cold), [20]);
    }

    #[test]
    fn a_revision_is_large_by_its_own_events() {
        let config = HubConfig::default();
        let (small, large) = (config.large_revision_events_min - 1, config.large_revision_events_min);
        for sizes in [&[small][..], &[large], &[1, large, small, large + 1, small], &[small, small, large]] {
            let mut store = new_store();
            sizes.iter().for_each(|size| put_together(&mut store, 0..*size, 0));
            let batch = store.publish().unwrap();
            for (main, size) in (2..).zip(sizes) {
                assert_eq!(is_large_revision(&batch.events, main, &config), *size >= large, "{sizes:?}");
            }
        }
    }
}
