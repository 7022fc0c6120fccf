//! The member's part of the v2 API: proposals, and watchers of the tree that the applier owns.
//!
//! Each watcher has a queue, which the applier's thread fills after each batch. A watcher with a full queue is removed,
//! as in etcd; its reader still receives what is queued.

use super::applier::ApplierItem;
use super::handle::MemberHandle;
use super::replies::{PendingReplies, Reply};
use integrity::RequestKind;
use node::{Applier, MemberWithoutV2, NodeResponse, ProposalKind, Ticket};
use proto::errors::ClientError;
use proto::etcdserverpb::V2Request;
use state::v2::{ErrorCode, Event, V2Error, V2Response as V2Reply, WatchId, encode_request};
use state::{ApplyError, ApplyResponse};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::mpsc;

/// Events that may be queued for one watcher.
const EVENTS_MAX: usize = 100;

/// What to watch.
#[derive(Clone, Debug)]
pub struct WatchRequest {
    /// The full path in the tree (`/1/...`).
    pub path: String,
    pub recursive: bool,
    pub stream: bool,
    /// The first index; 0 for new events only.
    pub since: u64,
}

/// Adds or removes a watcher. Its key is the ticket of the request that added it.
pub enum WatchCommand {
    Watch { ticket: Ticket, watch: WatchRequest, sink: mpsc::Sender<Arc<Event>> },
    Unwatch(Ticket),
}

/// The applier's ends of all watcher queues.
#[derive(Default)]
pub struct V2Watchers {
    by_ticket: HashMap<Ticket, WatchId>,
    by_id: HashMap<WatchId, (Ticket, mpsc::Sender<Arc<Event>>)>,
}

impl V2Watchers {
    pub fn take(&mut self, command: WatchCommand, applier: &mut Applier, pending_replies: &PendingReplies) {
        match command {
            WatchCommand::Watch { ticket, watch, sink } => {
                let watching = applier.watch_v2(&watch.path, watch.recursive, watch.stream, watch.since);
                if let Ok(watching) = &watching {
                    self.by_ticket.insert(ticket, watching.id);
                    self.by_id.insert(watching.id, (ticket, sink));
                }
                pending_replies.deliver([(ticket, Reply::Watching(watching))]);
            }
            WatchCommand::Unwatch(ticket) => {
                if let Some(id) = self.by_ticket.get(&ticket).copied() {
                    applier.unwatch_v2(id);
                    self.forget(id);
                }
            }
        }
    }

    /// Queues new events for their watchers.
    pub fn deliver(&mut self, applier: &mut Applier) {
        for (id, event) in applier.take_v2_events() {
            let Some((_, sink)) = self.by_id.get(&id) else { continue };
            let is_taken = event.is_some_and(|event| sink.try_send(event).is_ok());
            if !is_taken {
                // It has ended, it is too slow, or its reader is gone.
                applier.unwatch_v2(id);
                self.forget(id);
            }
        }
    }

    fn forget(&mut self, id: WatchId) {
        if let Some((ticket, _)) = self.by_id.remove(&id) {
            self.by_ticket.remove(&ticket);
        }
    }
}

/// The reader's end of a watcher, which is removed on drop.
pub struct V2Watch {
    /// The tree's index when the watcher was added.
    pub index: u64,
    events: mpsc::Receiver<Arc<Event>>,
    _end: End,
}

struct End {
    handle: MemberHandle,
    ticket: Ticket,
}

impl Drop for End {
    fn drop(&mut self) {
        let applier = &self.handle.queues.applier;
        // If the applier has ended, so have its watchers.
        if applier.push(ApplierItem::V2(WatchCommand::Unwatch(self.ticket))).is_ok() {
            applier.wake();
        }
    }
}

impl V2Watch {
    /// The next event; `None` if there will be none.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        self.events.recv().await
    }
}

/// The v2 error for a failure outside of the tree.
pub fn internal(why: impl Into<String>) -> V2Error {
    V2Error { code: ErrorCode::RaftInternal, cause: why.into(), index: 0 }
}

fn failed(error: ClientError) -> V2Error {
    // The v2 API has no client deadlines.
    let error = if error == ClientError::ContextDeadlineExceeded { ClientError::Timeout } else { error };
    internal(error.text())
}

fn refused_because_of(MemberWithoutV2 { id, version, is_certain }: MemberWithoutV2) -> V2Error {
    let runs = if is_certain { "was last seen to run" } else { "may run" };
    let cause = format!(
        "member {id:x} {runs} etcd {}.{}, which exits if it gets a v2 write or quorum read; \
         switch that member to Quorate, remove it, or use the v3 API",
        version.major, version.minor
    );
    V2Error { code: ErrorCode::Unavailable, cause, index: 0 }
}

impl MemberHandle {
    /// Proposes a request of the v2 API, whose id is set here, and waits until it is applied.
    pub async fn propose_v2(&self, request: V2Request) -> Result<Arc<Event>, V2Error> {
        self.check_request(RequestKind::Write).map_err(failed)?;
        let ticket = self.next_ticket();
        let data = encode_request(&V2Request { id: ticket, ..request }).into();
        match self.propose(ticket, &data, ProposalKind::Client, Instant::now()).await {
            Ok(Reply::Applied(Ok(ApplyResponse::V2(V2Reply::Event(event))))) => Ok(event),
            Ok(Reply::Applied(Err(ApplyError::V2(refusal)))) => Err(refusal),
            Ok(Reply::Applied(Err(other))) => Err(internal(other.to_string())),
            Ok(Reply::Node(NodeResponse::V2Refused(member))) => Err(refused_because_of(member)),
            Ok(_) => Err(internal("etcdserver: unexpected type of response")),
            Err(error) => Err(failed(error)),
        }
    }

    /// Adds a watcher of the v2 tree.
    pub async fn watch_v2(&self, watch: WatchRequest) -> Result<V2Watch, V2Error> {
        let ticket = self.next_ticket();
        let (sink, events) = mpsc::channel(EVENTS_MAX);
        let end = End { handle: self.clone(), ticket };
        match self.ask_applier(ticket, ApplierItem::V2(WatchCommand::Watch { ticket, watch, sink })).await {
            Ok(Reply::Watching(Ok(watching))) => Ok(V2Watch { index: watching.index, events, _end: end }),
            Ok(Reply::Watching(Err(refusal))) => Err(refusal),
            Ok(_) => Err(internal("etcdserver: unexpected type of response")),
            Err(error) => Err(failed(error)),
        }
    }
}
