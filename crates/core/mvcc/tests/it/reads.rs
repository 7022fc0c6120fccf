//! How much each kind of work reads from the disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use disk::MemDisk;
use mvcc::watch::{ColdValues, Hub, HubConfig, Router, StreamId};
use mvcc::{EntryId, EventBatch, HashRule, Options, RangeQuery, SortOrder, SortTarget, Store, SweepProgress};
use proto::etcdserverpb::WatchCreateRequest;
use proto::etcdserverpb::watch_create_request::FilterType;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

const KEYS: u64 = 2000;
const VALUE_BYTES: u64 = 3000;
const ALL_BYTES: u64 = KEYS * VALUE_BYTES;

/// A store whose cache holds little more than its branches.
struct Filled {
    disk: MemDisk,
    store: Store,
    rng: SmallRng,
}

fn key(number: u64) -> Vec<u8> {
    format!("/k/{number:05}").into_bytes()
}

fn open(disk: &MemDisk) -> Store {
    let (checksums_path, index_path) = (Some("/sums".into()), Some("/index".into()));
    let options = Options { cache_bytes: 256 << 10, checksums_path, index_path, ..Options::default() };
    Store::open(Arc::new(disk.clone()), Path::new("/db"), options).unwrap()
}

fn take_events(hub: &mut Hub, stream: StreamId) -> usize {
    std::iter::from_fn(|| hub.next_response(stream)).map(|it| it.event_count()).sum()
}

impl Filled {
    /// The keys are written in random order, and their values begin alike.
    fn new() -> Filled {
        let disk = MemDisk::new(1);
        let mut filled = Filled { store: open(&disk), disk, rng: SmallRng::seed_from_u64(1) };
        let mut numbers = Vec::from_iter(0..KEYS);
        numbers.shuffle(&mut filled.rng);
        filled.put(numbers);
        filled
    }

    fn next_entry(&self) -> EntryId {
        EntryId { term: 1, index: self.store.applied().index + 1 }
    }

    fn put(&mut self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            let mut value = vec![b'x'; VALUE_BYTES as usize];
            self.rng.fill(&mut value[100..110]);
            let mut txn = self.store.begin(self.next_entry());
            txn.put(&key(number), &value, 0);
            txn.commit();
        }
        self.commit();
    }

    fn commit(&mut self) {
        let job = self.store.seal(u64::MAX).unwrap();
        self.store.committed(job.run().unwrap());
        self.store.publish();
    }

    /// The number of reads, and their bytes.
    fn reads_of(&mut self, work: impl FnOnce(&mut Filled)) -> (u64, u64) {
        let before = self.disk.counters();
        work(self);
        let after = self.disk.counters();
        (after.reads - before.reads, after.bytes_read - before.bytes_read)
    }

    /// The number of reads that wait for the device.
    fn waits_of(&mut self, work: impl FnOnce(&mut Filled)) -> u64 {
        let before = self.disk.counters().waits;
        work(self);
        self.disk.counters().waits - before
    }

    /// Returns the number of slices.
    fn compact(&mut self) -> u64 {
        let revision = self.store.image().revision();
        let mut txn = self.store.begin(self.next_entry());
        txn.compact(revision).unwrap();
        txn.commit();
        (0..).find(|_| self.store.sweep(10).unwrap() == SweepProgress::Idle).unwrap()
    }

    /// Returns the number of keys.
    fn list(&self, query: RangeQuery) -> usize {
        let query = RangeQuery { key: "/k/".into(), range_end: "/k0".into(), ..query };
        self.store.image().range(&query).unwrap().next_fields(usize::MAX).unwrap().len()
    }

    /// Deletes the first keys in one revision.
    fn delete_cold_keys(&mut self, count: u64) -> Arc<EventBatch> {
        let mut txn = self.store.begin(self.next_entry());
        txn.delete_range(&key(0), &key(count), &mut |_| {});
        txn.commit();
        self.disk.empty_cache();
        self.store.publish().unwrap()
    }

    /// A hub whose one watcher wants all events from this revision on, with their previous values.
    fn watch_previous(&self, start_revision: i64) -> (Hub, StreamId) {
        let view = self.store.reader().view();
        let mut hub = Hub::new(&view, HubConfig::default(), Router::default().add_route());
        let stream = hub.open_stream(Duration::ZERO, Duration::from_mins(10));
        let (key, range_end) = ("/k/".into(), "/k0".into());
        let request = WatchCreateRequest { key, range_end, start_revision, prev_kv: true, ..Default::default() };
        hub.create(stream, &request, view.revision());
        (hub, stream)
    }

    /// The number of events that a watcher gets from the first revision on.
    fn resume(&self, key: &[u8], range_end: &[u8]) -> usize {
        let view = self.store.reader().view();
        let mut hub = Hub::new(&view, HubConfig::default(), Router::default().add_route());
        let stream = hub.open_stream(Duration::ZERO, Duration::from_mins(10));
        let (key, range_end) = (key.to_vec().into(), range_end.to_vec().into());
        hub.create(
            stream,
            &WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() },
            view.revision(),
        );
        let mut events = 0;
        while hub.needs_sync() {
            hub.sync(&view).unwrap();
            events += take_events(&mut hub, stream);
        }
        events
    }
}

#[test]
fn a_compaction_without_a_hash_reads_what_it_drops() {
    let [with_hash, without] = [true, false].map(|hashes| {
        let mut filled = Filled::new();
        filled.store.set_hashed_bytes_max((!hashes).then_some(0));
        filled.put(0..KEYS / 20);
        let mut slices = 0;
        let (_, bytes) = filled.reads_of(|filled| slices = filled.compact());
        filled.commit();
        let image = filled.store.image();
        assert_eq!(image.hash_of_compaction(image.revision()).is_some(), hashes);
        assert_eq!(filled.store.swept_records(), KEYS / 20);
        (bytes, slices, filled.store.digest(), image.hash(HashRule::V3_7).unwrap())
    });
    assert!(with_hash.0 > ALL_BYTES && without.0 < ALL_BYTES / 5, "{with_hash:?} {without:?}");
    assert!(without.1 < KEYS / 100, "{without:?}");
    assert_eq!((with_hash.2, with_hash.3), (without.2, without.3));
}

#[test]
fn a_sweep_waits_for_the_device_only_at_branches() {
    let mut filled = Filled::new();
    filled.store.set_hashed_bytes_max(Some(0));
    filled.put(0..KEYS / 10);
    filled.disk.empty_cache();
    let waits = filled.waits_of(|filled| assert!(filled.compact() > 0));
    assert_eq!(filled.store.swept_records(), KEYS / 10);
    assert!(waits < KEYS / 100, "{waits}");
}

#[test]
fn a_resumed_sweep_waits_for_no_commit_without_changes() {
    let mut filled = Filled::new();
    filled.store.set_hashed_bytes_max(Some(0));
    filled.put((0..KEYS).step_by(2));
    let revision = filled.store.image().revision();
    let mut txn = filled.store.begin(filled.next_entry());
    txn.compact(revision).unwrap();
    txn.commit();
    while filled.store.swept_records() < KEYS * 2 / 5 {
        filled.store.sweep(10).unwrap();
    }
    filled.commit();
    let Filled { disk, store, rng } = filled;
    drop(store);
    let mut filled = Filled { store: open(&disk), disk, rng };
    filled.store.set_hashed_bytes_max(Some(0));
    let mut commits = 0;
    while filled.store.sweep(10).unwrap() != SweepProgress::Idle {
        if filled.store.has_swept_enough() {
            assert!(filled.store.swept_records() > 0, "it has only passed records that were deleted before");
            filled.commit();
            commits += 1;
        }
    }
    assert!(filled.store.swept_records() <= KEYS / 10 && commits < 5, "{commits}");
}

#[test]
fn a_hub_leaves_the_wait_for_previous_values_to_another_thread() {
    let mut filled = Filled::new();
    let (mut hub, stream) = filled.watch_previous(0);
    let batch = filled.delete_cold_keys(100);
    let mut cold = ColdValues::default();
    // The root was not used since the commit.
    assert!(filled.waits_of(|_| hub.find_cold_values(&batch, &mut cold)) <= 1);
    let waits = filled.waits_of(|_| cold.load());
    assert!(waits < 20, "the values must be fetched together, but there were {waits} waits");
    assert_eq!(filled.waits_of(|_| hub.publish(&batch).unwrap()), 0);
    assert_eq!(take_events(&mut hub, stream), 100);
}

#[test]
fn a_large_revision_with_cold_values_holds_up_no_other_watcher() {
    let mut filled = Filled::new();
    let (mut hub, stream) = filled.watch_previous(0);
    let other_stream = hub.open_stream(Duration::ZERO, Duration::from_mins(10));
    let other_watcher = WatchCreateRequest { key: key(499).into(), ..Default::default() };
    hub.create(other_stream, &other_watcher, filled.store.image().revision());
    let batch = filled.delete_cold_keys(500);
    let mut cold = ColdValues::default();
    hub.find_cold_values(&batch, &mut cold);
    assert!(cold.is_empty());
    assert!(filled.waits_of(|_| hub.publish(&batch).unwrap()) <= 1);
    assert_eq!(filled.waits_of(|_| assert_eq!(take_events(&mut hub, other_stream), 1)), 0);
    let response = std::iter::from_fn(|| hub.next_response(stream)).last().unwrap();
    let mut events = Vec::new();
    let waits = filled.waits_of(|_| events = response.to_message().events);
    assert!(waits < 50, "the values must be fetched together, but there were {waits} waits");
    let previous = Vec::from_iter(events.into_iter().map(|event| event.prev_kv));
    let expected = (0..500).map(|number| batch.view.get_kv(&key(number), batch.last_revision() - 1).unwrap());
    assert!(previous.iter().all(Option::is_some) && previous == Vec::from_iter(expected));
}

#[test]
fn a_slice_of_history_ends_before_it_has_read_many_large_neighbours() {
    let mut filled = Filled::new();
    for _ in 0..400 {
        let mut txn = filled.store.begin(filled.next_entry());
        txn.put(b"/small", b"", 0);
        txn.put(b"/large", &[0; 60_000], 0);
        txn.commit();
    }
    filled.commit();
    let view = filled.store.reader().view();
    let mut hub = Hub::new(&view, HubConfig::default(), Router::default().add_route());
    let stream = hub.open_stream(Duration::ZERO, Duration::from_mins(10));
    let request = WatchCreateRequest { key: "/small".into(), start_revision: 1, ..Default::default() };
    hub.create(stream, &request, view.revision());
    let mut events = 0;
    while hub.needs_sync() {
        let (_, bytes) = filled.reads_of(|_| hub.sync(&view).unwrap());
        assert!(bytes < 9 << 20, "{bytes}");
        events += take_events(&mut hub, stream);
    }
    assert_eq!(events, 400);
}

#[test]
fn a_watcher_that_resumes_fetches_previous_values_together() {
    let mut filled = Filled::new();
    let start_revision = filled.store.image().revision() + 1;
    filled.put(0..100);
    let (mut hub, stream) = filled.watch_previous(start_revision);
    filled.disk.empty_cache();
    let view = filled.store.reader().view();
    let waits = filled.waits_of(|_| {
        while hub.needs_sync() {
            hub.sync(&view).unwrap();
        }
    });
    assert_eq!(take_events(&mut hub, stream), 100);
    assert!(waits < 30, "{waits}");
}

#[test]
fn a_watcher_that_resumes_reads_only_its_own_events() {
    let mut filled = Filled::new();
    assert_eq!(filled.reads_of(|filled| assert_eq!(filled.resume(b"/quiet/", b"/quiet0"), 0)), (0, 0));
    let (_, bytes) = filled.reads_of(|filled| assert_eq!(filled.resume(&key(100), &key(110)), 10));
    assert!(bytes < 10 * 5 * VALUE_BYTES, "{bytes}");
    let (_, bytes) = filled.reads_of(|filled| assert_eq!(filled.resume(b"/k/", b"/k0"), KEYS as usize));
    assert!(bytes < 2 * ALL_BYTES, "{bytes}");
}

#[test]
fn watchers_of_overlapping_ranges_share_their_reads() {
    let mut filled = Filled::new();
    let mut txn = filled.store.begin(filled.next_entry());
    txn.delete_range(&key(KEYS - 1), b"", &mut |_| {});
    txn.commit();
    filled.commit();
    let view = filled.store.reader().view();
    let mut hub = Hub::new(&view, HubConfig::default(), Router::default().add_route());
    let stream = hub.open_stream(Duration::ZERO, Duration::from_mins(10));
    let no_puts = vec![FilterType::Noput as i32];
    for first in (0..KEYS).step_by(20) {
        let (key, range_end, filters) = (key(first).into(), "/k0".into(), no_puts.clone());
        let request = WatchCreateRequest { key, range_end, filters, start_revision: 1, ..Default::default() };
        hub.create(stream, &request, view.revision());
    }
    let (_, bytes) = filled.reads_of(|_| {
        while hub.needs_sync() {
            hub.sync(&view).unwrap();
        }
    });
    assert!(bytes < 3 * ALL_BYTES, "{bytes}");
    assert_eq!(take_events(&mut hub, stream), KEYS as usize / 20, "each range has the deleted key");
}

#[test]
fn scans_read_many_leaves_at_once_and_each_once() {
    let mut filled = Filled::new();
    let file_bytes = filled.store.image().size_in_use();
    let hash = filled.reads_of(|filled| assert!(filled.store.image().hash_kv(0, HashRule::V3_7).is_ok()));
    let list = filled.reads_of(|filled| assert_eq!(filled.list(RangeQuery::default()), KEYS as usize));
    for (reads, bytes) in [hash, list] {
        assert!(reads < KEYS / 15 && bytes < file_bytes * 11 / 10, "{hash:?} {list:?} of {file_bytes}");
    }
}

#[test]
fn a_few_scattered_keys_cost_only_their_leaves() {
    let mut filled = Filled::new();
    let (_, bytes) =
        filled.reads_of(|filled| assert_eq!(filled.list(RangeQuery { limit: 100, ..Default::default() }), 100));
    assert!(bytes < 100 * 3 * VALUE_BYTES, "{bytes}");
}

#[test]
fn a_sort_by_value_reads_each_value_once() {
    let mut filled = Filled::new();
    let by_value =
        RangeQuery { key: "/k/".into(), range_end: "/k0".into(), sort_target: SortTarget::Value, ..Default::default() };
    let sort_memory_bytes = filled.store.image().sort_memory_bytes(&by_value);
    for limit in [KEYS, KEYS / 2, KEYS / 8] {
        let query =
            RangeQuery { sort_memory_bytes, sort_order: SortOrder::Ascend, limit: limit as i64, ..by_value.clone() };
        let (_, bytes) = filled.reads_of(|filled| assert_eq!(filled.list(query), limit as usize));
        assert!(bytes < filled.store.image().size_in_use() * 11 / 10, "{bytes} with limit {limit}");
    }
    // Without that memory, it reads them for the runs, the merge and the response. A leaf has two of them.
    let (_, bytes) = filled.reads_of(|filled| assert_eq!(filled.list(by_value), KEYS as usize));
    assert!(bytes < 8 * ALL_BYTES, "{bytes}");
}
