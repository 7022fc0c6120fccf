//! The applier's steps: it takes one message at a time, and does its timed work after the messages that have waited.

use std::time::Duration;

use proto::raftpb::Message;

use crate::{AppliedBatch, Applier, ApplierError, ApplierOutput, ApplyBatch, CommitResult, Event, Now, Ticket};

/// An item of the applier's queue.
pub enum ApplierMessage {
    Batch(ApplyBatch),
    /// The log has a durable hard state with this commit index.
    Durable {
        commit: u64,
    },
    /// The log has a durable record of the snapshot at this index.
    SnapshotRecorded(u64),
    /// Commits the state and sends it to the peer that this `MsgSnap` is for.
    SendSnapshot(Box<Message>),
    Committed(CommitResult),
    /// The hash of the password in the entry with this index.
    Hashed {
        index: u64,
        hash: String,
    },
    /// Shrinks the database file, then replies to the ticket.
    Defragment(Ticket),
    /// Replies to the ticket with the database as of the last applied entry.
    Snapshot(Ticket),
    /// The same for a member that repairs itself, with the snapshot that belongs to the database.
    Donate(Ticket),
    /// Runs a function between two batches, and then the work that has become due.
    Call(Box<dyn FnOnce(&mut Applier) + Send>),
    /// The answer to the [`crate::LearnerQuestion`] with this index.
    LearnerDecided {
        index: u64,
        is_admitted: bool,
    },
    /// Commits everything and ends.
    Stop,
}

/// The caller must pass each [`super::Job`] of an output to the committer. After an error the member must stop.
#[derive(Default)]
pub struct ApplierLoop {
    is_stopping: bool,
    pending_jobs: usize,
    /// The last urgent report to the driver, without its lists.
    last_urgent: AppliedBatch,
}

impl ApplierLoop {
    pub fn take(
        &mut self,
        applier: &mut Applier,
        message: ApplierMessage,
        now: Now,
    ) -> Result<ApplierOutput, ApplierError> {
        let output = match message {
            // A commit must not begin after the last one.
            ApplierMessage::Call(_) | ApplierMessage::Donate(_) if self.is_stopping => Ok(ApplierOutput::default()),
            ApplierMessage::Batch(batch) => applier.apply(batch, now),
            ApplierMessage::Durable { commit } => applier.durable(commit, now),
            ApplierMessage::SnapshotRecorded(index) => applier.snapshot_recorded(index, now),
            ApplierMessage::SendSnapshot(message) => applier.send_snapshot(*message, now),
            ApplierMessage::Committed(done) => {
                self.pending_jobs -= 1;
                applier.committed(done, now)
            }
            ApplierMessage::Hashed { index, hash } => {
                self.pending_jobs -= 1;
                applier.hashed(index, hash, now)
            }
            ApplierMessage::Defragment(ticket) => applier.defragment(ticket, now),
            ApplierMessage::Snapshot(ticket) => applier.snapshot(ticket, now),
            ApplierMessage::Donate(ticket) => applier.donate(ticket, now),
            ApplierMessage::Call(function) => {
                function(applier);
                applier.wake(now)
            }
            ApplierMessage::LearnerDecided { index, is_admitted } => applier.learner_decided(index, is_admitted, now),
            ApplierMessage::Stop => {
                self.is_stopping = true;
                applier.stop(now)
            }
        };
        output.inspect(|output| self.count_jobs(output))
    }

    /// Does the timed work, which may take long. `None` if none is due.
    pub fn wake(&mut self, applier: &mut Applier, now: Now) -> Result<Option<ApplierOutput>, ApplierError> {
        if now.monotonic < self.next_wakeup(applier) {
            return Ok(None);
        }
        applier.wake(now).inspect(|output| self.count_jobs(output)).map(Some)
    }

    /// A stopping applier has no timed work.
    pub fn next_wakeup(&self, applier: &Applier) -> Duration {
        if self.is_stopping { Duration::MAX } else { applier.next_wakeup() }
    }

    /// Whether the last commit after [`ApplierMessage::Stop`] is done.
    pub fn has_ended(&self) -> bool {
        self.is_stopping && self.pending_jobs == 0
    }

    /// Whether an event of [`ApplierOutput::driver`] must wake the driver. The others wait for its next iteration,
    /// unless [`crate::Node::waits_for_applied`]. Each event must be passed here once, in order.
    pub fn is_urgent(&mut self, event: &Event) -> bool {
        let Event::Applied(applied) = event else { return true };
        if applied.only_advances_index(&self.last_urgent) {
            return false;
        }
        self.last_urgent =
            AppliedBatch { tickets: Vec::new(), leases: Vec::new(), conf_changes: Vec::new(), ..applied.clone() };
        true
    }

    fn count_jobs(&mut self, output: &ApplierOutput) {
        self.pending_jobs += usize::from(output.job.is_some()) + usize::from(output.hash.is_some());
    }
}
