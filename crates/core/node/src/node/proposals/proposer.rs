//! Proposes requests: checks limits before anything is written to the log, holds requests back without a leader, and
//! makes the proposals that only a leader may make.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use proto::errors::ClientError;
use proto::raftpb::{Entry, Message};
use state::Version;

use super::{HeldProposal, HeldRequest};
use crate::action::NodeResponse;
use crate::event::{Proposal, ProposalKind, Ticket};
use crate::node::Node;

/// How many committed entries may be unapplied before requests are refused.
const APPLY_LAG_MAX: u64 = 5000;
/// The same limit for the revocation of expired leases.
const APPLY_LAG_MAX_LEASE_EXPIRY: u64 = 10_000;
/// Bytes of entries in one batch of proposals for raft.
const PROPOSAL_BATCH_BYTES: usize = 1 << 20;
/// The most entries that may wait for the disk or a leader, regardless of their size.
const UNSYNCED_ENTRIES_MAX: usize = 1 << 16;
/// The most batches that may wait for the disk.
const IN_FLIGHT_MAX: usize = 1 << 13;
/// Entries that wait for the applier may take this many times the bytes of those that wait for the disk.
const UNAPPLIED_FACTOR: usize = 4;

/// A batch of entries that was written to the log.
#[derive(Debug)]
struct PendingBatch {
    first: u64,
    last: u64,
    bytes: usize,
}

/// Sizes of the entries that were written to the log and are not applied yet.
#[derive(Debug, Default)]
pub(in crate::node) struct UnappliedEntries {
    batches: VecDeque<PendingBatch>,
    bytes: usize,
    /// The number of completely committed batches at the front, and their bytes. They only wait for the applier.
    committed: usize,
    committed_bytes: usize,
}

impl UnappliedEntries {
    /// Adds entries from `first` on. They replace any later ones in the log.
    pub fn add(&mut self, first: u64, last: u64, bytes: usize) {
        while self.batches.len() > self.committed
            && let Some(replaced) = self.batches.pop_back_if(|batch| batch.first >= first)
        {
            self.bytes -= replaced.bytes;
        }
        if let Some(batch) = self.batches.back_mut() {
            batch.last = batch.last.min(first - 1);
        }
        self.batches.push_back(PendingBatch { first, last, bytes });
        self.bytes += bytes;
    }

    /// Called when a snapshot has replaced the log. Uncommitted entries are gone.
    pub fn replaced(&mut self, commit: u64) {
        self.committed(commit);
        self.batches.truncate(self.committed);
        self.bytes = self.committed_bytes;
    }

    pub fn committed(&mut self, index: u64) {
        while let Some(batch) = self.batches.get(self.committed).filter(|batch| batch.last <= index) {
            self.committed_bytes += batch.bytes;
            self.committed += 1;
        }
    }

    pub fn applied(&mut self, index: u64) {
        self.committed(index);
        while let Some(batch) = self.batches.pop_front_if(|batch| batch.last <= index) {
            self.bytes -= batch.bytes;
            self.committed -= 1;
            self.committed_bytes -= batch.bytes;
        }
    }
}

impl Node {
    /// Whether proposals must be refused. Back-pressure has to act here: an entry in the log can no longer be refused.
    pub(in crate::node) fn is_overloaded(&self, kind: ProposalKind) -> bool {
        let lag_max = match kind {
            ProposalKind::Client => APPLY_LAG_MAX,
            ProposalKind::LeaseExpiry | ProposalKind::Own => APPLY_LAG_MAX_LEASE_EXPIRY,
        };
        self.core.committed().saturating_sub(self.applied.index) > lag_max || self.is_queue_full()
    }

    /// Whether this member is leader, also according to raft output that is not processed yet.
    pub(in crate::node) fn is_current_leader(&self) -> bool {
        self.is_leader() && self.core.is_leader()
    }

    /// Whether the waiting entries, including uncommitted ones, have reached a limit, so that this member should not
    /// propose more.
    pub(in crate::node) fn is_queue_full(&self) -> bool {
        self.exceeds_queue_limits(self.unapplied.bytes)
    }

    /// Whether appends from the leader must be dropped. Uncommitted entries do not count: the leader's new entries may
    /// replace them, and only the response to an append tells the leader about them.
    pub(in crate::node) fn must_drop_appends(&mut self) -> bool {
        self.unapplied.committed(self.core.committed());
        self.exceeds_queue_limits(self.unapplied.committed_bytes)
    }

    fn exceeds_queue_limits(&self, unapplied_bytes: usize) -> bool {
        let entries = self.in_flight_entries + self.proposals.held() + self.batch.len();
        self.in_flight_bytes + self.proposals.held_bytes() > self.config.unsynced_bytes_max
            || entries > UNSYNCED_ENTRIES_MAX
            || self.in_flight.len() > IN_FLIGHT_MAX
            || unapplied_bytes > self.config.unsynced_bytes_max.saturating_mul(UNAPPLIED_FACTOR)
    }

    pub(in crate::node) fn propose(&mut self, proposal: Proposal, now: Duration) {
        if self.stopping.is_some() {
            self.fail(proposal.ticket, ClientError::Stopped);
        } else if self.is_too_large(&proposal.data) {
            self.fail(proposal.ticket, ClientError::RequestTooLarge);
        } else if self.is_overloaded(proposal.kind) {
            self.counters.proposals_failed += 1;
            self.fail(proposal.ticket, ClientError::RequestTooManyRequests);
        } else if self.leader == 0 {
            self.proposals.hold(HeldRequest::Request(proposal), now);
        } else {
            self.in_flight_bytes += proposal.data.len();
            self.next_round.bytes += proposal.data.len();
            self.batch.push((proposal, now));
        }
    }

    /// Whether an entry exceeds the record size that older members can read. They can take part, or return, below
    /// cluster version 3.6.
    fn is_too_large(&self, data: &Bytes) -> bool {
        // fast path: almost all are much smaller
        data.len() > wal::RECORD_BYTES_OLD_READERS / 2
            && self.applied.cluster_version.is_none_or(|version| version < Version::V3_6)
            && wal::record_len(&Entry { data: data.clone(), ..Entry::default() }) >= wal::RECORD_BYTES_OLD_READERS
    }

    /// Proposes an own request that any leader may append. Nothing waits for its response.
    pub(in crate::node) fn propose_own(&mut self, data: Bytes, ticket: Ticket, now: Duration) {
        self.propose(Proposal { ticket, data, kind: ProposalKind::Own }, now);
    }

    /// Proposes requests that must only be appended by this member as leader: a revocation forwarded by a deposed
    /// leader could end a lease that the new leader has extended. Nothing waits for the responses. Returns whether the
    /// requests were accepted.
    pub(in crate::node) fn propose_as_leader(
        &mut self,
        requests: Vec<(Ticket, Bytes)>,
        kind: ProposalKind,
        now: Duration,
    ) -> bool {
        if requests.is_empty() || self.stopping.is_some() || !self.is_current_leader() || self.is_overloaded(kind) {
            return false;
        }
        // keeps the order in the log: earlier proposals come first
        self.propose_batch();
        let first = self.core.last_index() + 1;
        let (tickets, data): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        if self.core.propose(data).is_err() {
            self.counters.proposals_failed += tickets.len() as u64;
            return false;
        }
        for (index, ticket) in (first..).zip(tickets) {
            self.proposals.appended(ticket, index, None, now);
        }
        true
    }

    /// Passes the collected proposals to raft, many entries at a time.
    pub(in crate::node) fn propose_batch(&mut self) {
        (self.next_round.bytes, self.next_round.previous_began) = (0, self.now);
        let mut forwarded = std::mem::take(&mut self.next_round.forwarded);
        forwarded.drain(..).for_each(|message| self.take_forwarded(message, self.now));
        self.next_round.forwarded = forwarded;
        let batch = std::mem::take(&mut self.batch);
        let mut rest = batch.into_iter().peekable();
        while rest.peek().is_some() {
            let mut bytes = 0;
            let mut part = Vec::new();
            while let Some((proposal, started)) =
                rest.next_if(|(next, _)| bytes == 0 || bytes + next.data.len() <= PROPOSAL_BATCH_BYTES)
            {
                bytes += proposal.data.len().max(1);
                self.in_flight_bytes -= proposal.data.len();
                part.push((proposal, started));
            }
            self.propose_part(part);
        }
    }

    /// Whether proposals must wait, because there is no leader that could take them now.
    pub(in crate::node) fn must_hold(&self) -> bool {
        self.core.leader() == 0 || self.core.is_transferring() || self.awaits_stream()
    }

    fn take_forwarded(&mut self, message: Message, arrived: Duration) {
        if self.must_hold() {
            self.proposals.hold(HeldRequest::Forwarded(Box::new(message)), arrived);
        } else {
            self.step_proposal(message);
        }
    }

    /// Appends the proposals of another member, or passes them on if they are not bound.
    pub(super) fn step_proposal(&mut self, mut message: Message) {
        if message.term == 0 && !self.core.is_leader() {
            // The leader refuses a message that it seems to have sent itself.
            message.from = self.id;
        }
        self.core.step_peer(message);
    }

    fn propose_part(&mut self, part: Vec<(Proposal, Duration)>) {
        if self.must_hold() {
            return part.into_iter().for_each(|(it, started)| self.proposals.hold(HeldRequest::Request(it), started));
        }
        let first = self.core.last_index() + 1;
        // The index is only known if both this member and its raft are leader. Otherwise the ticket identifies the
        // proposal.
        let leads = self.is_current_leader();
        let entries = part.iter().map(|(proposal, _)| proposal.data.clone()).collect();
        let term = self.can_bind().then(|| self.core.term());
        match if term.is_some() { self.core.propose_bound(entries) } else { self.core.propose(entries) } {
            Ok(()) if leads => {
                for (index, (proposal, started)) in (first..).zip(part) {
                    self.proposals.appended(proposal.ticket, index, term, started);
                }
            }
            Ok(()) => {
                part.iter().for_each(|(proposal, started)| self.proposals.forwarded(proposal.ticket, term, *started))
            }
            Err(_) => {
                self.counters.proposals_failed += part.len() as u64;
                part.iter().for_each(|(proposal, _)| self.fail(proposal.ticket, ClientError::ProposalDropped));
            }
        }
    }

    /// Sends the held-back proposals, unless they must go on waiting. A client's write is answered with `Lost`
    /// instead, so that only a caller that still waits proposes it. One that has gone may have written a newer value since.
    pub(in crate::node) fn propose_held(&mut self) {
        for HeldProposal { request, started } in self.proposals.release_held() {
            match request {
                HeldRequest::Request(proposal) if proposal.kind != ProposalKind::Own => {
                    self.reply(proposal.ticket, NodeResponse::Lost);
                }
                HeldRequest::Request(proposal) => {
                    self.in_flight_bytes += proposal.data.len();
                    self.batch.push((proposal, started));
                }
                HeldRequest::Change(change) => self.propose_conf_change(change, started),
                HeldRequest::Forwarded(message) => self.take_forwarded(*message, started),
            }
        }
        self.propose_batch();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unapplied_bytes_go_with_their_batch() {
        let mut unapplied = UnappliedEntries::default();
        unapplied.add(1, 10, 100);
        unapplied.add(11, 20, 50);
        unapplied.applied(19);
        assert_eq!(unapplied.bytes, 50);
        unapplied.applied(20);
        assert_eq!(unapplied.bytes, 0);
    }

    #[test]
    fn replaced_entries_count_no_more() {
        let mut unapplied = UnappliedEntries::default();
        unapplied.add(1, 10, 100);
        unapplied.add(11, 20, 50);
        unapplied.add(21, 30, 25);
        unapplied.committed(12);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (175, 100));
        // the second batch is only partly replaced
        unapplied.add(15, 16, 1);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (151, 100));
        unapplied.committed(14);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (151, 150));
        unapplied.replaced(14);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (150, 150));
        unapplied.applied(40);
        assert_eq!((unapplied.bytes, unapplied.committed_bytes), (0, 0));
    }
}
