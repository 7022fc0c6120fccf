//! When the applier sweeps compacted records, and whether it computes etcd's hash of them.

use std::collections::BTreeSet;
use std::time::Duration;

use super::step_size::StepSize;
use super::{Applier, ApplierError};

/// The most records in a slice that starts on time. Entries wait while a slice runs; a thousand records take
/// milliseconds.
const SLICE_RECORDS_MAX: u128 = 100;
const SLICE_RECORDS_MIN: u128 = 2;
/// [`StepSize`] ends a slice of large records early, which must not cost a long pause. So a slow sweep has slices that are small
/// enough for this pause, down to [`SLICE_RECORDS_MIN`].
const PREFERRED_PAUSE: Duration = Duration::from_millis(1);
/// A slice that starts late makes up for at most this many missed pauses.
const MISSED_PAUSES_MAX: u128 = 9;
/// How often a sweep checks whether its deletions are sealed. A long pause between its batches must not add to that
/// wait.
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

/// The records of a slice that begins `delay` after it was due, and the pause after it. Each configured batch and its `sleep` are
/// divided into slices. On a busy member they come late, and grow so that the sweep keeps its rate.
fn slice(batch: usize, sleep: Duration, delay: Duration) -> (usize, Duration) {
    let batch = batch.max(1);
    let within_pause = (PREFERRED_PAUSE.as_nanos() * batch as u128).checked_div(sleep.as_nanos()).unwrap_or(u128::MAX);
    let records = (within_pause.clamp(SLICE_RECORDS_MIN, SLICE_RECORDS_MAX) as usize).min(batch);
    let pause = sleep.mul_f64(records as f64 / batch as f64);
    let missed = delay.as_nanos().checked_div(pause.as_nanos()).unwrap_or(0).min(MISSED_PAUSES_MAX) as usize;
    (batch.min(records * (1 + missed)), pause)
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

    /// Whether another member may compare the hash of a compaction, which can't be computed later.
    fn others_need_hashes(&self) -> bool {
        let does_without =
            |id: u64| id == self.options.state.member_id || self.sweeps.members_without_hashes.contains(&id);
        !self.state.reader().view().members().iter().all(|it| does_without(it.id))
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
        let hashed_bytes_max = self.options.hashed_bytes_max.filter(|_| !self.others_need_hashes());
        self.state.store_mut().set_hashed_bytes_max(hashed_bytes_max);
        self.observer.sweeping(self.state.next_sweep_stage());
        let delay = now.saturating_sub(self.sweeps.due.unwrap_or(now));
        let (records, pause) = slice(self.options.compaction_batch_limit, self.options.compaction_sleep, delay);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_slice_makes_up_for_a_few_missed_pauses_but_never_exceeds_a_batch() {
        for (batch, sleep_millis) in [(1000, 10), (100_000, 1000), (300, 3)] {
            let sleep = Duration::from_millis(sleep_millis);
            let (on_time, pause) = slice(batch, sleep, Duration::ZERO);
            assert_eq!(slice(batch, sleep, pause).0, batch.min(2 * on_time));
            assert!((on_time + 1..=batch.min(2000)).contains(&slice(batch, sleep, Duration::from_secs(10)).0));
        }
    }

    #[test]
    fn a_sweep_has_small_slices_and_short_pauses_at_the_configured_rate() {
        for (batch, sleep_millis, pause_millis_max) in
            [(1000, 10, 5), (1000, 125, 5), (1000, 0, 0), (8, 1000, 500), (0, 1000, 1000)]
        {
            let sleep = Duration::from_millis(sleep_millis);
            let (records, pause) = slice(batch, sleep, Duration::ZERO);
            assert!(
                (1..=250).contains(&records) && pause <= Duration::from_millis(pause_millis_max),
                "{records} in {pause:?}"
            );
            assert_eq!(pause * batch.max(1) as u32, sleep * records as u32);
        }
    }
}
