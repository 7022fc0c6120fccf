//! Sampling: of the messages with the same level and text, logs the first 100 in each second and then every hundredth.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use config::LogLevel;

const FIRST: u64 = 100;
const THEN_EVERY: u64 = 100;
/// Messages whose hashes share a counter are counted together.
const COUNTERS: usize = 4096;

pub struct Sampler {
    start: Instant,
    counters: Vec<Counter>,
}

#[derive(Default)]
struct Counter {
    /// The second that `count` belongs to, since the start.
    second: AtomicU64,
    count: AtomicU64,
}

impl Sampler {
    pub fn new() -> Sampler {
        Sampler { start: Instant::now(), counters: std::iter::repeat_with(Counter::default).take(COUNTERS).collect() }
    }

    /// Reports whether to log this message. Those that precede the end of the process are never dropped.
    pub fn allows(&self, level: LogLevel, message: &str) -> bool {
        level >= LogLevel::DPanic || self.allows_at(self.start.elapsed().as_secs(), level, message)
    }

    fn allows_at(&self, second: u64, level: LogLevel, message: &str) -> bool {
        let mut hasher = DefaultHasher::new();
        (level as u8, message).hash(&mut hasher);
        let counter = &self.counters[hasher.finish() as usize % COUNTERS];
        if counter.second.swap(second, Ordering::Relaxed) != second {
            counter.count.store(0, Ordering::Relaxed);
        }
        let n = counter.count.fetch_add(1, Ordering::Relaxed) + 1;
        n <= FIRST || (n - FIRST).is_multiple_of(THEN_EVERY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_hundred_messages_are_logged_then_every_hundredth() {
        let sampler = Sampler::new();
        let passed = |second| (0..300).filter(|_| sampler.allows_at(second, LogLevel::Info, "m")).count();
        assert_eq!(passed(1), 102);
        assert_eq!(passed(2), 102, "a new second counts anew");
        assert!((0..300).all(|_| sampler.allows(LogLevel::Fatal, "m")));
    }
}
