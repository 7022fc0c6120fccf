//! Cases that scripts cannot express.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};

use super::fixture::{Fixture, Op, create, put};
use crate::watch::router::RouterLimits;
use crate::watch::watcher::Phase;
use crate::watch::{Events, HubConfig, QueueMemory, ResponseKind, StreamId, StreamResponse};

#[test]
fn events_are_shared_between_watchers() {
    let mut fixture = Fixture::new(HubConfig::default());
    let (s, t) = (fixture.open(), fixture.open());
    fixture.hub.create(s, &create("a", "", 0), 1);
    fixture.hub.create(t, &create("a", "b", 0), 1);
    fixture.apply(&[put("a", "1")]);
    fixture.publish();
    fixture.feed();
    let bytes = [s, t].map(|stream| {
        assert_eq!(fixture.hub.next_response(stream).unwrap().kind(), ResponseKind::Created);
        let output = fixture.hub.next_response(stream).unwrap();
        let Some(Events::Held(held)) = output.events else { panic!("it is small") };
        held.encoded.parts()[0].clone()
    });
    assert_eq!(bytes[0].as_ptr(), bytes[1].as_ptr());
}

#[test]
fn a_watcher_far_behind_does_not_delay_one_that_is_nearly_synced() {
    let config = HubConfig { slice_revisions: 10, ..HubConfig::default() };
    let mut fixture = Fixture::new(config);
    for i in 0..1000 {
        fixture.apply(&[put("a", &i.to_string())]);
    }
    fixture.publish();
    fixture.feed();
    let stream = fixture.open();
    for _ in 0..5 {
        fixture.hub.create(stream, &create("a", "", 2), 1001);
    }
    fixture.hub.create(stream, &create("b", "", 1000), 1001);
    fixture.sync();
    fixture.sync();
    assert_eq!(fixture.hub.stats().slow_watchers, 5);
    // watchers at the same revision share their slices
    for _ in 2..101 {
        fixture.sync();
    }
    assert!(!fixture.hub.needs_sync());
    assert_eq!(fixture.hub.stats().pending_events, 5000);
}

#[test]
fn a_caller_with_many_watchers_does_not_delay_another() {
    let mut fixture = Fixture::new(HubConfig { slice_revisions: 5, ..HubConfig::default() });
    for i in 0..1000 {
        fixture.apply(&[put(if i < 950 { "a" } else { "b" }, "")]);
    }
    fixture.publish();
    fixture.feed();
    let (busy, modest) = (fixture.open(), fixture.open());
    fixture.hub.set_caller(modest, crate::watch::CallerNumber(1));
    for start in (2..900).step_by(20) {
        fixture.hub.create(busy, &create("a", "", start), 1001);
    }
    fixture.hub.create(modest, &create("b", "", 952), 1001);
    // Every other slice is the modest caller's.
    for _ in 0..2 * 50 / 5 {
        fixture.sync();
    }
    let responses = std::iter::from_fn(|| fixture.hub.next_response(modest));
    assert_eq!(responses.map(|response| response.event_count()).sum::<usize>(), 50);
}

#[test]
fn a_stream_is_named_once_until_it_is_emptied() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    fixture.hub.create(stream, &create("a", "", 0), 1);
    fixture.hub.create(stream, &create("a", "", 0), 1);
    assert_eq!(fixture.hub.take_ready(), [stream]);
    fixture.hub.create(stream, &create("a", "", 0), 1);
    assert!(fixture.hub.take_ready().is_empty());
    assert_eq!(fixture.drain(stream).len(), 3);
    fixture.hub.create(stream, &create("a", "", 0), 1);
    assert_eq!(fixture.hub.take_ready(), [stream]);
    fixture.hub.close_stream(stream);
    assert!(fixture.hub.next_response(stream).is_none());
    assert_eq!(fixture.hub.stats(), crate::watch::HubStats::default());
}

#[test]
fn a_right_that_is_lost_ends_a_watcher_with_its_reason() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    for (key, end) in [("a", ""), ("b", "c"), ("d", "\0")] {
        fixture.hub.create(stream, &create(key, end, 0), 1);
    }
    fixture.apply(&[put("b", "told before")]);
    fixture.publish();
    fixture.feed();
    let watched = fixture.hub.watched(stream);
    let text = |bytes: &bytes::Bytes| String::from_utf8_lossy(bytes).into_owned();
    let actual: Vec<(i64, String, String)> = watched.iter().map(|(id, key, end)| (*id, text(key), text(end))).collect();
    let requested = [(0, "a", ""), (1, "b", "c"), (2, "d", "\0")];
    assert_eq!(actual, requested.map(|(id, key, end)| (id, key.to_owned(), end.to_owned())));
    fixture.hub.revoke(stream, 1, "denied", 2);
    fixture.hub.revoke(stream, 7, "denied", 2);
    fixture.apply(&[put("b", "not told")]);
    fixture.publish();
    fixture.feed();
    let responses = fixture.drain(stream);
    assert_eq!(responses.len(), 5, "{responses:?}");
    assert_eq!(responses[3].events.len(), 1);
    assert_eq!(
        (responses[4].watch_id, responses[4].canceled, responses[4].cancel_reason.as_str()),
        (1, true, "denied")
    );
    assert_eq!(fixture.hub.watched(stream).len(), 2);
}

#[test]
fn ticks_are_known_ahead() {
    let mut fixture = Fixture::new(HubConfig::default());
    assert_eq!(fixture.hub.next_tick(), None);
    let secs = Duration::from_secs;
    let stream = fixture.hub.open_stream(secs(5), secs(10));
    fixture.hub.open_stream(secs(7), secs(10));
    assert_eq!(fixture.hub.next_tick(), Some(secs(15)));
    fixture.hub.tick(secs(16));
    assert_eq!(fixture.hub.next_tick(), Some(secs(17)));
    fixture.hub.close_stream(stream);
    fixture.hub.tick(secs(17));
    assert_eq!(fixture.hub.next_tick(), Some(secs(27)));
}

#[test]
fn requests_on_a_closed_stream_do_nothing() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    fixture.hub.close_stream(stream);
    fixture.hub.create(stream, &create("a", "", 0), 1);
    fixture.hub.cancel(stream, 0, 1);
    fixture.hub.request_progress(stream, 5);
    fixture.apply(&[put("a", "1")]);
    fixture.publish();
    fixture.feed();
    assert!(fixture.hub.take_ready().is_empty());
}

#[test]
fn a_hundred_thousand_watchers_come_and_go() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    for i in 0..100_000 {
        let key = format!("{i:06}");
        let end = if i % 2 == 0 { format!("{key}~") } else { String::new() };
        fixture.hub.create(stream, &create(&key, &end, 0), 1);
    }
    while fixture.hub.next_response(stream).is_some() {}
    fixture.apply(&[put("050000", "x"), put("050001", "x"), put("1", "x")]);
    fixture.publish();
    fixture.feed();
    assert_eq!(fixture.drain(stream).len(), 2);
    fixture.hub.close_stream(stream);
    assert_eq!(fixture.hub.stats().watchers, 0);
}

#[derive(Debug)]
struct NoMemory;

impl QueueMemory for NoMemory {
    fn try_set(&mut self, bytes: usize) -> bool {
        bytes == 0
    }
}

/// 100 keys of 1 kB, deleted in revision 102. A watcher with previous values begins at `start`.
fn deleted_prefix(config: HubConfig, start: i64, memory: Option<NoMemory>) -> (Fixture, StreamId) {
    let mut fixture = Fixture::new(config);
    (0..100).for_each(|i| fixture.apply(&[put(&format!("k{i:02}"), &"v".repeat(1000))]));
    fixture.apply(&[Op::Delete("k".into(), "l".into())]);
    fixture.publish();
    fixture.feed();
    let stream = fixture.open();
    if let Some(memory) = memory {
        fixture.hub.set_memory(stream, Box::new(memory));
    }
    fixture.hub.create(stream, &WatchCreateRequest { prev_kv: true, ..create("k10", "k90", start) }, 102);
    fixture.drain(stream);
    fixture.sync();
    (fixture, stream)
}

/// Encodes a response in pieces, of which none may be large.
fn in_pieces(response: StreamResponse) -> crate::Result<WatchResponse> {
    let (len, (head, events)) = (response.encoded_len(), response.split());
    let pieces: Vec<Bytes> = match events.expect("events") {
        Events::Held(mut held) => std::iter::from_fn(|| held.next_piece(700)).collect(),
        Events::Stored(mut stored) => {
            std::iter::from_fn(|| (!stored.is_empty()).then(|| stored.read(700))).take(100).collect::<Result<_, _>>()?
        }
    };
    assert!(pieces.iter().all(|piece| piece.len() < 2000));
    let wire = [head.encode_to_vec(), pieces.concat()].concat();
    assert_eq!(wire.len(), len);
    Ok(WatchResponse::decode(&wire[..]).unwrap())
}

#[test]
fn a_revision_is_the_same_response_wherever_its_events_are() {
    let of = |config, memory| {
        let (mut fixture, stream) = deleted_prefix(config, 102, memory);
        let response = fixture.hub.next_response(stream).unwrap();
        (response.is_stored(), in_pieces(response).unwrap())
    };
    let (is_stored, held) = of(HubConfig::default(), None);
    assert!(!is_stored && held.events.len() == 80 && held.events.iter().all(|event| event.prev_kv.is_some()));
    let stored = (true, held);
    assert_eq!(of(HubConfig::default(), Some(NoMemory)), stored);
    assert_eq!(of(HubConfig { held_bytes_max: 50_000, ..HubConfig::default() }, None), stored);
    // A slice has the 80 events of the watcher, or all 100 if the search of the index gives up.
    assert_eq!(of(HubConfig { slice_events_max: 79, ..HubConfig::default() }, None), stored);
    assert_eq!(of(HubConfig { slice_events_max: 99, slice_keys_max: 6, ..HubConfig::default() }, None), stored);
}

#[test]
fn a_stream_without_memory_gets_all_events_in_small_responses() {
    let (mut fixture, stream) = deleted_prefix(HubConfig::default(), 2, Some(NoMemory));
    let mut events = 0;
    while let Some(response) = fixture.hub.next_response(stream) {
        assert!(response.is_stored() || response.encoded_len() < 33_000);
        events += response.event_count();
        fixture.sync();
    }
    assert_eq!((events, fixture.hub.stats().slow_watchers), (160, 0));
}

#[test]
fn a_queued_revision_outlasts_its_compaction_for_a_while() {
    for (compaction, moves, is_readable) in [(101, 300, true), (102, 10, true), (102, 300, false)] {
        let (mut fixture, stream) = deleted_prefix(HubConfig::default(), 102, Some(NoMemory));
        fixture.compact(compaction).unwrap();
        let view = fixture.view();
        (0..moves).for_each(|_| fixture.hub.move_views(&view));
        let read = in_pieces(fixture.hub.next_response(stream).unwrap());
        let with_values = read.map(|response| response.events.iter().filter(|event| event.prev_kv.is_some()).count());
        assert_eq!(with_values.ok(), is_readable.then_some(80), "{compaction}, {moves}");
    }
}

#[test]
fn after_an_overflow_only_the_watchers_that_have_missed_events_read_history() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    for (key, end) in [("hot/", "hot0"), ("hot/7", ""), ("ho", "hot/"), ("quiet", ""), ("hou", "\0")] {
        fixture.hub.create(stream, &create(key, end, 0), 1);
    }
    for number in 0..10 {
        fixture.apply(&[put(&format!("hot/{number}"), "v")]);
        fixture.publish();
    }
    fixture.overflow();
    let behind = fixture.hub.watchers.slots().iter().flatten().filter(|watcher| watcher.phase != Phase::Synced);
    assert_eq!(Vec::from_iter(behind.map(|watcher| watcher.id)), [0, 1]);
}

#[test]
fn a_hub_gets_only_the_batches_that_concern_it_and_still_knows_the_revision() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    let write = |fixture: &mut Fixture, key: &str| {
        fixture.apply(&[put(key, "v")]);
        fixture.publish();
        let batches = fixture.pending_batches.len();
        fixture.feed();
        batches
    };
    write(&mut fixture, "first");
    for (key, end) in [("k", ""), ("k", ""), ("p/", "p0")] {
        fixture.hub.create(stream, &create(key, end, 0), 2);
    }
    assert_eq!(["k", "p/1", "p0", "kk"].map(|key| write(&mut fixture, key)), [1, 1, 0, 0]);
    fixture.compact(6).unwrap();
    fixture.drain(stream);
    // Revisions without events for this hub don't count as missed, neither after `reset` nor for a progress request.
    fixture.hub.reset(&fixture.view());
    assert!(!fixture.hub.needs_sync());
    assert_eq!(write(&mut fixture, "other"), 0);
    fixture.hub.request_progress(stream, 7);
    assert_eq!(fixture.drain(stream)[0].header.unwrap().revision, 7);
    // The hub has not heard of revision 8 yet, so the progress response waits.
    fixture.apply(&[put("other", "v")]);
    fixture.hub.request_progress(stream, 8);
    assert_eq!(fixture.drain(stream), []);
    fixture.publish();
    fixture.feed();
    assert_eq!(fixture.drain(stream)[0].header.unwrap().revision, 8);
    fixture.hub.cancel(stream, 0, 8);
    assert_eq!(write(&mut fixture, "k"), 1);
    let limits = RouterLimits::default();
    fixture.apply(&Vec::from_iter((0..limits.matched_events_max).map(|number| put(&format!("a{number}"), "v"))));
    assert_eq!(write(&mut fixture, "other"), 1, "the batch is too large to match");
    for number in 0..limits.ranges_max {
        fixture.hub.create(stream, &create("r", &format!("s{number}"), 0), 9);
    }
    assert_eq!(write(&mut fixture, "other"), 1, "it has too many ranges");
    fixture.hub.close_stream(stream);
    assert_eq!(["k", "p/1", "r"].map(|key| write(&mut fixture, key)), [0; 3]);
}

#[test]
fn a_slice_looks_at_few_of_the_watchers_that_wait_for_one_stream() {
    let mut fixture =
        Fixture::new(HubConfig { stream_bytes_max: 1000, resumed_watchers_max: 10, ..HubConfig::default() });
    fixture.apply(&[put("a", "1")]);
    fixture.publish();
    fixture.feed();
    let stream = fixture.open();
    for _ in 0..300 {
        fixture.hub.create(stream, &create("a", "", 2), 2);
    }
    let mut served = Vec::new();
    while fixture.hub.needs_sync() {
        fixture.sync();
        let responses = fixture.drain(stream);
        served
            .extend(responses.iter().filter(|response| !response.events.is_empty()).map(|response| response.watch_id));
        let mut candidates = Vec::new();
        fixture.hub.watchers.unsynced.find_all(b"a", &mut candidates);
        assert!(candidates.len() <= 10, "{} candidates", candidates.len());
    }
    served.sort_unstable();
    assert_eq!(served, Vec::from_iter(0..300));
}
