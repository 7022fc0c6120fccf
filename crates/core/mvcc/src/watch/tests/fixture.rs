//! A store, a hub, and the batches between them.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use disk::MemDisk;
use prost::Message;
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use testkit::events::happened_if;

use crate::watch::{ColdValues, Hub, HubConfig, Missed, QuietRange, ResponseKind, Router, StreamId};
use crate::{EntryId, EventBatch, Options, Store, View};

/// One change of a transaction.
#[derive(Clone, Debug)]
pub(super) enum Op {
    Put(Bytes, Bytes),
    Delete(Bytes, Bytes),
}

pub(super) struct Fixture {
    pub(super) store: Store,
    pub(super) hub: Hub,
    disk: MemDisk,
    router: Router,
    /// Published batches that the router has not seen yet.
    pub(super) unrouted_batches: VecDeque<Arc<EventBatch>>,
    /// Batches that are on their way to the hub.
    pub(super) pending_batches: VecDeque<(QuietRange, Arc<EventBatch>)>,
    /// Replaces the usual limit on the keys that an overflow remembers.
    pub(super) missed_keys_max: Option<usize>,
    index: u64,
}

impl Fixture {
    pub(super) fn new(config: HubConfig) -> Fixture {
        Fixture::with_router(config, Router::default())
    }

    pub(super) fn with_router(config: HubConfig, router: Router) -> Fixture {
        let (disk, options) = (MemDisk::new(1), Options { cache_bytes: 0, ..Options::default() });
        let store = Store::open(Arc::new(disk.clone()), Path::new("/db"), options).unwrap();
        let hub = Hub::new(&store.reader().view(), config, router.add_route());
        Fixture {
            store,
            hub,
            disk,
            router,
            unrouted_batches: VecDeque::new(),
            pending_batches: VecDeque::new(),
            missed_keys_max: None,
            index: 0,
        }
    }

    pub(super) fn view(&self) -> View {
        self.store.reader().view()
    }

    pub(super) fn published(&self) -> i64 {
        self.view().revision()
    }

    /// Gives the hub only the keys of the batches that are on their way.
    pub(super) fn overflow(&mut self) {
        let Some((quiet, first)) = self.pending_batches.pop_front() else { return };
        let mut missed = match self.missed_keys_max {
            Some(keys_max) => Missed::with_keys_max(keys_max, quiet, &first),
            None => Missed::new(quiet, &first),
        };
        self.pending_batches.drain(..).for_each(|(quiet, batch)| missed.add(quiet, &batch));
        self.hub.skip_dropped_batches(&missed);
    }

    fn entry(&mut self) -> EntryId {
        self.index += 1;
        EntryId { term: 1, index: self.index }
    }

    /// Applies one transaction without publishing it.
    pub(super) fn apply(&mut self, ops: &[Op]) {
        let entry = self.entry();
        let mut txn = self.store.begin(entry);
        for op in ops {
            match op {
                Op::Put(key, value) => {
                    txn.put(key, value, 0);
                }
                Op::Delete(key, end) => {
                    txn.delete_range(key, end, &mut |_| {});
                }
            }
        }
        txn.commit();
    }

    pub(super) fn publish(&mut self) {
        self.unrouted_batches.extend(self.store.publish());
        if self.router.note_compaction(&self.view()) {
            self.hub.take_compactions();
        }
        self.route();
    }

    /// Afterwards, only the device has the records.
    pub(super) fn commit_and_evict(&mut self) {
        if let Some(job) = self.store.seal(u64::MAX) {
            self.store.committed(job.run().unwrap());
        }
        self.disk.empty_cache();
    }

    pub(super) fn route(&mut self) {
        for batch in self.unrouted_batches.drain(..) {
            let mut deliveries = Vec::new();
            self.router.route(&batch, &mut deliveries);
            self.pending_batches.extend(deliveries.into_iter().map(|(_, quiet)| (quiet, batch.clone())));
        }
    }

    /// Applies a compaction without publishing it.
    pub(super) fn apply_compaction(&mut self, revision: i64) -> crate::Result<()> {
        let entry = self.entry();
        let mut txn = self.store.begin(entry);
        let result = txn.compact(revision);
        txn.commit();
        result
    }

    pub(super) fn compact(&mut self, revision: i64) -> crate::Result<()> {
        let result = self.apply_compaction(revision);
        self.publish();
        while self.store.is_sweeping() {
            self.store.sweep(100)?;
        }
        self.publish();
        result
    }

    /// Feeds the held batches to the hub.
    pub(super) fn feed(&mut self) {
        while let Some((quiet, batch)) = self.pending_batches.pop_front() {
            let mut cold = ColdValues::default();
            self.hub.find_cold_values(&batch, &mut cold);
            happened_if(!cold.is_empty(), "cold value");
            cold.load();
            self.hub.skip(quiet);
            self.hub.publish(&batch).unwrap();
        }
    }

    pub(super) fn sync(&mut self) {
        let view = self.view();
        self.hub.sync(&view).unwrap();
    }

    /// Takes all responses of a stream.
    pub(super) fn drain(&mut self, stream: StreamId) -> Vec<WatchResponse> {
        std::iter::from_fn(|| self.next(stream).map(|(_, response)| response)).collect()
    }

    pub(super) fn next(&mut self, stream: StreamId) -> Option<(ResponseKind, WatchResponse)> {
        let output = self.hub.next_response(stream)?;
        let message = output.to_message();
        // both forms agree, and the encoding is canonical
        assert_eq!(output.encoded_len(), message.encoded_len());
        assert_eq!(output.to_bytes(), message.encode_to_vec());
        assert_eq!(output.event_count(), message.events.len());
        assert_eq!((output.watch_id(), output.revision()), (message.watch_id, message.header.unwrap().revision));
        Some((output.kind(), message))
    }

    pub(super) fn open(&mut self) -> StreamId {
        self.hub.open_stream(Duration::ZERO, Duration::from_mins(10))
    }
}

/// A request to watch `key`, or the range up to `range_end` where that is not empty.
pub(super) fn create(key: &str, range_end: &str, start_revision: i64) -> WatchCreateRequest {
    let bytes = |s: &str| Bytes::copy_from_slice(s.as_bytes());
    WatchCreateRequest { key: bytes(key), range_end: bytes(range_end), start_revision, ..Default::default() }
}

pub(super) fn put(key: &str, value: &str) -> Op {
    Op::Put(Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()))
}
