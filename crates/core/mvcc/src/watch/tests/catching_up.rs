//! Which watchers fall back to history, and which slices they read there.

use std::collections::BTreeSet;

use proto::etcdserverpb::WatchCreateRequest;

use super::fixture::{Fixture, create, put};
use crate::revision::RecordKey;
use crate::watch::stream::OUTPUT_COST;
use crate::watch::{HubConfig, StreamId};
use crate::{EventBatch, Revision, View};

/// Puts each key in a revision of its own, from revision 2 on.
fn with_history(config: HubConfig, keys: impl IntoIterator<Item = String>) -> (Fixture, StreamId) {
    let mut fixture = Fixture::new(config);
    keys.into_iter().for_each(|key| fixture.apply(&[put(&key, "value")]));
    fixture.publish();
    fixture.feed();
    let stream = fixture.open();
    (fixture, stream)
}

fn next_revisions(fixture: &Fixture) -> Vec<i64> {
    fixture.hub.watchers.slots().iter().flatten().map(|watcher| watcher.next).collect()
}

/// The revisions of the queued events.
fn received(fixture: &mut Fixture, stream: StreamId) -> Vec<i64> {
    let events = fixture.drain(stream).into_iter().flat_map(|response| response.events);
    events.map(|event| event.kv.unwrap().mod_revision).collect()
}

#[test]
fn a_stream_that_lacks_memory_gets_much_smaller_slices() {
    let [usual, scarce] = [false, true].map(|lacks_memory| {
        let config = HubConfig { slice_bytes: 500, ..HubConfig::default() };
        let (mut fixture, stream) = with_history(config, vec!["a".to_owned(); 50]);
        fixture.hub.create(stream, &create("a", "", 2), 51);
        fixture.hub.streams.get_mut(&stream).unwrap().lacks_memory = lacks_memory;
        fixture.sync();
        fixture.hub.stats().pending_events
    });
    assert!((1..=usual / 4).contains(&scarce), "{scarce} events in place of {usual}");
}

#[test]
fn a_failed_search_of_the_index_is_not_repeated_for_each_slice() {
    let config = HubConfig { slice_revisions: 2, slice_keys_max: 6, ..HubConfig::default() };
    let (mut fixture, stream) = with_history(config, (0..200).map(|number| format!("k{number}")));
    fixture.hub.create(stream, &create("k", "l", 2), 201);
    // Each failed search sets a later revision for the next one.
    let mut next_searches = BTreeSet::new();
    while fixture.hub.needs_sync() {
        fixture.sync();
        next_searches.insert(fixture.hub.watchers.get(0).unwrap().reads_all_keys_until);
    }
    assert!(next_searches.len() <= 20 && !next_searches.contains(&0), "{next_searches:?}");
    assert_eq!(received(&mut fixture, stream), Vec::from_iter(2..=201));
}

#[test]
fn a_slice_of_all_keys_is_read_only_if_enough_other_targets_can_share_it() {
    // The first target changes in every revision, and its slice ends with revision 11.
    for (others, expected) in [
        (vec![2], vec![2]),
        (vec![2; 20], vec![12; 20]),
        (vec![11; 20], vec![12; 20]),
        ([vec![2], vec![12; 20]].concat(), [vec![2], vec![12; 20]].concat()),
    ] {
        let config = HubConfig { slice_revisions: 10, ..HubConfig::default() };
        let (mut fixture, stream) = with_history(config, vec!["a".to_owned(); 20]);
        (0..2).for_each(|_| fixture.hub.create(stream, &create("a", "", 2), 21));
        for (number, start) in others.iter().enumerate() {
            fixture.hub.create(stream, &create(&format!("b{number}"), "", *start), 21);
        }
        fixture.sync();
        assert_eq!(next_revisions(&fixture), [vec![12, 12], expected].concat(), "others at {others:?}");
    }
}

#[test]
fn a_watcher_stays_unsynced_until_it_has_read_up_to_the_view_and_to_the_hub() {
    let (mut fixture, stream) = with_history(HubConfig::default(), ["a".to_owned()]);
    let old = fixture.view();
    fixture.hub.create(stream, &create("a", "", 2), 2);
    fixture.apply(&[put("a", "value")]);
    fixture.publish();
    fixture.feed();
    for _ in 0..2 {
        fixture.hub.sync(&old).unwrap();
        assert_eq!((next_revisions(&fixture), fixture.hub.stats().slow_watchers), (vec![3], 1));
    }
    fixture.sync();
    assert_eq!((received(&mut fixture, stream), fixture.hub.needs_sync()), (vec![2, 3], false));
}

#[test]
fn a_lost_batch_sends_only_the_watchers_to_history_that_began_before_its_end() {
    for (is_lost, overflows, slow_watchers) in [(false, false, 0), (true, false, 2), (false, true, 1), (true, true, 2)]
    {
        let (mut fixture, stream) = with_history(HubConfig::default(), ["first".to_owned()]);
        for (key, start) in [("a", 0), ("other", 0), ("other", 4)] {
            fixture.hub.create(stream, &create(key, "", start), 2);
        }
        fixture.apply(&[put("a", "value")]);
        fixture.publish();
        if is_lost {
            fixture.pending_batches.clear();
        } else {
            fixture.feed();
        }
        fixture.apply(&[put("a", "value")]);
        fixture.publish();
        if overflows {
            fixture.overflow();
        } else {
            fixture.feed();
        }
        let state = (fixture.hub.revision(), fixture.hub.stats().slow_watchers);
        assert_eq!(state, (4, slow_watchers), "lost: {is_lost}, overflow: {overflows}");
        (0..2).for_each(|_| fixture.sync());
        assert_eq!(received(&mut fixture, stream), [3, 4]);
    }
}

/// A view that lacks the record of a put which its index has.
fn without_record(view: &View, main: i64) -> View {
    let mut image = crate::Image::clone(view);
    image.layers.live.sweep(&[RecordKey { revision: Revision::first_of(main), tombstone: false }]);
    View::new(image)
}

#[test]
fn an_unreadable_previous_value_is_an_error_and_loses_no_event() {
    let (mut fixture, stream) = with_history(HubConfig::default(), ["a".to_owned()]);
    let plain = fixture.open();
    fixture.hub.create(stream, &WatchCreateRequest { prev_kv: true, ..create("a", "", 0) }, 2);
    fixture.hub.create(plain, &create("a", "", 0), 2);
    fixture.apply(&[put("a", "value")]);
    let batch = fixture.store.publish().unwrap();
    let damaged = EventBatch { events: batch.events.clone(), view: without_record(&batch.view, 2) };
    assert!(fixture.hub.publish(&damaged.into()).unwrap_err().is_damage());
    assert_eq!([stream, plain].map(|stream| received(&mut fixture, stream)), [vec![], vec![3]]);
    fixture.sync();
    assert_eq!(received(&mut fixture, stream), [3]);
}

#[test]
fn unreadable_history_names_the_stream_that_needs_it() {
    for missing in [2, 3] {
        let (mut fixture, _) = with_history(HubConfig::default(), vec!["a".to_owned(); 2]);
        let stream = fixture.open();
        fixture.hub.create(stream, &WatchCreateRequest { prev_kv: true, ..create("a", "", 3) }, 3);
        let error = fixture.hub.sync(&without_record(&fixture.view(), missing)).unwrap_err();
        assert_eq!((error.stream, error.source.is_damage(), next_revisions(&fixture)), (stream, true, vec![3]));
    }
}

#[test]
fn a_watcher_whose_event_has_no_room_reads_no_history_until_its_stream_has_space() {
    // The response to the create request takes all of that.
    let config = HubConfig { small_bytes: OUTPUT_COST, held_bytes_max: OUTPUT_COST, ..HubConfig::default() };
    let (mut fixture, stream) = with_history(config, []);
    fixture.hub.create(stream, &create("a", "", 0), 1);
    fixture.apply(&[put("a", "value")]);
    fixture.publish();
    fixture.feed();
    assert!(fixture.hub.is_full(stream));
    fixture.sync();
    assert!(!fixture.hub.needs_sync());
    assert!(received(&mut fixture, stream).is_empty() && fixture.hub.needs_sync());
    fixture.sync();
    assert_eq!(received(&mut fixture, stream), [2]);
}
