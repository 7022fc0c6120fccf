//! Events for watchers: key changes in revision order, one batch per [`crate::Store::publish`].

use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::revision::Revision;
use crate::view::View;

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    Put,
    Delete,
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub kind: EventKind,
    pub revision: Revision,
    /// As the client sees it: a delete sets only `key` and `mod_revision`.
    pub kv: KeyValue,
    /// The record in the `key` bucket: for a put, the encoding of `kv`; for a delete, a message with only the key.
    pub record: Bytes,
}

impl Event {
    /// Whether the event created the key.
    pub fn is_create(&self) -> bool {
        self.kind == EventKind::Put && self.kv.create_revision == self.kv.mod_revision
    }
}

/// All changes that one [`crate::Store::publish`] made visible, in revision order. A revision is never split between
/// two batches.
#[derive(Clone, Debug)]
pub struct EventBatch {
    /// Never empty.
    pub events: Vec<Event>,
    /// The state right after the events; `view.revision()` is the revision of the last event. The value before an
    /// event is `view.get_kv(key, event.revision.main - 1)`.
    pub view: View,
}

impl EventBatch {
    /// The main revision of the first event.
    pub fn first_revision(&self) -> i64 {
        self.events.first().map_or(self.view.revision(), |event| event.revision.main)
    }

    /// The main revision of the last event.
    pub fn last_revision(&self) -> i64 {
        self.events.last().map_or(self.view.revision(), |event| event.revision.main)
    }
}
