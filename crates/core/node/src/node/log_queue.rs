//! The batches on their way to the log on disk, and the messages that wait until they are durable.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use proto::raftpb::{Entry, HardState, Message, MessageType, Snapshot};

use super::raft_core::PersistRequest;
use super::unapplied_entries::UnappliedEntries;
use crate::action::{Action, LogBatch};

/// The most entries that may wait for the disk or a leader, regardless of their size.
pub(super) const UNSYNCED_ENTRIES_MAX: usize = 1 << 16;
/// The most batches that may wait for the disk.
pub(super) const IN_FLIGHT_MAX: usize = 1 << 13;
/// Entries that wait for the applier may take this many times the bytes of those that wait for the disk.
pub(super) const UNAPPLIED_FACTOR: usize = 4;

#[derive(Debug)]
pub(super) struct LogQueue {
    /// The number of the last batch that was passed to the log writer.
    last_seq: u64,
    /// Oldest first.
    in_flight: VecDeque<InFlightBatch>,
    in_flight_size: Size,
    unsynced_bytes_max: usize,
    unapplied: UnappliedEntries,
    /// A hard state that only advances the commit index. It is written with the next batch, or earlier if the applier
    /// needs it.
    deferred_hard_state: Option<HardState>,
    deferred_responses: Vec<Message>,
    durable_commit: u64,
}

/// A number of entries, and the bytes of their data.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub entries: usize,
    pub bytes: usize,
}

/// A batch that the log writer has not confirmed yet.
#[derive(Debug)]
pub(super) struct InFlightBatch {
    seq: u64,
    submitted_at: Duration,
    bytes: usize,
    pub entries: Arc<Vec<Entry>>,
    pub snapshot: Option<Arc<Snapshot>>,
    pub hard_state: Option<HardState>,
    /// The index of a snapshot that the applier has saved.
    pub recorded_snapshot: Option<u64>,
    /// Messages that must not be sent before the batch is durable.
    pub responses: Vec<Message>,
}

/// What has become of a [`PersistRequest`].
#[must_use]
pub(super) enum PersistOutcome {
    /// It is written with a later batch.
    Deferred,
    /// There is nothing to write or to wait for, so its responses can be delivered.
    Durable(Vec<Message>),
    /// This action writes it.
    Submitted(Action),
}

impl LogQueue {
    pub fn new(durable_commit: u64, unsynced_bytes_max: usize) -> Self {
        Self {
            last_seq: 0,
            in_flight: VecDeque::new(),
            in_flight_size: Size::default(),
            unsynced_bytes_max,
            unapplied: UnappliedEntries::default(),
            deferred_hard_state: None,
            deferred_responses: Vec::new(),
            durable_commit,
        }
    }

    /// Takes what raft wants to have written. `committed` is raft's commit index.
    pub fn persist(&mut self, request: PersistRequest, committed: u64, now: Duration) -> PersistOutcome {
        let PersistRequest { snapshot, entries, hard_state, term_or_vote_changed, responses } = request;
        let only_commit = snapshot.is_none() && entries.is_empty() && !term_or_vote_changed;
        let promises = responses.iter().any(|message| message.msg_type != MessageType::MsgStorageAppendResp as i32);
        if only_commit && !promises {
            self.deferred_hard_state = hard_state.or(self.deferred_hard_state.take());
            self.deferred_responses.extend(responses);
            return PersistOutcome::Deferred;
        }
        if only_commit && hard_state.is_none() && self.in_flight.is_empty() {
            return PersistOutcome::Durable(responses);
        }
        if snapshot.is_some() {
            self.unapplied.replaced(committed);
        }
        // The deferred hard state is older than the one in this batch, so it must never be written after it.
        let deferred = self.deferred_hard_state.take();
        let batch = LogBatch {
            snapshot: snapshot.map(Arc::new),
            entries: Arc::new(entries),
            hard_state: hard_state.or(deferred),
            ..LogBatch::default()
        };
        PersistOutcome::Submitted(self.submit(batch, responses, now))
    }

    /// Numbers a batch, and returns the action that passes it to the log writer. `responses` wait until it is durable.
    #[must_use]
    pub fn submit(&mut self, mut batch: LogBatch, responses: Vec<Message>, now: Duration) -> Action {
        self.last_seq += 1;
        batch.seq = self.last_seq;
        let bytes = batch.entries.iter().map(|entry| entry.data.len()).sum();
        let mut all_responses = std::mem::take(&mut self.deferred_responses);
        all_responses.extend(responses);
        self.in_flight_size.bytes += bytes;
        self.in_flight_size.entries += batch.entries.len();
        if let (Some(first), Some(last)) = (batch.entries.first(), batch.entries.last()) {
            self.unapplied.add(first.index, last.index, bytes);
        }
        self.in_flight.push_back(InFlightBatch {
            seq: batch.seq,
            submitted_at: now,
            bytes,
            entries: batch.entries.clone(),
            snapshot: batch.snapshot.clone(),
            hard_state: batch.hard_state,
            recorded_snapshot: batch.snapshot_record.as_ref().map(|record| record.index),
            responses: all_responses,
        });
        Action::Persist(batch)
    }

    /// Returns the action that makes a commit index of at least `index` durable, or reports that it is. `current` is
    /// raft's hard state.
    #[must_use]
    pub fn require_durable(&mut self, index: u64, current: HardState, now: Duration) -> Action {
        if index <= self.durable_commit {
            return Action::Durable { commit: self.durable_commit };
        }
        let has_index = |batch: &InFlightBatch| batch.hard_state.is_some_and(|hard_state| hard_state.commit >= index);
        let hard_state = if self.in_flight.iter().any(has_index) {
            // That batch may not ask for a sync, so only the sync is missing.
            None
        } else {
            Some(self.deferred_hard_state.take().unwrap_or(current))
        };
        self.submit(LogBatch { hard_state, sync: true, ..LogBatch::default() }, Vec::new(), now)
    }

    /// Returns the action that records the commit index on disk. `--force-new-cluster` keeps only the entries that the
    /// files show as committed, and a start can only notice the loss of such entries.
    #[must_use]
    pub fn record_commit_index(&mut self, now: Duration) -> Action {
        let hard_state = self.deferred_hard_state.take();
        self.submit(LogBatch { hard_state, records_commit: true, ..LogBatch::default() }, Vec::new(), now)
    }

    /// Returns the action that writes raft's hard state and syncs the log before the member stops.
    #[must_use]
    pub fn sync_for_stop(&mut self, current: HardState, now: Duration) -> Action {
        self.deferred_hard_state = None;
        let hard_state = Some(current).filter(|hard_state| hard_state.term > 0);
        self.submit(LogBatch { hard_state, sync: true, ..LogBatch::default() }, Vec::new(), now)
    }

    /// Removes the oldest batch, if its number is at most `confirmed_seq`.
    pub fn pop_confirmed(&mut self, confirmed_seq: u64) -> Option<InFlightBatch> {
        let batch = self.in_flight.pop_front_if(|batch| batch.seq <= confirmed_seq)?;
        self.in_flight_size.bytes -= batch.bytes;
        self.in_flight_size.entries -= batch.entries.len();
        Some(batch)
    }

    /// Takes the commit index that the log writer reports as durable. Returns whether it has advanced.
    pub fn advance_durable_commit(&mut self, commit: u64) -> bool {
        let has_advanced = commit > self.durable_commit;
        self.durable_commit = self.durable_commit.max(commit);
        has_advanced
    }

    pub fn note_applied(&mut self, index: u64) {
        self.unapplied.applied(index);
    }

    /// The messages that wait for the newest batch; `None` if all batches are durable.
    pub fn last_responses(&mut self) -> Option<&mut Vec<Message>> {
        self.in_flight.back_mut().map(|batch| &mut batch.responses)
    }

    pub fn last_seq(&self) -> u64 {
        self.last_seq
    }

    pub fn is_confirmed(&self, seq: u64) -> bool {
        self.in_flight.front().is_none_or(|batch| batch.seq > seq)
    }

    pub fn durable_commit(&self) -> u64 {
        self.durable_commit
    }

    /// The entries that wait for the disk.
    pub fn in_flight_size(&self) -> Size {
        self.in_flight_size
    }

    /// How long the oldest batch has been waiting for the disk, including its wait for earlier syncs.
    pub fn delay(&self, now: Duration) -> Duration {
        self.in_flight.front().map_or(Duration::ZERO, |batch| now.saturating_sub(batch.submitted_at))
    }

    /// Whether this member has granted a vote that is not durable yet.
    pub fn is_syncing_vote(&self) -> bool {
        let grants_vote = |message: &Message| message.msg_type() == MessageType::MsgVoteResp && !message.reject;
        self.in_flight.iter().any(|batch| batch.responses.iter().any(grants_vote))
    }

    /// Whether too many entries wait, so that this member should not propose more. `proposals` are those that raft has
    /// not received yet.
    pub fn is_full(&self, proposals: Size) -> bool {
        self.exceeds_limits(proposals, self.unapplied.bytes())
    }

    /// Whether appends from the leader must be dropped. Unlike in [`Self::is_full`], uncommitted entries don't count as
    /// unapplied: the leader's new entries may replace them, and only the response to an append tells it about them.
    pub fn must_drop_appends(&mut self, proposals: Size, committed: u64) -> bool {
        self.unapplied.committed(committed);
        self.exceeds_limits(proposals, self.unapplied.committed_bytes())
    }

    fn exceeds_limits(&self, proposals: Size, unapplied_bytes: usize) -> bool {
        self.in_flight_size.bytes + proposals.bytes > self.unsynced_bytes_max
            || self.in_flight_size.entries + proposals.entries > UNSYNCED_ENTRIES_MAX
            || self.in_flight.len() > IN_FLIGHT_MAX
            || unapplied_bytes > self.unsynced_bytes_max.saturating_mul(UNAPPLIED_FACTOR)
    }
}
