//! The hub with its streams and statistics.

use std::collections::{BTreeSet, HashMap};
use std::hash::BuildHasherDefault;
use std::time::Duration;

use bytes::Bytes;

use super::compactions::Compactions;
use super::response::StreamResponse;
use super::router::Route;
use super::stream::{QueueMemory, Stream, WatchEntry};
use super::sync::SyncQueue;
use super::watcher::{Phase, Watcher, Watchers};
use crate::view::View;

/// See [`Hub::move_views`].
const FAILED_MOVES_MAX: u32 = 60;

/// Identifies a stream of a hub. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// Streams with the same number share their turns to read history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallerNumber(pub u64);

/// Limits of a hub, and the ids in response headers.
#[derive(Clone, Debug)]
pub struct HubConfig {
    pub cluster_id: u64,
    pub member_id: u64,
    /// Queued bytes of a stream above which its watchers fall back to reading history.
    pub stream_bytes_max: usize,
    /// The most that a stream holds in memory, even for one batch or revision, unless it rescues events from a compaction.
    pub held_bytes_max: usize,
    /// A stream rescues events until its queue has this many revisions. etcd holds 130 responses of 1000 revisions.
    pub rescued_revisions_max: usize,
    /// A stream holds this much without asking its [`QueueMemory`]. Not zero.
    pub small_bytes: usize,
    /// A response with several revisions has at most this many bytes of events.
    pub response_bytes: usize,
    /// A watcher that has fallen behind by at most this many revisions still gets a response for each. etcd queues as many
    /// responses before it joins revisions.
    pub separate_revisions_max: usize,
    /// Responses of this size are split if the watcher allows it: etcd's request limit and 512 KiB.
    pub fragment_bytes: usize,
    /// Revisions in one slice of history.
    pub slice_revisions: usize,
    /// Bytes of records after which a slice of history ends, at the next revision boundary.
    pub slice_bytes: usize,
    /// A revision with more events is part of no slice: its responses are planned without holding it.
    pub slice_events_max: usize,
    /// The most index entries that a slice visits to find the changes of its target. The next slice visits them again.
    pub slice_keys_max: usize,
    /// The hub's thread waits for the reads of a slice, so it ends after this many records if they are in no cache. Not zero.
    pub slice_cold_records_max: usize,
    /// A revision with this many events stays in the store if its previous values are in no cache. Not zero.
    pub large_revision_events_min: usize,
    /// The number of a stream's parked watchers that resume with one slice. The queue may be full again after a few of
    /// them, and the work for the others is then wasted. Not zero.
    pub resumed_watchers_max: usize,
}

impl Default for HubConfig {
    fn default() -> HubConfig {
        HubConfig {
            cluster_id: 0,
            member_id: 0,
            stream_bytes_max: 1 << 20,
            held_bytes_max: 5 << 20,
            rescued_revisions_max: 130_000,
            small_bytes: 32 << 10,
            response_bytes: 1 << 20,
            separate_revisions_max: 128,
            fragment_bytes: (3 << 19) + (1 << 19),
            slice_revisions: 1000,
            slice_bytes: 2 << 20,
            slice_events_max: 10_000,
            slice_keys_max: 1 << 12,
            slice_cold_records_max: 64,
            large_revision_events_min: 128,
            resumed_watchers_max: 1000,
        }
    }
}

/// Statistics for the metrics of `etcd_debugging_mvcc`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HubStats {
    pub streams: usize,
    pub watchers: usize,
    /// Unsynced watchers.
    pub slow_watchers: usize,
    /// Events in the response queues.
    pub pending_events: usize,
    /// Events queued since the hub was created.
    pub events_total: u64,
}

/// The watch streams of one thread. See the module documentation.
#[derive(Debug)]
pub struct Hub {
    pub(super) config: HubConfig,
    pub(super) raft_term: u64,
    /// Synced watchers have received the events up to this revision.
    pub(super) revision: i64,
    /// The hub's route, which knows the target of each watcher in any phase.
    pub(super) route: Route,
    /// Batches up to this revision were routed before the route knew all targets.
    pub(super) announced_at: i64,
    pub(super) streams: HashMap<StreamId, Stream, BuildHasherDefault<bolt::IdHasher>>,
    pub(super) watchers: Watchers,
    pub(super) sync_queue: SyncQueue,
    pub(super) compactions: Compactions,
    pub(super) ticks: BTreeSet<(Duration, StreamId)>,
    /// Streams whose progress response waits until the hub has received all published batches.
    pub(super) progress_waits: Vec<StreamId>,
    /// Kept to reuse its allocation.
    pub(super) scratch: Vec<StreamResponse>,
    pub(super) queued: Queued,
    last_stream: u64,
}

/// What the hub knows about the queues of all streams.
#[derive(Debug, Default)]
pub(super) struct Queued {
    ready: Vec<StreamId>,
    /// Streams whose queue may have stored events.
    storing: BTreeSet<StreamId>,
    pending_events: usize,
    events_total: u64,
}

impl Queued {
    #[inline]
    pub(super) fn push(&mut self, id: StreamId, stream: &mut Stream, output: StreamResponse, config: &HubConfig) {
        let events = output.event_count();
        self.pending_events += events;
        self.events_total += events as u64;
        if output.is_stored() {
            self.storing.insert(id);
        }
        stream.push(output, config.stream_bytes_max);
        if !stream.is_ready {
            stream.is_ready = true;
            self.ready.push(id);
        }
    }
}

impl Hub {
    /// Creates a hub that receives the batches after this view.
    pub fn new(view: &View, config: HubConfig, route: Route) -> Hub {
        Hub {
            config,
            raft_term: 0,
            revision: view.revision(),
            route,
            announced_at: 0,
            streams: HashMap::default(),
            watchers: Watchers::default(),
            sync_queue: SyncQueue::default(),
            compactions: Compactions::default(),
            ticks: BTreeSet::new(),
            progress_waits: Vec::new(),
            scratch: Vec::new(),
            queued: Queued::default(),
            last_stream: 0,
        }
    }

    /// Sets the raft term for the headers of later responses.
    pub fn set_raft_term(&mut self, term: u64) {
        self.raft_term = term;
    }

    /// The revision up to which synced watchers have received all events.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Opens a stream. Its watchers with `progress_notify` receive progress every `tick_every` from `now` on; the
    /// caller adds jitter to the interval.
    pub fn open_stream(&mut self, now: Duration, tick_every: Duration) -> StreamId {
        self.last_stream += 1;
        let id = StreamId(self.last_stream);
        let tick_at = now + tick_every;
        self.streams.insert(id, Stream::new(tick_at, tick_every));
        self.ticks.insert((tick_at, id));
        id
    }

    /// Call this before the stream has watchers. Without it, all streams have one caller.
    pub fn set_caller(&mut self, id: StreamId, caller: CallerNumber) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.caller = caller;
        }
    }

    /// Without this, the queue of a stream gets all the memory that the configuration allows.
    pub fn set_memory(&mut self, id: StreamId, memory: Box<dyn QueueMemory>) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.memory = Some(memory);
        }
    }

    /// Lets queued responses continue in the newest view, so that a client that doesn't read keeps no old one alive. If
    /// a compaction prevents that in many calls, the response is given up, and fails when it is read.
    pub fn move_views(&mut self, newest: &View) {
        self.queued.storing.retain(|id| {
            let mut has_any = false;
            for stored in self.streams.get_mut(id).into_iter().flat_map(Stream::stored_events) {
                has_any = true;
                if !stored.move_to(newest) && stored.failed_moves >= FAILED_MOVES_MAX {
                    stored.give_up();
                }
            }
            has_any
        });
    }

    /// Begins to load the queued events that [`Hub::move_views`] could not move.
    pub fn begin_loads(&mut self) -> Vec<(StreamId, super::EventsLoad)> {
        let mut loads = Vec::new();
        for id in &self.queued.storing {
            let stored = self.streams.get_mut(id).into_iter().flat_map(Stream::stored_events);
            loads.extend(stored.filter_map(|stored| Some((*id, stored.begin_load()?))));
        }
        loads
    }

    /// Removes a stream with its watchers, and drops its queued responses.
    pub fn close_stream(&mut self, id: StreamId) {
        let Some(stream) = self.streams.remove(&id) else {
            return;
        };
        self.queued.pending_events -= stream.queued_events();
        self.ticks.remove(&(stream.tick_at, id));
        for entry in stream.ids.into_values() {
            if let WatchEntry::Live(number) = entry {
                self.remove_watcher(number);
            }
        }
    }

    /// Streams that have received responses since the last call. Drain them with [`Hub::next_response`]: a stream is
    /// reported again only after it was empty.
    pub fn take_ready(&mut self) -> Vec<StreamId> {
        std::mem::take(&mut self.queued.ready)
    }

    /// The next response of a stream. The memory of the previous one counts until this call.
    pub fn next_response(&mut self, id: StreamId) -> Option<StreamResponse> {
        let stream = self.streams.get_mut(&id)?;
        let Some(next) = stream.release_next(&self.config) else {
            stream.is_ready = false;
            return None;
        };
        next.set_identity(self.config.cluster_id, self.config.member_id, self.raft_term);
        self.queued.pending_events -= next.event_count();
        if !stream.full || !stream.has_space(&self.config) {
            return stream.pop();
        }
        stream.full = false;
        if !stream.parked.is_empty() {
            self.sync_queue.resuming.insert(id);
        }
        stream.pop()
    }

    /// Whether the stream's queue is so full that the caller should read no further requests from it.
    pub fn is_full(&self, id: StreamId) -> bool {
        self.streams.get(&id).is_some_and(|stream| stream.full)
    }

    /// The number of the stream's watchers that can still receive events.
    pub fn watcher_count(&self, id: StreamId) -> usize {
        self.streams.get(&id).map_or(0, |stream| stream.ids.len() - stream.ended)
    }

    /// The stream's live watchers: id, key and range end, as in a request.
    pub fn watched(&self, id: StreamId) -> Vec<(i64, Bytes, Bytes)> {
        let entries = self.streams.get(&id).into_iter().flat_map(|stream| &stream.ids);
        let watched = |(watch_id, entry): (&i64, &WatchEntry)| {
            let WatchEntry::Live(number) = entry else { return None };
            let (key, range_end) = self.watchers.get(*number)?.target.to_request();
            Some((*watch_id, key, range_end))
        };
        entries.filter_map(watched).collect()
    }

    /// Calls `visit` for each watcher with the longest prefix that covers all it watches. Visits up to `count` watchers
    /// from position `from` on, and returns the position at which to continue.
    pub fn watched_prefixes(&self, from: usize, count: usize, mut visit: impl FnMut(Bytes)) -> Option<usize> {
        let slots = self.watchers.slots();
        for watcher in slots.iter().skip(from).take(count).flatten() {
            let (key, range_end) = watcher.target.to_request();
            visit(key.slice(..crate::prefix::covering(&key, &range_end).len()));
        }
        Some(from + count).filter(|next| *next < slots.len())
    }

    /// The statistics of the hub.
    pub fn stats(&self) -> HubStats {
        HubStats {
            streams: self.streams.len(),
            watchers: self.watchers.len(),
            slow_watchers: self.watchers.len() - self.watchers.synced_len(),
            pending_events: self.queued.pending_events,
            events_total: self.queued.events_total,
        }
    }

    pub(super) fn push(&mut self, id: StreamId, output: StreamResponse) {
        if let Some(stream) = self.streams.get_mut(&id) {
            self.queued.push(id, stream, output, &self.config);
        }
    }

    pub(super) fn remove_watcher(&mut self, number: u32) -> Option<Watcher> {
        let watcher = self.watchers.remove(number)?;
        if !self.watchers.has_target(&watcher.target) {
            self.route.withdraw(&watcher.target);
        }
        if watcher.phase == Phase::Unsynced {
            self.sync_queue.leave(number, watcher.next);
        }
        Some(watcher)
    }
}
