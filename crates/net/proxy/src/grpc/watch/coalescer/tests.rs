//! Simulates random clients and a member around the coalescer. Whatever joins, lags, breaks, leaves or is compacted, every
//! watcher must receive each of its events once and in order, and may be ended only for an event that it has lost.

use std::assert_matches;
use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use memory_budget::{CallerId, Ledger};
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::{Event, KeyValue};
use testkit::Rng;
use testkit::events::{Events, happened};
use tokio::sync::oneshot;

use super::*;
use crate::grpc::watch::group::PendingCreate;
use crate::grpc::watch::queue::{self, WatchResult};

const KEYS: [&str; 3] = ["busy", "busy too", "quiet"];

/// What a client knows about one of its watches.
#[derive(Debug, Default)]
struct Watch {
    key: &'static str,
    /// The next revision that it needs; 0 until the watch is created.
    next: i64,
    /// Whether it has had to catch up. A member can't know that a compacted part of the history had no event for it.
    was_behind: bool,
    is_created: bool,
}

struct Reader {
    receiver: BoxStream<'static, WatchResult>,
    responses: ResponseSender,
    watches: BTreeMap<i64, Watch>,
    /// It reads in one of this many steps on average.
    read_interval: u64,
    awaits_progress: bool,
}

/// A watch at the member.
struct MemberWatch {
    key: Bytes,
    start_revision: i64,
    next: i64,
    is_synced: bool,
}

struct Simulation {
    rng: Rng,
    coalescer: Coalescer,
    /// The key that each revision has changed, from revision 2 on.
    history: Vec<&'static str>,
    compacted: i64,
    member: BTreeMap<i64, MemberWatch>,
    /// On their way from the member.
    responses: VecDeque<WatchResponse>,
    readers: BTreeMap<u64, Reader>,
    next_id: i64,
}

impl Simulation {
    fn new(seed: u64) -> Simulation {
        Simulation {
            rng: Rng(seed),
            coalescer: Coalescer::default(),
            history: Vec::new(),
            compacted: 0,
            member: BTreeMap::new(),
            responses: VecDeque::new(),
            readers: BTreeMap::new(),
            next_id: 0,
        }
    }

    fn revision(&self) -> i64 {
        self.history.len() as i64 + 1
    }

    fn response(&self, watch_id: i64) -> WatchResponse {
        let header = Some(ResponseHeader { revision: self.revision(), ..ResponseHeader::default() });
        WatchResponse { header, watch_id, ..WatchResponse::default() }
    }

    fn write(&mut self, key: &'static str) {
        self.history.push(key);
        let synced: Vec<i64> = self.member.iter().filter(|(_, watch)| watch.is_synced).map(|(id, _)| *id).collect();
        synced.into_iter().for_each(|id| self.send_events(id));
    }

    fn send_events(&mut self, id: i64) {
        let mut response = self.response(id);
        let revision = self.revision();
        let watch = self.member.get_mut(&id).expect("a watch");
        if watch.next < self.compacted {
            self.member.remove(&id);
            return self.responses.push_back(WatchResponse {
                canceled: true,
                compact_revision: self.compacted,
                ..response
            });
        }
        let changes: Vec<i64> = changes(&self.history, &watch.key, watch.next).take(3).collect();
        watch.is_synced = changes.len() < 3;
        watch.next = if watch.is_synced { watch.next.max(revision + 1) } else { changes[2] + 1 };
        let event =
            |at: &i64| Event { kv: Some(KeyValue { mod_revision: *at, ..KeyValue::default() }), ..Event::default() };
        response.events = changes.iter().map(event).collect();
        self.responses.extend((!changes.is_empty()).then_some(response));
    }

    /// The member takes a request, or lets a watch catch up. Returns false if it has nothing to do.
    fn step_member(&mut self) -> bool {
        let behind = self.member.iter().find(|(_, watch)| !watch.is_synced).map(|(id, _)| *id);
        if let Some(id) = behind.filter(|_| !self.coalescer.has_requests() || self.rng.below(2) == 0) {
            self.send_events(id);
            return true;
        }
        match self.coalescer.next_request() {
            Some(RequestUnion::CreateRequest(create)) => {
                assert!(create.start_revision <= self.revision(), "a watch of the future blocks progress");
                let next = if create.start_revision == 0 { self.revision() + 1 } else { create.start_revision };
                let start_revision = create.start_revision;
                let watch = MemberWatch { key: create.key, start_revision, next, is_synced: next > self.revision() };
                assert!(self.member.insert(create.watch_id, watch).is_none());
                self.responses.push_back(WatchResponse { created: true, ..self.response(create.watch_id) });
            }
            Some(RequestUnion::CancelRequest(cancel)) => {
                let canceled = WatchResponse { canceled: true, ..self.response(cancel.watch_id) };
                self.responses.extend(self.member.remove(&cancel.watch_id).map(|_| canceled));
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                let is_synced = self.member.values().all(|it| it.is_synced && it.start_revision <= self.revision());
                self.responses.extend((is_synced && !self.member.is_empty()).then(|| self.response(-1)));
            }
            None => return behind.is_some(),
        }
        true
    }

    fn step_proxy(&mut self) -> bool {
        let index = self.next_response();
        self.responses.remove(index).map(|response| self.coalescer.handle(response, 0)).is_some()
    }

    /// As in etcd, answers to creations have a queue of their own, and the events of a watch wait for its answer.
    fn next_response(&mut self) -> usize {
        let Some(created) = self.responses.iter().position(|response| response.created) else { return 0 };
        let is_announced = |id: i64| !self.responses.iter().any(|it| it.created && it.watch_id == id);
        let other = self.responses.iter().position(|response| is_announced(response.watch_id));
        let index = other.filter(|_| self.rng.one_in(2)).unwrap_or(created);
        if index == created && self.responses.iter().take(index).any(|response| response.watch_id == -1) {
            happened("progress overtaken");
        }
        index
    }

    fn connect(&mut self, read_interval: u64) -> u64 {
        let (responses, receiver) = queue::channel(8, &Ledger::new(None).open(CallerId::Local));
        self.next_id += 1;
        let client = self.next_id as u64;
        self.coalescer.add_client(client, responses.clone(), Arc::default());
        let receiver = receiver.map(|queued| queued.response).boxed();
        let reader = Reader { receiver, responses, watches: BTreeMap::new(), read_interval, awaits_progress: false };
        self.readers.insert(client, reader);
        client
    }

    fn watch(&mut self, client: u64, key: &'static str, start_revision: i64) {
        let was_behind = start_revision != 0;
        let reader = self.readers.get_mut(&client).expect("a client");
        let Some(place) = reader.responses.try_reserve() else { return };
        self.next_id += 1;
        let watcher = Watcher {
            responses: reader.responses.clone(),
            start_revision,
            filters: Vec::new(),
            progress_notify: true,
            fragment: false,
            pending_create: Some(PendingCreate { place, _answered: oneshot::channel().0 }),
            _memory: reader.responses.account().buffer(),
        };
        reader.watches.insert(self.next_id, Watch { key, next: start_revision, was_behind, is_created: false });
        let target = WatchTarget { key: key.into(), range_end: Bytes::new(), prev_kv: false };
        self.coalescer.add_watcher(target, WatcherId { client, watch: self.next_id }, watcher);
    }

    fn disconnect(&mut self) {
        self.member.clear();
        self.responses.clear();
        self.coalescer.disconnected();
        let watches = self.readers.values_mut().flat_map(|reader| reader.watches.values_mut());
        watches.for_each(|watch| watch.was_behind = true);
    }

    fn read(&mut self, client: u64) {
        let reader = self.readers.get_mut(&client).expect("a client");
        while let Some(Some(response)) = reader.receiver.next().now_or_never() {
            let response = response.expect("nothing fails here");
            let revision = response.header.expect("a header").revision;
            let needed = |watch: &Watch| changes(&self.history, watch.key.as_bytes(), watch.next).next();
            if response.watch_id == -1 {
                happened("progress");
                reader.awaits_progress = false;
                let mut created = reader.watches.values().filter(|watch| watch.is_created);
                assert!(
                    created.all(|watch| needed(watch).is_none_or(|at| at > revision)),
                    "progress has passed an event"
                );
                continue;
            }
            let Some(watch) = reader.watches.get_mut(&response.watch_id) else { continue };
            if response.created {
                watch.is_created = true;
                watch.next = if watch.next == 0 { revision + 1 } else { watch.next };
            }
            assert!(watch.is_created, "the first response is that to the create request");
            for at in response.events.iter().flat_map(|event| &event.kv).map(|kv| kv.mod_revision) {
                assert_eq!(Some(at), needed(watch), "{watch:?}");
                watch.next = at + 1;
            }
            if response.canceled {
                happened("compacted");
                let has_lost_event = needed(watch).is_some_and(|at| at < response.compact_revision);
                let may_have = watch.was_behind && watch.next < response.compact_revision;
                assert!(has_lost_event || may_have, "{watch:?} is ended by {}", response.compact_revision);
                reader.watches.remove(&response.watch_id);
            }
        }
        if !self.coalescer.clients[&client].paused_ids.is_empty() {
            happened("paused");
            // Such a watch catches up like one from the past, but only from the event that found no room.
            let ids = self.coalescer.clients[&client].paused_ids.iter().filter_map(|id| self.coalescer.groups.get(id));
            for (id, group) in ids.flat_map(|group| group.watchers.keys().map(move |id| (id, group))) {
                let watch = reader.watches.get_mut(&id.watch).expect("a watch");
                let needed = changes(&self.history, watch.key.as_bytes(), watch.next).next();
                assert!(watch.was_behind || group.position == needed.map(|at| at - 1), "{watch:?}");
                watch.was_behind = true;
            }
            self.coalescer.resume(client);
        }
    }

    fn step(&mut self) {
        let clients: Vec<u64> = self.readers.keys().copied().collect();
        let client = clients.get(self.rng.below(clients.len().max(1) as u64) as usize).copied();
        let key = KEYS[if self.rng.below(30) == 0 { 2 } else { self.rng.below(2) as usize }];
        match (self.rng.below(200), client) {
            (0..20, _) => self.write(key),
            (20, _) => (0..12).for_each(|_| self.write(KEYS[2])),
            (21, _) => self.compacted = self.revision(),
            (22, _) if self.rng.below(4) == 0 => self.disconnect(),
            (23..26, _) | (_, None) => {
                let read_interval = [1, 1, 20][self.rng.below(3) as usize];
                self.connect(read_interval);
            }
            (26, Some(client)) => {
                self.coalescer.remove_client(client);
                self.readers.remove(&client);
            }
            (27..35, Some(client)) => {
                let past = 1 + self.rng.below(self.revision() as u64 + 5) as i64;
                let start_revision = [0, 0, self.revision() + 1, past][self.rng.below(4) as usize];
                let key = KEYS[self.rng.below(3) as usize];
                self.watch(client, key, start_revision);
            }
            (35..37, Some(client)) => {
                let watch = self.readers.get_mut(&client).and_then(|reader| reader.watches.pop_first());
                watch.and_then(|(watch, _)| self.coalescer.remove_watcher(WatcherId { client, watch }));
            }
            (37..40, Some(client)) => self.coalescer.request_progress(client, 0),
            (40..44, _) => self.coalescer.poll_progress(),
            (44..80, Some(client)) if self.rng.below(self.readers[&client].read_interval) == 0 => self.read(client),
            (80..130, _) => _ = self.step_member(),
            _ => _ = self.step_proxy(),
        }
    }

    /// Continues until nothing happens. All clients read all the time.
    fn settle(&mut self) {
        for _ in 0..100_000 {
            let clients: Vec<u64> = self.readers.keys().copied().collect();
            clients.into_iter().for_each(|client| self.read(client));
            if !self.step_proxy() && !self.step_member() {
                return;
            }
        }
        panic!("the simulation does not end");
    }
}

/// The revisions from `start` on that have changed the key.
fn changes<'a>(history: &'a [&str], key: &'a [u8], start: i64) -> impl Iterator<Item = i64> + 'a {
    (2..).zip(history).filter(move |(at, changed)| *at >= start && changed.as_bytes() == key).map(|(at, _)| at)
}

#[test]
fn every_watcher_receives_each_event_once() {
    let events = Events::count();
    for seed in 0..300 {
        let mut simulation = Simulation::new(seed);
        (0..2000).for_each(|_| simulation.step());
        simulation.settle();
        KEYS.repeat(3).into_iter().for_each(|key| simulation.write(key));
        simulation.settle();
        for watch in simulation.readers.values().flat_map(|reader| reader.watches.values()) {
            let missed = changes(&simulation.history, watch.key.as_bytes(), watch.next).next();
            assert!(watch.is_created && missed.is_none(), "seed {seed}: {watch:?} misses {missed:?}");
        }
        for (client, reader) in &mut simulation.readers {
            let revision = simulation.history.len() as i64 + 1;
            reader.awaits_progress =
                !reader.watches.is_empty() && reader.watches.values().all(|it| it.next <= revision + 1);
            simulation.coalescer.request_progress(*client, 0);
        }
        // An earlier request may take the first answer.
        for _ in 0..2 {
            simulation.coalescer.poll_progress();
            simulation.settle();
        }
        assert!(simulation.readers.values().all(|reader| !reader.awaits_progress), "seed {seed}: no progress");
        assert!(simulation.member.len() <= KEYS.len(), "seed {seed}: watches are not shared");
        std::mem::take(&mut simulation.readers)
            .into_keys()
            .for_each(|client| simulation.coalescer.remove_client(client));
        simulation.settle();
        let Coalescer { groups, stream, awaiting_progress, watchers, .. } = &simulation.coalescer;
        let kept = [groups.len(), stream.hosts.len(), awaiting_progress.len(), *watchers, simulation.member.len()];
        assert_eq!(kept, [0; 5], "seed {seed}");
    }
    events.require(&["progress", "progress overtaken", "compacted", "paused"]);
}

#[test]
fn watchers_of_the_present_share_a_watch_without_any_event() {
    let mut simulation = Simulation::new(1);
    for number in 0..50 {
        let client = simulation.connect(1);
        simulation.write("other");
        simulation.watch(client, "quiet", if number % 2 == 0 { 0 } else { simulation.revision() + 1 });
        simulation.settle();
    }
    assert_eq!((simulation.member.len(), simulation.coalescer.coalesced_watchers()), (1, 49));
}

#[test]
fn a_quiet_watch_moves_to_another_member_in_spite_of_a_compaction() {
    let mut simulation = Simulation::new(1);
    let client = simulation.connect(1);
    simulation.watch(client, "quiet", 0);
    simulation.settle();
    (0..5).for_each(|_| simulation.write("other"));
    simulation.coalescer.poll_progress();
    simulation.settle();
    simulation.compacted = simulation.revision();
    simulation.disconnect();
    simulation.write("quiet");
    simulation.settle();
    let next: Vec<i64> = simulation.readers[&client].watches.values().map(|watch| watch.next).collect();
    assert_eq!(next, [simulation.revision() + 1]);
}

#[test]
fn progress_from_before_a_watch_skips_none_of_its_events() {
    let mut simulation = Simulation::new(1);
    let client = simulation.connect(1);
    simulation.watch(client, "quiet", 0);
    simulation.settle();
    simulation.write("quiet");
    simulation.settle();
    for _ in 0..2 {
        simulation.coalescer.request_progress(client, 0);
        simulation.step_member();
    }
    simulation.watch(client, "quiet", 2);
    simulation.step_member();
    // The answer to the creation overtakes both progress responses.
    simulation.responses.rotate_right(1);
    while let Some(response) = simulation.responses.pop_front() {
        simulation.coalescer.handle(response, 0);
        simulation.coalescer.request_progress(client, 0);
        // The member drops this request, because the watch catches up.
        simulation.coalescer.next_request();
    }
    simulation.settle();
    assert!(simulation.readers[&client].watches.values().map(|watch| watch.next).eq([3, 3]));
}

#[test]
fn a_request_that_breaks_the_stream_ends_only_its_own_client() {
    let mut simulation = Simulation::new(1);
    let [steady, careless] = [1, 1].map(|interval| simulation.connect(interval));
    simulation.watch(steady, "quiet", 0);
    simulation.settle();
    simulation.watch(careless, "too long", 0);
    simulation.coalescer.next_request();
    assert!(simulation.coalescer.fail_creator(&Status::resource_exhausted("too large")));
    let mut reader = simulation.readers.remove(&careless).expect("a client");
    assert_matches!(reader.receiver.next().now_or_never(), Some(Some(Err(_))));
    simulation.disconnect();
    simulation.write("quiet");
    simulation.settle();
    assert!(simulation.readers[&steady].watches.values().map(|watch| watch.next).eq([3]));
}
