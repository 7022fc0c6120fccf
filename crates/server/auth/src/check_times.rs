//! How long the last checks of passwords have taken. The login of an unknown user waits as long instead of making a check.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Several times are kept, because a constant one would stand out from those of real checks.
const TIMES_MAX: usize = 16;
/// An older time may be from another load of the machine.
const AGE_MAX: Duration = Duration::from_mins(1);

#[derive(Default)]
pub struct CheckTimes {
    /// The end and the duration of each check, oldest first.
    checks: VecDeque<(Instant, Duration)>,
}

impl CheckTimes {
    pub fn note(&mut self, ended: Instant, took: Duration) {
        if self.checks.len() == TIMES_MAX {
            self.checks.pop_front();
        }
        self.checks.push_back((ended, took));
    }

    /// One of the recent times, chosen by a random number. `None` if there is none, so that a real check must be made.
    pub fn pick(&mut self, now: Instant, random: u8) -> Option<Duration> {
        self.checks.retain(|(ended, _)| now.saturating_duration_since(*ended) < AGE_MAX);
        let index = usize::from(random).checked_rem(self.checks.len())?;
        Some(self.checks[index].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_times_are_picked_and_only_while_they_are_recent() {
        let (mut times, start) = (CheckTimes::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(times.pick(start, 0), None);
        (0..20).for_each(|number| times.note(at(number), Duration::from_millis(number)));
        let mut picked = |now| Vec::from_iter((0..16).filter_map(|random| Some(times.pick(now, random)?.as_millis())));
        assert_eq!(picked(at(20)), Vec::from_iter(4..20));
        assert_eq!(picked(at(78)), [19; 16]);
        assert_eq!(picked(at(79)), [0u128; 0]);
    }
}
