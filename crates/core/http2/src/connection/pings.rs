//! Limits the rate of client pings, as gRPC servers do.

use std::time::{Duration, Instant};

/// Early pings that are tolerated until something is sent again.
const STRIKES_MAX: u32 = 2;
/// The minimum interval while there is no call.
const IDLE_INTERVAL: Duration = Duration::from_hours(2);

#[derive(Debug)]
pub(super) struct PingPolicy {
    /// Zero for no limit.
    interval_min: Duration,
    last: Option<Instant>,
    /// A part of a response was sent since the last ping. Clients measure the round trip with pings while they receive.
    pub has_responded: bool,
    strikes: u32,
}

impl PingPolicy {
    pub fn new(interval_min: Duration) -> PingPolicy {
        PingPolicy { interval_min, last: None, has_responded: false, strikes: 0 }
    }

    /// Counts a ping. Returns true if it exceeds the limit.
    pub fn is_excessive(&mut self, now: Instant, is_idle: bool) -> bool {
        if self.interval_min.is_zero() {
            return false;
        }
        let last = self.last.replace(now);
        if std::mem::take(&mut self.has_responded) {
            self.strikes = 0;
            return false;
        }
        let interval = if is_idle { IDLE_INTERVAL } else { self.interval_min };
        if last.is_some_and(|last| now.duration_since(last) < interval) {
            self.strikes += 1;
        }
        self.strikes > STRIKES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_third_early_ping_is_excessive() {
        let (mut policy, start) = (PingPolicy::new(SECOND * 5), Instant::now());
        for ping in 0..20 {
            assert!(!policy.is_excessive(start + SECOND * 5 * ping, false), "at the minimum interval");
        }
        let now = start + SECOND * 100;
        assert!(!policy.is_excessive(now + SECOND, false) && !policy.is_excessive(now + SECOND * 2, false));
        policy.has_responded = true;
        assert!(!policy.is_excessive(now + SECOND * 3, false), "a response resets the count");
        assert!(!policy.is_excessive(now + SECOND * 60, true) && !policy.is_excessive(now + SECOND * 120, true));
        assert!(policy.is_excessive(now + SECOND * 180, true), "without a call there is nothing to keep alive");
    }
}
