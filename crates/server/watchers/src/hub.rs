//! The watch hub of one client thread. It receives published batches, reads history in slices between them, and wakes
//! the streams that have output.

use super::feeds::{BATCHES_MAX, Delivery, FeedEnd};
use super::key_watchers::KeyWatchers;
use auth::Guard;
use bytes::Bytes;
use memory_budget::{Account, CallerId, Charge};
use mvcc::View;
use mvcc::watch::{
    CallerNumber, ColdValues, Hub, HubConfig, HubStats, QueueMemory, Route, StreamId, StreamResponse, SyncError,
};
use nonpoison::Mutex;
use proto::etcdserverpb::WatchRequest;
use runtime::clock::Clock;
use state::{StateReader, StateView};
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use telemetry::metrics::Metrics;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

/// The interval of the feeding task if no watcher wants progress notifications.
const IDLE: Duration = Duration::from_hours(1);
/// The reader threads may all be busy with long jobs, which must not hold up events.
const COLD_WAIT_MAX: Duration = Duration::from_millis(50);
/// How many watchers another thread visits before it releases the lock for the hub's own thread.
const WATCHERS_PER_LOCK: usize = 1024;

/// The hub and its streams. The lock is never held across an `await`.
#[derive(Clone)]
pub struct WatchHub {
    inner: Arc<Mutex<Inner>>,
    hubs: Arc<Hubs>,
    progress_every: Duration,
    /// Wakes the feeding task after a watcher was added that reads history or wants progress notifications.
    feeder_wakeup: Arc<Notify>,
}

struct Inner {
    hub: Hub,
    wakeups: HashMap<StreamId, Arc<Notify>>,
    accounts: HashMap<StreamId, Account>,
}

/// Queued events only spare a watcher reading them from the store, so they get memory only while there is plenty.
#[derive(Debug)]
struct QueueCharge(Charge);

impl QueueMemory for QueueCharge {
    fn try_set(&mut self, bytes: usize) -> bool {
        self.0.try_set_ahead(bytes)
    }
}

/// What the hubs need of their member.
pub struct HubLinks {
    pub config: HubConfig,
    pub reader: StateReader,
    /// Tells when permissions may have changed.
    pub guard: Arc<Guard>,
    pub metrics: Arc<Metrics>,
    pub clock: Clock,
}

/// The hubs of all threads.
pub struct Hubs {
    links: HubLinks,
    all: Mutex<Vec<Weak<Mutex<Inner>>>>,
    /// A quarter of the CPUs never reads history, and so stays free for other calls.
    history_turns: Semaphore,
}

impl Hubs {
    pub fn new(links: HubLinks) -> Arc<Hubs> {
        let turns = (config::processors::available() * 3 / 4).max(1);
        Arc::new(Hubs { links, all: Mutex::default(), history_turns: Semaphore::new(turns) })
    }

    /// Lets the other tasks of the thread run first.
    async fn turn_for_history(&self) -> Option<SemaphorePermit<'_>> {
        tokio::task::yield_now().await;
        // The semaphore is never closed.
        self.history_turns.acquire().await.ok()
    }

    /// The sums over all hubs.
    pub fn stats(&self) -> HubStats {
        let hubs = self.all.lock();
        let mut sum = HubStats::default();
        for hub in hubs.iter().filter_map(Weak::upgrade) {
            let stats = hub.lock().hub.stats();
            sum.streams += stats.streams;
            sum.watchers += stats.watchers;
            sum.slow_watchers += stats.slow_watchers;
            sum.pending_events += stats.pending_events;
            sum.events_total += stats.events_total;
        }
        sum
    }

    /// For each watcher within `prefix`, the longest prefix that covers all it watches.
    pub fn watched_prefixes(&self, prefix: &[u8]) -> Vec<Bytes> {
        let hubs = self.all.lock().clone();
        let mut found = Vec::new();
        for hub in hubs.iter().filter_map(Weak::upgrade) {
            let mut next = Some(0);
            while let Some(from) = next {
                let mut slice = Vec::with_capacity(WATCHERS_PER_LOCK);
                let inner = hub.lock();
                next = inner.hub.watched_prefixes(from, WATCHERS_PER_LOCK, |watched| slice.push(watched));
                drop(inner);
                found.extend(slice.into_iter().filter(|watched| watched.starts_with(prefix)));
            }
        }
        found
    }

    /// See [`Hub::move_views`].
    pub fn move_views(&self, newest: &View) {
        let hubs = self.all.lock().clone();
        for hub in hubs.iter().filter_map(Weak::upgrade) {
            hub.lock().hub.move_views(newest);
        }
    }

    /// See [`Hub::begin_loads`]. Each load comes with the account of its stream.
    pub fn begin_loads(&self) -> Vec<(mvcc::watch::EventsLoad, Account)> {
        let (hubs, mut all) = (self.all.lock().clone(), Vec::new());
        for hub in hubs.iter().filter_map(Weak::upgrade) {
            let Inner { hub, accounts, .. } = &mut *hub.lock();
            all.extend(hub.begin_loads().into_iter().map(|(id, load)| (load, accounts[&id].clone())));
        }
        all
    }

    fn add(&self, hub: &Arc<Mutex<Inner>>) {
        self.all.lock().push(Arc::downgrade(hub));
    }
}

/// One open watch stream; its watchers end when it is dropped.
pub struct WatchStream {
    hub: WatchHub,
    id: StreamId,
    /// Notified when there is output.
    pub woken: Arc<Notify>,
}

impl WatchHub {
    /// A hub that starts at the current state.
    pub fn new(hubs: &Arc<Hubs>, progress_every: Duration, route: Route) -> WatchHub {
        let hub = Hub::new(hubs.links.reader.view().kv(), hubs.links.config.clone(), route);
        let inner = Arc::new(Mutex::new(Inner { hub, wakeups: HashMap::new(), accounts: HashMap::new() }));
        hubs.add(&inner);
        WatchHub { inner, hubs: hubs.clone(), progress_every, feeder_wakeup: Arc::new(Notify::new()) }
    }

    fn now(&self) -> Duration {
        self.hubs.links.clock.now().monotonic
    }

    fn view(&self) -> StateView {
        self.hubs.links.reader.view()
    }

    /// Opens a stream, whose queue is charged to this account.
    pub fn open(&self, caller: &CallerId, account: &Account) -> WatchStream {
        // Up to a tenth more, so that streams opened together do not send their progress notifications all at once.
        let jitter = self.progress_every.mul_f64(f64::from(self.now().subsec_nanos() % 1000) / 10_000.0);
        let woken = Arc::new(Notify::new());
        let mut inner = self.inner.lock();
        let id = inner.hub.open_stream(self.now(), self.progress_every + jitter);
        inner.hub.set_caller(id, CallerNumber(BuildHasherDefault::<DefaultHasher>::default().hash_one(caller)));
        inner.hub.set_memory(id, Box::new(QueueCharge(account.response())));
        inner.wakeups.insert(id, woken.clone());
        inner.accounts.insert(id, account.clone());
        WatchStream { hub: self.clone(), id, woken }
    }

    /// Feeds the hub until the applier has ended.
    pub async fn feed(self, mut feed: FeedEnd, key_watchers: KeyWatchers) {
        let signals = feed.signals();
        let mut epochs = self.hubs.links.guard.epochs();
        let mut has_delivered = false;
        loop {
            let (behind, tick) = {
                let inner = self.inner.lock();
                (inner.hub.needs_sync(), inner.hub.next_tick())
            };
            let timeout = tick.map_or(IDLE, |at| at.saturating_sub(self.now()));
            if timeout.is_zero() {
                self.tick();
            }
            // On a busy member there are always new batches, so they take turns with history.
            let may_deliver = !(behind && has_delivered);
            tokio::select! {
                biased;
                () = signals.installed.notified() => {
                    // It moves the hub beyond the quiet revisions, which may be compacted.
                    feed.try_next().iter().for_each(|delivery| self.publish(delivery));
                    self.catch_up();
                    key_watchers.notify_missed();
                }
                () = signals.compacted.notified() => self.inner.lock().hub.take_compactions(),
                // This fails if the member ends.
                Ok(()) = epochs.changed() => self.wake_all(),
                delivery = feed.next(), if may_deliver => {
                    let Some(delivery) = delivery else { return };
                    self.deliver(delivery, &mut feed, &key_watchers).await;
                    has_delivered = true;
                }
                _turn = self.hubs.turn_for_history(), if behind => {
                    self.serve_history();
                    has_delivered = false;
                }
                () = self.feeder_wakeup.notified() => {}
                () = tokio::time::sleep(timeout) => {}
            }
        }
    }

    /// Publishes this delivery and those that are queued behind it. They share one wait for the disk.
    async fn deliver(&self, first: Delivery, feed: &mut FeedEnd, key_watchers: &KeyWatchers) {
        let queued = Vec::from_iter(std::iter::from_fn(|| feed.try_next()).take(BATCHES_MAX));
        let deliveries = || std::iter::once(&first).chain(&queued);
        let mut cold = ColdValues::default();
        deliveries().for_each(|delivery| self.prepare(delivery, &mut cold, key_watchers));
        if !cold.is_empty() {
            // Whatever has not been loaded is read by this thread.
            let _loaded = tokio::time::timeout(COLD_WAIT_MAX, runtime::run_blocking(|| cold.load())).await;
        }
        deliveries().for_each(|delivery| self.publish(delivery));
    }

    /// Locks and elections need no previous values, so they are notified at once.
    fn prepare(&self, delivery: &Delivery, cold: &mut ColdValues, key_watchers: &KeyWatchers) {
        match delivery {
            Delivery::Batch(_, batch) => {
                key_watchers.notify(batch);
                self.inner.lock().hub.find_cold_values(batch, cold);
            }
            Delivery::Missed(_) => key_watchers.notify_missed(),
        }
    }

    /// Continues from history after a snapshot. Batches that are still in the feed are then known, and skipped.
    fn catch_up(&self) {
        let view = self.view();
        self.inner.lock().hub.reset(view.kv());
        self.wake();
    }

    fn tick(&self) {
        let began = Instant::now();
        let term = self.view().applied_entry().term;
        let mut inner = self.inner.lock();
        inner.hub.set_raft_term(term);
        inner.hub.tick(self.now());
        drop(inner);
        self.wake();
        self.hubs.links.metrics.watch_progress.observe(began.elapsed());
    }

    fn publish(&self, delivery: &Delivery) {
        let term = self.view().applied_entry().term;
        let outcome = {
            let mut inner = self.inner.lock();
            inner.hub.set_raft_term(term);
            match delivery {
                Delivery::Batch(quiet, batch) => {
                    inner.hub.skip(*quiet);
                    inner.hub.publish(batch)
                }
                Delivery::Missed(missed) => {
                    inner.hub.skip_dropped_batches(missed);
                    Ok(())
                }
            }
        };
        // Watchers whose events could not be read try again from history.
        if let Err(failure) = outcome {
            exit_unless_damage(&failure);
        }
        self.wake();
    }

    fn serve_history(&self) {
        let view = self.view();
        let mut inner = self.inner.lock();
        if let Err(SyncError { stream, source }) = inner.hub.sync(view.kv()) {
            exit_unless_damage(&source);
            inner.hub.close_stream(stream);
            inner.wakeups.remove(&stream).inspect(|wakeup| wakeup.notify_one());
        }
        drop(inner);
        self.wake();
    }

    /// Wakes all streams, so that they check whether their clients may still watch.
    fn wake_all(&self) {
        self.inner.lock().wakeups.values().for_each(|wakeup| wakeup.notify_one());
    }

    fn wake(&self) {
        let mut inner = self.inner.lock();
        for id in inner.hub.take_ready() {
            if let Some(wakeup) = inner.wakeups.get(&id) {
                wakeup.notify_one();
            }
        }
    }
}

/// Ends the process unless the error is damage. After other errors, the disk may be gone altogether.
fn exit_unless_damage(failure: &mvcc::Error) {
    if !failure.is_damage() {
        runtime::fatal_on_disk("failed to read events for watchers", failure);
    }
}

impl WatchStream {
    /// Whether the hub has closed the stream, because it needs events that are damaged.
    pub fn has_met_damage(&self) -> bool {
        !self.hub.inner.lock().wakeups.contains_key(&self.id)
    }

    /// Carries out a request.
    pub fn request(&self, request: &WatchRequest) {
        let view = self.hub.view();
        let mut inner = self.hub.inner.lock();
        inner.hub.set_raft_term(view.applied_entry().term);
        inner.hub.request(self.id, request, view.kv().revision());
        drop(inner);
        self.hub.feeder_wakeup.notify_one();
    }

    /// Rejects a request to create a watcher.
    pub fn refuse(&self, reason: &str) {
        let view = self.hub.view();
        let mut inner = self.hub.inner.lock();
        inner.hub.set_raft_term(view.applied_entry().term);
        inner.hub.refuse(self.id, reason, view.kv().revision());
    }

    pub fn watcher_count(&self) -> usize {
        self.hub.inner.lock().hub.watcher_count(self.id)
    }

    /// Its watchers: id, key and end of the range.
    pub fn watched(&self) -> Vec<(i64, Bytes, Bytes)> {
        self.hub.inner.lock().hub.watched(self.id)
    }

    /// Cancels a watcher whose client has lost the permission.
    pub fn revoke(&self, watch_id: i64, reason: &str) {
        let view = self.hub.view();
        let mut inner = self.hub.inner.lock();
        inner.hub.set_raft_term(view.applied_entry().term);
        inner.hub.revoke(self.id, watch_id, reason, view.kv().revision());
    }

    /// The next thing to send.
    pub fn next(&self) -> Option<StreamResponse> {
        let mut inner = self.hub.inner.lock();
        let output = inner.hub.next_response(self.id);
        let behind = inner.hub.needs_sync();
        drop(inner);
        if behind {
            self.hub.feeder_wakeup.notify_one();
        }
        output
    }

    /// Whether so much output is queued that no request should be read.
    pub fn is_full(&self) -> bool {
        self.hub.inner.lock().hub.is_full(self.id)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        let mut inner = self.hub.inner.lock();
        inner.hub.close_stream(self.id);
        inner.wakeups.remove(&self.id);
        inner.accounts.remove(&self.id);
    }
}
