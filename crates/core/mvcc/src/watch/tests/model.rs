//! Random clients, checked against the complete list of events.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use proto::mvccpb::Event;
use rand::prelude::*;
use testkit::events::{Events, happened, happened_if};

use super::fixture::{Fixture, Op};
use crate::View;
use crate::watch::router::RouterLimits;
use crate::watch::watcher::Phase;
use crate::watch::{HubConfig, ResponseKind, Router, StreamId};

/// The expected state of one watcher.
struct ModelWatcher {
    request: WatchCreateRequest,
    /// The first revision that it has not received yet.
    next: i64,
    /// Fragments of an incomplete response.
    fragments: Vec<Event>,
    ended: bool,
}

struct Client {
    stream: StreamId,
    /// Create requests without a response yet, in order.
    requested: Vec<WatchCreateRequest>,
    watchers: BTreeMap<i64, ModelWatcher>,
    canceled: BTreeSet<i64>,
    slow: bool,
}

struct Run {
    rng: SmallRng,
    fixture: Fixture,
    /// Every event by revision, in order.
    history: Vec<(i64, Event)>,
    /// The current values of all keys according to the events.
    now: BTreeMap<Bytes, proto::mvccpb::KeyValue>,
    clients: Vec<Client>,
    old_view: View,
    seconds: u64,
    fragment_bytes: usize,
}

fn seeds() -> u64 {
    std::env::var("QUORATE_SEEDS").map_or(30, |seeds| seeds.parse().expect("QUORATE_SEEDS is a number"))
}

#[test]
fn watchers_are_told_everything_once_and_in_order() {
    let events = Events::count();
    for seed in 0..seeds() {
        let mut run = Run::new(seed);
        for _ in 0..600 {
            run.step();
        }
        run.finish();
    }
    events.require(&[
        "event",
        "compacted watcher",
        "cancellation",
        "progress",
        "fragment",
        "watcher behind",
        "cold value",
        "two compactions",
    ]);
}

/// A run has few keys and watchers, so it would never exceed the usual values of these limits.
fn with_low_limits(config: HubConfig) -> Fixture {
    let config = HubConfig { slice_keys_max: 6, slice_cold_records_max: 3, large_revision_events_min: 4, ..config };
    let mut fixture = Fixture::with_router(config, Router::new(RouterLimits { ranges_max: 3, matched_events_max: 4 }));
    fixture.missed_keys_max = Some(4);
    fixture
}

impl Run {
    fn new(seed: u64) -> Run {
        let mut rng = SmallRng::seed_from_u64(seed);
        let config = HubConfig {
            stream_bytes_max: rng.random_range(200..3000),
            response_bytes: rng.random_range(1..500),
            fragment_bytes: rng.random_range(50..300),
            slice_revisions: rng.random_range(1..20),
            slice_bytes: rng.random_range(1..1000),
            held_bytes_max: rng.random_range(50..5000),
            small_bytes: rng.random_range(1..200),
            slice_events_max: rng.random_range(1..10),
            resumed_watchers_max: 1 + seed as usize % 4,
            separate_revisions_max: seed as usize % 5,
            rescued_revisions_max: if seed.is_multiple_of(2) { usize::MAX } else { seed as usize % 8 },
            ..HubConfig::default()
        };
        let fragment_bytes = config.fragment_bytes;
        let fixture = if seed % 6 == 5 { Fixture::new(config) } else { with_low_limits(config) };
        let (history, now, clients) = (Vec::new(), BTreeMap::new(), Vec::new());
        let old_view = fixture.view();
        Run { rng, fixture, history, now, clients, old_view, seconds: 0, fragment_bytes }
    }

    fn step(&mut self) {
        match self.rng.random_range(0..100) {
            0..32 => self.change(),
            32..35 => self.fixture.commit_and_evict(),
            35..43 => self.fixture.publish(),
            43..47 => {
                let batch = self.fixture.store.publish();
                self.fixture.unrouted_batches.extend(batch);
            }
            47..54 => self.fixture.feed(),
            54..57 => self.fixture.overflow(),
            57..64 => self.create(),
            64..66 => self.cancel(),
            66..80 => self.sync(),
            80..92 => self.read(),
            92 => self.open_or_close(),
            93 => {
                self.compact();
            }
            94 if self.rng.random() => self.fixture.pending_batches.clear(),
            // The revisions of a snapshot bypass the router.
            94 => self.fixture.unrouted_batches.clear(),
            95 => {
                self.fixture.publish();
                self.fixture.pending_batches.clear();
                self.fixture.hub.reset(&self.fixture.store.reader().view());
            }
            96 | 97 => {
                self.seconds += 1;
                self.fixture.hub.tick(Duration::from_secs(self.seconds));
            }
            _ => self.request_progress(),
        }
        assert!(self.fixture.hub.next_tick().is_none_or(|at| at > Duration::from_secs(self.seconds)));
        self.check_counts();
    }

    /// The counts that the hub keeps must equal those of its watchers.
    fn check_counts(&self) {
        let hub = &self.fixture.hub;
        let watchers = Vec::from_iter(hub.watchers.slots().iter().flatten());
        let synced = Vec::from_iter(watchers.iter().filter(|watcher| watcher.phase == Phase::Synced));
        let stats = hub.stats();
        assert_eq!(stats.streams, self.clients.len());
        assert_eq!((stats.watchers, stats.slow_watchers), (watchers.len(), watchers.len() - synced.len()));
        assert_eq!(hub.watchers.has_synced_with_prev_kv(), synced.iter().any(|watcher| watcher.prev_kv));
        for Client { stream, .. } in &self.clients {
            assert_eq!(hub.watcher_count(*stream), watchers.iter().filter(|it| it.stream == *stream).count());
        }
    }

    fn change(&mut self) {
        let mut ops = Vec::new();
        for _ in 0..self.rng.random_range(1..4) {
            let key = random_key(&mut self.rng);
            ops.push(if self.rng.random_bool(0.7) {
                let length = self.rng.random_range(0..60);
                Op::Put(key, vec![b'v'; length].into())
            } else if self.rng.random_bool(0.5) {
                Op::Delete(key, Bytes::new())
            } else {
                Op::Delete(key.clone().min(random_key(&mut self.rng)), Bytes::from_static(b"\0"))
            });
        }
        // a transaction may put a key once, and must not also delete it
        let mut puts = BTreeSet::new();
        ops.retain(|op| !matches!(op, Op::Put(key, _) if !puts.insert(key.clone())));
        if !puts.is_empty() {
            ops.retain(|op| matches!(op, Op::Put(..)));
        }
        let before = self.fixture.store.image().revision();
        self.fixture.apply(&ops);
        let revision = self.fixture.store.image().revision();
        if revision > before {
            ops.iter().for_each(|op| self.record(revision, op));
        }
    }

    fn record(&mut self, revision: i64, op: &Op) {
        match op {
            Op::Put(key, value) => {
                let prev = self.now.get(key).cloned();
                let kv = proto::mvccpb::KeyValue {
                    key: key.clone(),
                    value: value.clone(),
                    create_revision: prev.as_ref().map_or(revision, |p| p.create_revision),
                    mod_revision: revision,
                    version: prev.as_ref().map_or(1, |p| p.version + 1),
                    lease: 0,
                };
                self.now.insert(key.clone(), kv.clone());
                self.history.push((revision, Event { event_type: 0, kv: Some(kv), prev_kv: prev }));
            }
            Op::Delete(key, end) => {
                let deleted: Vec<Bytes> = match &end[..] {
                    [] => self.now.contains_key(key).then(|| key.clone()).into_iter().collect(),
                    _ => self.now.range(key.clone()..).map(|(key, _)| key.clone()).collect(),
                };
                for key in deleted {
                    let prev_kv = self.now.remove(&key);
                    let kv = proto::mvccpb::KeyValue { key, mod_revision: revision, ..Default::default() };
                    self.history.push((revision, Event { event_type: 1, kv: Some(kv), prev_kv }));
                }
            }
        }
    }

    fn open_or_close(&mut self) {
        if self.clients.len() > 1 && self.rng.random_bool(0.3) {
            let at = self.rng.random_range(0..self.clients.len());
            self.fixture.hub.close_stream(self.clients.swap_remove(at).stream);
            return;
        }
        let every = Duration::from_secs(self.rng.random_range(1..5));
        let stream = self.fixture.hub.open_stream(Duration::from_secs(self.seconds), every);
        let slow = self.rng.random_bool(0.3);
        let (requested, watchers, canceled) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
        self.clients.push(Client { stream, requested, watchers, canceled, slow });
    }

    fn create(&mut self) {
        let published = self.fixture.published();
        // The applier may go on between the view and the request.
        if self.rng.random_bool(0.3) {
            self.change();
            self.fixture.publish();
        }
        let Some(client) = self.clients.choose_mut(&mut self.rng) else {
            return;
        };
        let rng = &mut self.rng;
        let (key, other) = (random_key(rng), random_key(rng));
        // half of the watchers share two keys and one range
        let (key, range_end) = match rng.random_range(0..6) {
            0 => (Bytes::from_static(b"a"), Bytes::from_static(b"\0")),
            1 => (Bytes::from_static(b"b"), Bytes::new()),
            2 => (Bytes::from_static(b"c"), Bytes::new()),
            3 => (key, Bytes::new()),
            _ => (key.clone().min(other.clone()), key.max(other)),
        };
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision: if rng.random_bool(0.4) { 0 } else { rng.random_range(1..published + 10) },
            prev_kv: rng.random(),
            progress_notify: rng.random(),
            fragment: rng.random(),
            filters: [0, 1].into_iter().filter(|_| rng.random_bool(0.1)).collect(),
            watch_id: 0,
        };
        self.fixture.hub.create(client.stream, &request, published);
        client.requested.push(request);
    }

    fn cancel(&mut self) {
        let published = self.fixture.published();
        let Some(client) = self.clients.choose(&mut self.rng) else {
            return;
        };
        if let Some(id) = client.watchers.keys().choose(&mut self.rng) {
            self.fixture.hub.cancel(client.stream, *id, published);
        }
    }

    /// Serves history, sometimes from an old view.
    fn sync(&mut self) {
        happened_if(self.fixture.hub.needs_sync(), "watcher behind");
        happened_if(self.fixture.hub.compactions.open.len() > 1, "two compactions");
        let old = std::mem::replace(&mut self.old_view, self.fixture.view());
        match old.revision() >= self.old_view.compact_revision() && self.rng.random_bool(0.3) {
            true => self.fixture.hub.sync(&old).unwrap(),
            false => self.fixture.sync(),
        }
    }

    fn request_progress(&mut self) {
        let published = self.fixture.published();
        if let Some(client) = self.clients.choose(&mut self.rng) {
            self.fixture.hub.request_progress(client.stream, published);
        }
    }

    fn compact(&mut self) {
        let revision = self.rng.random_range(1..self.fixture.store.image().revision() + 1);
        // fails if the revision is compacted already
        if self.fixture.compact(revision).is_ok() {
            self.fixture.publish();
        }
    }

    fn read(&mut self) {
        let ready = self.fixture.hub.take_ready();
        for at in 0..self.clients.len() {
            let client = &self.clients[at];
            if !ready.contains(&client.stream) && client.slow && self.rng.random_bool(0.8) {
                continue;
            }
            let count = if client.slow { self.rng.random_range(0..3) } else { usize::MAX };
            self.read_stream(at, count);
        }
    }

    fn read_stream(&mut self, at: usize, count: usize) {
        for _ in 0..count {
            let stream = self.clients[at].stream;
            let Some((kind, response)) = self.fixture.next(stream) else {
                return;
            };
            self.check(at, kind, response);
        }
    }

    fn check(&mut self, at: usize, kind: ResponseKind, r: WatchResponse) {
        let revision = r.header.unwrap().revision;
        let client = &mut self.clients[at];
        match kind {
            ResponseKind::Refused => {
                let request = client.requested.remove(0);
                assert!(request.range_end <= request.key && !request.range_end.is_empty());
            }
            ResponseKind::Created => {
                let request = client.requested.remove(0);
                let next = if request.start_revision == 0 { revision + 1 } else { request.start_revision };
                let watcher = ModelWatcher { request, next, fragments: Vec::new(), ended: false };
                assert!(client.watchers.insert(r.watch_id, watcher).is_none(), "an id is given twice");
                client.canceled.remove(&r.watch_id);
            }
            ResponseKind::Canceled => {
                assert!(client.watchers.remove(&r.watch_id).is_some(), "cancelled twice");
                client.canceled.insert(r.watch_id);
                happened("cancellation");
            }
            ResponseKind::Compacted => {
                let watcher = client.watchers.get_mut(&r.watch_id).unwrap();
                assert!(!watcher.ended && revision == 0 && watcher.next < r.compact_revision);
                let could_be_rescued = watcher.next != watcher.request.start_revision;
                assert!(!could_be_rescued || self.fixture.hub.config.rescued_revisions_max < usize::MAX);
                watcher.ended = true;
                happened("compacted watcher");
            }
            ResponseKind::Progress => self.check_progress(at, r.watch_id, revision),
            ResponseKind::Events => self.check_events(at, r),
        }
    }

    fn check_progress(&mut self, at: usize, watch_id: i64, revision: i64) {
        let history = &self.history;
        let client = &mut self.clients[at];
        let whole_stream = watch_id == -1;
        for (id, watcher) in client.watchers.iter_mut().filter(|(id, _)| whole_stream || **id == watch_id) {
            assert!(!watcher.ended && watcher.fragments.is_empty());
            assert!(watcher.next <= revision + 1, "progress for a watcher that starts later");
            assert!(watcher.request.start_revision <= revision, "progress below the start revision");
            let missing = wanted(history, watcher).find(|(at, _)| *at <= revision);
            assert!(missing.is_none(), "progress {revision} for watcher {id}, which has not received {missing:?}");
            watcher.next = revision + 1;
            happened("progress");
        }
    }

    fn check_events(&mut self, at: usize, r: WatchResponse) {
        let compacted = self.fixture.view().compact_revision();
        let client = &mut self.clients[at];
        let watcher = client.watchers.get_mut(&r.watch_id).expect("events for an unknown watcher");
        assert!(!watcher.ended && !r.events.is_empty() && !r.canceled && !r.created);
        assert!(watcher.request.fragment || !r.fragment);
        if r.fragment && r.events.len() > 1 {
            let bytes = prost::Message::encoded_len(&r);
            assert!(bytes < self.fragment_bytes, "a fragment of {bytes} bytes reaches {}", self.fragment_bytes);
        }
        watcher.fragments.extend(r.events);
        if r.fragment {
            happened("fragment");
            return;
        }
        let events = std::mem::take(&mut watcher.fragments);
        let last = events.last().unwrap().kv.as_ref().unwrap().mod_revision;
        let position = r.header.unwrap().revision;
        assert!(last <= position);
        let skipped = wanted(&self.history, watcher).find(|(at, _)| last < *at && *at <= position && *at > compacted);
        assert!(skipped.is_none(), "a client that resumes after {position} would miss {skipped:?}");
        let want: Vec<&(i64, Event)> = wanted(&self.history, watcher).take_while(|(at, _)| *at <= last).collect();
        let mut want = want.into_iter();
        for event in events {
            let revision = event.kv.as_ref().unwrap().mod_revision;
            let mut is_same = false;
            for (at, expected) in want.by_ref() {
                is_same = event.kv == expected.kv && event.event_type == expected.event_type;
                if is_same {
                    check_prev(&event, expected, watcher.request.prev_kv, compacted);
                    break;
                }
                // compaction removes what was replaced at the compacted revision itself
                assert!(*at <= compacted, "received {revision} without {at}, compacted {compacted}");
            }
            assert!(is_same, "unexpected event {event:?}");
            happened("event");
        }
        assert!(want.all(|(at, _)| *at <= compacted), "a revision is split");
        watcher.next = last + 1;
    }

    /// All clients read until nothing is left. Every watcher must then have received all its events.
    fn finish(&mut self) {
        self.fixture.publish();
        self.fixture.feed();
        let revision = self.fixture.published();
        self.fixture.hub.reset(&self.fixture.view());
        loop {
            for at in 0..self.clients.len() {
                self.read_stream(at, usize::MAX);
            }
            if !self.fixture.hub.needs_sync() {
                break;
            }
            self.fixture.sync();
        }
        assert_eq!((self.fixture.hub.stats().pending_events, self.fixture.hub.stats().slow_watchers), (0, 0));
        let compacted = self.fixture.view().compact_revision();
        for client in &self.clients {
            assert!(client.requested.is_empty());
            for (id, watcher) in client.watchers.iter().filter(|(_, w)| !w.ended) {
                let missing = wanted(&self.history, watcher).find(|(at, _)| *at <= revision && *at > compacted);
                assert!(missing.is_none(), "watcher {id} has not received {missing:?}");
            }
        }
    }
}

/// The events that a watcher has not received yet.
fn wanted<'a>(history: &'a [(i64, Event)], watcher: &ModelWatcher) -> impl Iterator<Item = &'a (i64, Event)> + use<'a> {
    let (request, next) = (watcher.request.clone(), watcher.next);
    let from = history.partition_point(|(revision, _)| *revision < next);
    history[from..].iter().filter(move |(_, event)| {
        let key = &event.kv.as_ref().unwrap().key;
        let inside = match &request.range_end[..] {
            [] => *key == request.key,
            [0] => *key >= request.key,
            end => *key >= request.key && key[..] < *end,
        };
        inside && !request.filters.contains(&event.event_type)
    })
}

fn check_prev(event: &Event, expected: &Event, prev_kv: bool, compacted: i64) {
    if event.prev_kv.is_some() || (prev_kv && event.kv.as_ref().unwrap().mod_revision > compacted) {
        assert!(prev_kv);
        assert_eq!(event.prev_kv, expected.prev_kv);
    }
}

fn random_key(rng: &mut SmallRng) -> Bytes {
    let length = rng.random_range(1..3);
    Bytes::from((0..length).map(|_| rng.random_range(b'a'..b'e')).collect::<Vec<u8>>())
}
