//! Proposes requests: checks limits before anything is written to the log, gathers requests into rounds, and holds them
//! back while there is no leader.

use std::time::Duration;

use bytes::Bytes;
use proto::errors::ClientError;
use proto::raftpb::{ConfChange, Entry, Message};
use state::Version;

use super::{HeldProposal, HeldRequest, Proposals};
use crate::action::NodeResponse;
use crate::event::{Proposal, ProposalKind, Ticket};
use crate::node::context::Context;
use crate::node::log_queue::Size;
use crate::node::pace::Pace;
use crate::node::peers::Stream;
use crate::node::v2_support::member_that_cannot_apply;

/// How many committed entries may be unapplied before requests are refused.
const APPLY_LAG_MAX: u64 = 5000;
/// The same limit for the revocation of expired leases.
const APPLY_LAG_MAX_LEASE_EXPIRY: u64 = 10_000;
/// Bytes of entries in one batch of proposals for raft.
const PROPOSAL_BATCH_BYTES: usize = 1 << 20;

/// Passes proposals to raft, and answers those that fail, time out or are lost. The applier answers the others.
#[derive(Debug)]
pub(in crate::node) struct Proposer {
    /// This member's proposals for the next round, each with the time at which it arrived.
    gathered: Vec<(Proposal, Duration)>,
    gathered_bytes: usize,
    /// The followers' proposals for the next round.
    forwarded: Vec<Message>,
    pace: Pace,
    /// The proposals that are held back, or that raft has received.
    pub(super) proposals: Proposals,
    failed_count: u64,
}

impl Proposer {
    pub fn new(request_timeout: Duration) -> Self {
        Self {
            gathered: Vec::new(),
            gathered_bytes: 0,
            forwarded: Vec::new(),
            pace: Pace::default(),
            proposals: Proposals::new(request_timeout),
            failed_count: 0,
        }
    }

    pub fn propose(&mut self, cx: &mut Context, proposal: Proposal) {
        if cx.is_stopping() {
            cx.fail(proposal.ticket, ClientError::Stopped);
        } else if is_too_large(cx, &proposal.data) {
            cx.fail(proposal.ticket, ClientError::RequestTooLarge);
        } else if let Some(member) = member_that_cannot_apply(cx, &proposal.data) {
            cx.reply(proposal.ticket, NodeResponse::V2Refused(member));
        } else if self.is_overloaded(cx, proposal.kind) {
            self.fail(cx, proposal.ticket, ClientError::RequestTooManyRequests);
        } else if cx.leadership.leader() == 0 {
            self.proposals.hold(HeldRequest::Request(proposal), cx.now);
        } else {
            self.pace.add_bytes(proposal.data.len());
            self.gather(proposal, cx.now);
        }
    }

    /// Proposes a request of the node itself, which any leader may append. Nothing waits for its response.
    pub fn propose_own(&mut self, cx: &mut Context, ticket: Ticket, data: Bytes) {
        self.propose(cx, Proposal { ticket, data, kind: ProposalKind::Own });
    }

    /// Proposes requests that must only be appended by this member as leader: a revocation forwarded by a deposed
    /// leader could end a lease that the new leader has extended. Nothing waits for the responses. Returns whether the
    /// requests were accepted.
    pub fn propose_as_leader(&mut self, cx: &mut Context, requests: Vec<(Ticket, Bytes)>, kind: ProposalKind) -> bool {
        if requests.is_empty() || cx.is_stopping() || !cx.is_current_leader() || self.is_overloaded(cx, kind) {
            return false;
        }
        // Earlier proposals must come first in the log.
        self.flush(cx);
        let first = cx.core.last_index() + 1;
        let (tickets, data): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        if cx.core.propose(data).is_err() {
            self.failed_count += tickets.len() as u64;
            return false;
        }
        for (index, ticket) in (first..).zip(tickets) {
            self.proposals.appended(ticket, index, None, cx.now);
        }
        true
    }

    /// Adds the proposals that a follower has forwarded to the next round. The follower may run another release, or not
    /// have seen all members, so it may have sent entries that one of them can't apply. Those time out.
    pub fn add_forwarded(&mut self, cx: &Context, mut message: Message) {
        let count = message.entries.len();
        message.entries.retain(|entry| member_that_cannot_apply(cx, &entry.data).is_none());
        if message.entries.is_empty() && count > 0 {
            return;
        }
        self.pace.add_bytes(message.entries.iter().map(|entry| entry.data.len()).sum());
        self.forwarded.push(message);
    }

    /// When the gathered proposals should go to raft; never if there are none.
    pub fn next_round_at(&self, cx: &Context) -> Duration {
        if self.gathered.is_empty() && self.forwarded.is_empty() { Duration::MAX } else { self.pace.next_round_at(cx) }
    }

    /// Begins a round: passes the gathered proposals to raft, many entries at a time.
    pub fn flush(&mut self, cx: &mut Context) {
        let now = cx.now;
        self.pace.begin_round(now);
        let mut forwarded = std::mem::take(&mut self.forwarded);
        forwarded.drain(..).for_each(|message| self.step_or_hold(cx, message, now));
        self.forwarded = forwarded;
        let mut rest = std::mem::take(&mut self.gathered).into_iter().peekable();
        while rest.peek().is_some() {
            let mut bytes = 0;
            let mut part = Vec::new();
            while let Some((proposal, started)) =
                rest.next_if(|(next, _)| bytes == 0 || bytes + next.data.len() <= PROPOSAL_BATCH_BYTES)
            {
                bytes += proposal.data.len().max(1);
                self.gathered_bytes -= proposal.data.len();
                part.push((proposal, started));
            }
            self.propose_part(cx, part);
        }
    }

    /// Begins to transfer the leadership. Raft takes no proposals during a transfer, so the gathered ones go first.
    pub fn flush_and_transfer(&mut self, cx: &mut Context, target: u64) {
        self.flush(cx);
        cx.core.transfer_leader(target);
    }

    /// Whether proposals are held back although a leader can take them.
    pub fn can_release_held(&self, cx: &Context) -> bool {
        self.proposals.held() > 0 && cx.leadership.leader() != 0 && !must_hold(cx)
    }

    /// Sends the held-back proposals, unless they must go on waiting. Conf changes go to `propose_change`, with the time
    /// at which they arrived.
    ///
    /// A client's write is answered with `Lost` instead, so that it is only proposed again if its caller still waits. A
    /// caller that has given up may have written a newer value since.
    pub fn release_held(
        &mut self,
        cx: &mut Context,
        mut propose_change: impl FnMut(&mut Context, &mut Proposer, ConfChange, Duration),
    ) {
        for HeldProposal { request, started } in self.proposals.release_held() {
            match request {
                HeldRequest::Request(proposal) if proposal.kind != ProposalKind::Own => {
                    cx.reply(proposal.ticket, NodeResponse::Lost);
                }
                HeldRequest::Request(proposal) => self.gather(proposal, started),
                HeldRequest::Change(change) => propose_change(cx, self, change, started),
                HeldRequest::Forwarded(message) => self.step_or_hold(cx, *message, started),
            }
        }
        self.flush(cx);
    }

    /// Called when entries have become durable on this member.
    pub fn note_sync(&mut self, now: Duration) {
        self.pace.note_sync(now);
    }

    /// Called when the term that this member led is over.
    pub fn leadership_lost(&mut self) {
        self.proposals.leadership_lost();
    }

    /// Called with each result of the applier, which has answered these tickets. Answers the proposals that the result
    /// proves lost.
    pub fn applied(&mut self, cx: &mut Context, tickets: &[Ticket]) {
        self.proposals.applied(cx.applied.index, tickets);
        if cx.applied.snapshot_installed {
            self.proposals.discard_proofs();
        }
        for ticket in self.proposals.take_lost(cx.applied.term) {
            cx.reply(ticket, NodeResponse::Lost);
        }
    }

    /// Whether the next result of the applier may prove a proposal lost.
    pub fn waits_for_applied(&self, cx: &Context) -> bool {
        self.proposals.awaits_proof(cx.core.term())
    }

    /// Fails the proposals that have timed out.
    pub fn expire(&mut self, cx: &mut Context) {
        for expired in self.proposals.expire(cx.now) {
            let error =
                if expired.unsent { ClientError::ContextDeadlineExceeded } else { timeout_error(cx, expired.started) };
            self.fail(cx, expired.ticket, error);
        }
    }

    /// Removes all proposals of this member, and returns their tickets.
    pub fn drain(&mut self) -> Vec<Ticket> {
        let gathered = std::mem::take(&mut self.gathered).into_iter().map(|(proposal, _)| proposal.ticket);
        gathered.chain(self.proposals.drain()).collect()
    }

    /// Whether proposals must be refused. Back-pressure has to act here: an entry in the log can no longer be refused.
    pub fn is_overloaded(&self, cx: &Context, kind: ProposalKind) -> bool {
        let lag_max = match kind {
            ProposalKind::Client => APPLY_LAG_MAX,
            ProposalKind::LeaseExpiry | ProposalKind::Own => APPLY_LAG_MAX_LEASE_EXPIRY,
        };
        cx.core.committed().saturating_sub(cx.applied.index) > lag_max || cx.log.is_full(self.waiting_size())
    }

    /// The gathered and the held-back proposals.
    pub fn waiting_size(&self) -> Size {
        Size {
            entries: self.gathered.len() + self.proposals.held(),
            bytes: self.gathered_bytes + self.proposals.held_bytes(),
        }
    }

    pub fn gathered_bytes(&self) -> usize {
        self.gathered_bytes
    }

    pub fn pending_count(&self) -> usize {
        self.proposals.pending() + self.gathered.len()
    }

    pub fn failed_count(&self) -> u64 {
        self.failed_count
    }

    /// Fails a proposal, and counts it for the metric.
    pub(super) fn fail(&mut self, cx: &mut Context, ticket: Ticket, error: ClientError) {
        self.failed_count += 1;
        cx.fail(ticket, error);
    }

    fn gather(&mut self, proposal: Proposal, started: Duration) {
        self.gathered_bytes += proposal.data.len();
        self.gathered.push((proposal, started));
    }

    fn step_or_hold(&mut self, cx: &mut Context, forwarded: Message, arrived: Duration) {
        if must_hold(cx) {
            self.proposals.hold(HeldRequest::Forwarded(Box::new(forwarded)), arrived);
        } else {
            step_proposal(cx, forwarded);
        }
    }

    fn propose_part(&mut self, cx: &mut Context, part: Vec<(Proposal, Duration)>) {
        if must_hold(cx) {
            return part.into_iter().for_each(|(it, started)| self.proposals.hold(HeldRequest::Request(it), started));
        }
        let first = cx.core.last_index() + 1;
        // The index is only known if both this member and its raft are leader. Otherwise the ticket identifies the
        // proposal.
        let leads = cx.is_current_leader();
        let entries = part.iter().map(|(proposal, _)| proposal.data.clone()).collect();
        let term = can_bind(cx).then(|| cx.core.term());
        match if term.is_some() { cx.core.propose_bound(entries) } else { cx.core.propose(entries) } {
            Ok(()) if leads => {
                for (index, (proposal, started)) in (first..).zip(part) {
                    self.proposals.appended(proposal.ticket, index, term, started);
                }
            }
            Ok(()) => {
                part.iter().for_each(|(proposal, started)| self.proposals.forwarded(proposal.ticket, term, *started))
            }
            Err(_) => part.iter().for_each(|(it, _)| self.fail(cx, it.ticket, ClientError::ProposalDropped)),
        }
    }
}

/// Appends the proposals of another member, or passes them on if they are not bound to a term.
pub(super) fn step_proposal(cx: &mut Context, mut message: Message) {
    if message.term == 0 && !cx.core.is_leader() {
        // The leader would refuse a message that names the leader itself as the sender.
        message.from = cx.id;
    }
    cx.core.step_peer(message);
}

/// Whether an entry exceeds the record size that older members can read. Below cluster version 3.6, such members may
/// be in the cluster, or return to it.
fn is_too_large(cx: &Context, data: &Bytes) -> bool {
    // The first condition is only a fast path: almost all entries are much smaller.
    data.len() > wal::RECORD_BYTES_OLD_READERS / 2
        && cx.applied.cluster_version.is_none_or(|version| version < Version::V3_6)
        && wal::record_len(&Entry { data: data.clone(), ..Entry::default() }) >= wal::RECORD_BYTES_OLD_READERS
}

/// Whether proposals must wait, because there is no leader that could take them now.
fn must_hold(cx: &Context) -> bool {
    cx.core.leader() == 0 || cx.core.is_transferring() || awaits_stream(cx)
}

/// The stream to the leader, open or closed, if the leader's program accepts proposals that are bound to a term.
fn binding_stream(cx: &Context) -> Option<&Stream> {
    cx.peers.stream(cx.core.leader()).filter(|stream| stream.program.takes_bound_proposals())
}

/// Whether a proposal that is made now can be bound, so that it can only become an entry of the current term.
fn can_bind(cx: &Context) -> bool {
    cx.core.is_leader() || binding_stream(cx).is_some_and(|stream| stream.is_open)
}

/// Whether the [`binding_stream`] has ended, and it is worth waiting until it is opened again or another leader is elected.
///
/// The wait ends if a heartbeat arrives long after the end of the stream, which shows that the leader continues without
/// it. A timeout would not show that, since an election can take any time.
fn awaits_stream(cx: &Context) -> bool {
    binding_stream(cx)
        .is_some_and(|stream| !stream.is_open && cx.peers.last_heartbeat_at() < stream.settled_at(cx.config.election))
}

/// The most likely reason why a proposal that was made at `started` has timed out.
fn timeout_error(cx: &Context, started: Duration) -> ClientError {
    let (leader, leader_since) = (cx.leadership.leader(), cx.leadership.leader_since());
    let leader_lost = leader_since.saturating_sub(cx.config.election * 2);
    if cx.leadership.leader_changes() > 0 && started > leader_lost && started < leader_since {
        return ClientError::TimeoutDueToLeaderFail;
    }
    let connected = |peer: u64| cx.peers.connections.connected_since(peer, started);
    let lost = if leader == cx.id {
        let voters = cx.members.iter().filter(|member| !member.is_learner);
        let (all, up) = voters
            .fold((0, 0), |(all, up), member| (all + 1, up + usize::from(member.id == cx.id || connected(member.id))));
        up < all / 2 + 1
    } else {
        leader != 0 && !connected(leader)
    };
    debug_assert!(started <= cx.now, "a request cannot start in the future");
    if lost { ClientError::TimeoutDueToConnectionLost } else { ClientError::Timeout }
}
