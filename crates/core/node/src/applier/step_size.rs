//! The size of one step of a sweep.
//!
//! A write may have to wait for a whole step, at the applier or at the disk. So steps are small while entries arrive.
//! They grow with the time between them and with the amount that is written, so that the work also ends on a slow disk
//! and on a busy member.

use std::time::Duration;

/// How long after an entry another one is expected.
const BUSY_TIME: Duration = Duration::from_millis(100);
const STEP_BYTES_MIN: usize = 128 << 10;
const STEP_BYTES_MAX: usize = 1 << 20;
/// The lowest speed that the steps aim for.
const BYTES_PER_MILLISECOND: u128 = 48 << 10;
/// Additional bytes of a step for each byte of the entries since the last step. A sweep reads up to twice what was written since
/// the previous one, and should take a small part of that time.
const BYTES_PER_WRITTEN: usize = 12;

#[derive(Default)]
pub(super) struct StepSize {
    busy_until: Duration,
    last_step: Duration,
    /// Bytes of the entries since the last step.
    written: usize,
}

impl StepSize {
    pub fn note_entry(&mut self, bytes: usize, now: Duration) {
        self.busy_until = now + BUSY_TIME;
        self.written = self.written.saturating_add(bytes);
    }

    /// The bytes that a step may read now.
    pub fn next(&mut self, now: Duration) -> usize {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.last_step, now));
        let for_writes = std::mem::take(&mut self.written).saturating_mul(BYTES_PER_WRITTEN);
        if now >= self.busy_until {
            return STEP_BYTES_MAX;
        }
        let for_time = usize::try_from(elapsed.as_millis() * BYTES_PER_MILLISECOND).unwrap_or(usize::MAX);
        for_time.max(STEP_BYTES_MIN).saturating_add(for_writes).min(STEP_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_small_only_if_they_are_frequent_and_writes_are_few() {
        let (mut size, at) = (StepSize::default(), Duration::from_millis);
        let small = STEP_BYTES_MIN..=STEP_BYTES_MAX / 4;
        assert_eq!(size.next(at(10)), STEP_BYTES_MAX, "no writes");
        size.note_entry(100, at(10));
        assert!(small.contains(&size.next(at(11))));
        assert!(size.next(at(40)) > *small.end(), "a slow disk, or a long pause");
        size.note_entry(STEP_BYTES_MAX, at(40));
        assert_eq!(size.next(at(41)), STEP_BYTES_MAX, "many writes");
        assert!(small.contains(&size.next(at(42))));
        assert_eq!([10_000, 10_001].map(|millis| size.next(at(millis))), [STEP_BYTES_MAX; 2], "the writes have ended");
    }
}
