//! Proposals of conf changes, one at a time. While an earlier conf change may be unapplied, raft silently replaces a
//! new one with an empty entry, and the requester would wait forever. A leader therefore holds conf changes back until
//! the earlier ones are applied, including those forwarded by other members. They also wait during a handover, which a
//! leader starts if the change removes it: after its removal, the others would refuse its messages.

use std::time::Duration;

use autopilot::Autopilot;
use autopilot::comparison::Standing;
use prost::Message as _;
use proto::errors::ClientError;
use proto::raftpb::{ConfChange, ConfChangeType, EntryType, Message};
use state::{ApplyError, ApplyResponse};

use super::HeldRequest;
use super::membership::{CONNECTED_FOR, ReconfigRules, is_promotion};
use super::proposer::{Proposer, step_proposal};
use crate::action::NodeResponse;
use crate::event::{AppliedConfChange, Ticket};
use crate::node::context::{Context, Phase};
use crate::node::learner_limit::LearnerLimit;
use crate::node::transfers::preferred_successor;

/// How long a promotion waits for the applier.
const PROMOTION_WAIT: Duration = Duration::from_secs(1);
/// The most conf changes that may be held back.
const WAITING_MAX: usize = 64;

#[derive(Debug, Default)]
pub(in crate::node) struct ConfChanges {
    waiting: Vec<PendingConfChange>,
    /// Index, ticket and outcome of the applied changes whose commit is not durable yet.
    applied: Vec<(u64, Ticket, Result<ApplyResponse, ApplyError>)>,
    /// The request for this member's own removal, once it is proposed.
    own_removal: Option<Ticket>,
    pub learner_limit: LearnerLimit,
}

/// A conf change that waits for the applier.
#[derive(Debug)]
struct PendingConfChange {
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
    fn ticket(&self) -> Option<Ticket> {
        match &self.origin {
            ConfChangeOrigin::Local(change) => Some(change.id),
            ConfChangeOrigin::Forwarded(_) => None,
        }
    }

    /// Whether the stopping member `id` still passes the change on to its successor: only its own removal, whose requester
    /// would never learn of a refusal. The checks of any other change would count this member as running.
    fn outlasts_stop_of(&self, id: u64) -> bool {
        let ConfChangeOrigin::Forwarded(message) = &self.origin else { return false };
        self.follows_handover && conf_changes(message).all(|change| removes(&change, id))
    }
}

impl ConfChanges {
    /// Handles a change that a client of this member has requested at the time `arrived`.
    pub fn propose(
        &mut self,
        cx: &mut Context,
        proposer: &mut Proposer,
        autopilot: &Autopilot,
        change: ConfChange,
        arrived: Duration,
    ) {
        let index = if is_promotion(&change) { cx.core.committed() } else { 0 };
        let pending = PendingConfChange::new(ConfChangeOrigin::Local(change), index, arrived);
        self.submit(cx, proposer, autopilot, pending, arrived);
    }

    /// Handles a change that a follower has forwarded.
    pub fn step(&mut self, cx: &mut Context, proposer: &mut Proposer, autopilot: &Autopilot, message: Message) {
        let pending = PendingConfChange::new(ConfChangeOrigin::Forwarded(Box::new(message)), 0, cx.now);
        self.submit(cx, proposer, autopilot, pending, cx.now);
    }

    /// Proposes the changes that no longer have to wait, and expires those that wait too long.
    pub fn check_waiting(&mut self, cx: &mut Context, proposer: &mut Proposer, autopilot: &Autopilot) {
        for waiting in std::mem::take(&mut self.waiting) {
            self.submit(cx, proposer, autopilot, waiting, cx.now);
        }
    }

    /// Drops a held-back change whose requester no longer waits.
    pub fn cancel(&mut self, proposer: &mut Proposer, ticket: Ticket) {
        proposer.proposals.cancel_change(ticket);
        self.waiting.retain(|waiting| waiting.ticket() != Some(ticket));
    }

    /// Passes an applied change to raft. [`Self::respond_to_durable`] answers its requester.
    pub fn applied(&mut self, cx: &mut Context, change: AppliedConfChange) {
        if let Err(error) = &change.outcome {
            tracing::error!(error = error.to_string(), "Validation on configuration change failed");
        }
        if let Some(conf_change) = &change.change {
            cx.core.apply_conf_change(change.index, conf_change);
        }
        // A removed member does not restart, so its response need not wait for the log.
        let index = if change.removed_self { 0 } else { change.index };
        if index > cx.log.durable_commit() {
            cx.require_durable(index);
        }
        // Bootstrap entries have no requester.
        if change.ticket != 0 {
            self.applied.push((index, change.ticket, change.outcome));
        }
    }

    /// Responds to applied changes once a restart would apply them too. Otherwise a member whose removal was confirmed
    /// could be needed for a quorum again.
    pub fn respond_to_durable(&mut self, cx: &mut Context, proposer: &mut Proposer) {
        let durable = cx.log.durable_commit();
        for (_, ticket, outcome) in self.applied.extract_if(.., |(index, ..)| *index <= durable) {
            proposer.proposals.change_answered(ticket);
            self.own_removal.take_if(|own| *own == ticket);
            cx.reply(ticket, NodeResponse::ConfChanged(outcome));
        }
    }

    /// Called when a peer has reported this member's removal. The entry itself may never arrive.
    pub fn confirm_own_removal(&mut self, cx: &mut Context, proposer: &mut Proposer) {
        let Some(ticket) = self.own_removal.take() else { return };
        let members = cx.members.iter().filter(|member| member.id != cx.id).cloned().collect();
        proposer.proposals.change_answered(ticket);
        cx.reply(ticket, NodeResponse::ConfChanged(Ok(ApplyResponse::Members { member: None, members })));
    }

    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether the stopping member `id` still has to pass a change on to its successor.
    pub fn delays_stop(&self, id: u64) -> bool {
        self.waiting.iter().any(|waiting| waiting.outlasts_stop_of(id))
    }

    /// Removes all waiting changes, and returns the tickets of those that were requested on this member.
    pub fn drain(&mut self) -> Vec<Ticket> {
        self.waiting.drain(..).filter_map(|waiting| waiting.ticket()).collect()
    }

    /// Proposes, refuses or queues a change. Deadlines and the age of connections are judged as of `now`.
    fn submit(
        &mut self,
        cx: &mut Context,
        proposer: &mut Proposer,
        autopilot: &Autopilot,
        mut waiting: PendingConfChange,
        now: Duration,
    ) {
        let is_early = waiting.index > cx.applied.index;
        let is_busy = is_early && cx.is_current_leader() || cx.core.has_pending_conf_change();
        let is_free = cx.is_current_leader() && !cx.core.is_transferring() && !cx.is_stopping();
        let may_hand_over = is_free && !waiting.follows_handover;
        if may_hand_over
            && !is_busy
            && self.is_own_removal(cx, proposer, &waiting, now)
            && let Some(target) = preferred_successor(cx, autopilot)
        {
            tracing::info!("{:x} hands leadership to {target:x} before its removal", cx.id);
            proposer.flush_and_transfer(cx, target);
        }
        waiting.follows_handover |= cx.core.is_transferring();
        // A new leader sends this member its entries only after it has acknowledged the first one.
        let is_settled = cx.core.leader() != 0 && !cx.core.is_transferring() && cx.has_applied_current_term();
        let must_wait = is_busy || (waiting.follows_handover && !is_settled);
        let waits = must_wait && (!cx.is_stopping() || waiting.outlasts_stop_of(cx.id));
        match waiting.origin {
            ConfChangeOrigin::Local(change) if cx.is_stopping() => cx.fail(change.id, ClientError::Stopped),
            ConfChangeOrigin::Local(change) if !waits => {
                match self.validate(cx, proposer, &change, now.checked_sub(CONNECTED_FOR)) {
                    Ok(()) => self.send(cx, proposer, change, waiting.since),
                    Err(error) if cx.health.standing != Standing::Trusted => {
                        tracing::warn!("refused a change of membership, because the members' lists of members differ");
                        cx.fail(change.id, error);
                    }
                    Err(error) => {
                        log_refusal(cx.id, &change, error);
                        cx.fail(change.id, error);
                    }
                }
            }
            ConfChangeOrigin::Local(change) if is_early && now >= waiting.since + PROMOTION_WAIT => {
                cx.fail(change.id, ClientError::TimeoutWaitAppliedIndex);
            }
            ConfChangeOrigin::Local(change) if self.waiting.len() >= WAITING_MAX => {
                cx.fail(change.id, ClientError::RequestTooManyRequests);
            }
            ConfChangeOrigin::Forwarded(message) if !waits => self.step_forwarded(cx, proposer, *message, now),
            // The change is dropped. Its requester waits at another member, and times out there.
            ConfChangeOrigin::Forwarded(_)
                if self.waiting.len() >= WAITING_MAX || now >= waiting.since + cx.config.request_timeout() => {}
            origin => self.waiting.push(PendingConfChange { origin, ..waiting }),
        }
    }

    /// Whether the change removes this member, and passes the checks.
    fn is_own_removal(&self, cx: &Context, proposer: &Proposer, waiting: &PendingConfChange, now: Duration) -> bool {
        let is_it = |change: &ConfChange, connected_by| {
            removes(change, cx.id) && self.validate(cx, proposer, change, connected_by).is_ok()
        };
        match &waiting.origin {
            ConfChangeOrigin::Local(change) => is_it(change, now.checked_sub(CONNECTED_FOR)),
            ConfChangeOrigin::Forwarded(message) => conf_changes(message).any(|change| is_it(&change, Some(now))),
        }
    }

    /// Checks a forwarded change again, because the cluster may have changed since the forwarding member checked it,
    /// and could now lose its quorum. The requester cannot be notified and has to time out. To avoid refusing a change
    /// that the other member accepted, a peer counts here as soon as it is connected.
    fn step_forwarded(&self, cx: &mut Context, proposer: &Proposer, message: Message, now: Duration) {
        let refusal = conf_changes(&message).find_map(|change| self.validate(cx, proposer, &change, Some(now)).err());
        match refusal {
            None => step_proposal(cx, self.with_learner_limits(cx, message)),
            Some(error) => {
                let (id, from) = (cx.id, message.from);
                tracing::warn!("{id:x} dropped a change of membership that {from:x} passed on: {}", error.text());
            }
        }
    }

    fn with_learner_limits(&self, cx: &Context, mut message: Message) -> Message {
        for entry in message.entries.iter_mut().filter(|entry| entry.entry_type == EntryType::EntryConfChange as i32) {
            let Ok(change) = ConfChange::decode(entry.data.clone()) else { continue };
            let limited = self.learner_limit.add_to(cx, change.clone());
            if limited != change {
                entry.data = limited.to_entry_data();
            }
        }
        message
    }

    fn validate(
        &self,
        cx: &Context,
        proposer: &Proposer,
        change: &ConfChange,
        connected_by: Option<Duration>,
    ) -> Result<(), ClientError> {
        let matched = cx.core.is_leader().then(|| cx.core.matched());
        let rules = ReconfigRules {
            own: cx.id,
            members: &cx.members,
            peers: &cx.peers.connections,
            connected_by,
            strict: cx.config.strict_reconfig,
            takes_spares: cx.config.autopilot.is_enabled,
            matched: matched.as_ref(),
        };
        if cx.is_stopping() && (cx.phase != Phase::HandingOver || !removes(change, cx.id)) {
            Err(ClientError::Stopped)
        } else if cx.log.is_full(proposer.waiting_size()) {
            Err(ClientError::RequestTooManyRequests)
        } else if cx.health.standing != Standing::Trusted {
            Err(ClientError::Unhealthy)
        } else {
            rules.check(change).and_then(|()| self.learner_limit.check(cx, change))
        }
    }

    /// Sends the change to the leader. An etcd leader silently drops it if another change is pending; the requester
    /// then waits until its own timeout.
    fn send(&mut self, cx: &mut Context, proposer: &mut Proposer, change: ConfChange, started: Duration) {
        // Earlier proposals must come first in the log.
        proposer.flush(cx);
        let limited = self.learner_limit.add_to(cx, change.clone());
        match cx.core.propose_conf_change(&limited) {
            Ok(()) => {
                proposer.proposals.change_sent(change.id);
                if removes(&change, cx.id) {
                    self.own_removal = Some(change.id);
                }
            }
            Err(_) if cx.core.leader() == 0 => proposer.proposals.hold(HeldRequest::Change(change), started),
            Err(_) => proposer.fail(cx, change.id, ClientError::ProposalDropped),
        }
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
