//! Where responses, fragments and pieces end, for every limit. The lengths are those that `prost` gives.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use proto::mvccpb::Event;

use super::fixture::create;
use crate::testing::*;
use crate::watch::{Events, Hub, HubConfig, Route, StoredEvents, StreamResponse};
use crate::{EventBatch, Store, View};

/// A batch, and the state before it.
struct Published {
    before: View,
    batch: Arc<EventBatch>,
}

impl Published {
    fn by(mut store: Store, write: impl FnOnce(&mut Store)) -> Published {
        store.publish();
        let before = store.reader().view();
        write(&mut store);
        Published { before, batch: store.publish().unwrap() }
    }

    /// One revision with five events of different lengths.
    fn one_revision() -> Published {
        Published::by(new_store(), |store| {
            apply(store, |txn| {
                [(0, 5), (1, 20), (2, 0), (3, 9), (4, 3)].map(|(n, len)| txn.put(&key(n), &vec![7; len], 0))
            });
        })
    }

    /// The responses with events for a watcher of all keys. Its first response has left the queue.
    fn responses(&self, config: HubConfig, request: &WatchCreateRequest) -> Vec<StreamResponse> {
        let mut hub = Hub::new(&self.before, config, Route::default());
        let stream = hub.open_stream(Duration::ZERO, Duration::MAX);
        hub.create(stream, request, 0);
        hub.next_response(stream);
        hub.publish(&self.batch).unwrap();
        std::iter::from_fn(|| hub.next_response(stream)).collect()
    }

    /// The same for a watcher that reads the batch from history, because it has started there or the hub has missed it.
    fn history(&self, config: HubConfig, request: &WatchCreateRequest) -> Vec<Vec<Event>> {
        let (view, is_replay) = (&self.batch.view, request.start_revision > 0);
        let mut hub = Hub::new(if is_replay { view } else { &self.before }, config, Route::default());
        let stream = hub.open_stream(Duration::ZERO, Duration::MAX);
        hub.create(stream, request, 0);
        hub.next_response(stream);
        hub.reset(view);
        hub.sync(view).unwrap();
        std::iter::from_fn(|| hub.next_response(stream)).map(|it| it.to_message().events).collect()
    }

    fn whole(&self, request: &WatchCreateRequest) -> WatchResponse {
        self.responses(HubConfig::default(), request)[0].to_message()
    }

    fn stored(&self) -> Box<StoredEvents> {
        let Some(Events::Stored(stored)) = self.responses(holding_nothing(), &everything()).remove(0).split().1 else {
            panic!("the stream has no memory");
        };
        stored
    }
}

fn everything() -> WatchCreateRequest {
    create("\0", "\0", 0)
}

fn holding_nothing() -> HubConfig {
    HubConfig { small_bytes: 1, held_bytes_max: 1, ..HubConfig::default() }
}

fn encoded(events: &[Event]) -> Vec<u8> {
    WatchResponse { events: events.to_vec(), ..WatchResponse::default() }.encode_to_vec()
}

/// Divides the events into the longest parts that fit, but of at least one event.
fn longest_parts(mut events: &[Event], fits: impl Fn(&[Event]) -> bool) -> Vec<Vec<Event>> {
    let mut parts = Vec::new();
    while !events.is_empty() {
        let len = (2..=events.len()).take_while(|len| fits(&events[..*len])).last().unwrap_or(1);
        parts.push(events.split_off(..len).unwrap().to_vec());
    }
    parts
}

#[test]
fn revisions_share_a_response_only_for_a_watcher_that_replays_or_is_far_behind() {
    let published =
        Published::by(new_store(), |store| [1, 2, 1].into_iter().for_each(|keys| put_together(store, 0..keys, 1)));
    let config = |separate_revisions_max| HubConfig { separate_revisions_max, ..HubConfig::default() };
    let live = published.responses(config(0), &everything());
    assert_eq!(Vec::from_iter(live.iter().map(|it| (it.revision(), it.event_count()))), [(2, 1), (3, 2), (4, 1)]);
    for (start_revision, separate_revisions_max, expected) in [(0, 3, &[1, 2, 1][..]), (0, 2, &[4]), (2, 3, &[4])] {
        let responses = published.history(config(separate_revisions_max), &create("\0", "\0", start_revision));
        assert_eq!(Vec::from_iter(responses.iter().map(Vec::len)), expected);
    }
}

#[test]
fn a_response_from_history_has_as_many_revisions_as_fit() {
    let published = Published::by(new_store(), |store| {
        [5, 20, 0, 9].into_iter().for_each(|len| put_each(store, [0], len));
        delete(store, &key(0), b"");
    });
    for prev_kv in [false, true] {
        let request = WatchCreateRequest { prev_kv, start_revision: 2, ..everything() };
        let events = published.history(HubConfig::default(), &request).remove(0);
        assert_eq!(events.len(), 5);
        for response_bytes in 1..=encoded(&events).len() {
            let responses = published.history(HubConfig { response_bytes, ..HubConfig::default() }, &request);
            let expected = longest_parts(&events, |part| encoded(part).len() <= response_bytes);
            assert_eq!(responses, expected, "{response_bytes}");
        }
    }
}

#[test]
fn a_fragment_has_as_many_events_as_stay_below_the_limit() {
    let (published, request) = (Published::one_revision(), WatchCreateRequest { fragment: true, ..everything() });
    let whole = published.whole(&request);
    let fragment = |events: &[Event]| WatchResponse { events: events.to_vec(), fragment: true, ..whole.clone() };
    for fragment_bytes in 1..whole.encoded_len() + 5 {
        for (config, is_stored) in [(HubConfig::default(), false), (holding_nothing(), true)] {
            let parts = longest_parts(&whole.events, |part| fragment(part).encoded_len() < fragment_bytes);
            let mut expected = Vec::from_iter(parts.iter().map(|part| fragment(part)));
            expected.last_mut().unwrap().fragment = false;
            // Of events in memory it is known in advance that they need no flag.
            if !is_stored && whole.encoded_len() < fragment_bytes {
                expected = vec![whole.clone()];
            }
            let responses = published.responses(HubConfig { fragment_bytes, ..config }, &request);
            assert!(responses.iter().all(|it| it.is_stored() == is_stored && it.encoded_len() == it.to_bytes().len()));
            assert_eq!(Vec::from_iter(responses.iter().map(StreamResponse::to_message)), expected, "{fragment_bytes}");
        }
    }
}

#[test]
fn all_pieces_of_held_events_but_the_last_are_full() {
    let published = Published::one_revision();
    let bytes = encoded(&published.whole(&everything()).events);
    let Some(Events::Held(held)) = published.responses(HubConfig::default(), &everything()).remove(0).split().1 else {
        panic!("the events are small");
    };
    for bytes_max in 1..=bytes.len() + 1 {
        let mut held = held.clone();
        let pieces = std::iter::from_fn(|| held.next_piece(bytes_max)).take(bytes.len() + 1);
        assert_eq!(Vec::from_iter(pieces), Vec::from_iter(bytes.chunks(bytes_max)));
    }
}

#[test]
fn a_piece_of_stored_events_ends_with_the_one_that_reaches_its_bytes() {
    let published = Published::one_revision();
    let (events, stored) = (published.whole(&everything()).events, published.stored());
    let (all_bytes, largest_bytes) = (encoded(&events).len(), encoded(&events[1..2]).len());
    for bytes_min in 1..=all_bytes + 1 {
        let mut stored = stored.clone();
        assert_eq!(stored.read_bytes_max(bytes_min), all_bytes.min(bytes_min + largest_bytes));
        for part in longest_parts(&events, |part| encoded(&part[..part.len() - 1]).len() < bytes_min) {
            assert!(!stored.is_empty());
            assert_eq!(stored.read(bytes_min).unwrap(), encoded(&part), "{bytes_min} bytes");
        }
        assert!(stored.is_empty());
    }
}

#[test]
fn events_that_a_compaction_has_passed_are_loaded_while_they_are_read_or_else_given_up() {
    for has_memory in [true, false] {
        let mut store = new_store();
        put_together(&mut store, 0..10, 100);
        let before = store.image().snapshot();
        store.publish();
        delete(&mut store, b"\0", b"\0");
        let published = Published { before, batch: store.publish().unwrap() };
        let (whole, mut stored) = (encoded(&published.whole(&everything()).events), published.stored());
        assert!(stored.begin_load().is_none(), "it has not failed to move");
        let mut pieces = vec![stored.read(1).unwrap()];
        compact(&mut store, 3);
        assert!(!stored.move_to(&store.image().snapshot()));
        let load = stored.begin_load().unwrap();
        assert_eq!((load.bytes(), stored.begin_load().is_none()), (whole.len() - pieces[0].len(), true));
        pieces.push(stored.read(1).unwrap());
        if has_memory {
            load.run(|bytes| bytes).unwrap();
            pieces.extend(std::iter::from_fn(|| (!stored.is_empty()).then(|| stored.read(7).unwrap())));
            assert_eq!(pieces.concat(), whole);
        } else {
            drop(load);
            assert_matches!(stored.read(1), Err(crate::Error::Compacted));
        }
        assert!(stored.move_to(&store.image().snapshot()), "it needs no view");
    }
}

#[test]
fn stored_events_move_to_a_view_that_has_their_previous_values() {
    let mut store = new_store();
    put_each(&mut store, [0; 3], 1);
    store.publish();
    let before = store.reader().view();
    put_each(&mut store, [0], 1);
    let mut stored = Published { before, batch: store.publish().unwrap() }.stored();
    for (compacted, moves) in [(3, true), (4, true), (5, false)] {
        compact(&mut store, compacted);
        assert_eq!(stored.move_to(&store.image().snapshot()), moves, "compacted at {compacted}");
    }
}

#[test]
fn a_revision_without_room_waits_if_it_fits_later_and_stays_in_the_store_if_not() {
    let published = Published::by(new_store(), |store| put_each(store, 0..3, 200));
    let event_bytes = encoded(&published.whole(&everything()).events[..1]).len();
    for (held_bytes_max, expected) in [(event_bytes, [(1, false)]), (event_bytes - 1, [(1, true)])] {
        let config = HubConfig { small_bytes: 1, held_bytes_max, ..HubConfig::default() };
        let responses = published.responses(config, &everything());
        assert_eq!(Vec::from_iter(responses.iter().map(|it| (it.event_count(), it.is_stored()))), expected);
    }
}

#[test]
fn only_a_large_revision_with_cold_previous_values_stays_in_the_store_and_takes_no_memory() {
    for (prev_kv, is_cold, held_bytes_max, expected) in [
        // Five events with their previous values fit, but not six.
        (true, true, 16_000, &[(1, false), (4, true), (1, false)][..]),
        (true, false, 20_000, &[(1, false), (4, false), (1, false)]),
        (false, true, 16_000, &[(1, false), (4, false), (1, false)]),
    ] {
        let disk = disk::MemDisk::new(1);
        let mut store = open(&disk, uncached());
        put_each(&mut store, 0..30, 3000);
        commit(&mut store);
        let write =
            |store: &mut Store| [0..1, 10..14, 29..30].into_iter().for_each(|keys| put_together(store, keys, 1));
        let published = Published::by(store, write);
        if is_cold {
            disk.empty_cache();
        }
        let config = HubConfig { small_bytes: 1, held_bytes_max, large_revision_events_min: 4, ..HubConfig::default() };
        let responses = published.responses(config, &WatchCreateRequest { prev_kv, ..everything() });
        assert_eq!(Vec::from_iter(responses.iter().map(|it| (it.event_count(), it.is_stored()))), expected);
        assert!(responses.iter().all(|it| it.encoded_len() == it.to_bytes().len()));
    }
}
