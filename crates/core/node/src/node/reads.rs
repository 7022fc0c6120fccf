//! Asks raft for read indexes, and answers linearizable reads. [`ReadIndexQueue`] keeps track of the rounds.

use std::time::Duration;

use proto::errors::ClientError;

use super::context::Context;
use super::pace;
use super::read_index::ReadIndexQueue;
use crate::action::Action;
use crate::event::Ticket;

/// A read index that takes longer is counted as slow.
const SLOW_READ: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Reads {
    queue: ReadIndexQueue,
    slow_count: u64,
    failed_count: u64,
}

impl Reads {
    pub fn new(request_timeout: Duration) -> Self {
        Self { queue: ReadIndexQueue::new(request_timeout), slow_count: 0, failed_count: 0 }
    }

    pub fn add(&mut self, cx: &mut Context, ticket: Ticket) {
        if cx.is_stopping() {
            cx.fail(ticket, ClientError::Stopped);
        } else {
            self.queue.add(ticket);
        }
    }

    /// Asks for a round that confirms this member's leadership, even if no read waits.
    pub fn request_confirmation(&mut self) {
        self.queue.want_confirmation();
    }

    /// Makes sure that only a round which begins from now on counts as a confirmation of the leadership.
    pub fn restart_confirmation(&mut self) {
        self.queue.discard_confirmation();
    }

    /// When the waiting reads should get their round; never if there are none.
    pub fn next_round_at(&self, cx: &Context) -> Duration {
        self.queue.next_round_at(|| pace::read_interval(cx))
    }

    /// Begins a round for the waiting reads, if it is due. Without a leader, the request is lost and repeated later.
    pub fn begin_round_if_due(&mut self, cx: &mut Context) {
        if self.next_round_at(cx) <= cx.now {
            let id = cx.ids.next();
            self.queue.begin(id, cx.now);
            cx.core.read_index(id);
        }
    }

    /// Repeats the request of the last round. Returns false if no round is in progress.
    pub fn repeat_round(&mut self, cx: &mut Context) -> bool {
        let id = self.queue.repeat_round(|| cx.ids.next(), cx.now);
        id.inspect(|id| cx.core.read_index(*id)).is_some()
    }

    /// Takes raft's response to the request `id`. Returns whether it is a requested confirmation of the leadership.
    pub fn finish_round(&mut self, id: u64, index: u64, now: Duration) -> bool {
        let round = self.queue.finish_round(id, index, now);
        self.slow_count += u64::from(round.took > SLOW_READ);
        round.confirms
    }

    /// Asks a new leader again. A round that an earlier leader has left unanswered counts as failed.
    pub fn leader_found(&mut self, cx: &mut Context) {
        self.restart_confirmation();
        let had_leader = cx.leadership.leader_changes() > 1;
        if self.repeat_round(cx) && had_leader {
            self.failed_count += 1;
        }
    }

    /// Releases the reads whose index is applied.
    pub fn release(&mut self, cx: &mut Context) {
        let mut ready = Vec::new();
        self.queue.release(cx.applied.index, &mut ready);
        if !ready.is_empty() {
            cx.emit(Action::ReadReady(ready));
        }
    }

    /// Repeats a request that is overdue, and fails the reads that have timed out.
    pub fn expire(&mut self, cx: &mut Context) {
        if self.queue.is_overdue(cx.now) {
            self.repeat_round(cx);
        }
        let expired = self.queue.expire(cx.now);
        self.slow_count += u64::from(!expired.is_empty());
        for ticket in expired {
            cx.fail(ticket, ClientError::Timeout);
        }
    }

    /// Removes all reads, and returns their tickets.
    pub fn drain(&mut self) -> Vec<Ticket> {
        self.queue.drain()
    }

    pub fn waits_for_applied(&self) -> bool {
        self.queue.wait_for_applied()
    }

    pub fn slow_count(&self) -> u64 {
        self.slow_count
    }

    pub fn failed_count(&self) -> u64 {
        self.failed_count
    }
}
