//! Requests on a stream, and what a hub tells about its streams.

use std::time::Duration;

use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest};

use super::fixture::{Fixture, create, put};
use crate::watch::stream::OUTPUT_COST;
use crate::watch::{HubConfig, ResponseKind, StreamId};

/// The kinds and header revisions of the queued responses.
fn responses(fixture: &mut Fixture, stream: StreamId) -> Vec<(ResponseKind, i64)> {
    std::iter::from_fn(|| fixture.hub.next_response(stream)).map(|it| (it.kind(), it.revision())).collect()
}

#[test]
fn each_kind_of_request_gets_its_response() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    for (request_union, kind) in [
        (Some(RequestUnion::CreateRequest(create("a", "", 0))), Some(ResponseKind::Created)),
        (None, None),
        (Some(RequestUnion::ProgressRequest(WatchProgressRequest {})), Some(ResponseKind::Progress)),
        (Some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 })), Some(ResponseKind::Canceled)),
    ] {
        fixture.hub.request(stream, &WatchRequest { request_union }, 1);
        assert_eq!(responses(&mut fixture, stream), Vec::from_iter(kind.map(|kind| (kind, 1))));
    }
}

#[test]
fn each_progress_request_waits_for_the_revision_that_was_published_at_its_time() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    fixture.hub.create(stream, &create("a", "", 0), 1);
    fixture.drain(stream);
    for (published, requests) in [(2, 1), (3, 2), (4, 0)] {
        fixture.apply(&[put("a", "value")]);
        fixture.publish();
        (0..requests).for_each(|_| fixture.hub.request_progress(stream, published));
    }
    for (revision, requests, waiting_streams) in [(2, 1, 1), (3, 2, 0), (4, 0, 0)] {
        let (_, batch) = fixture.pending_batches.pop_front().unwrap();
        fixture.hub.publish(&batch).unwrap();
        let expected = [vec![(ResponseKind::Events, revision)], vec![(ResponseKind::Progress, revision); requests]];
        assert_eq!(responses(&mut fixture, stream), expected.concat());
        assert_eq!(fixture.hub.progress_waits.len(), waiting_streams);
    }
}

#[test]
fn a_watcher_gets_no_notification_of_a_revision_before_its_creation() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    fixture.apply(&[put("a", "value")]);
    fixture.publish();
    fixture.hub.create(stream, &WatchCreateRequest { progress_notify: true, ..create("a", "", 0) }, 2);
    fixture.hub.tick(Duration::from_mins(10));
    assert_eq!(responses(&mut fixture, stream), [(ResponseKind::Created, 2)]);
    fixture.feed();
    fixture.hub.tick(Duration::from_mins(20));
    assert_eq!(responses(&mut fixture, stream), [(ResponseKind::Progress, 2)]);
}

#[test]
fn a_stream_is_full_until_a_good_part_of_its_queue_is_taken() {
    let mut fixture = Fixture::new(HubConfig { stream_bytes_max: 4 * OUTPUT_COST, ..HubConfig::default() });
    let stream = fixture.open();
    for is_full in [false, false, false, true] {
        fixture.hub.create(stream, &create("a", "", 0), 1);
        assert_eq!(fixture.hub.is_full(stream), is_full);
    }
    for (taken, is_full) in [(1, true), (2, false)] {
        (0..taken).for_each(|_| assert!(fixture.hub.next_response(stream).is_some()));
        assert_eq!((fixture.hub.is_full(stream), fixture.hub.needs_sync()), (is_full, false));
    }
}

#[test]
fn the_events_of_a_closed_stream_are_no_longer_pending() {
    let mut fixture = Fixture::new(HubConfig::default());
    let streams = [(); 2].map(|()| fixture.open());
    streams.iter().for_each(|stream| fixture.hub.create(*stream, &create("a", "z", 0), 1));
    fixture.apply(&["a", "b", "c"].map(|key| put(key, "value")));
    fixture.publish();
    fixture.feed();
    fixture.hub.close_stream(streams[0]);
    assert_eq!((fixture.hub.stats().pending_events, fixture.hub.stats().events_total), (3, 6));
}

#[test]
fn watched_prefixes_are_visited_in_steps() {
    let mut fixture = Fixture::new(HubConfig::default());
    let stream = fixture.open();
    for (key, range_end) in [("key", ""), ("gone", ""), ("a/", "a0"), ("b/1", "b/5"), ("c", "\0"), ("last", "")] {
        fixture.hub.create(stream, &create(key, range_end, 0), 1);
    }
    fixture.hub.cancel(stream, 1, 1);
    for (from, count, expected, next) in [
        (0, 3, &["key", "a/"][..], Some(3)),
        (3, 2, &["b/", ""], Some(5)),
        (3, 3, &["b/", "", "last"], None),
        (5, 9, &["last"], None),
    ] {
        let mut prefixes = Vec::new();
        assert_eq!(fixture.hub.watched_prefixes(from, count, |prefix| prefixes.push(prefix)), next);
        assert_eq!(prefixes, expected);
    }
}
