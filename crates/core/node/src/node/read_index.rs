//! Linearizable reads. All reads that wait at the same time share one read-index request to the leader. A read is
//! released after this member has applied the returned index. Rounds may overlap; the response to one also serves all
//! earlier ones, whose reads began before it.

use std::collections::VecDeque;
use std::time::Duration;

use crate::event::Ticket;

/// Time after which a read-index request is sent again.
const RETRY: Duration = Duration::from_millis(500);
/// The most rounds in progress.
const ROUNDS_MAX: usize = 64;

/// A read-index request in progress.
#[derive(Debug)]
struct ReadRound {
    id: u64,
    /// Each repetition has an ID of its own. etcd up to 3.6 would take a late response to an earlier heartbeat with the
    /// same ID as a confirmation of all reads that it has queued in between.
    repeated_ids: Vec<u64>,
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
    /// Reads that arrived after the last round began.
    waiting: Vec<Ticket>,
    confirmation_wanted: bool,
    /// Oldest first.
    rounds: VecDeque<ReadRound>,
    /// Reads that wait for the applier, by read index.
    confirmed: VecDeque<(u64, Vec<Ticket>)>,
}

impl ReadIndexQueue {
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            waiting: Vec::new(),
            confirmation_wanted: false,
            rounds: VecDeque::new(),
            confirmed: VecDeque::new(),
        }
    }

    pub fn add(&mut self, ticket: Ticket) {
        self.waiting.push(ticket);
    }

    /// Requests a confirmation of the leadership by a round that begins from now on.
    pub fn want_confirmation(&mut self) {
        self.confirmation_wanted |= !self.rounds.iter().any(|round| round.confirms);
    }

    /// After a pause, the rounds in progress no longer confirm the leadership.
    pub fn discard_confirmation(&mut self) {
        for round in &mut self.rounds {
            self.confirmation_wanted |= std::mem::take(&mut round.confirms);
        }
    }

    /// When a round should begin, if those in progress are to be `interval` apart.
    pub fn next_round_at(&self, interval: impl FnOnce() -> Duration) -> Duration {
        if self.waiting.is_empty() && !self.confirmation_wanted || self.rounds.len() >= ROUNDS_MAX {
            return Duration::MAX;
        }
        self.rounds.back().map_or(Duration::ZERO, |last| last.started.saturating_add(interval()))
    }

    /// Begins a round for all waiting reads.
    pub fn begin(&mut self, id: u64, now: Duration) {
        let tickets = std::mem::take(&mut self.waiting);
        let (confirms, repeated_ids) = (std::mem::take(&mut self.confirmation_wanted), Vec::new());
        self.rounds.push_back(ReadRound { id, repeated_ids, tickets, started: now, retry_at: now + RETRY, confirms });
    }

    /// Whether the request of the last round must be repeated now.
    pub fn is_overdue(&self, now: Duration) -> bool {
        let Some(round) = self.rounds.back().filter(|round| now >= round.retry_at) else { return false };
        tracing::warn!(
            "sent-request-id" = round.id,
            "retry-timeout" = ?RETRY,
            "waiting for ReadIndex response took too long, retrying"
        );
        true
    }

    /// The id with which to repeat the request of the last round, if there is one.
    pub fn repeat_round(&mut self, new_id: impl FnOnce() -> u64, now: Duration) -> Option<u64> {
        let round = self.rounds.back_mut()?;
        round.retry_at = now + RETRY;
        round.repeated_ids.push(new_id());
        round.repeated_ids.last().copied()
    }

    /// Takes the response to a request. Ignores responses to finished rounds.
    pub fn finish_round(&mut self, id: u64, index: u64, now: Duration) -> RoundResult {
        if let Some(position) = self.rounds.iter().position(|round| round.id == id || round.repeated_ids.contains(&id))
        {
            let mut result = RoundResult { took: now.saturating_sub(self.rounds[0].started), confirms: false };
            for round in self.rounds.drain(..=position) {
                result.confirms |= round.confirms;
                self.confirmed.push_back((index, round.tickets));
            }
            return result;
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

    /// Fails the rounds that have timed out.
    pub fn expire(&mut self, now: Duration) -> Vec<Ticket> {
        let count = self.rounds.partition_point(|round| now >= round.started + self.timeout);
        if count > 0 {
            tracing::warn!(
                timeout = ?self.timeout,
                "timed out waiting for read index response (local node might have slow network)"
            );
        }
        self.rounds.drain(..count).flat_map(|round| round.tickets).collect()
    }

    /// Removes and returns all reads, because the member stops.
    pub fn drain(&mut self) -> Vec<Ticket> {
        self.discard_confirmation();
        let mut all: Vec<Ticket> = self.rounds.drain(..).flat_map(|round| round.tickets).collect();
        all.append(&mut self.waiting);
        all.extend(self.confirmed.drain(..).flat_map(|(_, tickets)| tickets));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEC: Duration = Duration::from_secs(1);

    impl ReadIndexQueue {
        fn needs_round(&self) -> bool {
            self.next_round_at(|| Duration::MAX).is_zero()
        }
    }

    /// Three rounds, a second apart, each with the read of its number.
    fn overlapping() -> ReadIndexQueue {
        let mut reads = ReadIndexQueue::new(7 * SEC);
        for number in 0..3 {
            reads.add(number.into());
            assert_eq!(reads.next_round_at(|| SEC), SEC * number);
            reads.begin(100 + u64::from(number), SEC * number);
        }
        reads
    }

    #[test]
    fn a_response_serves_earlier_rounds_and_no_later_one() {
        let (mut reads, mut ready) = (overlapping(), Vec::new());
        reads.finish_round(101, 5, 3 * SEC);
        reads.release(5, &mut ready);
        assert_eq!((ready, reads.drain()), (vec![0, 1], vec![2]));
    }

    #[test]
    fn overlapping_rounds_fail_one_by_one() {
        assert_eq!(overlapping().expire(8 * SEC), [0, 1]);
    }

    #[test]
    fn the_response_to_any_repetition_serves_all_rounds() {
        for id in [102, 200, 201] {
            let (mut reads, mut ready) = (overlapping(), Vec::new());
            assert_eq!([200, 201].map(|id| reads.repeat_round(|| id, 3 * SEC)), [Some(200), Some(201)]);
            reads.finish_round(id, 5, 3 * SEC);
            reads.release(5, &mut ready);
            assert_eq!(ready, [0, 1, 2]);
        }
    }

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
        reads.discard_confirmation();
        assert!(!reads.finish_round(101, 5, SEC).confirms && reads.needs_round());
        reads.begin(102, SEC);
        reads.want_confirmation();
        assert!(reads.finish_round(102, 5, SEC).confirms && !reads.needs_round());
    }

    #[test]
    fn a_round_is_retried_and_given_up_in_the_end() {
        let mut reads = ReadIndexQueue::new(7 * SEC);
        reads.add(1);
        reads.begin(100, SEC);
        assert_eq!([SEC, SEC + RETRY].map(|now| reads.is_overdue(now)), [false, true]);
        assert!(reads.expire(7 * SEC).is_empty());
        assert_eq!(reads.expire(8 * SEC), [1]);
    }
}
