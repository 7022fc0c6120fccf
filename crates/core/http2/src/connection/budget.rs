//! Limits for frames that are legal but cost more to handle than to send. A client that exceeds one is disconnected.

use crate::{ConnectionError, ErrorCode};
use std::time::{Duration, Instant};

/// A token bucket: allows a burst and an average rate.
#[derive(Debug)]
struct Bucket {
    burst: u32,
    per_second: u32,
    left: u32,
    filled: Instant,
}

impl Bucket {
    fn new(burst: u32, per_second: u32, now: Instant) -> Bucket {
        Bucket { burst, per_second, left: burst, filled: now }
    }

    fn take(&mut self, now: Instant, reason: &'static str) -> Result<(), ConnectionError> {
        if self.left == 0 {
            let elapsed = now.saturating_duration_since(self.filled).min(Duration::from_hours(1));
            let gained = elapsed.as_millis() * u128::from(self.per_second) / 1000;
            self.left = u32::try_from(gained).unwrap_or(u32::MAX).min(self.burst);
            self.filled = now;
        }
        self.left = self.left.checked_sub(1).ok_or(ConnectionError::new(ErrorCode::ENHANCE_YOUR_CALM, reason))?;
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct Budget {
    cancelled: Bucket,
    mistakes: Bucket,
    empty: Bucket,
    windows: Bucket,
}

impl Budget {
    pub fn new(now: Instant) -> Budget {
        Budget {
            cancelled: Bucket::new(10_000, 1000, now),
            mistakes: Bucket::new(1000, 100, now),
            empty: Bucket::new(10_000, 10_000, now),
            windows: Bucket::new(100, 10, now),
        }
    }

    /// A request was cancelled at once, before its response began ("rapid reset").
    pub fn cancelled(&mut self, now: Instant) -> Result<(), ConnectionError> {
        self.cancelled.take(now, "too many cancelled requests")
    }

    /// The server reset a stream because of a client error, which frees the stream just as a cancellation does.
    pub fn mistake(&mut self, now: Instant) -> Result<(), ConnectionError> {
        self.mistakes.take(now, "too many malformed frames")
    }

    /// A frame without content.
    pub fn empty(&mut self, now: Instant) -> Result<(), ConnectionError> {
        self.empty.take(now, "too many empty frames")
    }

    /// A new initial window size, which affects all streams.
    pub fn new_window(&mut self, now: Instant) -> Result<(), ConnectionError> {
        self.windows.take(now, "too many changes of the window size")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_and_then_a_rate_are_allowed() {
        let start = Instant::now();
        let mut bucket = Bucket::new(5, 10, start);
        let mut taken = |millis: u64| {
            let now = start + Duration::from_millis(millis);
            (0..).take_while(|_| bucket.take(now, "").is_ok()).count()
        };
        assert_eq!([0, 99, 300, 1_000_000].map(&mut taken), [5, 0, 2, 5]);
    }
}
