//! A watcher must receive every requested change from its start revision on, once and in order, regardless of faults.

use bytes::Bytes;
use proto::etcdserverpb::WatchCreateRequest;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::mvccpb::{Event, event::EventType};

use crate::model::{Change, Model, in_range};

/// The changes that a watcher requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchFilter {
    pub key: Bytes,
    pub range_end: Bytes,
    pub no_put: bool,
    pub no_delete: bool,
    pub prev_kv: bool,
    pub fragment: bool,
}

impl WatchFilter {
    /// All changes of all keys.
    pub fn everything() -> Self {
        let zero = Bytes::from_static(b"\0");
        Self { key: zero.clone(), range_end: zero, ..Self::default() }
    }

    /// The corresponding watch request.
    pub fn request(&self, start_revision: i64) -> WatchCreateRequest {
        let mut filters = Vec::new();
        filters.extend(self.no_put.then_some(FilterType::Noput as i32));
        filters.extend(self.no_delete.then_some(FilterType::Nodelete as i32));
        WatchCreateRequest {
            key: self.key.clone(),
            range_end: self.range_end.clone(),
            start_revision,
            progress_notify: true,
            filters,
            prev_kv: self.prev_kv,
            fragment: self.fragment,
            ..WatchCreateRequest::default()
        }
    }

    fn matches(&self, change: &Change) -> bool {
        let filtered = if change.value.is_some() { self.no_put } else { self.no_delete };
        !filtered && in_range(&change.key, &self.key, &self.range_end)
    }
}

/// The relevant parts of an event: revision, key, value, previous value.
type ReceivedEvent = (i64, Bytes, Option<Bytes>, Option<Bytes>);

/// The events that a watcher has received, and the next expected ones.
#[derive(Debug)]
pub struct WatchCheck {
    pub filter: WatchFilter,
    /// The next revision that it has not received yet.
    pub next: i64,
    pub events: u64,
    pub progress_notifications: u64,
    /// Fragments of an incomplete response.
    fragments: Vec<ReceivedEvent>,
}

impl WatchCheck {
    pub fn new(filter: WatchFilter, next: i64) -> Self {
        Self { filter, next, events: 0, progress_notifications: 0, fragments: Vec::new() }
    }

    /// The connection was lost, and with it an incomplete response.
    pub fn disconnected(&mut self) {
        self.fragments.clear();
    }

    /// The first requested change that it has not received yet.
    pub fn next_missing<'m>(&self, model: &'m Model) -> Option<&'m Change> {
        model.changes_from(self.next).iter().find(|change| self.filter.matches(change))
    }

    /// Checks one response. All its fragments together must contain complete revisions.
    pub fn events(&mut self, events: &[Event], more_fragments: bool, header_revision: i64, model: &Model) {
        let mut received = std::mem::take(&mut self.fragments);
        received.extend(events.iter().map(|event| self.received_event(event)));
        if more_fragments {
            self.fragments = received;
            return;
        }
        let Some(last) = received.last().map(|event| event.0) else { return };
        let expected = model.changes_from(self.next);
        let expected = &expected[..expected.partition_point(|change| change.revision <= last)];
        let before = |c: &Change| c.previous.clone().filter(|_| self.filter.prev_kv);
        let mut expected: Vec<ReceivedEvent> = expected
            .iter()
            .filter(|change| self.filter.matches(change))
            .map(|c| (c.revision, c.key.clone(), c.value.clone(), before(c)))
            .collect();
        // previous values may be missing if a compaction has reached the event
        for (event, expected) in received.iter().zip(&mut expected) {
            if event.3.is_none() && event.0 <= model.compacted {
                expected.3 = None;
            }
        }
        assert_eq!(received, expected, "watch from revision {} (left: actual, right: expected)", self.next);
        assert!(header_revision >= last, "an event of revision {last} with header revision {header_revision}");
        self.next = last + 1;
        self.events += received.len() as u64;
    }

    fn received_event(&self, event: &Event) -> ReceivedEvent {
        let kv = event.kv.clone().unwrap_or_default();
        let value = (event.event_type == EventType::Put as i32).then_some(kv.value);
        (kv.mod_revision, kv.key, value, event.prev_kv.clone().map(|kv| kv.value))
    }

    /// Checks a progress notification: everything up to its revision must have been received.
    pub fn progress(&mut self, revision: i64, model: &Model) {
        let missing = self.next_missing(model).filter(|change| change.revision <= revision);
        assert!(missing.is_none(), "progress at {revision} before {missing:?} was sent");
        assert!(self.fragments.is_empty(), "progress between the fragments of a response");
        self.progress_notifications += 1;
    }

    /// The watcher was cancelled because its next revision is compacted. It starts again after the compacted revision.
    pub fn compacted(&mut self, compact_revision: i64, model: &Model) {
        assert!(
            compact_revision <= model.compacted,
            "compacted at {compact_revision}, the model at {}",
            model.compacted
        );
        assert!(self.next < compact_revision, "the next revision {} of the watcher is not compacted", self.next);
        self.next = compact_revision;
    }
}
