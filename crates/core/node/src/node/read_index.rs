//! Linearizable reads. All reads that wait at the same time share one read-index request to the leader. A read is
//! released after this member has applied the returned index.

use std::collections::VecDeque;
use std::time::Duration;

use crate::event::Ticket;

/// Time after which a read-index request is sent again.
const RETRY: Duration = Duration::from_millis(500);

/// A read-index request in progress.
#[derive(Debug)]
struct ReadRound {
    id: u64,
    tickets: Vec<Ticket>,
    started: Duration,
    retry_at: Duration,
    /// Whether the response is needed to confirm this member's leadership.
    confirms: bool,
}

/// The result of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RoundResult {
    pub took: Duration,
    /// Whether the response confirms the leadership, and requests wait for that.
    pub confirms: bool,
}

#[derive(Debug)]
pub(super) struct ReadIndexQueue {
    timeout: Duration,
    /// Reads that arrived after the current round began.
    waiting: Vec<Ticket>,
    confirmation_wanted: bool,
    round: Option<ReadRound>,
    /// Reads that wait for the applier, by read index.
    confirmed: VecDeque<(u64, Vec<Ticket>)>,
}

impl ReadIndexQueue {
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, waiting: Vec::new(), confirmation_wanted: false, round: None, confirmed: VecDeque::new() }
    }

    pub fn add(&mut self, ticket: Ticket) {
        self.waiting.push(ticket);
    }

    /// Requests a confirmation of the leadership by a round that begins from now on.
    pub fn want_confirmation(&mut self) {
        self.confirmation_wanted |= self.round.as_ref().is_none_or(|round| !round.confirms);
    }

    /// After a pause, the current round no longer confirms the leadership.
    pub fn void_confirmation(&mut self) {
        if let Some(round) = &mut self.round {
            self.confirmation_wanted |= std::mem::take(&mut round.confirms);
        }
    }

    /// Whether a round should begin.
    pub fn needs_round(&self) -> bool {
        self.round.is_none() && (self.confirmation_wanted || !self.waiting.is_empty())
    }

    /// Begins a round for all waiting reads.
    pub fn begin(&mut self, id: u64, now: Duration) {
        assert!(self.round.is_none(), "round {id} would drop the reads of an unfinished one");
        let tickets = std::mem::take(&mut self.waiting);
        let confirms = std::mem::take(&mut self.confirmation_wanted);
        self.round = Some(ReadRound { id, tickets, started: now, retry_at: now + RETRY, confirms });
    }

    /// The id of the current round, if its request must be repeated now.
    pub fn retry(&mut self, now: Duration) -> Option<u64> {
        let round = self.round.as_mut().filter(|round| now >= round.retry_at)?;
        round.retry_at = now + RETRY;
        tracing::warn!(
            "sent-request-id" = round.id,
            "retry-timeout" = ?RETRY,
            "waiting for ReadIndex response took too long, retrying"
        );
        Some(round.id)
    }

    /// The id of the current round, if any, to repeat its request because the leader may have lost it.
    pub fn repeat_round(&mut self, now: Duration) -> Option<u64> {
        let round = self.round.as_mut()?;
        round.retry_at = now + RETRY;
        Some(round.id)
    }

    /// Takes the response to a request. Ignores responses to earlier rounds.
    pub fn finish_round(&mut self, id: u64, index: u64, now: Duration) -> RoundResult {
        if self.round.as_ref().is_some_and(|round| round.id == id)
            && let Some(round) = self.round.take()
        {
            self.confirmed.push_back((index, round.tickets));
            return RoundResult { took: now.saturating_sub(round.started), confirms: round.confirms };
        }
        tracing::warn!(
            "received-request-id" = id,
            "ignored out-of-date read index response; local node read indexes queueing up and waiting to be in sync with \
             leader"
        );
        RoundResult::default()
    }

    /// Whether reads wait for the applier.
    pub fn wait_for_applied(&self) -> bool {
        !self.confirmed.is_empty()
    }

    /// Appends the reads whose index is applied to `out`.
    pub fn release(&mut self, applied: u64, out: &mut Vec<Ticket>) {
        while self.confirmed.front().is_some_and(|(index, _)| *index <= applied) {
            let Some((_, tickets)) = self.confirmed.pop_front() else { break };
            if out.is_empty() {
                *out = tickets;
            } else {
                out.extend(tickets);
            }
        }
    }

    /// Fails the current round after a change of leader. Its reads must be requested again.
    pub fn fail_round(&mut self) -> Vec<Ticket> {
        self.round.take().map(|round| round.tickets).unwrap_or_default()
    }

    /// Fails the current round if it has timed out.
    pub fn expire(&mut self, now: Duration) -> Vec<Ticket> {
        match &self.round {
            Some(round) if now >= round.started + self.timeout => {
                tracing::warn!(
                    timeout = ?self.timeout,
                    "timed out waiting for read index response (local node might have slow network)"
                );
                self.fail_round()
            }
            _ => Vec::new(),
        }
    }

    /// Removes and returns all reads, because the member stops.
    pub fn drain(&mut self) -> Vec<Ticket> {
        let mut all = self.fail_round();
        all.append(&mut self.waiting);
        all.extend(self.confirmed.drain(..).flat_map(|(_, tickets)| tickets));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEC: Duration = Duration::from_secs(1);

    #[test]
    fn waiting_reads_share_a_round_and_later_reads_use_the_next() {
        let mut reads = ReadIndexQueue::new(7 * SEC);
        reads.add(1);
        reads.add(2);
        assert!(reads.needs_round());
        reads.begin(100, SEC);
        reads.add(3);
        assert!(!reads.needs_round());
        reads.finish_round(99, 5, SEC);
        assert!(!reads.needs_round(), "a stale answer");
        reads.finish_round(100, 5, SEC);
        assert!(reads.needs_round());
        let mut ready = Vec::new();
        reads.release(4, &mut ready);
        assert!(ready.is_empty());
        reads.release(5, &mut ready);
        assert_eq!(ready, [1, 2]);
    }

    #[test]
    fn a_confirmation_is_that_of_a_round_begun_since() {
        let mut reads = ReadIndexQueue::new(7 * SEC);
        reads.add(1);
        reads.begin(100, SEC);
        reads.want_confirmation();
        assert!(!reads.finish_round(100, 5, SEC).confirms && reads.needs_round());
        reads.begin(101, SEC);
        reads.void_confirmation();
        assert!(!reads.finish_round(101, 5, SEC).confirms && reads.needs_round());
        reads.begin(102, SEC);
        reads.want_confirmation();
        assert!(reads.finish_round(102, 5, SEC).confirms && !reads.needs_round());
    }

    #[test]
    fn a_round_is_retried_with_its_id_and_given_up_in_the_end() {
        let mut reads = ReadIndexQueue::new(7 * SEC);
        reads.add(1);
        reads.begin(100, SEC);
        assert_eq!(reads.retry(SEC), None);
        assert_eq!(reads.retry(SEC + RETRY), Some(100));
        assert!(reads.expire(7 * SEC).is_empty());
        assert_eq!(reads.expire(8 * SEC), [1]);
    }
}
