//! Requests about leases on the leader: renewals, remaining times, revocations, checkpoints. [`crate::lessor::Lessor`]
//! tracks the deadlines.
//!
//! Only the leader responds and lets leases expire, and it writes its proposals only to its own log. A leader that has
//! lost its quorum notices that within two election timeouts. A new leader, elected at the earliest one election
//! timeout after the quorum was lost, restarts all leases and extends them by one election timeout. So a lease lives
//! at least as long as the old leader has promised. (A leader that was elected earlier extends them by two: see
//! `early_elections`.) `lease_handover` has the rules for a transfer.

use std::time::Duration;

use proto::errors::ClientError;

use super::Node;
use crate::action::NodeResponse;
use crate::event::{LeaseChange, ProposalKind, Ticket};
use crate::lessor::{NEXT_SCAN, REVOKES_PER_SCAN, RenewError};
use crate::requests;

/// How long a request about a lease waits for the applier.
const LEASE_CALL_WAIT: Duration = Duration::from_secs(1);
/// After a pause of this many heartbeats, the process is assumed to have been suspended.
const PAUSE_HEARTBEATS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseRequest {
    Renew,
    TimeLeft,
}

/// A waiting request about a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseCall {
    ticket: Ticket,
    lease: i64,
    request: LeaseRequest,
    /// The index that must be applied first.
    index: u64,
    deadline: Duration,
    /// Whether the lease has expired, so that the response waits for its revocation.
    expired: bool,
}

impl LeaseCall {
    pub(super) fn ticket(&self) -> Ticket {
        self.ticket
    }
}

impl Node {
    /// Handles a request about a lease. A known lease is renewed immediately, like in etcd 3.7, unless that is
    /// disabled. All other requests wait until everything committed so far is applied. A new leader must first have
    /// applied an entry of its own term: earlier entries may revoke the lease. Each request waits for a revocation of its lease.
    pub(super) fn lease_call(&mut self, ticket: Ticket, lease: i64, request: LeaseRequest, now: Duration) {
        if !self.is_current_leader() {
            return self.reply(ticket, NodeResponse::NotLeader { leader: self.core.leader() });
        }
        if self.leadership_unconfirmed {
            let deadline = now + self.config.request_timeout();
            self.unconfirmed_calls.push(LeaseCall { ticket, lease, request, index: 0, deadline, expired: false });
            return self.reads.want_confirmation();
        }
        let known = request == LeaseRequest::Renew && self.lessor.knows(lease);
        let index = match known {
            true if self.applied.term != self.core.term() => self.core.last_index(),
            true if self.config.fast_lease_renewal => 0,
            _ => self.core.committed(),
        };
        let index = index.max(self.unapplied_leases.revocation_index(lease, &self.core, self.applied.index));
        let call = LeaseCall { ticket, lease, request, index, deadline: now + LEASE_CALL_WAIT, expired: false };
        let waits = self.respond_to_lease_call(call, now);
        self.lease_calls.extend(waits);
    }

    /// Responds to requests whose index is applied, and expires those that wait too long.
    pub(super) fn respond_to_lease_calls(&mut self, now: Duration) {
        self.resume_leases(now);
        for call in std::mem::take(&mut self.lease_calls) {
            let waits = self.respond_to_lease_call(call, now);
            self.lease_calls.extend(waits);
        }
    }

    /// Returns the call if it has to wait.
    fn respond_to_lease_call(&mut self, mut call: LeaseCall, now: Duration) -> Option<LeaseCall> {
        if call.expired {
            return Some(call);
        }
        let is_paused = self.lease_handover.is_paused && call.request == LeaseRequest::Renew;
        if call.index > self.applied.index || is_paused {
            // A transfer may take one election timeout, and then fail.
            let transfer = self.lease_handover.fence.map_or(Duration::ZERO, |_| 2 * self.config.election);
            if now < call.deadline + transfer {
                return Some(call);
            }
            match self.ttl_of_unapplied_lease(call) {
                ttl_secs @ Some(_) => self.reply(call.ticket, NodeResponse::LeaseRenewed { ttl_secs }),
                None => self.fail(call.ticket, ClientError::TimeoutWaitAppliedIndex),
            }
            return None;
        }
        match call.request {
            LeaseRequest::TimeLeft => {
                let time = self.lessor.time_left(call.lease, now);
                self.reply(call.ticket, NodeResponse::LeaseTimeLeft(time));
            }
            LeaseRequest::Renew => call.expired = !self.renew(call.ticket, call.lease, now),
        }
        call.expired.then_some(call)
    }

    /// With a slow disk, this leader applies a grant long after a follower has answered it. The lease begins only then, so a
    /// renewal before that has nothing to do.
    fn ttl_of_unapplied_lease(&mut self, call: LeaseCall) -> Option<i64> {
        let may_renew = self.is_current_leader() && !self.leadership_unconfirmed && self.lease_handover.fence.is_none();
        if call.request != LeaseRequest::Renew || !may_renew || self.lessor.knows(call.lease) {
            return None;
        }
        let ttl_secs = self.unapplied_leases.granted_ttl(call.lease, &self.core, &self.applied)?;
        Some(self.lessor.raised_ttl(ttl_secs))
    }

    /// Returns false if the lease has expired and its revocation is pending.
    fn renew(&mut self, ticket: Ticket, lease: i64, now: Duration) -> bool {
        match self.lessor.renew(lease, now) {
            Ok(renewed) => {
                if renewed.clear_checkpoint {
                    let id = self.ids.next();
                    let data = requests::lease_checkpoint(id, &[(lease, 0)]);
                    self.propose_as_leader(vec![(id, data)], ProposalKind::LeaseExpiry, now);
                }
                self.reply(ticket, NodeResponse::LeaseRenewed { ttl_secs: Some(renewed.ttl_secs) });
            }
            Err(RenewError::NotFound) => self.reply(ticket, NodeResponse::LeaseRenewed { ttl_secs: None }),
            Err(RenewError::NotPrimary) => self.reply(ticket, NodeResponse::NotLeader { leader: self.leader }),
            Err(RenewError::Expired) => return false,
        }
        true
    }

    /// Responds to renewals of expired leases that are now revoked.
    pub(super) fn respond_to_revoked_lease_calls(&mut self, changes: &[LeaseChange]) {
        if !self.lease_calls.iter().any(|call| call.expired) {
            return;
        }
        for change in changes {
            let LeaseChange::Revoked { id } = *change else { continue };
            let (revoked, rest): (Vec<_>, Vec<_>) =
                std::mem::take(&mut self.lease_calls).into_iter().partition(|call| call.expired && call.lease == id);
            self.lease_calls = rest;
            revoked.iter().for_each(|call| self.reply(call.ticket, NodeResponse::LeaseRenewed { ttl_secs: None }));
        }
    }

    /// Redirects the waiting requests to the new leader.
    pub(super) fn leadership_lost(&mut self, now: Duration) {
        for call in self.take_lease_calls() {
            self.reply(call.ticket, NodeResponse::NotLeader { leader: self.leader });
        }
        self.expire_stale_alarm(now);
    }

    /// Records the current time. If the process was suspended, another leader may have been elected in the meantime.
    /// Until a quorum confirms the leadership, this member neither renews nor revokes leases.
    pub(super) fn note_time(&mut self, now: Duration) {
        if now > self.now + self.config.heartbeat * PAUSE_HEARTBEATS && self.is_leader() {
            self.leadership_unconfirmed = true;
            self.reads.void_confirmation();
            self.links.void_check();
        }
        self.now = now;
    }

    /// Called when a quorum has confirmed the leadership after a pause.
    pub(super) fn leadership_confirmed(&mut self, now: Duration) {
        self.leadership_unconfirmed = false;
        for call in std::mem::take(&mut self.unconfirmed_calls) {
            self.lease_call(call.ticket, call.lease, call.request, now);
        }
    }

    /// Repeats the request for confirmation, and expires requests that wait for it too long.
    pub(super) fn check_unconfirmed_calls(&mut self, now: Duration) {
        let expired_calls: Vec<LeaseCall> =
            self.unconfirmed_calls.extract_if(.., |call| now >= call.deadline).collect();
        expired_calls.iter().for_each(|call| self.fail(call.ticket, ClientError::NotPrimaryLessor));
        if !self.unconfirmed_calls.is_empty() {
            self.reads.want_confirmation();
        }
    }

    /// Removes and returns all waiting requests.
    pub(super) fn take_lease_calls(&mut self) -> Vec<LeaseCall> {
        let mut all = std::mem::take(&mut self.lease_calls);
        all.append(&mut self.unconfirmed_calls);
        all
    }

    pub(super) fn scan_leases(&mut self, now: Duration) {
        if !self.lessor.is_primary() || !self.is_current_leader() || self.stopping.is_some() {
            return;
        }
        if self.leadership_unconfirmed {
            return self.reads.want_confirmation();
        }
        if self.lease_handover.is_paused || self.core.is_transferring() {
            return;
        }
        let expired = self.lessor.expired(now, self.applied.index);
        self.counters.leases_expired += expired.len() as u64;
        let mut requests = Vec::with_capacity(expired.len());
        for lease in expired.iter().copied() {
            let id = self.ids.next();
            requests.push((id, requests::lease_revoke(id, lease, self.applied.auth_revision)));
        }
        let due = self.lessor.due_checkpoints(now);
        if !due.is_empty() {
            let id = self.ids.next();
            requests.push((id, requests::lease_checkpoint(id, &due)));
        }
        if self.propose_as_leader(requests, ProposalKind::LeaseExpiry, now) {
            let last_index = self.core.last_index();
            self.lessor.revoking(&expired, last_index);
            if expired.len() == REVOKES_PER_SCAN {
                self.timers.continue_lease_scan(now + NEXT_SCAN, last_index);
            }
        }
    }
}
