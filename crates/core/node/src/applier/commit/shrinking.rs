//! Schedules the steps that shrink the file, after a compaction or for a defragmentation.

use std::time::Duration;

use mvcc::{ShrinkGoal, ShrinkProgress};
use proto::errors::ClientError;
use state::{ApplyError, ApplyResponse};

use super::job::{CommitJob, JobKind};
use crate::applier::{Applier, ApplierOutput};
use crate::event::Ticket;

/// The usual size of a page, to express a step in pages.
const PAGE_BYTES: usize = 4096;
/// The steps of a defragmentation are up to so many times larger while nobody writes, since each one costs several syncs.
const IDLE_DEFRAGMENTATION_FACTOR: usize = 8;
/// The file may grow by one step, and stays so if the member stops then. So a step is at most this part of the file.
const FILE_PER_STEP: usize = 32;
/// A step of this size is allowed however small the file is.
const SMALL_STEP_BYTES: usize = 512 << 10;
/// While a reader holds the pages, each pause is as long as the wait so far, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Shrinking {
    /// When the next step is due; `None` if there is nothing to do.
    pub due: Option<Duration>,
    held_since: Option<Duration>,
    /// The requests for the running defragmentation.
    waiters: Vec<Ticket>,
    /// Those for the next one. The running one may have passed the leaves that they are about.
    next_waiters: Vec<Ticket>,
}

impl Shrinking {
    /// Takes the result of a step.
    pub fn advance(&mut self, progress: ShrinkProgress, now: Duration, out: &mut ApplierOutput) {
        let held_since = self.held_since.take().unwrap_or(now);
        match progress {
            ShrinkProgress::More => {}
            ShrinkProgress::Done => self.end(&Ok(ApplyResponse::Done), out),
            ShrinkProgress::Held => {
                let waited = now.saturating_sub(held_since);
                self.held_since = Some(held_since);
                self.due = Some(now + waited.clamp(PAUSE_MIN, PAUSE_MAX));
            }
        }
    }

    pub fn take_waiters(&mut self) -> impl Iterator<Item = Ticket> {
        self.waiters.drain(..).chain(self.next_waiters.drain(..))
    }

    fn end(&mut self, outcome: &Result<ApplyResponse, ApplyError>, out: &mut ApplierOutput) {
        self.due = (!self.next_waiters.is_empty()).then_some(Duration::ZERO);
        out.replies.extend(self.waiters.drain(..).map(|ticket| (ticket, outcome.clone())));
    }
}

impl Applier {
    /// Begins to return what the last commit has freed. With `waiters`, it is a defragmentation.
    pub(super) fn request_shrinking(&mut self, waiters: &[Ticket]) {
        self.state.store_mut().request_shrinking(ShrinkGoal::FreePages);
        self.commits.shrinking.due = Some(Duration::ZERO);
        self.commits.shrinking.next_waiters.extend(waiters);
    }

    /// Starts the next step if it is due. No job may be running.
    pub(super) fn shrink(&mut self, now: Duration, out: &mut ApplierOutput) {
        if self.commits.shrinking.due.is_none_or(|due| now < due) || self.commits.stopping {
            return;
        }
        let Shrinking { waiters, next_waiters, .. } = &mut self.commits.shrinking;
        if waiters.is_empty() && !next_waiters.is_empty() {
            *waiters = std::mem::take(next_waiters);
            self.state.store_mut().request_shrinking(ShrinkGoal::Smallest);
        }
        if self.avoids_maintenance() {
            return self.commits.shrinking.end(&Err(ClientError::Damaged.into()), out);
        }
        let may_hurry = !self.commits.shrinking.waiters.is_empty() && self.step_size.is_idle(now);
        let bytes = self.step_size.next(now) * if may_hurry { IDLE_DEFRAGMENTATION_FACTOR } else { 1 };
        let bytes = bytes.min(SMALL_STEP_BYTES.max(self.state.image().size() as usize / FILE_PER_STEP));
        let Some(job) = self.state.shrink_step(bytes / PAGE_BYTES) else {
            return self.commits.shrinking.end(&Ok(ApplyResponse::Done), out);
        };
        self.commits.running = Some(None);
        out.job = Some(CommitJob(JobKind::Shrink {
            job,
            disk: self.options.state.disk.clone(),
            path: self.options.dir.db(),
        }));
    }
}
