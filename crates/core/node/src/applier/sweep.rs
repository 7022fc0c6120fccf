//! When the applier sweeps compacted records, and whether it computes etcd's hash of them.

use std::collections::BTreeSet;
use std::time::Duration;

use super::step_size::StepSize;
use super::{Applier, ApplierError, ApplierOptions};

/// The usual number of records in a slice. Entries wait while a slice runs; a thousand records take milliseconds.
/// [`StepSize`] ends a slice of large records earlier.
const SLICE_RECORDS: usize = 100;
/// A slice that comes late makes up for so many pauses at most.
const LATE_PAUSES_MAX: usize = 10;
/// How often a sweep looks whether its deletions are sealed. A long pause between its batches must not add to that wait.
const SEAL_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Sweeps {
    /// The time of the next slice.
    pub due: Option<Duration>,
    pub step_size: StepSize,
    /// The other members that have said that they compare no hashes of compactions.
    members_without_hashes: BTreeSet<u64>,
}

impl Sweeps {
    /// The first slice is due at once, to resume an interrupted compaction.
    pub fn new(now: Duration) -> Sweeps {
        Sweeps { due: Some(now), step_size: StepSize::default(), members_without_hashes: BTreeSet::new() }
    }
}

impl ApplierOptions {
    /// The records of a slice that begins so much after it was due, and the pause after it. Each configured batch and its pause
    /// are divided into slices. On a busy member they come late, and grow so that the sweep keeps its rate.
    fn slice(&self, delay: Duration) -> (usize, Duration) {
        let slices = self.compaction_batch_limit.div_ceil(SLICE_RECORDS).max(1);
        let pause = self.compaction_sleep / u32::try_from(slices).unwrap_or(u32::MAX);
        let missed = usize::try_from(delay.as_nanos() / pause.as_nanos().max(1)).unwrap_or(usize::MAX);
        let joined = missed.saturating_add(1).min(slices).min(LATE_PAUSES_MAX);
        (self.compaction_batch_limit / slices * joined, pause)
    }
}

impl Applier {
    /// Records whether another member compares hashes of compactions. Until it has said that it doesn't, it may run etcd.
    pub fn note_need_for_hashes(&mut self, member_id: u64, needs_hashes: bool) {
        if needs_hashes {
            self.sweeps.members_without_hashes.remove(&member_id);
        } else {
            self.sweeps.members_without_hashes.insert(member_id);
        }
    }

    /// Whether anybody may compare the hash of a compaction, which can't be computed later.
    fn needs_hashes(&self) -> bool {
        let does_without =
            |id: u64| id == self.options.state.member_id || self.sweeps.members_without_hashes.contains(&id);
        self.options.has_corruption_check || !self.state.reader().view().members().iter().all(|it| does_without(it.id))
    }

    pub(super) fn sweep_if_due(&mut self, now: Duration) -> Result<(), ApplierError> {
        if self.sweeps.due.is_none_or(|due| now < due) {
            return Ok(());
        }
        // Swept records also stay in memory until the next commit.
        if !self.is_stalled() && (self.state.pending().full || self.state.store().has_swept_enough()) {
            self.commits.commit_soon_if(true);
            self.sweeps.due = Some(now + self.options.compaction_sleep.min(SEAL_POLL_INTERVAL));
            return Ok(());
        }
        self.sweep_unless_damaged(now)
    }

    pub(super) fn sweep(&mut self, now: Duration) -> Result<(), ApplierError> {
        let needs_hashes = self.needs_hashes();
        self.state.store_mut().set_hashes_compactions(needs_hashes);
        self.observer.sweeping(self.state.next_sweep_stage());
        let (records, pause) = self.options.slice(now.saturating_sub(self.sweeps.due.unwrap_or(now)));
        // Scripts run `defrag` right after a compaction, with a timeout of a few seconds.
        let pause = if self.commits.awaits_sweep() { Duration::ZERO } else { pause };
        let progress = self.state.sweep_within(records, self.sweeps.step_size.next(now))?;
        self.observer.swept(progress, self.state.swept_records(), self.state.image());
        if let mvcc::SweepProgress::Finished { revision } = progress {
            self.delayed_replies.swept(revision);
        }
        self.sweeps.due = (progress != mvcc::SweepProgress::Idle).then_some(now + pause);
        self.note_change(now);
        Ok(())
    }
}
