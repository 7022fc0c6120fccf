//! Watchers, and the groups in which they share a watch at a member.

use std::collections::HashMap;

use bytes::Bytes;
use proto::etcdserverpb::WatchResponse;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tonic::Status;

use super::fragments::split_response;
use super::queue::{Place, ResponseSender, SharedEvents};
use crate::grpc::call::Caller;

pub type GroupId = u64;

/// The watched keys and the caller. Watchers can share a watch if they have the same target.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WatchTarget {
    pub caller: Caller,
    pub key: Bytes,
    pub range_end: Bytes,
    pub prev_kv: bool,
}

/// Identifies a watch of a client stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WatcherId {
    pub stream: u64,
    pub watch: i64,
}

/// The watch of a client.
pub struct CoalescedWatcher {
    pub responses: ResponseSender,
    /// The first revision to deliver; 0 until it is known.
    pub start_revision: i64,
    pub filters: Vec<i32>,
    pub progress_notify: bool,
    pub fragment: bool,
    /// The create request; `None` after the response was sent.
    pub pending_create: Option<PendingCreate>,
}

/// A create request without a response: a reserved place in the queue, and a channel that reports whether the watch was
/// created.
pub struct PendingCreate {
    pub place: Place,
    pub accepted: oneshot::Sender<bool>,
}

impl PendingCreate {
    pub fn respond(self, response: Result<WatchResponse, Status>) {
        let is_accepted = response.as_ref().is_ok_and(|response| !response.canceled);
        self.place.send(response);
        // An error means that the client is gone.
        let _reported = self.accepted.send(is_accepted);
    }
}

/// The watchers that share a watch at a member.
pub struct WatchGroup {
    pub target: WatchTarget,
    pub watchers: HashMap<WatcherId, CoalescedWatcher>,
    pub delivered_revision: i64,
    /// The member has sent all events up to this revision.
    pub progress_revision: i64,
    /// Whether the member has created the watch.
    pub is_created: bool,
    /// Whether the watch has caught up with the current revision.
    pub is_synced: bool,
    /// Whether the start revision was not compacted, because the watch began at the current revision or events have
    /// arrived.
    pub is_start_available: bool,
    /// Whether the only watcher reads slowly. Other watchers then don't join the group.
    pub is_slow: bool,
    /// Makes the group's task send a progress request to the member.
    pub progress_requests: mpsc::Sender<()>,
    pub task: Option<AbortHandle>,
}

/// The result of delivering events.
#[derive(Default)]
pub struct Delivery {
    /// The number of watchers that have received events.
    pub reached: usize,
    /// The watchers whose queues are full.
    pub overflowed: Vec<WatcherId>,
}

impl WatchGroup {
    /// Delivers events to all watchers that want them, except those whose queues are full. If the queue of the only
    /// watcher is full, delivers nothing and returns the queue as an error.
    pub fn deliver(&self, response: &WatchResponse) -> Result<Delivery, ResponseSender> {
        let (mut delivery, shared) = (Delivery::default(), SharedEvents::of(response));
        for (watcher_id, watcher) in &self.watchers {
            let Some(part) = watcher.select_events(*watcher_id, response) else { continue };
            let parts = if watcher.fragment { split_response(part, watcher.responses.capacity()) } else { vec![part] };
            match watcher.responses.try_send_events(parts, &shared) {
                Ok(()) => delivery.reached += 1,
                Err(TrySendError::Full(())) if self.watchers.len() == 1 => return Err(watcher.responses.clone()),
                Err(TrySendError::Full(())) => delivery.overflowed.push(*watcher_id),
                // The client is gone, and the watcher will be removed.
                Err(TrySendError::Closed(())) => {}
            }
        }
        Ok(delivery)
    }

    pub fn request_progress(&self) {
        // If a request is already queued, it is sufficient.
        let _queued = self.progress_requests.try_send(());
    }

    /// Whether the queue of a slow watcher is less than half full. Always true for groups that are not slow.
    pub fn can_merge(&self) -> bool {
        !self.is_slow || self.watchers.values().all(|watcher| watcher.responses.is_half_empty())
    }
}

impl CoalescedWatcher {
    /// The events of a response that the watcher wants; `None` if there are none.
    fn select_events(&self, watcher_id: WatcherId, response: &WatchResponse) -> Option<WatchResponse> {
        let is_wanted = |event: &Event| {
            let filter = match event.event_type() {
                EventType::Put => FilterType::Noput,
                EventType::Delete => FilterType::Nodelete,
            };
            event.kv.as_ref().is_none_or(|kv| kv.mod_revision >= self.start_revision)
                && !self.filters.contains(&filter.into())
        };
        let mut events = Vec::with_capacity(response.events.len());
        events.extend(response.events.iter().filter(|event| is_wanted(event)).cloned());
        let part = || WatchResponse {
            header: response.header,
            watch_id: watcher_id.watch,
            events: vec![],
            ..WatchResponse::default()
        };
        (!events.is_empty()).then(|| WatchResponse { events, ..part() })
    }
}
