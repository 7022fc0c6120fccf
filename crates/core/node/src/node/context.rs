//! What the parts of a node have in common.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use proto::errors::ClientError;
use proto::etcdserverpb::Member;

use super::health::Health;
use super::leadership::Leadership;
use super::log_queue::LogQueue;
use super::peers::Peers;
use super::raft_core::RaftCore;
use super::v2_support::V2Support;
use crate::action::{Action, LogBatch, NodeResponse};
use crate::config::Config;
use crate::event::{AppliedBatch, Ticket};
use crate::ids::RequestIds;

/// Raft, the queue of actions, and the facts that several parts of the node base their decisions on.
///
/// The node passes it to a part with each call. State that only one part needs belongs to that part.
pub(super) struct Context {
    pub id: u64,
    pub config: Config,
    pub ids: Arc<RequestIds>,
    /// The time of the current event.
    pub now: Duration,
    pub core: RaftCore,
    pub actions: VecDeque<Action>,
    pub log: LogQueue,
    /// The applier's last result.
    pub applied: AppliedBatch,
    pub members: Arc<Vec<Member>>,
    pub peers: Peers,
    pub v2_support: V2Support,
    pub leadership: Leadership,
    pub health: Health,
    pub phase: Phase,
}

/// Whether the member runs, or how far its shutdown has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    /// The member was asked to stop. If it leads, it first transfers the leadership.
    HandingOver,
    /// The member stops when the log writer has confirmed the batch with this number.
    Syncing {
        seq: u64,
    },
    /// The node has emitted its last action.
    Stopped,
}

impl Context {
    pub fn emit(&mut self, action: Action) {
        self.actions.push_back(action);
    }

    pub fn reply(&mut self, ticket: Ticket, outcome: NodeResponse) {
        self.emit(Action::Reply(ticket, outcome));
    }

    pub fn fail(&mut self, ticket: Ticket, error: ClientError) {
        self.reply(ticket, NodeResponse::Failed(error));
    }

    /// Passes a batch to the log writer. No message waits for it.
    pub fn write_log(&mut self, batch: LogBatch) {
        let action = self.log.submit(batch, Vec::new(), self.now);
        self.emit(action);
    }

    /// Makes a commit index of at least `index` durable. [`Action::Durable`] follows when it is.
    pub fn require_durable(&mut self, index: u64) {
        let action = self.log.require_durable(index, self.core.hard_state(), self.now);
        self.emit(action);
    }

    /// Whether the shutdown has begun. It may also be complete.
    pub fn is_stopping(&self) -> bool {
        self.phase != Phase::Running
    }

    /// Whether this member leads, according to the output of raft that the node has processed.
    pub fn is_leader(&self) -> bool {
        self.leadership.is_leader()
    }

    /// Whether this member leads, also according to the output of raft that the node has not processed yet.
    pub fn is_current_leader(&self) -> bool {
        self.is_leader() && self.core.is_leader()
    }

    /// Whether the member has applied an entry of the current term, and therefore all entries of earlier terms.
    pub fn has_applied_current_term(&self) -> bool {
        self.applied.term == self.core.term()
    }

    pub fn other_voters(&self) -> impl Iterator<Item = u64> {
        self.members.iter().filter(|member| !member.is_learner && member.id != self.id).map(|member| member.id)
    }

    /// How long the oldest unconfirmed batch of the log has been waiting for the disk.
    pub fn disk_delay(&self) -> Duration {
        self.log.delay(self.now)
    }
}
