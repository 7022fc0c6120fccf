//! Schedules work on the backend file: commits, snapshot files, snapshots for streaming, and defragmentation. Runs one
//! job at a time. A commit starts only after the log holds a durable hard state that covers it: otherwise the database
//! could contain entries that a restart does not find committed.

mod job;
mod scheduler;
mod sealed;
mod shrinking;
mod timer;

use std::time::Duration;

use state::{ApplyError, ApplyResponse};

use super::{Applier, ApplierError, ApplierOutput, Json, ReadySnapshot, SnapshotTo};
use crate::action::SnapshotRecord;
use crate::event::{Event, Now, Ticket};
use job::{JobKind, ResultKind};
use sealed::SealedCommit;

pub use job::{CommitJob, CommitResult};
pub(super) use scheduler::CommitScheduler;
pub use timer::BatchIntervals;

/// A commit is no longer postponed once the changes reach this size. Larger commits would take memory, and delay the
/// syncs of the log.
const POSTPONED_BYTES_MAX: usize = 512 << 10;

type Reply = (Ticket, Result<ApplyResponse, ApplyError>);

impl Applier {
    pub(super) fn request_snapshot(&mut self, to: SnapshotTo, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut out = ApplierOutput::default();
        self.commits.snapshots.push(to);
        self.advance_commits(now, &mut out)?;
        Ok(out)
    }

    /// See [`state::State::counts_spare_pages`].
    pub fn count_spare_pages(&mut self, do_count: bool) {
        self.state.counts_spare_pages = do_count;
    }

    /// Takes the result of a commit job.
    pub fn committed(&mut self, done: CommitResult, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut out = ApplierOutput::default();
        assert!(self.commits.is_running(), "a result has arrived, but no job is running");
        let sealed = self.commits.running.take().flatten();
        match done.0 {
            ResultKind::Shrunk(shrunk) => {
                self.commits.shrinking.advance(self.state.shrunk(shrunk), now.monotonic, &mut out)
            }
            ResultKind::Damaged(error) => match sealed {
                Some(sealed) => {
                    self.commits.put_back(sealed);
                    self.stall(&error, &mut out);
                }
                None => {
                    self.state.store_mut().abandon_shrinking();
                    self.note_damage(&error);
                }
            },
            ResultKind::Committed { committed, lacks_snapshot_file } => {
                let source = match &committed {
                    Some(committed) => Some(committed.snapshot()),
                    None => self.state.snapshot(),
                };
                if let Some(committed) = committed {
                    self.state.committed(committed);
                    self.observer.committed(self.state.image());
                }
                if let Some(mut sealed) = sealed {
                    if lacks_snapshot_file {
                        sealed.snapshot_file = false;
                        self.commits.postpone_snapshot_file(self.state.applied().index);
                        self.newest_unsealed = self.newest_entry;
                    }
                    self.finish(sealed, source, &mut out);
                }
            }
        }
        let more = self.run(now)?;
        Ok(merge(out, more))
    }

    /// Seals changes and starts jobs as far as possible.
    pub(super) fn advance_commits(&mut self, now: Now, out: &mut ApplierOutput) -> Result<(), ApplierError> {
        if self.commits.running.is_some() {
            return Ok(());
        }
        if self.is_stalled() {
            self.refuse_commits(out);
            return Ok(());
        }
        self.admit_defragmentations();
        if self.commits.waiting.is_none() && self.is_commit_due(now.monotonic) {
            self.seal();
        }
        if self.release_sealed(out) || self.commits.waiting.is_some() {
            return Ok(());
        }
        if self.commits.timer.take_record(now.monotonic) {
            out.driver.push(Event::CommitPostponed);
        }
        self.shrink(now.monotonic, out);
        Ok(())
    }

    /// Must follow each change of the state.
    pub(super) fn note_change(&mut self, now: Duration) {
        let pending = self.state.pending();
        if pending.changes > 0 {
            let may_wait = pending.bytes < POSTPONED_BYTES_MAX && self.state.store().has_only_data_changes();
            self.commits.timer.note_change(now, may_wait);
        }
    }

    fn is_commit_due(&self, now: Duration) -> bool {
        let pending = self.state.pending();
        let options = &self.options;
        let is_interval_over = self.commits.timer.commit_due().is_some_and(|due| now >= due);
        let needs_snapshot_commit = !self.commits.snapshots.is_empty() && !self.is_replaying();
        let requested = self.commits.commit_soon || needs_snapshot_commit || self.delayed_replies.needs_commit();
        requested
            || pending.full
            || pending.changes >= options.batch_limit
            || (pending.changes > 0 && is_interval_over)
            || self.needs_snapshot_file()
    }

    /// After a restart, entries that the database already contains are replayed into the v2 tree. Until that is done,
    /// database and tree have different indexes, so no snapshot can be made of them.
    fn is_replaying(&self) -> bool {
        self.state.applied().index < self.state.consistent().index
    }

    fn needs_snapshot_file(&self) -> bool {
        let entries = self.state.applied().index.saturating_sub(self.commits.snapshot_index);
        let is_due =
            self.commits.force_snapshot_file || self.commits.bytes_since_snapshot > self.options.snapshot_bytes;
        let wanted = entries > self.options.snapshot_count || (entries > 0 && is_due);
        let is_postponed = self.state.applied().index <= self.commits.failed_snapshot_index;
        wanted && !is_postponed && !self.is_replaying() && !self.commits.are_snapshot_files_held
    }

    /// Freezes all changes up to the applied index, with the actions that follow their commit.
    fn seal(&mut self) {
        assert!(self.commits.waiting.is_none(), "a sealed commit would be dropped");
        let snapshot_file = self.needs_snapshot_file();
        let replaying = self.is_replaying();
        let snapshots = if replaying { Vec::new() } else { std::mem::take(&mut self.commits.snapshots) };
        let for_peer = snapshots.iter().any(|to| !matches!(to, SnapshotTo::Client(_)));
        let index = self.state.applied().index.max(self.state.consistent().index);
        if snapshot_file {
            tracing::info!(
                "local-member-id" = %format_args!("{:x}", self.options.state.member_id),
                "local-member-applied-index" = self.state.applied().index,
                "local-member-snapshot-index" = self.commits.snapshot_index,
                "local-member-snapshot-count" = self.options.snapshot_count,
                "snapshot-forced" = self.commits.force_snapshot_file,
                "triggering snapshot"
            );
            self.newest_unsealed = state::Version::V3_0;
            self.commits.force_snapshot_file = false;
            self.commits.bytes_since_snapshot = 0;
        }
        let sealed = SealedCommit {
            index,
            term: self.state.applied().term,
            conf_state: self.state.conf_state(),
            json: if snapshot_file || for_peer { self.state.snapshot_json() } else { Json::new() },
            snapshot_file,
            snapshots,
            replies: self.delayed_replies.take_swept(),
            defragment: std::mem::take(&mut self.commits.defragment),
        };
        // The job stays in `waiting` until a hard state with a commit index of at least `index` is durable.
        let job = self.state.seal(index);
        self.state.seal_downgrade();
        self.commits.timer.clear();
        self.commits.commit_soon = false;
        self.commits.waiting = Some((job, sealed));
    }

    /// Starts the sealed job if the log allows it, otherwise asks the driver for a durable hard state. Returns whether
    /// the job was started.
    fn release_sealed(&mut self, out: &mut ApplierOutput) -> bool {
        let Some((_, sealed)) = &self.commits.waiting else { return false };
        if sealed.index > self.commits.durable_commit {
            if !std::mem::replace(&mut self.commits.asked_durable, true) {
                out.driver.push(Event::DurableCommitNeeded { index: sealed.index });
            }
            return false;
        }
        let Some((commit, sealed)) = self.commits.waiting.take() else { return false };
        if let Some(commit) = &commit {
            let (last, durable) = (commit.last().index, self.commits.durable_commit);
            assert!(last <= durable, "the database would get entry {last}, but the durable commit index is {durable}");
        }
        assert!(!self.commits.is_running(), "the commit up to {} would start during another job", sealed.index);
        let snap = sealed.snapshot_file.then(|| (self.options.snap_files.clone(), sealed.snapshot()));
        self.commits.running = Some(Some(sealed));
        out.job = Some(CommitJob(JobKind::Commit { commit, snap }));
        true
    }

    /// Carries out the actions that follow a commit.
    fn finish(&mut self, sealed: SealedCommit, source: Option<mvcc::SnapshotSource>, out: &mut ApplierOutput) {
        self.confirm_downgrade();
        self.commits.shrinking.request(&sealed.defragment);
        if sealed.snapshot_file {
            let before = self.commits.snapshot_index;
            assert!(sealed.index > before, "snapshot {} is not after snapshot {before}", sealed.index);
            self.commits.snapshot_index = sealed.index;
            self.snapshot_file_saved(sealed.index);
            let (index, term, conf_state) = (sealed.index, sealed.term, sealed.conf_state.clone());
            out.driver.push(Event::SnapshotSaved(SnapshotRecord { index, term, conf_state }));
        }
        out.replies.extend(sealed.replies.iter().cloned());
        match source {
            Some(source) => {
                for to in &sealed.snapshots {
                    out.snapshots.push(ReadySnapshot { to: sealed.address(to), source: source.clone() });
                }
            }
            // The file already contains later entries; the next commit serves these requests.
            None => self.commits.snapshots.extend(sealed.snapshots),
        }
    }
}

/// Combines two outputs; `first` comes before `second`.
pub(super) fn merge(mut first: ApplierOutput, second: ApplierOutput) -> ApplierOutput {
    first.installed |= second.installed;
    first.skipped_effects |= second.skipped_effects;
    first.effects.extend(second.effects);
    assert!(first.events.is_none() || second.events.is_none(), "a call publishes at most once");
    assert!(first.job.is_none() || second.job.is_none(), "a call starts at most one job");
    first.events = second.events.or(first.events);
    first.replies.extend(second.replies);
    first.driver.extend(second.driver);
    first.job = second.job.or(first.job);
    first.hash = second.hash.or(first.hash);
    first.question = second.question.or(first.question);
    first.snapshots.extend(second.snapshots);
    first
}
