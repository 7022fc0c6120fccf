//! Simulates random clients and members around the coalescer. Whatever joins, lags, breaks or leaves, every watcher
//! must receive each of its events once and in order.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use memory_budget::{CallerId, Ledger};
use proto::mvccpb::KeyValue;
use tokio::sync::oneshot;

use super::*;
use crate::grpc::call::Caller;
use crate::grpc::watch::group::PendingCreate;
use crate::grpc::watch::queue::{self, WatchResult};

/// A random number generator, which returns the same numbers for the same seed.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % end
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }
}

/// A client with one watch.
struct Reader {
    watcher_id: WatcherId,
    receiver: ResponseReceiver,
    responses: ResponseSender,
    wanted: i64,
    /// The first revision that it must receive; known after the watch was created.
    from: Option<i64>,
    received: Vec<i64>,
    /// It reads in one of this many steps on average.
    read_interval: u64,
}

/// A watch at a member.
struct MemberWatch {
    /// The next revision to be sent.
    next: i64,
    /// The current revision of this member.
    revision: i64,
}

struct Simulation {
    random: Random,
    coalescer: Coalescer,
    /// The revisions that changed the watched keys.
    events: Vec<i64>,
    revision: i64,
    readers: Vec<Reader>,
    members: BTreeMap<GroupId, MemberWatch>,
    streams: u64,
}

fn target() -> WatchTarget {
    WatchTarget { caller: Caller::default(), key: Bytes::from_static(b"k"), range_end: Bytes::new(), prev_kv: false }
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

fn response(revision: i64, events: &[i64]) -> WatchResponse {
    let event =
        |at: &i64| Event { kv: Some(KeyValue { mod_revision: *at, ..KeyValue::default() }), ..Event::default() };
    WatchResponse { header: header(revision), events: events.iter().map(event).collect(), ..WatchResponse::default() }
}

impl Simulation {
    fn new(seed: u64) -> Simulation {
        Simulation {
            random: Random(seed * 2 + 1),
            coalescer: Coalescer::default(),
            events: Vec::new(),
            revision: 1,
            readers: Vec::new(),
            members: BTreeMap::new(),
            streams: 0,
        }
    }

    fn write(&mut self) {
        // Sometimes there are many changes of other keys.
        self.revision += if self.random.one_in(20) { 2 * SYNCED_LAG_MAX } else { 1 };
        if !self.random.one_in(3) {
            self.events.push(self.revision);
        }
    }

    fn open(&mut self) {
        let (responses, receiver) = channel();
        let wanted = match self.random.below(3) {
            0 => 0,
            1 => self.revision + 1,
            _ => 1 + i64::try_from(self.random.below(self.revision.unsigned_abs() + 5)).expect("small"),
        };
        let watcher_id = WatcherId { stream: self.streams, watch: 0 };
        self.streams += 1;
        let place = responses.try_reserve().expect("it is empty");
        let watcher = CoalescedWatcher {
            responses: responses.clone(),
            start_revision: wanted,
            filters: vec![],
            progress_notify: false,
            fragment: self.random.one_in(2),
            pending_create: Some(PendingCreate { place, accepted: oneshot::channel().0 }),
        };
        self.coalescer.add_watcher(target(), watcher_id, watcher);
        let read_interval = if self.random.one_in(3) { 40 } else { 1 };
        self.readers.push(Reader {
            watcher_id,
            receiver,
            responses,
            wanted,
            from: None,
            received: vec![],
            read_interval,
        });
    }

    /// Performs one step of a random group's watch at its member.
    fn step(&mut self) {
        let ids: Vec<GroupId> = self.coalescer.groups.keys().copied().collect();
        self.members.retain(|id, _| ids.contains(id));
        if let Some(id) = ids.get(self.random.below(ids.len().max(1) as u64) as usize) {
            self.step_group(*id);
        }
    }

    /// Continues until all events are delivered. All clients read all the time.
    fn settle(&mut self) {
        let mut rounds = 0;
        self.readers.iter_mut().for_each(Reader::read);
        while self.coalescer.groups.iter().any(|(id, group)| {
            !group.is_created
                || self.members.get(id).is_none_or(|member| self.events.last().is_some_and(|at| *at >= member.next))
        }) {
            rounds += 1;
            assert!(rounds < 10_000, "the simulation does not end");
            for id in self.coalescer.groups.keys().copied().collect::<Vec<_>>() {
                if self.coalescer.groups.contains_key(&id) {
                    self.step_group(id);
                }
            }
            self.readers.iter_mut().for_each(Reader::read);
        }
    }

    fn step_group(&mut self, id: GroupId) {
        let Some(member) = self.members.get_mut(&id) else {
            let (_, start) = self.coalescer.next_request(id).expect("it is in the coalescer");
            // Some members lag.
            let revision = self.revision - i64::from(self.random.one_in(4) && self.revision > 1);
            let next = if start == 0 { revision + 1 } else { start };
            self.members.insert(id, MemberWatch { next, revision });
            self.coalescer.watch_created(id, &WatchResponse { created: true, ..response(revision, &[]) });
            return;
        };
        if self.random.one_in(30) {
            self.members.remove(&id);
            return;
        }
        member.revision = self.revision;
        let count = 1 + self.random.below(4) as usize;
        let sent: Vec<i64> = self.events.iter().copied().filter(|at| *at >= member.next).take(count).collect();
        let Some(last) = sent.last().copied() else {
            if self.random.one_in(5) && member.next <= member.revision + 1 {
                self.coalescer.watch_progress(id, &response(member.revision, &[]), 0);
            }
            return;
        };
        match self.coalescer.deliver_events(id, &response(self.revision, &sent)) {
            EventsOutcome::Delivered(_) => member.next = last + 1,
            // The next step opens it again, from the revision that the coalescer requests.
            EventsOutcome::Full(_) => drop(self.members.remove(&id)),
            EventsOutcome::UnknownGroup => panic!("the group is in the coalescer"),
        }
    }

    fn read(&mut self) {
        for reader in &mut self.readers {
            if self.random.one_in(reader.read_interval) {
                reader.read();
            }
        }
    }

    fn leave(&mut self) {
        let count = self.readers.len() as u64;
        if count > 0 {
            let reader = self.readers.swap_remove(self.random.below(count) as usize);
            assert!(self.coalescer.remove_watcher(&target(), reader.watcher_id));
        }
    }

    fn check(&self) {
        let watcher_count: usize = self.coalescer.groups.values().map(|group| group.watchers.len()).sum();
        assert_eq!(
            (watcher_count, watcher_count),
            (self.coalescer.watchers, self.readers.len()),
            "each client has one watcher"
        );
        assert!(self.coalescer.groups.values().all(|group| !group.watchers.is_empty()));
    }
}

impl Reader {
    fn read(&mut self) {
        while let Some(Some(response)) = self.receiver.next().now_or_never() {
            let response = response.expect("nothing fails here");
            if response.created {
                let revision = response.header.expect("it has one").revision;
                self.from = Some(if self.wanted == 0 { revision + 1 } else { self.wanted });
            }
            assert!(self.from.is_some(), "the first response is that to the create request");
            self.received
                .extend(response.events.iter().filter_map(|event| event.kv.as_ref()).map(|kv| kv.mod_revision));
        }
    }
}

#[test]
fn every_watcher_receives_each_event_once() {
    for seed in 0..60 {
        let mut simulation = Simulation::new(seed);
        for _ in 0..600 {
            match simulation.random.below(12) {
                0 | 1 => simulation.write(),
                2 => simulation.open(),
                3 if simulation.random.one_in(3) => simulation.leave(),
                4 | 5 => simulation.read(),
                _ => simulation.step(),
            }
            simulation.check();
        }
        simulation.settle();
        for reader in &simulation.readers {
            let from = reader.from.unwrap_or_else(|| panic!("seed {seed}: {:?} has no response", reader.watcher_id));
            let wanted: Vec<i64> = simulation.events.iter().copied().filter(|at| *at >= from).collect();
            assert_eq!(reader.received, wanted, "seed {seed}: {:?} from {from}", reader.watcher_id);
            assert!(reader.responses.closed().now_or_never().is_none());
        }
    }
}

#[test]
fn many_watchers_share_one_watch() {
    let mut simulation = Simulation::new(1);
    for _ in 0..50 {
        simulation.open();
        simulation.write();
    }
    simulation.settle();
    simulation.write();
    while simulation.events.last() != Some(&simulation.revision) {
        simulation.write();
    }
    simulation.settle();
    assert!(simulation.readers.iter().all(|reader| reader.wanted <= simulation.revision));
    assert_eq!((simulation.coalescer.groups.len(), simulation.coalescer.coalesced_watchers()), (1, 49));
}

type ResponseReceiver = BoxStream<'static, WatchResult>;

fn channel() -> (ResponseSender, ResponseReceiver) {
    let (sender, receiver) = queue::channel(8, &Ledger::new(None).open(CallerId::Local));
    (sender, receiver.map(|queued| queued.response).boxed())
}

/// Adds a watch of a key to stream 1.
fn open(
    coalescer: &mut Coalescer,
    responses: &ResponseSender,
    watch: i64,
    key: &'static str,
    start_revision: i64,
) -> (GroupId, (WatcherId, WatchTarget)) {
    let target = WatchTarget { key: Bytes::from_static(key.as_bytes()), ..target() };
    let watcher_id = WatcherId { stream: 1, watch };
    let place = responses.try_reserve().expect("the queue is not full");
    let pending_create = Some(PendingCreate { place, accepted: oneshot::channel().0 });
    let (responses, filters) = (responses.clone(), vec![]);
    let watcher =
        CoalescedWatcher { responses, start_revision, filters, progress_notify: true, fragment: false, pending_create };
    (coalescer.add_watcher(target.clone(), watcher_id, watcher).0, (watcher_id, target))
}

/// The watch and the revision of the next response.
fn next(receiver: &mut ResponseReceiver) -> Option<(i64, i64)> {
    let response = receiver.next().now_or_never()??.ok()?;
    Some((response.watch_id, response.header.expect("there is one").revision))
}

fn created(revision: i64) -> WatchResponse {
    WatchResponse { created: true, ..response(revision, &[]) }
}

/// The response of a member to a progress request.
fn progress_response(revision: i64) -> WatchResponse {
    WatchResponse { watch_id: -1, ..response(revision, &[]) }
}

#[test]
fn progress_is_reported_when_all_watches_of_a_stream_have_it() {
    let mut coalescer = Coalescer::default();
    let (responses, mut receiver) = channel();
    let mut watchers = Vec::new();
    for (watch, key) in [(0, "a"), (1, "b")] {
        let (id, watcher) = open(&mut coalescer, &responses, watch, key, 0);
        coalescer.watch_created(id, &created(5));
        watchers.push(watcher);
    }
    let mut next = || next(&mut receiver);
    assert_eq!((next(), next(), next()), (Some((0, 5)), Some((1, 5)), None));
    coalescer.request_progress(&responses, &watchers, 7);
    assert!(coalescer.watch_progress(0, &progress_response(6), 7), "it lags behind what the client knows");
    assert!(!coalescer.watch_progress(0, &progress_response(9), 7));
    assert_eq!(next(), None);
    assert!(!coalescer.watch_progress(1, &progress_response(8), 7));
    assert_eq!((next(), next()), (Some((-1, 8)), None));
    // Periodic notifications go to the watchers that have asked for them.
    coalescer.watch_progress(1, &response(10, &[]), 7);
    assert_eq!((next(), next()), (Some((1, 10)), None));
}

#[test]
fn progress_includes_a_watch_that_is_added_after_the_request() {
    let mut coalescer = Coalescer::default();
    let (responses, mut receiver) = channel();
    let (first, watcher) = open(&mut coalescer, &responses, 0, "a", 0);
    coalescer.watch_created(first, &created(5));
    coalescer.request_progress(&responses, &[watcher], 5);
    let (second, _) = open(&mut coalescer, &responses, 1, "b", 2);
    coalescer.watch_created(second, &created(9));
    let mut next = || next(&mut receiver);
    assert_eq!((next(), next()), (Some((0, 5)), Some((1, 9))));
    coalescer.watch_progress(first, &progress_response(9), 5);
    assert_eq!(next(), None, "events of the second one have not been sent");
    coalescer.deliver_events(second, &response(9, &[3, 4]));
    coalescer.watch_progress(second, &progress_response(9), 5);
    assert_eq!((next(), next(), next()), (Some((1, 9)), Some((-1, 9)), None));
}

#[test]
fn nothing_is_kept_for_watches_that_have_ended() {
    type End = fn(&mut Coalescer, GroupId, &(WatcherId, WatchTarget));
    let ends: [End; 4] = [
        |coalescer, _, (watcher_id, target)| assert!(coalescer.remove_watcher(target, *watcher_id)),
        |coalescer, id, _| assert!(!coalescer.watch_canceled(id, &response(5, &[]))),
        |coalescer, id, _| coalescer.watch_rejected(id, &response(5, &[])),
        |coalescer, id, (watcher_id, target)| {
            coalescer.fail_group(id, &Status::unavailable("no member"));
            assert!(!coalescer.remove_watcher(target, *watcher_id), "it has ended before its client disconnects");
        },
    ];
    for end in ends {
        let mut coalescer = Coalescer::default();
        let (responses, _receiver) = channel();
        let (id, watcher) = open(&mut coalescer, &responses, 0, "a", 0);
        coalescer.watch_created(id, &created(5));
        coalescer.request_progress(&responses, std::slice::from_ref(&watcher), 5);
        assert_eq!(coalescer.pending.len(), 1);
        end(&mut coalescer, id, &watcher);
        assert!(coalescer.pending.is_empty() && coalescer.groups.is_empty());
    }
}
