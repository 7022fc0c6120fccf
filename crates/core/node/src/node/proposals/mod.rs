//! Pending proposals: held back without a leader, appended to the log, or forwarded with an unknown result.
//!
//! The applier responds to a proposal after applying it. This table only tracks which proposals may have to be expired,
//! and which are proven lost (docs/design.md#a-write-is-proposed-again-only-if-it-is-proven-lost). The node sends no
//! proposal twice, and an expired one may still be applied.

mod conf_changes;
mod membership;
mod proposer;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use proto::raftpb::{ConfChange, Message};

use crate::event::{Proposal, Ticket};

pub(in crate::node) use conf_changes::{ConfChanges, has_conf_change};
pub(in crate::node) use proposer::Proposer;

/// A proposal that was sent.
#[derive(Clone, Copy, Debug)]
struct SentProposal {
    /// Its index in this leader's log; 0 if it was sent to another leader.
    index: u64,
    /// The only term whose entry it can be. `None` if its loss can't be proven.
    term: Option<u64>,
    ticket: Ticket,
    started: Duration,
}

/// A request that waits for a leader.
#[derive(Debug)]
enum HeldRequest {
    Request(Proposal),
    Change(ConfChange),
    /// The proposals of another member.
    Forwarded(Box<Message>),
}

impl HeldRequest {
    fn ticket(&self) -> Option<Ticket> {
        match self {
            HeldRequest::Request(proposal) => Some(proposal.ticket),
            HeldRequest::Change(change) => Some(change.id),
            HeldRequest::Forwarded(_) => None,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            HeldRequest::Request(proposal) => proposal.data.len(),
            HeldRequest::Change(change) => change.context.len(),
            HeldRequest::Forwarded(message) => message.entries.iter().map(|entry| entry.data.len()).sum(),
        }
    }
}

/// A proposal that waits for a leader.
#[derive(Debug)]
struct HeldProposal {
    pub request: HeldRequest,
    pub started: Duration,
}

/// An expired proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ExpiredProposal {
    pub ticket: Ticket,
    pub started: Duration,
    /// Whether it was never sent.
    pub unsent: bool,
}

#[derive(Debug)]
struct Proposals {
    timeout: Duration,
    /// Appended by this member as leader, in order of index and time.
    appended: VecDeque<SentProposal>,
    /// Forwarded, or appended before this member lost its leadership; in order of time. Those not in `outstanding`
    /// already have a response.
    unknown: VecDeque<SentProposal>,
    outstanding: BTreeSet<Ticket>,
    /// No proposal in `unknown` is bound to an earlier term.
    bound_term_min: Option<u64>,
    /// Conf changes that were sent. The leader may silently drop one, and only the requester's timeout applies.
    changes: BTreeSet<Ticket>,
    held: VecDeque<HeldProposal>,
    held_bytes: usize,
}

impl Proposals {
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            appended: VecDeque::new(),
            unknown: VecDeque::new(),
            outstanding: BTreeSet::new(),
            bound_term_min: None,
            changes: BTreeSet::new(),
            held: VecDeque::new(),
            held_bytes: 0,
        }
    }

    pub fn pending(&self) -> usize {
        self.appended.len() + self.outstanding.len() + self.changes.len() + self.held.len()
    }

    /// The number of held-back proposals.
    pub fn held(&self) -> usize {
        self.held.len()
    }

    /// Bytes of the held-back proposals.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub fn hold(&mut self, request: HeldRequest, started: Duration) {
        self.held_bytes += request.bytes();
        self.held.push_back(HeldProposal { request, started });
    }

    /// Removes and returns all held-back proposals, oldest first. Called when there is a leader again.
    pub fn release_held(&mut self) -> VecDeque<HeldProposal> {
        self.held_bytes = 0;
        std::mem::take(&mut self.held)
    }

    /// Records a proposal at `index` of this leader's log.
    pub fn appended(&mut self, ticket: Ticket, index: u64, term: Option<u64>, started: Duration) {
        self.appended.push_back(SentProposal { index, term, ticket, started });
    }

    /// Records a proposal that was sent to the leader, which may be another member.
    pub fn forwarded(&mut self, ticket: Ticket, term: Option<u64>, started: Duration) {
        self.outstanding.insert(ticket);
        self.unknown.push_back(SentProposal { index: 0, term, ticket, started });
        self.bound_term_min = self.bound_term_min.or(term);
    }

    /// Records a conf change that was sent to the leader, which may be another member.
    pub fn change_sent(&mut self, ticket: Ticket) {
        self.changes.insert(ticket);
    }

    /// Records the response to a conf change.
    pub fn change_answered(&mut self, ticket: Ticket) {
        self.changes.remove(&ticket);
    }

    /// Cancels a conf change. If it is held back, it will not be sent.
    pub fn cancel_change(&mut self, ticket: Ticket) {
        self.changes.remove(&ticket);
        let bytes = &mut self.held_bytes;
        self.held.retain(|held| {
            let expires = matches!(&held.request, HeldRequest::Change(change) if change.id == ticket);
            *bytes -= if expires { held.request.bytes() } else { 0 };
            !expires
        });
    }

    /// Called when this member is no longer leader. Another leader may overwrite the appended proposals.
    pub fn leadership_lost(&mut self) {
        self.outstanding.extend(self.appended.iter().map(|sent| sent.ticket));
        self.unknown.extend(self.appended.drain(..));
        self.unknown.make_contiguous().sort_by_key(|sent| sent.started);
        self.bound_term_min = self.unknown.iter().filter_map(|sent| sent.term).min();
    }

    /// Called when a database was installed, which may contain any of the proposals.
    pub fn discard_proofs(&mut self) {
        self.unknown.iter_mut().chain(&mut self.appended).for_each(|sent| sent.term = None);
    }

    /// Whether an entry of this term may prove a proposal lost.
    pub fn awaits_proof(&self, term: u64) -> bool {
        self.bound_term_min.is_some_and(|bound| bound < term)
    }

    /// Removes and returns the proposals that can no longer be applied. Call [`Self::applied`] first. No record of them
    /// remains, since their tickets may be proposed again.
    pub fn take_lost(&mut self, applied_term: u64) -> Vec<Ticket> {
        let mut lost = Vec::new();
        if self.awaits_proof(applied_term) {
            self.unknown.retain(|sent| {
                let is_decided = sent.term.is_some_and(|term| term < applied_term);
                if is_decided && self.outstanding.remove(&sent.ticket) {
                    lost.push(sent.ticket);
                }
                !is_decided
            });
            self.bound_term_min = self.unknown.iter().filter_map(|sent| sent.term).min();
        }
        lost
    }

    /// Called when entries up to `index` are applied, among them this member's requests with these tickets.
    pub fn applied(&mut self, index: u64, tickets: &[Ticket]) {
        while self.appended.front().is_some_and(|sent| sent.index <= index) {
            self.appended.pop_front();
        }
        if self.outstanding.is_empty() {
            return;
        }
        for ticket in tickets {
            self.outstanding.remove(ticket);
        }
        while self.unknown.front().is_some_and(|sent| !self.outstanding.contains(&sent.ticket)) {
            self.unknown.pop_front();
        }
    }

    /// Removes and returns proposals that exceed the timeout. Sent conf changes have none.
    pub fn expire(&mut self, now: Duration) -> Vec<ExpiredProposal> {
        let limit = now.checked_sub(self.timeout);
        let Some(limit) = limit else { return Vec::new() };
        self.take_out(|started| started <= limit, |request| !matches!(request, HeldRequest::Change(_)))
    }

    /// Removes and returns all proposals, because the member stops.
    pub fn drain(&mut self) -> Vec<Ticket> {
        let mut out: Vec<Ticket> =
            self.take_out(|_| true, |_| true).into_iter().map(|given_up| given_up.ticket).collect();
        out.extend(std::mem::take(&mut self.changes));
        out
    }

    fn take_out(
        &mut self,
        is_expired: impl Fn(Duration) -> bool,
        of_kind: impl Fn(&HeldRequest) -> bool,
    ) -> Vec<ExpiredProposal> {
        let mut out = Vec::new();
        let sent = |sent: &SentProposal| ExpiredProposal { ticket: sent.ticket, started: sent.started, unsent: false };
        while let Some(next) = self.appended.front().filter(|next| is_expired(next.started)) {
            out.push(sent(next));
            self.appended.pop_front();
        }
        while let Some(next) = self.unknown.front().filter(|next| is_expired(next.started)) {
            if self.outstanding.remove(&next.ticket) {
                out.push(sent(next));
            }
            self.unknown.pop_front();
        }
        let bytes = &mut self.held_bytes;
        self.held.retain(|held| {
            let expires = is_expired(held.started) && of_kind(&held.request);
            if expires {
                *bytes -= held.request.bytes();
                let unsent = |ticket| ExpiredProposal { ticket, started: held.started, unsent: true };
                out.extend(held.request.ticket().map(unsent));
            }
            !expires
        });
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::ProposalKind;

    const SEC: Duration = Duration::from_secs(1);

    #[test]
    fn the_applied_are_forgotten_and_the_late_are_given_up() {
        let mut proposals = Proposals::new(7 * SEC);
        proposals.appended(1, 10, None, SEC);
        proposals.appended(2, 11, None, 2 * SEC);
        proposals.forwarded(3, None, 3 * SEC);
        proposals.applied(10, &[]);
        assert_eq!(proposals.pending(), 2);
        assert!(proposals.expire(8 * SEC).is_empty());
        assert_eq!(proposals.expire(9 * SEC), [ExpiredProposal { ticket: 2, started: 2 * SEC, unsent: false }]);
        assert_eq!(proposals.expire(20 * SEC), [ExpiredProposal { ticket: 3, started: 3 * SEC, unsent: false }]);
    }

    #[test]
    fn the_forwarded_are_forgotten_by_their_tickets() {
        let mut proposals = Proposals::new(7 * SEC);
        for ticket in 1..=3 {
            proposals.forwarded(ticket, None, SEC * ticket as u32);
        }
        proposals.applied(10, &[2, 9]);
        assert_eq!(proposals.pending(), 2);
        assert_eq!(proposals.expire(8 * SEC), [ExpiredProposal { ticket: 1, started: SEC, unsent: false }]);
        proposals.applied(11, &[3]);
        assert_eq!((proposals.pending(), proposals.unknown.len()), (0, 0));
        assert!(proposals.expire(99 * SEC).is_empty());
    }

    #[test]
    fn lost_leadership_leaves_only_time_or_the_ticket_to_tell() {
        let mut proposals = Proposals::new(7 * SEC);
        proposals.forwarded(1, None, 2 * SEC);
        proposals.appended(2, 11, None, SEC);
        proposals.appended(3, 12, None, SEC);
        proposals.leadership_lost();
        proposals.applied(12, &[3]);
        assert_eq!(proposals.expire(8 * SEC), [ExpiredProposal { ticket: 2, started: SEC, unsent: false }]);
        assert_eq!(proposals.drain(), [1]);
    }

    #[test]
    fn only_an_entry_of_a_later_term_proves_a_bound_proposal_lost_and_only_once() {
        let mut proposals = Proposals::new(7 * SEC);
        proposals.forwarded(1, None, SEC);
        proposals.forwarded(2, Some(4), SEC);
        proposals.discard_proofs();
        proposals.forwarded(3, Some(4), SEC);
        proposals.forwarded(4, Some(4), SEC);
        proposals.appended(5, 11, Some(5), SEC);
        proposals.leadership_lost();
        proposals.applied(9, &[4]);
        assert_eq!([4, 5].map(|term| proposals.take_lost(term)), [vec![], vec![3]]);
        proposals.forwarded(3, Some(6), SEC);
        assert_eq!([5, 6, 7, 8].map(|term| proposals.take_lost(term)), [vec![], vec![5], vec![3], vec![]]);
        assert_eq!(proposals.drain(), [1, 2]);
    }

    #[test]
    fn conf_changes_wait_as_long_as_their_callers() {
        let mut proposals = Proposals::new(7 * SEC);
        let change = |id| HeldRequest::Change(ConfChange { id, context: vec![0; 5].into(), ..ConfChange::default() });
        let data = bytes::Bytes::from_static(b"abc");
        (1..=2).for_each(|id| proposals.hold(change(id), SEC));
        proposals.hold(HeldRequest::Request(Proposal { ticket: 3, data, kind: ProposalKind::Client }), SEC);
        (4..=6).for_each(|ticket| proposals.change_sent(ticket));
        assert_eq!(proposals.expire(99 * SEC), [ExpiredProposal { ticket: 3, started: SEC, unsent: true }]);
        assert_eq!((proposals.pending(), proposals.held_bytes()), (5, 10));
        proposals.cancel_change(1);
        proposals.cancel_change(4);
        proposals.change_answered(5);
        assert_eq!((proposals.pending(), proposals.held_bytes()), (2, 5));
        assert_eq!(proposals.drain(), [2, 6]);
        assert_eq!((proposals.pending(), proposals.held_bytes()), (0, 0));
    }

    #[test]
    fn held_ones_never_left() {
        let mut proposals = Proposals::new(7 * SEC);
        let data = bytes::Bytes::from_static(b"abc");
        proposals.hold(HeldRequest::Request(Proposal { ticket: 5, data, kind: ProposalKind::Client }), SEC);
        assert_eq!(proposals.held_bytes(), 3);
        assert_eq!(proposals.expire(8 * SEC), [ExpiredProposal { ticket: 5, started: SEC, unsent: true }]);
        assert_eq!(proposals.held_bytes(), 0);
    }
}
