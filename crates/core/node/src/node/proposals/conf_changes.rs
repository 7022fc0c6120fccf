//! Proposals of conf changes, one at a time. While an earlier conf change may be unapplied, raft silently replaces a
//! new one with an empty entry, and the requester would wait forever. A leader therefore holds conf changes back until
//! the earlier ones are applied, including those forwarded by other members. They also wait during a handover, which a
//! leader starts if the change removes it: after its removal, the others would refuse its messages.

use std::time::Duration;

use autopilot::comparison::Standing;
use prost::Message as _;
use proto::errors::ClientError;
use proto::raftpb::{ConfChange, ConfChangeType, EntryType, Message};

use super::HeldRequest;
use super::membership::{CONNECTED_FOR, ReconfigRules, is_promotion};
use crate::action::NodeResponse;
use crate::event::Ticket;
use crate::node::Node;
use crate::node::leader_tasks::Stopping;

/// How long a promotion waits for the applier.
const PROMOTION_WAIT: Duration = Duration::from_secs(1);
/// The most conf changes that may be held back.
const WAITING_MAX: usize = 64;

/// Logs why a change is refused, with etcd's messages.
fn log_refusal(id: u64, change: &ConfChange, error: ClientError) {
    let is_removal = change.change_type == ConfChangeType::ConfChangeRemoveNode as i32;
    let message = match error {
        ClientError::MemberNotEnoughStarted if is_removal => {
            "rejecting member remove request; not enough healthy members"
        }
        ClientError::MemberNotEnoughStarted if is_promotion(change) => {
            "rejecting member promote request; not enough healthy members"
        }
        ClientError::MemberNotEnoughStarted => "rejecting member add request; not enough healthy members",
        ClientError::Unhealthy if is_removal => {
            "rejecting member remove request; local member has not been connected to all peers, reconfigure breaks \
             active quorum"
        }
        ClientError::Unhealthy => {
            "rejecting member add request; local member has not been connected to majority peers, reconfigure breaks \
             active quorum"
        }
        _ => return,
    };
    let (local, requested) = (format!("{id:x}"), format!("{:x}", change.node_id));
    tracing::warn!("local-member-id" = local, "requested-member-id" = requested, error = error.text(), "{message}");
}

/// A conf change that waits for the applier.
#[derive(Debug)]
pub(in crate::node) struct PendingConfChange {
    origin: ConfChangeOrigin,
    /// A promotion is checked only after this index is applied, which was committed when it arrived: it may contain
    /// the addition of the learner.
    index: u64,
    since: Duration,
    /// Whether it has waited for a handover, successful or not.
    follows_handover: bool,
}

#[derive(Debug)]
enum ConfChangeOrigin {
    Local(ConfChange),
    /// Forwarded by another member, which checked it at that time.
    Forwarded(Box<Message>),
}

impl PendingConfChange {
    fn new(origin: ConfChangeOrigin, index: u64, since: Duration) -> Self {
        Self { origin, index, since, follows_handover: false }
    }

    /// `None` if the requester waits at another member.
    pub fn ticket(&self) -> Option<Ticket> {
        match &self.origin {
            ConfChangeOrigin::Local(change) => Some(change.id),
            ConfChangeOrigin::Forwarded(_) => None,
        }
    }

    /// Whether the stopping member `id` still passes the change on to its successor: only its own removal, whose requester
    /// would never learn of a refusal. The checks of any other change would count this member as running.
    pub fn outlasts_stop_of(&self, id: u64) -> bool {
        let ConfChangeOrigin::Forwarded(message) = &self.origin else { return false };
        self.follows_handover && conf_changes(message).all(|change| removes(&change, id))
    }
}

fn removes(change: &ConfChange, id: u64) -> bool {
    (change.change_type, change.node_id) == (ConfChangeType::ConfChangeRemoveNode as i32, id)
}

/// Whether a message contains a conf change.
pub(in crate::node) fn has_conf_change(message: &Message) -> bool {
    conf_changes(message).next().is_some()
}

/// The conf changes in a message. One that cannot be decoded becomes an empty one.
fn conf_changes(message: &Message) -> impl Iterator<Item = ConfChange> {
    let changes = message.entries.iter().filter(|entry| entry.entry_type == EntryType::EntryConfChange as i32);
    changes.map(|entry| ConfChange::decode(entry.data.clone()).unwrap_or_default())
}

impl Node {
    pub(in crate::node) fn propose_conf_change(&mut self, change: ConfChange, now: Duration) {
        let index = if is_promotion(&change) { self.core.committed() } else { 0 };
        self.submit_conf_change(PendingConfChange::new(ConfChangeOrigin::Local(change), index, now), now);
    }

    /// Handles a conf change that a follower has forwarded.
    pub(in crate::node) fn step_conf_change(&mut self, message: Message, now: Duration) {
        self.submit_conf_change(PendingConfChange::new(ConfChangeOrigin::Forwarded(Box::new(message)), 0, now), now);
    }

    /// Proposes the changes that no longer have to wait, and expires those that wait too long.
    pub(in crate::node) fn check_conf_changes(&mut self, now: Duration) {
        for waiting in std::mem::take(&mut self.changes) {
            self.submit_conf_change(waiting, now);
        }
    }

    /// Whether the change removes this member, and passes the checks.
    fn is_own_removal(&self, waiting: &PendingConfChange, now: Duration) -> bool {
        let is_it = |change: &ConfChange, connected_by| {
            removes(change, self.id) && self.validate_conf_change(change, connected_by).is_ok()
        };
        match &waiting.origin {
            ConfChangeOrigin::Local(change) => is_it(change, now.checked_sub(CONNECTED_FOR)),
            ConfChangeOrigin::Forwarded(message) => conf_changes(message).any(|change| is_it(&change, Some(now))),
        }
    }

    /// Called when a peer has reported this member's removal. The entry itself may never arrive.
    pub(in crate::node) fn confirm_own_removal(&mut self) {
        let Some(ticket) = self.own_removal.take() else { return };
        let members = self.members.iter().filter(|member| member.id != self.id).cloned().collect();
        self.proposals.change_answered(ticket);
        self.reply(ticket, NodeResponse::ConfChanged(Ok(state::ApplyResponse::Members { member: None, members })));
    }

    fn submit_conf_change(&mut self, mut waiting: PendingConfChange, now: Duration) {
        let is_early = waiting.index > self.applied.index;
        let is_busy = is_early && self.is_current_leader() || self.core.has_pending_conf_change();
        let is_free = self.is_current_leader() && !self.core.is_transferring() && self.stopping.is_none();
        let may_hand_over = is_free && !waiting.follows_handover;
        if may_hand_over
            && !is_busy
            && self.is_own_removal(&waiting, now)
            && let Some(target) = self.preferred_successor()
        {
            tracing::info!("{:x} hands leadership to {target:x} before its removal", self.id);
            self.propose_batch();
            self.core.transfer_leader(target);
        }
        waiting.follows_handover |= self.core.is_transferring();
        // A new leader sends this member its entries only after it has acknowledged the first one.
        let is_settled =
            self.core.leader() != 0 && !self.core.is_transferring() && self.applied.term == self.core.term();
        let must_wait = is_busy || (waiting.follows_handover && !is_settled);
        let waits = must_wait && (self.stopping.is_none() || waiting.outlasts_stop_of(self.id));
        match waiting.origin {
            ConfChangeOrigin::Local(change) if self.stopping.is_some() => self.fail(change.id, ClientError::Stopped),
            ConfChangeOrigin::Local(change) if !waits => {
                match self.validate_conf_change(&change, now.checked_sub(CONNECTED_FOR)) {
                    Ok(()) => self.send_conf_change(change, waiting.since),
                    Err(error) if self.standing != Standing::Trusted => {
                        tracing::warn!("refused a change of membership, because the members' lists of members differ");
                        self.fail(change.id, error);
                    }
                    Err(error) => {
                        log_refusal(self.id, &change, error);
                        self.fail(change.id, error);
                    }
                }
            }
            ConfChangeOrigin::Local(change) if is_early && now >= waiting.since + PROMOTION_WAIT => {
                self.fail(change.id, ClientError::TimeoutWaitAppliedIndex);
            }
            ConfChangeOrigin::Local(change) if self.changes.len() >= WAITING_MAX => {
                self.fail(change.id, ClientError::RequestTooManyRequests);
            }
            ConfChangeOrigin::Forwarded(message) if !waits => self.step_forwarded(*message, now),
            // the requester's own timeout has already passed
            ConfChangeOrigin::Forwarded(_)
                if self.changes.len() >= WAITING_MAX || now >= waiting.since + self.config.request_timeout() => {}
            origin => self.changes.push(PendingConfChange { origin, ..waiting }),
        }
    }

    /// Checks a forwarded change again, because the cluster may have changed since the forwarding member checked it,
    /// and could now lose its quorum. The requester cannot be notified and has to time out. To avoid refusing a change
    /// that the other member accepted, a peer counts here as soon as it is connected.
    fn step_forwarded(&mut self, message: Message, now: Duration) {
        let refusal = conf_changes(&message).find_map(|change| self.validate_conf_change(&change, Some(now)).err());
        match refusal {
            None => self.step_proposal(self.with_learner_limits(message)),
            Some(error) => {
                let (id, from) = (self.id, message.from);
                tracing::warn!("{id:x} dropped a change of membership that {from:x} passed on: {}", error.text());
            }
        }
    }

    fn with_learner_limits(&self, mut message: Message) -> Message {
        for entry in message.entries.iter_mut().filter(|entry| entry.entry_type == EntryType::EntryConfChange as i32) {
            let Ok(change) = ConfChange::decode(entry.data.clone()) else { continue };
            let limited = self.with_learner_limit(change.clone());
            if limited != change {
                entry.data = limited.to_entry_data();
            }
        }
        message
    }

    fn validate_conf_change(&self, change: &ConfChange, connected_by: Option<Duration>) -> Result<(), ClientError> {
        let matched = self.core.is_leader().then(|| self.core.matched());
        let rules = ReconfigRules {
            own: self.id,
            members: &self.members,
            peers: &self.peers,
            connected_by,
            strict: self.config.strict_reconfig,
            takes_spares: self.config.autopilot.is_enabled,
            matched: matched.as_ref(),
        };
        match self.stopping {
            Some(stopping) if stopping != Stopping::HandingOver || !removes(change, self.id) => {
                Err(ClientError::Stopped)
            }
            _ if self.is_queue_full() => Err(ClientError::RequestTooManyRequests),
            _ if self.standing != Standing::Trusted => Err(ClientError::Unhealthy),
            _ => rules.check(change).and_then(|()| self.check_further_learner(change)),
        }
    }

    /// Sends the change to the leader. An etcd leader silently drops it if another change is pending; the requester
    /// then waits until its own timeout.
    fn send_conf_change(&mut self, change: ConfChange, started: Duration) {
        // keeps the order in the log: earlier proposals come first
        self.propose_batch();
        match self.core.propose_conf_change(&self.with_learner_limit(change.clone())) {
            Ok(()) => {
                self.proposals.change_sent(change.id);
                if removes(&change, self.id) {
                    self.own_removal = Some(change.id);
                }
            }
            Err(_) if self.core.leader() == 0 => self.proposals.hold(HeldRequest::Change(change), started),
            Err(_) => {
                self.counters.proposals_failed += 1;
                self.fail(change.id, ClientError::ProposalDropped);
            }
        }
    }

    /// Drops a held-back change whose requester no longer waits.
    pub(in crate::node) fn cancel_conf_change(&mut self, ticket: Ticket) {
        self.proposals.cancel_change(ticket);
        self.changes.retain(|waiting| waiting.ticket() != Some(ticket));
    }
}
