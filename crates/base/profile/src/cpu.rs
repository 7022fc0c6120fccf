//! The CPU profiler. A timer that advances with the CPU time of the process interrupts a running thread.

use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

use os::sampling::set_timer;

use crate::ProfileError;
use crate::profile::{Profile, Stack};
use crate::signal::{Sample, SignalSampler};
use crate::threads::thread_name;

/// Samples per second of CPU time.
pub const FREQUENCY_HZ: i64 = 100;
const PERIOD: Duration = Duration::from_millis(1000 / FREQUENCY_HZ as u64);
/// How often callers must call [`CpuProfiler::collect`].
pub const COLLECT_INTERVAL: Duration = Duration::from_millis(100);

/// A running CPU profiler. Stops when it is dropped.
pub struct CpuProfiler {
    // Dropped first, so the timer stops before another profiler can start.
    _timer: Timer,
    sampler: SignalSampler,
    started: Instant,
    counts: HashMap<Sample, i64>,
    thread_names: HashMap<i32, String>,
}

impl CpuProfiler {
    /// Fails if another profile is in progress.
    pub fn start() -> Result<CpuProfiler, ProfileError> {
        let sampler = SignalSampler::start()?;
        let timer = Timer::start()?;
        Ok(CpuProfiler {
            _timer: timer,
            sampler,
            started: Instant::now(),
            counts: HashMap::new(),
            thread_names: HashMap::new(),
        })
    }

    /// Collects the samples from the buffer, which has room for about 1000.
    pub fn collect(&mut self) {
        let CpuProfiler { sampler, counts, thread_names, .. } = self;
        sampler.drain(|sample| {
            thread_names.entry(sample.thread).or_insert_with(|| thread_name(sample.thread));
            *counts.entry(sample).or_default() += 1;
        });
    }

    /// The number of collected samples.
    pub fn sample_count(&self) -> i64 {
        self.counts.values().sum()
    }

    /// Stops the profiler and returns the profile.
    pub fn finish(mut self) -> Profile {
        self.collect();
        let period = PERIOD.as_nanos() as i64;
        let dropped_samples = self.sampler.dropped_samples();
        let to_stack = |(sample, count): (&Sample, &i64)| Stack {
            addresses: sample.addresses.clone(),
            values: vec![*count, *count * period],
            thread: self.thread_names.get(&sample.thread).cloned(),
        };
        Profile {
            value_types: vec![("samples", "count"), ("cpu", "nanoseconds")],
            default_type: 1,
            period: Some((("cpu", "nanoseconds"), period)),
            duration: self.started.elapsed(),
            comments: if dropped_samples > 0 {
                vec![format!("{dropped_samples} samples were lost")]
            } else {
                Vec::new()
            },
            stacks: self.counts.iter().map(to_stack).collect(),
            ..Profile::default()
        }
    }
}

struct Timer;

impl Timer {
    fn start() -> io::Result<Timer> {
        set_timer(PERIOD)?;
        Ok(Timer)
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // Stopping the timer needs no resources, so it cannot fail.
        set_timer(Duration::ZERO).unwrap_or_default();
    }
}
