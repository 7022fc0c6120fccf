//! Watchers of key changes.
//!
//! A [`Hub`] is a plain data structure for one thread. Every thread that serves clients has its own hub. It holds many
//! streams with many watchers each, and receives in order those [`EventBatch`](crate::EventBatch)es that the [`Router`]
//! finds to concern them.
//!
//! * A **synced** watcher receives each batch as it is published. The watchers of an event are found by one hash
//!   look-up and one search in an interval tree.
//! * An **unsynced** watcher reads history from a [`View`](crate::View) in bounded slices ([`Hub::sync`]). Watchers at
//!   nearby revisions share a slice.
//! * If the queue of a stream is full, its watchers become unsynced: their events are dropped and later read again
//!   from history. No event is lost, repeated, reordered or stored twice.
//! * If a compaction is about to delete such events, they are queued after all ([`Hub::take_compactions`]).
//!
//! Events are encoded once per batch and shared by all responses that contain them ([`StreamResponse`]). A revision
//! for which a queue has no memory is not held at all, but read from the store while it is sent ([`StoredEvents`]).
//!
//! The hub uses no clock, no threads and no sockets. The caller passes the time in, [`Hub::take_ready`] reports the
//! streams with output, and [`Hub::next_response`] returns it. A lost batch does no harm: the next one reveals the
//! gap, and the watchers fall back to history.

mod cold_values;
mod compactions;
mod encode;
mod history;
mod hub;
mod interval_tree;
mod missed;
mod progress;
mod publish;
mod requests;
mod response;
mod responses;
mod router;
mod stored;
mod stream;
mod sync;
mod watcher;
mod watcher_index;

#[cfg(test)]
mod tests;

pub use cold_values::ColdValues;
pub use hub::{CallerNumber, Hub, HubConfig, HubStats, StreamId};
pub use missed::Missed;
pub use response::{Events, HeldEvents, ResponseKind, StreamResponse};
pub use router::{Interest, QuietRange, Route, Router};
pub use stored::{EventsLoad, StoredEvents};
pub use stream::QueueMemory;
pub use sync::SyncError;
