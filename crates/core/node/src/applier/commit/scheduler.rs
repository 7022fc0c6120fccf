//! The state of the work on the backend file: what is requested, waits for the log, or runs.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Reply;
use super::sealed::SealedCommit;
use super::shrinking::Shrinking;
use super::timer::{BatchIntervals, CommitTimer};
use crate::applier::SnapshotTo;
use crate::event::Ticket;

/// The state of all work on the backend file.
pub(in crate::applier) struct CommitScheduler {
    pub(super) durable_commit: u64,
    pub(super) snapshot_index: u64,
    /// The size of the entries that were applied since the last snapshot file was begun.
    pub(super) bytes_since_snapshot: usize,
    /// Whether to create a snapshot file with the next commit, regardless of the number of entries.
    pub(super) force_snapshot_file: bool,
    /// Whether the creation of snapshot files is suspended.
    pub are_snapshot_files_held: bool,
    /// The applied index at the last failure to write a snapshot file.
    pub(super) failed_snapshot_index: u64,
    pub timer: CommitTimer,
    pub(super) commit_soon: bool,
    pub(super) waiting: Option<(Option<mvcc::CommitJob>, SealedCommit)>,
    pub(super) asked_durable: bool,
    pub(super) running: Option<Option<SealedCommit>>,
    pub(super) snapshots: Vec<SnapshotTo>,
    /// Requests for defragmentation that wait for the sweep of the compaction at this revision …
    pub(super) unswept: Vec<(i64, Ticket)>,
    /// … and then for a commit.
    pub(super) defragment: Vec<Ticket>,
    pub(super) shrinking: Shrinking,
    /// The member is stopping; the file is no longer shrunk.
    pub(super) stopping: bool,
    pub(super) hashed: BTreeSet<u64>,
}

impl CommitScheduler {
    pub fn new(snapshot_index: u64, durable_commit: u64, intervals: BatchIntervals) -> Self {
        Self {
            durable_commit,
            snapshot_index,
            bytes_since_snapshot: 0,
            force_snapshot_file: false,
            are_snapshot_files_held: false,
            failed_snapshot_index: 0,
            timer: CommitTimer::new(intervals),
            commit_soon: false,
            waiting: None,
            asked_durable: false,
            running: None,
            snapshots: Vec::new(),
            unswept: Vec::new(),
            defragment: Vec::new(),
            shrinking: Shrinking::default(),
            stopping: false,
            hashed: BTreeSet::new(),
        }
    }

    pub fn durable(&mut self, commit: u64) {
        self.durable_commit = self.durable_commit.max(commit);
        self.asked_durable = false;
    }

    /// The index of the newest snapshot on disk.
    pub fn snapshot_index(&self) -> u64 {
        self.snapshot_index
    }

    /// Whether a database with the entries up to this index may become the member's own.
    pub fn is_durable(&self, index: u64) -> bool {
        index <= self.durable_commit
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub fn note_entry(&mut self, bytes: usize) {
        self.bytes_since_snapshot += bytes;
    }

    /// Requests a last commit.
    pub fn stop(&mut self) {
        self.commit_soon = true;
        self.stopping = true;
    }

    /// Requests a snapshot file, so that the log can drop entries: those that older releases cannot read after a
    /// downgrade, or damaged ones.
    pub fn request_snapshot_file(&mut self) {
        self.force_snapshot_file = true;
    }

    /// Repeats a snapshot file that could not be written, once a later entry has been applied.
    pub(super) fn postpone_snapshot_file(&mut self, applied_index: u64) {
        self.force_snapshot_file = true;
        self.failed_snapshot_index = applied_index;
    }

    pub fn commit_soon_if(&mut self, full: bool) {
        self.commit_soon |= full;
    }

    pub fn defragment(&mut self, ticket: Ticket, compact_revision: i64) {
        self.unswept.push((compact_revision, ticket));
    }

    /// Whether a defragmentation waits for the sweep of a compaction.
    pub fn awaits_sweep(&self) -> bool {
        !self.unswept.is_empty()
    }

    pub fn set_hashed(&mut self, index: u64) {
        self.hashed.insert(index);
        while self.hashed.len() > 16 {
            self.hashed.pop_first();
        }
    }

    pub fn is_hashed(&self, index: u64) -> bool {
        self.hashed.contains(&index)
    }

    /// When the next timed work is due.
    pub fn next_due(&self, pending: mvcc::PendingWrites) -> Option<Duration> {
        if self.running.is_some() || self.waiting.is_some() {
            return None;
        }
        let commit = self.timer.commit_due().filter(|_| pending.changes > 0);
        let shrink = self.shrinking.due.filter(|_| !self.stopping);
        [commit, self.timer.record_due(), shrink].into_iter().flatten().min()
    }

    /// Removes the requests for snapshots, and those for defragmentation, except the ones of a running job.
    pub fn take_requests(&mut self) -> (Vec<SnapshotTo>, Vec<Ticket>) {
        if let Some((_, sealed)) = self.waiting.take() {
            self.put_back(sealed);
        }
        self.defragment.extend(self.shrinking.take_waiters());
        self.defragment.extend(self.unswept.drain(..).map(|(_, ticket)| ticket));
        (std::mem::take(&mut self.snapshots), std::mem::take(&mut self.defragment))
    }

    /// Keeps the requests of a commit that will not happen. Returns its replies.
    pub(super) fn put_back(&mut self, sealed: SealedCommit) -> Vec<Reply> {
        self.snapshots.extend(sealed.snapshots);
        self.defragment.extend(sealed.defragment);
        sealed.replies
    }

    /// Called after a snapshot at this index replaced the state. Sealed changes of the old state are discarded;
    /// requests that waited for them now wait for the new state. No sweep is pending any more.
    pub fn replaced(&mut self, snapshot_index: u64, replies: &mut Vec<Reply>) {
        if let Some((_, sealed)) = self.waiting.take() {
            replies.extend(self.put_back(sealed));
        }
        self.asked_durable = false;
        self.force_snapshot_file = false;
        self.timer.clear();
        self.snapshot_index = snapshot_index;
        self.bytes_since_snapshot = 0;
        self.durable_commit = self.durable_commit.max(snapshot_index);
    }
}
