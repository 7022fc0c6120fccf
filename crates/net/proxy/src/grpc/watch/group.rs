//! Watchers, and the groups in which they share a watch at a member.

use std::collections::HashMap;

use bytes::Bytes;
use memory_budget::{Charge, SMALL_BYTES};
use prost::Message;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::oneshot;
use tonic::Status;

use super::fragments::{FragmentAssembler, split_response};
use super::queue::{Place, ResponseSender, SharedEvents};

/// Also the ID of the group's watch at the member. It begins at 1, since a member replaces 0.
pub type GroupId = i64;

/// Watchers of one caller can share a watch if they have the same target.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WatchTarget {
    pub key: Bytes,
    pub range_end: Bytes,
    pub prev_kv: bool,
}

/// Identifies a watch of a client stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WatcherId {
    pub client: u64,
    pub watch: i64,
}

/// The watch of a client.
pub struct Watcher {
    pub responses: ResponseSender,
    /// The first revision to deliver; 0 until it is known.
    pub start_revision: i64,
    pub filters: Vec<i32>,
    pub progress_notify: bool,
    pub fragment: bool,
    /// The create request; `None` after the response was sent.
    pub pending_create: Option<PendingCreate>,
    pub _memory: Charge,
}

/// A create request without a response.
pub struct PendingCreate {
    pub place: Place,
    /// Dropped after the response.
    pub _answered: oneshot::Sender<()>,
}

impl PendingCreate {
    pub fn respond(self, response: Result<WatchResponse, Status>) {
        self.place.send(response);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It has no watch until its client has read enough.
    Paused,
    Queued,
    /// The member has been asked for a watch from its current revision, or from the group's position.
    Requested {
        is_from_now: bool,
    },
    /// The member had this revision when it created the watch.
    CatchingUp {
        created_at: i64,
    },
    /// It has reached the member's current revision once, so the member sends its events as they happen.
    CaughtUp,
}

/// The watchers that share a watch at a member.
pub struct WatchGroup {
    pub target: WatchTarget,
    pub watchers: HashMap<WatcherId, Watcher>,
    /// `None` for the revision at which the member will create the watch.
    pub position: Option<i64>,
    pub stage: Stage,
    /// The number of progress requests on the stream before the request for its watch.
    pub progress_asked_before: u64,
    pub assembler: FragmentAssembler,
}

/// The result of delivering events.
#[derive(Default)]
pub struct Delivery {
    /// The number of watchers that have received events.
    pub reached: usize,
    /// The watchers whose queues are full, with the position before the events.
    pub overflowed: Vec<(WatcherId, Option<i64>)>,
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

impl WatchGroup {
    pub fn new(target: WatchTarget, watchers: HashMap<WatcherId, Watcher>, position: Option<i64>) -> WatchGroup {
        WatchGroup {
            target,
            watchers,
            position,
            stage: Stage::Queued,
            progress_asked_before: 0,
            assembler: FragmentAssembler::default(),
        }
    }

    /// Builds the request for the member, which has at least `known_revision`. If the group may be up to date, it tries
    /// the member's current revision first.
    pub fn create_request(&mut self, watch_id: GroupId, known_revision: i64) -> WatchCreateRequest {
        let behind = self.position.filter(|position| *position < known_revision);
        self.stage = Stage::Requested { is_from_now: behind.is_none() };
        WatchCreateRequest {
            key: self.target.key.clone(),
            range_end: self.target.range_end.clone(),
            start_revision: behind.map_or(0, |position| position + 1),
            progress_notify: true,
            prev_kv: self.target.prev_kv,
            fragment: true,
            watch_id,
            ..WatchCreateRequest::default()
        }
    }

    /// Answers the new watchers. Returns false if the watch has begun too late for the group.
    pub fn created(&mut self, response: &WatchResponse) -> bool {
        let revision = response.header.map_or(0, |header| header.revision);
        for (id, watcher) in &mut self.watchers {
            let Some(pending_create) = watcher.pending_create.take() else { continue };
            pending_create.respond(Ok(WatchResponse { watch_id: id.watch, ..response.clone() }));
        }
        let position = *self.position.get_or_insert(revision);
        self.skip_delivered();
        if self.stage != (Stage::Requested { is_from_now: true }) {
            self.stage = Stage::CatchingUp { created_at: revision };
            return true;
        }
        if position >= revision {
            self.position = Some(revision);
            self.stage = Stage::CaughtUp;
        }
        position >= revision
    }

    /// Lets the watchers go on at a lower position without getting an event twice.
    pub fn skip_delivered(&mut self) {
        let Some(position) = self.position else { return };
        for watcher in self.watchers.values_mut() {
            watcher.start_revision = watcher.start_revision.max(position + 1);
        }
    }

    /// The member has sent all events up to its current revision.
    pub fn caught_up(&mut self, revision: i64) {
        self.position = self.position.max(Some(revision));
        self.stage = Stage::CaughtUp;
    }

    /// Passes a periodic notification on to the watchers that have asked for those.
    pub fn notify_progress(&mut self, response: &WatchResponse) {
        let revision = response.header.map_or(0, |header| header.revision);
        self.caught_up(revision);
        let is_due = |watcher: &Watcher| watcher.progress_notify && watcher.start_revision <= revision + 1;
        for (id, watcher) in self.watchers.iter().filter(|(_, watcher)| is_due(watcher)) {
            // If the queue is full, the client doesn't need the notification, because it has events to read.
            if let Some(place) = watcher.responses.try_reserve() {
                place.send(Ok(WatchResponse { watch_id: id.watch, ..response.clone() }));
            }
        }
    }

    /// Delivers events to all watchers that want them, except those whose queues are full.
    pub fn deliver(&mut self, response: &WatchResponse) -> Delivery {
        let mut delivery = Delivery::default();
        let shared = SharedEvents::of(response);
        // Events that others get too are in memory anyway.
        let needs_memory = self.watchers.len() == 1 && response.encoded_len() > SMALL_BYTES;
        for (id, watcher) in &self.watchers {
            let Some(part) = watcher.select_events(*id, response) else { continue };
            let position = part.events.first().map(|first| revision_of(first) - 1);
            let parts = if watcher.fragment { split_response(part, watcher.responses.capacity()) } else { vec![part] };
            let lacks_memory = needs_memory && !watcher.responses.account().has_room();
            match if lacks_memory {
                Err(TrySendError::Full(()))
            } else {
                watcher.responses.try_send_events(parts, &shared)
            } {
                Ok(()) => delivery.reached += 1,
                Err(TrySendError::Full(())) => delivery.overflowed.push((*id, position)),
                // The client is gone, and the watcher will be removed.
                Err(TrySendError::Closed(())) => {}
            }
        }
        let last = response.events.last().map(revision_of);
        self.position = self.position.max(last);
        if last >= response.header.map(|header| header.revision) {
            self.stage = Stage::CaughtUp;
        }
        delivery
    }
}

impl Watcher {
    /// The events of a response that the watcher wants; `None` if there are none.
    fn select_events(&self, id: WatcherId, response: &WatchResponse) -> Option<WatchResponse> {
        let is_wanted = |event: &Event| {
            let filter = match event.event_type() {
                EventType::Put => FilterType::Noput,
                EventType::Delete => FilterType::Nodelete,
            };
            revision_of(event) >= self.start_revision && !self.filters.contains(&filter.into())
        };
        let mut events = Vec::with_capacity(response.events.len());
        events.extend(response.events.iter().filter(|event| is_wanted(event)).cloned());
        let has_events = !events.is_empty();
        has_events.then(|| WatchResponse { header: response.header, watch_id: id.watch, events, ..Default::default() })
    }
}
