//! Measures for how long other work has kept the processors from the servers. No cluster holds a leader then, so a
//! deadline that counted this time would raise false alarms.

use std::time::{Duration, Instant};

use crate::BoxError;

/// With this many runnable threads for each processor, messages between members take seconds.
const LOAD_PER_PROCESSOR_MAX: f64 = 10.0;

pub struct Overload {
    load_max: f64,
    sampled_at: Instant,
    total: Duration,
}

impl Overload {
    pub fn new() -> Result<Overload, BoxError> {
        let load_max = LOAD_PER_PROCESSOR_MAX * std::thread::available_parallelism()?.get() as f64;
        Ok(Overload { load_max, sampled_at: Instant::now(), total: Duration::ZERO })
    }

    /// Counts the time since the last call if the load average is too high.
    pub fn sample(&mut self) -> Result<(), BoxError> {
        let averages = std::fs::read_to_string("/proc/loadavg")?;
        let load: f64 = averages.split(' ').next().unwrap_or_default().parse()?;
        let earlier = std::mem::replace(&mut self.sampled_at, Instant::now());
        if load > self.load_max {
            self.total += self.sampled_at - earlier;
        }
        Ok(())
    }

    pub fn total(&self) -> Duration {
        self.total
    }
}
