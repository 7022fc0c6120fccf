//! Schedules the steps of a defragmentation. Nothing else shrinks the file: its free pages let a member keep writing
//! while the disk is full.

use std::time::Duration;

use mvcc::ShrinkProgress;
use proto::errors::ClientError;
use state::{ApplyError, ApplyResponse};

use super::job::{CommitJob, JobKind};
use crate::applier::{Applier, ApplierOutput};
use crate::event::Ticket;

/// The usual size of a page, to express a step in pages.
const PAGE_BYTES: u64 = 4096;
/// The file may grow by one step, and keeps that size if the member stops then. So a step is at most the size of the
/// file divided by this number.
const FILE_PER_STEP: u64 = 8;
/// A step of this size is allowed however small the file is.
const STEP_BYTES_MIN: u64 = 512 << 10;
/// Each step costs three syncs, so steps are large. But a sync of the log may have to wait until one is on the disk.
const STEP_BYTES_MAX: u64 = 8 << 20;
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
    /// The requests for the next defragmentation. The running one may already have passed the leaves that they concern.
    next_waiters: Vec<Ticket>,
}

impl Shrinking {
    /// Takes requests whose deletions are in the file.
    pub fn request(&mut self, tickets: &[Ticket]) {
        if !tickets.is_empty() {
            self.due = Some(Duration::ZERO);
            self.next_waiters.extend(tickets);
        }
    }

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
        self.due = None;
        self.waiters.drain(..).chain(self.next_waiters.drain(..))
    }

    fn end(&mut self, outcome: &Result<ApplyResponse, ApplyError>, out: &mut ApplierOutput) {
        self.due = (!self.next_waiters.is_empty()).then_some(Duration::ZERO);
        out.replies.extend(self.waiters.drain(..).map(|ticket| (ticket, outcome.clone())));
    }
}

impl Applier {
    /// Admits the defragmentation requests whose compactions have been swept. They then wait for the commit that
    /// contains these deletions.
    pub(super) fn admit_defragmentations(&mut self) {
        let (store, commits) = (self.state.store(), &mut self.commits);
        for (_, ticket) in commits.unswept.extract_if(.., |(revision, _)| store.has_swept(*revision)) {
            commits.defragment.push(ticket);
            commits.commit_soon = true;
        }
    }

    /// Starts the next step if it is due. No job may be running.
    pub(super) fn shrink(&mut self, now: Duration, out: &mut ApplierOutput) {
        if self.commits.shrinking.due.is_none_or(|due| now < due) || self.commits.stopping {
            return;
        }
        let Shrinking { waiters, next_waiters, .. } = &mut self.commits.shrinking;
        if waiters.is_empty() {
            *waiters = std::mem::take(next_waiters);
            self.state.store_mut().abandon_shrinking();
        }
        if self.avoids_maintenance() {
            self.state.store_mut().abandon_shrinking();
            return self.commits.shrinking.end(&Err(ClientError::Damaged.into()), out);
        }
        let bytes = (self.state.image().size() / FILE_PER_STEP).clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
        let Some(job) = self.state.shrink_step((bytes / PAGE_BYTES) as usize) else {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pauses_grow_while_a_reader_holds_the_pages_and_begin_again_after_progress() {
        let (mut shrinking, mut out) = (Shrinking::default(), ApplierOutput::default());
        let mut now = Duration::from_secs(10);
        let mut pause_after = |progress| {
            shrinking.advance(progress, now, &mut out);
            let due = shrinking.due.unwrap();
            due - std::mem::replace(&mut now, due)
        };
        let pauses = [(); 20].map(|()| pause_after(ShrinkProgress::Held));
        assert!(pauses.is_sorted() && (pauses[0], pauses[19]) == (PAUSE_MIN, PAUSE_MAX), "{pauses:?}");
        assert_eq!([ShrinkProgress::More, ShrinkProgress::Held].map(pause_after), [Duration::ZERO, PAUSE_MIN]);
    }
}
