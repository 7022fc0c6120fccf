//! Finds how large the callers' windows can be without making anybody wait.
//!
//! If the member is the bottleneck, more requests in progress only make each of them slower. If a slow disk or a long link
//! is, they share its syncs and round trips, and delay nobody. Only an experiment tells these apart. So the latency with the
//! smallest windows is the reference, and the windows double for as long as requests take little longer than that.

use std::time::{Duration, Instant};

/// A shorter period would measure only noise.
const PERIOD_MIN: Duration = Duration::from_millis(100);
/// Requests wait if they take this many times the reference. Up to that, they may only have missed a sync or a round trip.
const WAITING_FACTOR: f64 = 2.0;
/// The same while several callers are busy. A delay then costs each of them a part of its rate.
const WAITING_FACTOR_IF_CONTESTED: f64 = 1.5;
/// After requests have waited, the windows don't grow for a pause. It doubles each time, since once may be chance.
const PAUSE_PERIODS_MAX: u32 = 8;
/// After this many periods, the reference is measured again.
const REFERENCE_PERIODS: u32 = 32;
const DOUBLINGS_MAX: u32 = 10;

/// A request that has ended. It began when it got its place in a window.
#[derive(Clone, Copy)]
pub struct Sample {
    pub began: Instant,
    pub ended: Instant,
    pub units: u64,
}

/// What the callers want at the end of a period.
#[derive(Clone, Copy)]
pub struct Demand {
    /// Whether a caller has more requests than its window takes.
    pub is_any_full: bool,
    /// Whether several callers have many requests in progress.
    pub is_contested: bool,
}

pub struct WindowScale {
    smallest_size: u64,
    /// How often the windows have doubled.
    doublings: u32,
    /// The last two mean latencies with the smallest windows. The lower one counts, since a single stall can raise either.
    references: [Duration; 2],
    /// In periods. At [`REFERENCE_PERIODS`], the windows are the smallest for one period.
    reference_age: u32,
    /// The periods that must pass before the windows may grow.
    pause: u32,
    /// The length of the next pause.
    next_pause: u32,
    period: Period,
}

/// A time in which the size stays the same, and the requests that have begun and ended in it.
struct Period {
    began: Instant,
    requests: u32,
    units: u64,
    latency_sum: Duration,
}

impl Period {
    fn new(began: Instant) -> Period {
        Period { began, requests: 0, units: 0, latency_sum: Duration::ZERO }
    }
}

impl WindowScale {
    pub fn new(smallest_size: u64, now: Instant) -> WindowScale {
        let references = [Duration::MAX; 2];
        WindowScale {
            smallest_size,
            doublings: 0,
            references,
            reference_age: 0,
            pause: 0,
            next_pause: 1,
            period: Period::new(now),
        }
    }

    /// The size of each caller's window.
    pub fn size(&self) -> u64 {
        if self.is_at_reference() { self.smallest_size } else { self.smallest_size.saturating_mul(1 << self.doublings) }
    }

    fn is_at_reference(&self) -> bool {
        self.doublings == 0 || self.reference_age >= REFERENCE_PERIODS
    }

    /// Returns whether a period has ended, so that the size may have changed.
    pub fn note(&mut self, sample: Sample, demand: impl FnOnce() -> Demand) -> bool {
        let period = &mut self.period;
        if sample.began < period.began {
            return false;
        }
        period.requests += 1;
        period.units += sample.units;
        period.latency_sum += sample.ended - sample.began;
        let latency = period.latency_sum / period.requests;
        // The first requests of a period find the queues as the previous one has left them.
        if period.units < self.smallest_size || sample.ended - period.began < PERIOD_MIN.max(2 * latency) {
            return false;
        }
        self.period = Period::new(sample.ended);
        self.adjust(latency, demand());
        true
    }

    fn adjust(&mut self, latency: Duration, demand: Demand) {
        self.pause = self.pause.saturating_sub(1);
        let is_reference = self.is_at_reference();
        if is_reference {
            (self.references, self.reference_age) = ([self.references[1], latency], 0);
        } else {
            self.reference_age += 1;
        }
        if is_reference && self.doublings > 0 {
            // This period says nothing about the larger windows, which now come back.
            return;
        }
        let reference = self.references[0].min(self.references[1]);
        let factor = if demand.is_contested { WAITING_FACTOR_IF_CONTESTED } else { WAITING_FACTOR };
        if !is_reference && latency > reference.mul_f64(factor) {
            self.doublings -= 1;
            (self.pause, self.next_pause) = (self.next_pause, (2 * self.next_pause).min(PAUSE_PERIODS_MAX));
        } else if !demand.is_any_full {
            self.next_pause = 1;
        } else if self.pause == 0 {
            self.doublings = (self.doublings + 1).min(DOUBLINGS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A caller that wants to have `demand` requests in progress.
    struct Run {
        scale: WindowScale,
        now: Instant,
        demand: u64,
        is_contested: bool,
    }

    impl Run {
        fn new(demand: u64) -> Run {
            let now = Instant::now();
            Run { scale: WindowScale::new(128, now), now, demand, is_contested: false }
        }

        /// Returns the size in each period. `latency_ms` depends on the number of requests in progress.
        fn sizes(&mut self, periods: usize, latency_ms: impl Fn(u64) -> u64) -> Vec<u64> {
            let period = |_| {
                let size = self.scale.size();
                let units = size.min(self.demand);
                let demand = Demand { is_any_full: self.demand > size, is_contested: self.is_contested };
                loop {
                    let began = self.now;
                    self.now += Duration::from_millis(latency_ms(units));
                    if self.scale.note(Sample { began, ended: self.now, units }, || demand) {
                        return size;
                    }
                }
            };
            (0..periods).map(period).collect()
        }
    }

    fn slow_disk(_: u64) -> u64 {
        600
    }

    fn busy_member(in_progress: u64) -> u64 {
        in_progress / 32
    }

    #[test]
    fn windows_grow_to_the_demand_if_that_delays_nobody() {
        let sizes = Run::new(500).sizes(40, slow_disk);
        assert_eq!(sizes, [&[128, 256][..], &[512; 31], &[128], &[512; 6]].concat());
    }

    #[test]
    fn windows_stay_small_if_requests_only_queue() {
        for (is_contested, kept, tried) in [(true, 128, 256), (false, 256, 512)] {
            let mut run = Run { is_contested, ..Run::new(2000) };
            run.sizes(if is_contested { 1 } else { 2 }, busy_member);
            let expected = [1, 2, 4, 8, 8].map(|pause| [vec![tried], vec![kept; pause]].concat()).concat();
            assert_eq!(run.sizes(expected.len(), busy_member), expected);
        }
    }

    #[test]
    fn windows_stay_at_the_largest_size_that_delays_nobody() {
        let sizes = Run::new(100_000).sizes(10, |in_progress| (in_progress / 32).max(30));
        assert_eq!(sizes, [128, 256, 512, 1024, 2048, 1024, 2048, 1024, 1024, 2048]);
    }

    #[test]
    fn windows_follow_a_disk_that_becomes_slow_or_fast() {
        let mut run = Run { is_contested: true, ..Run::new(2000) };
        run.sizes(5, busy_member);
        assert_eq!(run.sizes(12, slow_disk).last(), Some(&2048));
        assert!(run.sizes(60, busy_member)[40..].iter().all(|size| *size <= 256));
    }

    #[test]
    fn one_stall_does_not_pass_for_the_reference() {
        let mut run = Run { is_contested: true, ..Run::new(2000) };
        run.sizes(5, busy_member);
        assert_eq!(run.sizes(1, slow_disk), [128]);
        assert_eq!(run.sizes(3, busy_member), [256, 128, 128]);
    }
}
