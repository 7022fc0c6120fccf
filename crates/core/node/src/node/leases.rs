//! Requests about leases on the leader: renewals, remaining times, revocations, checkpoints. [`Lessor`] tracks the
//! deadlines.
//!
//! Only the leader responds and lets leases expire, and it writes its proposals only to its own log. A leader that has
//! lost its quorum notices that within two election timeouts. A new leader, elected at the earliest one election
//! timeout after the quorum was lost, restarts all leases and extends them by one election timeout. So a lease lives
//! at least as long as the old leader has promised. (A leader that was elected earlier extends them by two: see
//! `early_elections`.)
//!
//! Leases are *paused* from a leader's election until it has applied an entry of its term. Meanwhile none is renewed or
//! revoked.

use std::time::Duration;

use proto::errors::ClientError;

use super::context::Context;
use super::proposals::Proposer;
use super::reads::Reads;
use super::unapplied_leases::UnappliedLeases;
use crate::action::NodeResponse;
use crate::config::Config;
use crate::event::{AppliedBatch, LeaseChange, ProposalKind, Ticket};
use crate::lessor::{Lessor, NEXT_SCAN, REVOKES_PER_SCAN, RenewError};
use crate::requests;

/// How long a request about a lease waits for the applier.
const LEASE_CALL_WAIT: Duration = Duration::from_secs(1);

pub(super) struct Leases {
    lessor: Lessor,
    unapplied: UnappliedLeases,
    /// During the pause: the extension with which the leases have restarted.
    pause: Option<Duration>,
    /// Requests that wait for the applier, or for the end of a pause.
    waiting: Vec<WaitingCall>,
    /// Requests that wait until a quorum has confirmed the leadership, each with its deadline.
    unconfirmed: Vec<(LeaseCall, Duration)>,
    /// If the last scan could not revoke all expired leases: when to continue, and the index that must be applied first.
    unfinished_scan: Option<(Duration, u64)>,
    expired_count: u64,
}

/// A client's request about a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseCall {
    pub ticket: Ticket,
    pub lease: i64,
    pub request: LeaseRequest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseRequest {
    Renew,
    TimeLeft,
}

#[derive(Clone, Copy, Debug)]
struct WaitingCall {
    call: LeaseCall,
    /// The index that must be applied first.
    index: u64,
    deadline: Duration,
    /// Whether the lease has expired, so that the response waits for its revocation.
    awaits_revocation: bool,
}

impl Leases {
    /// `existing` are the leases in the applied state.
    pub fn new(config: &Config, existing: &[LeaseChange], now: Duration) -> Self {
        let checkpoints = config.lease_checkpoint.then_some(config.lease_checkpoint_interval);
        let mut lessor = Lessor::new(checkpoints).with_ttl_min(config.lease_ttl_min_secs());
        lessor.reset(existing, now);
        Self {
            lessor,
            unapplied: UnappliedLeases::default(),
            pause: None,
            waiting: Vec::new(),
            unconfirmed: Vec::new(),
            unfinished_scan: None,
            expired_count: 0,
        }
    }

    /// Handles a request about a lease.
    ///
    /// A known lease is renewed immediately, as in etcd 3.7, unless that is disabled. All other requests wait until
    /// everything committed so far is applied. A new leader must first have applied an entry of its own term, because
    /// earlier entries may revoke the lease. If the log has a revocation of the lease, the request always waits for it.
    pub fn handle(&mut self, cx: &mut Context, proposer: &mut Proposer, reads: &mut Reads, call: LeaseCall) {
        if !cx.is_current_leader() {
            return cx.reply(call.ticket, NodeResponse::NotLeader { leader: cx.core.leader() });
        }
        if cx.leadership.needs_confirmation() {
            self.unconfirmed.push((call, cx.now + cx.config.request_timeout()));
            return reads.request_confirmation();
        }
        let renews_known_lease = call.request == LeaseRequest::Renew && self.lessor.knows(call.lease);
        let index = match renews_known_lease {
            true if !cx.has_applied_current_term() => cx.core.last_index(),
            true if cx.config.fast_lease_renewal => 0,
            _ => cx.core.committed(),
        };
        let index = index.max(self.unapplied.revocation_index(call.lease, &cx.core, cx.applied.index));
        let deadline = cx.now + LEASE_CALL_WAIT;
        self.respond_or_wait(cx, proposer, WaitingCall { call, index, deadline, awaits_revocation: false });
    }

    /// Responds to requests whose index is applied, and expires those that wait too long.
    pub fn check_waiting(&mut self, cx: &mut Context, proposer: &mut Proposer) {
        self.end_pause_if_due(cx);
        for waiting in std::mem::take(&mut self.waiting) {
            self.respond_or_wait(cx, proposer, waiting);
        }
    }

    /// Handles the requests that have waited until a quorum confirmed the leadership.
    pub fn leadership_confirmed(&mut self, cx: &mut Context, proposer: &mut Proposer, reads: &mut Reads) {
        for (call, _) in std::mem::take(&mut self.unconfirmed) {
            self.handle(cx, proposer, reads, call);
        }
    }

    /// Expires requests that wait too long for the confirmation of the leadership, and asks for it again.
    pub fn check_unconfirmed(&mut self, cx: &mut Context, reads: &mut Reads) {
        let now = cx.now;
        for (call, _) in self.unconfirmed.extract_if(.., |(_, deadline)| now >= *deadline) {
            cx.fail(call.ticket, ClientError::NotPrimaryLessor);
        }
        if !self.unconfirmed.is_empty() {
            reads.request_confirmation();
        }
    }

    /// Takes the grants, revocations and checkpoints in a result of the applier.
    pub fn applied(&mut self, cx: &mut Context, applied: &AppliedBatch) {
        if applied.snapshot_installed {
            self.lessor.reset(&applied.leases, cx.now);
            if cx.is_leader() {
                self.lessor.promote(cx.config.election, cx.now);
            }
        } else {
            applied.leases.iter().for_each(|change| self.lessor.apply(*change, cx.now));
            self.respond_to_revoked(cx, &applied.leases);
        }
    }

    /// Proposes the revocation of expired leases, and the checkpoints that are due.
    pub fn scan(&mut self, cx: &mut Context, proposer: &mut Proposer, reads: &mut Reads) {
        if !self.lessor.is_primary() || !cx.is_current_leader() || cx.is_stopping() {
            return;
        }
        if cx.leadership.needs_confirmation() {
            return reads.request_confirmation();
        }
        if self.pause.is_some() || cx.core.is_transferring() {
            return;
        }
        let expired = self.lessor.expired(cx.now, cx.applied.index);
        self.expired_count += expired.len() as u64;
        let mut requests = Vec::with_capacity(expired.len());
        for lease in expired.iter().copied() {
            let id = cx.ids.next();
            requests.push((id, requests::lease_revoke(id, lease, cx.applied.auth_revision)));
        }
        let due = self.lessor.due_checkpoints(cx.now);
        if !due.is_empty() {
            let id = cx.ids.next();
            requests.push((id, requests::lease_checkpoint(id, &due)));
        }
        if proposer.propose_as_leader(cx, requests, ProposalKind::LeaseExpiry) {
            let last_index = cx.core.last_index();
            self.lessor.revoking(&expired, last_index);
            if expired.len() == REVOKES_PER_SCAN {
                self.unfinished_scan = Some((cx.now + NEXT_SCAN, last_index));
            }
        }
    }

    /// When [`Self::continue_scan`] has to be called.
    pub fn next_wakeup(&self) -> Duration {
        self.unfinished_scan.map_or(Duration::MAX, |(at, _)| at)
    }

    /// Scans again if the last scan has left expired leases, and its revocations are applied.
    pub fn continue_scan(&mut self, cx: &mut Context, proposer: &mut Proposer, reads: &mut Reads) {
        match self.unfinished_scan.take_if(|(at, _)| cx.now >= *at) {
            Some((_, index)) if cx.applied.index >= index => self.scan(cx, proposer, reads),
            Some((_, index)) if cx.is_leader() => self.unfinished_scan = Some((cx.now + NEXT_SCAN, index)),
            _ => {}
        }
    }

    /// Called when this member has become the leader. Restarts all leases, and extends them by `extension`.
    pub fn take_over(&mut self, cx: &Context, extension: Duration) {
        self.lessor.promote(extension, cx.now);
        self.pause = Some(extension);
    }

    /// Called when this member is no longer the leader. Redirects the waiting requests to the new one.
    pub fn step_down(&mut self, cx: &mut Context) {
        self.lessor.demote();
        self.pause = None;
        for ticket in self.drain() {
            cx.reply(ticket, NodeResponse::NotLeader { leader: cx.leadership.leader() });
        }
    }

    /// Removes all waiting requests, and returns their tickets.
    pub fn drain(&mut self) -> Vec<Ticket> {
        let waiting = self.waiting.drain(..).map(|waiting| waiting.call.ticket);
        waiting.chain(self.unconfirmed.drain(..).map(|(call, _)| call.ticket)).collect()
    }

    pub fn waits_for_applied(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub fn expired_count(&self) -> u64 {
        self.expired_count
    }

    pub fn lessor(&self) -> &Lessor {
        &self.lessor
    }

    #[cfg(test)]
    pub fn set_lessor(&mut self, lessor: Lessor) {
        self.lessor = lessor;
    }

    fn end_pause_if_due(&mut self, cx: &Context) {
        let Some(extension) = self.pause.take_if(|_| cx.has_applied_current_term()) else { return };
        // As in etcd, the wait for the first entry does not count against a lease. With fast disks it is negligible.
        if cx.now > cx.leadership.leader_since() + cx.config.heartbeat {
            self.lessor.promote(extension, cx.now);
        }
    }

    fn respond_or_wait(&mut self, cx: &mut Context, proposer: &mut Proposer, waiting: WaitingCall) {
        if waiting.awaits_revocation {
            return self.waiting.push(waiting);
        }
        let call = waiting.call;
        let is_paused = self.pause.is_some() && call.request == LeaseRequest::Renew;
        if waiting.index > cx.applied.index || is_paused {
            if cx.now < waiting.deadline {
                return self.waiting.push(waiting);
            }
            return match self.ttl_of_unapplied_lease(cx, call) {
                ttl_secs @ Some(_) => cx.reply(call.ticket, NodeResponse::LeaseRenewed { ttl_secs }),
                None => cx.fail(call.ticket, ClientError::TimeoutWaitAppliedIndex),
            };
        }
        let response = match call.request {
            LeaseRequest::TimeLeft => Some(NodeResponse::LeaseTimeLeft(self.lessor.time_left(call.lease, cx.now))),
            LeaseRequest::Renew => self.renew(cx, proposer, call.lease),
        };
        match response {
            Some(response) => cx.reply(call.ticket, response),
            None => self.waiting.push(WaitingCall { awaits_revocation: true, ..waiting }),
        }
    }

    /// If this leader's disk is slow, it applies a grant long after a follower has confirmed that grant to the client. The
    /// lease only begins when the leader applies it, so an earlier renewal can succeed without changing anything.
    fn ttl_of_unapplied_lease(&mut self, cx: &Context, call: LeaseCall) -> Option<i64> {
        let may_renew = cx.is_current_leader() && !cx.leadership.needs_confirmation();
        if call.request != LeaseRequest::Renew || !may_renew || self.lessor.knows(call.lease) {
            return None;
        }
        let ttl_secs = self.unapplied.granted_ttl(call.lease, &cx.core, &cx.applied)?;
        Some(self.lessor.raised_ttl(ttl_secs))
    }

    /// Returns the response, or `None` if the lease has expired and its revocation is pending.
    fn renew(&mut self, cx: &mut Context, proposer: &mut Proposer, lease: i64) -> Option<NodeResponse> {
        match self.lessor.renew(lease, cx.now) {
            Ok(renewed) => {
                if renewed.clear_checkpoint {
                    let id = cx.ids.next();
                    let data = requests::lease_checkpoint(id, &[(lease, 0)]);
                    proposer.propose_as_leader(cx, vec![(id, data)], ProposalKind::LeaseExpiry);
                }
                Some(NodeResponse::LeaseRenewed { ttl_secs: Some(renewed.ttl_secs) })
            }
            Err(RenewError::NotFound) => Some(NodeResponse::LeaseRenewed { ttl_secs: None }),
            Err(RenewError::NotPrimary) => Some(NodeResponse::NotLeader { leader: cx.leadership.leader() }),
            Err(RenewError::Expired) => None,
        }
    }

    /// Responds to the renewals of expired leases that are now revoked.
    fn respond_to_revoked(&mut self, cx: &mut Context, changes: &[LeaseChange]) {
        if !self.waiting.iter().any(|waiting| waiting.awaits_revocation) {
            return;
        }
        for change in changes {
            let LeaseChange::Revoked { id } = *change else { continue };
            for waiting in self.waiting.extract_if(.., |waiting| waiting.awaits_revocation && waiting.call.lease == id)
            {
                cx.reply(waiting.call.ticket, NodeResponse::LeaseRenewed { ttl_secs: None });
            }
        }
    }
}
