//! Tracks how long client requests have been slow at one member. It receives the request counts about once a second.

use std::collections::VecDeque;

use proto::quoratepb::LatencyFacts;

/// The length of the window for [`LatencyFacts::slow_seconds`].
pub(crate) const RECENT_SECONDS: usize = 15;

/// The requests that have ended in some time.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestCounts {
    pub all: u64,
    pub slow: u64,
}

impl RequestCounts {
    /// Counters are read one after the other, so a difference may be slightly off.
    fn since(self, earlier: RequestCounts) -> RequestCounts {
        RequestCounts { all: self.all.saturating_sub(earlier.all), slow: self.slow.saturating_sub(earlier.slow) }
    }
}

#[derive(Default)]
pub struct Latency {
    last: RequestCounts,
    /// For each second, whether most requests were slow. The newest is first.
    recent: VecDeque<bool>,
    at_start_of_minute: RequestCounts,
    seconds_in_minute: u32,
    slow_minutes: i64,
}

impl Latency {
    /// `total` counts from the start of the process.
    pub fn add(&mut self, total: RequestCounts) {
        let second = total.since(std::mem::replace(&mut self.last, total));
        self.recent.push_front(2 * second.slow > second.all);
        self.recent.truncate(RECENT_SECONDS);
        self.seconds_in_minute = (self.seconds_in_minute + 1) % 60;
        if self.seconds_in_minute == 0 {
            let minute = total.since(std::mem::replace(&mut self.at_start_of_minute, total));
            self.slow_minutes = if 100 * minute.slow > minute.all { self.slow_minutes + 1 } else { 0 };
        }
    }

    pub fn facts(&self, limit_ms: i64) -> LatencyFacts {
        let slow_seconds = self.recent.iter().filter(|is_slow| **is_slow).count() as i64;
        LatencyFacts { limit_ms, slow_seconds, slow_minutes: self.slow_minutes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The slow seconds and minutes after phases, each with its seconds and the slow ones of 100 requests a second.
    fn after(phases: &[(usize, u64)]) -> (i64, i64) {
        let (mut latency, mut total) = (Latency::default(), RequestCounts::default());
        for slow in phases.iter().flat_map(|(seconds, slow)| std::iter::repeat_n(slow, *seconds)) {
            total = RequestCounts { all: total.all + 100, slow: total.slow + slow };
            latency.add(total);
        }
        let facts = latency.facts(128);
        (facts.slow_seconds, facts.slow_minutes)
    }

    #[test]
    fn most_requests_count_for_seconds_and_a_few_for_minutes() {
        assert_eq!(after(&[(20, 51)]), (15, 0));
        assert_eq!(after(&[(20, 51), (10, 50)]), (5, 0));
        assert_eq!(after(&[(600, 2)]), (0, 10));
        assert_eq!(after(&[(600, 2), (60, 1)]), (0, 0));
    }
}
