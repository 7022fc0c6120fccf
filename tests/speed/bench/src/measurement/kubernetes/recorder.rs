//! Collects the figures of a run in progress, interval by interval. No I/O.

use super::plan::Plan;
use super::results::{CpuTimes, Interval, Peaks};
use crate::BoxError;
use crate::load::LATENCY_US_MAX;
use hdrhistogram::Histogram;
use std::time::Duration;

/// All times count from the first request of the load.
pub struct Recorder {
    interval_us: u64,
    length: Duration,
    intervals: Vec<OpenInterval>,
    /// The times up to the last sample.
    cpu: Option<CpuTimes>,
}

struct OpenInterval {
    figures: Interval,
    send_us: Histogram<u64>,
    write_us: Histogram<u64>,
    watch_us: Histogram<u64>,
}

impl Recorder {
    pub fn new(plan: &Plan) -> Result<Recorder, BoxError> {
        let histogram = Histogram::new_with_max(LATENCY_US_MAX, 2)?;
        let open = |number: u32| {
            let (start, end) = (plan.interval * number, (plan.interval * (number + 1)).min(plan.length));
            OpenInterval {
                figures: Interval {
                    start_secs: start.as_secs_f64(),
                    end_secs: end.as_secs_f64(),
                    ..Interval::default()
                },
                send_us: histogram.clone(),
                write_us: histogram.clone(),
                watch_us: histogram.clone(),
            }
        };
        let intervals = (0..plan.interval_count() as u32).map(open).collect();
        Ok(Recorder { interval_us: plan.interval.as_micros() as u64, length: plan.length, intervals, cpu: None })
    }

    pub fn offered(&mut self, due: Duration, now: Duration) {
        let interval = self.at(due);
        interval.figures.offered += 1;
        interval.send_us.saturating_record(delay_us(due, now));
    }

    pub fn served(&mut self, due: Duration, now: Duration) {
        let interval = self.at(due);
        interval.figures.served += 1;
        interval.write_us.saturating_record(delay_us(due, now));
        if now < self.length {
            self.at(now).figures.completed += 1;
        }
    }

    pub fn excused(&mut self, due: Duration) {
        self.at(due).figures.excused += 1;
    }

    pub fn watched(&mut self, due: Duration, now: Duration) {
        self.at(due).watch_us.saturating_record(delay_us(due, now));
    }

    pub fn expired(&mut self, now: Duration) {
        self.at(now).figures.expiries += 1;
    }

    /// Takes a sample that covers the time from `since` on. The CPU times are totals, so the first sample only sets their start.
    pub fn sampled(&mut self, since: Duration, sizes: Peaks, total: CpuTimes) {
        let before = self.cpu.replace(total).unwrap_or(total);
        let Interval { peaks, cpu, .. } = &mut self.at(since).figures;
        peaks.file_bytes = peaks.file_bytes.max(sizes.file_bytes);
        peaks.private_bytes = peaks.private_bytes.max(sizes.private_bytes);
        peaks.disk_bytes = peaks.disk_bytes.max(sizes.disk_bytes);
        cpu.members += total.members - before.members;
        cpu.generator += total.generator - before.generator;
        cpu.idle += total.idle - before.idle;
        cpu.io_wait += total.io_wait - before.io_wait;
        cpu.stolen += total.stolen - before.stolen;
    }

    /// The figures so far of the interval that contains this time.
    pub fn figures_at(&mut self, time: Duration) -> Interval {
        self.at(time).figures()
    }

    /// The figures of all intervals that have begun before this time.
    pub fn figures_until(&self, end: Duration) -> Vec<Interval> {
        let begun = self.intervals.iter().filter(|interval| interval.figures.start_secs < end.as_secs_f64());
        begun.map(OpenInterval::figures).collect()
    }

    /// Times after the run count in its last interval.
    fn at(&mut self, time: Duration) -> &mut OpenInterval {
        let number = (time.as_micros() as u64 / self.interval_us) as usize;
        let last = self.intervals.len() - 1;
        &mut self.intervals[number.min(last)]
    }
}

impl OpenInterval {
    fn figures(&self) -> Interval {
        let p99_ms = |histogram: &Histogram<u64>| histogram.value_at_quantile(0.99) as f64 / 1e3;
        Interval {
            write_p99_ms: p99_ms(&self.write_us),
            write_max_ms: self.write_us.max() as f64 / 1e3,
            send_p99_ms: p99_ms(&self.send_us),
            watch_events: self.watch_us.len(),
            watch_p99_ms: p99_ms(&self.watch_us),
            ..self.figures.clone()
        }
    }
}

fn delay_us(due: Duration, now: Duration) -> u64 {
    now.saturating_sub(due).as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::super::plan::Load;
    use super::*;

    #[test]
    fn a_late_response_counts_where_its_write_was_due() {
        let mut recorder = Recorder::new(&Plan::hour(Load::A)).unwrap();
        let [due, sent, answered] = [59, 60, 61].map(Duration::from_secs);
        recorder.offered(due, sent);
        recorder.served(due, answered);
        let [first, second] = recorder.figures_until(answered).try_into().unwrap();
        assert_eq!((first.served, first.completed, second.served, second.completed), (1, 0, 0, 1));
        assert!((2000.0..2020.0).contains(&first.write_p99_ms), "{first:?}");
        assert!((1000.0..1010.0).contains(&first.send_p99_ms), "{first:?}");
    }
}
