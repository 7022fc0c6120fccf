//! The monotonic and the wall clock, in the form that `node` takes them.

use node::Now;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Its monotonic time counts from its creation.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    pub fn start() -> Clock {
        Clock { start: Instant::now() }
    }

    /// The monotonic time alone.
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    pub fn now(&self) -> Now {
        // A wall clock before 1970 has not been set. Wall time only enters values, never deadlines.
        let unix = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { monotonic: self.start.elapsed(), unix_millis: u64::try_from(unix.as_millis()).unwrap_or(u64::MAX) }
    }
}
