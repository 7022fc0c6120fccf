//! When changes are due for a commit.
//!
//! A commit costs four syncs and about ten pages, however little it holds, and the log is durable anyway. So small writes
//! that keep coming share one commit for some seconds. Scripts copy the file of a running member, so all other changes
//! reach it as soon as in etcd.

use std::time::Duration;

/// The times for which a change waits for its commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchIntervals {
    pub prompt: Duration,
    /// For a write that follows another one within this time.
    pub steady: Duration,
}

impl BatchIntervals {
    /// `--backend-batch-interval`. By default, a commit has half a second before the file would lag by 5 s.
    pub fn from_flag(interval: Duration) -> BatchIntervals {
        match interval {
            Duration::ZERO => {
                BatchIntervals { prompt: Duration::from_millis(100), steady: Duration::from_millis(4500) }
            }
            _ => BatchIntervals { prompt: interval, steady: interval },
        }
    }
}

pub(in crate::applier) struct CommitTimer {
    intervals: BatchIntervals,
    /// The time of the first change that is not sealed yet.
    dirty_since: Option<Duration>,
    /// Whether one of those changes must not wait for long.
    is_prompt: bool,
    last_write: Option<Duration>,
    /// The time of the first write that the commit index in the log's file may not cover.
    unrecorded_since: Option<Duration>,
}

impl CommitTimer {
    pub fn new(intervals: BatchIntervals) -> CommitTimer {
        CommitTimer { intervals, dirty_since: None, is_prompt: false, last_write: None, unrecorded_since: None }
    }

    /// Must precede [`CommitTimer::note_change`] if entries have changed keys or leases.
    pub fn note_write(&mut self, now: Duration) {
        self.is_prompt |= self.last_write.replace(now).is_none_or(|last| now >= last + self.intervals.steady);
        self.unrecorded_since.get_or_insert(now);
    }

    pub fn note_change(&mut self, now: Duration, may_wait: bool) {
        self.dirty_since.get_or_insert(now);
        if !may_wait {
            self.is_prompt = true;
            // A start ends with such a change, and the writes that it has replayed are not recent.
            self.last_write = None;
        }
    }

    /// Called when all changes so far have been sealed or discarded.
    pub fn clear(&mut self) {
        *self = CommitTimer { last_write: self.last_write, ..CommitTimer::new(self.intervals) };
    }

    pub fn commit_due(&self) -> Option<Duration> {
        let interval = if self.is_prompt { self.intervals.prompt } else { self.intervals.steady };
        self.dirty_since.map(|since| since + interval)
    }

    /// When the log must record its commit index, in place of a commit that is postponed.
    pub fn record_due(&self) -> Option<Duration> {
        self.unrecorded_since.map(|since| since + self.intervals.prompt)
    }

    /// Whether [`CommitTimer::record_due`] has come. Returns true once for each such time.
    pub fn take_record(&mut self, now: Duration) -> bool {
        self.record_due().is_some_and(|due| now >= due) && self.unrecorded_since.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of the commits and of the records in their place, for writes at these times. All are in milliseconds.
    fn schedule(flag_millis: u64, writes: &[u64]) -> (Vec<u64>, Vec<u64>) {
        let mut timer = CommitTimer::new(BatchIntervals::from_flag(Duration::from_millis(flag_millis)));
        let (mut commits, mut records) = (Vec::new(), Vec::new());
        for millis in 0..20_000 {
            let now = Duration::from_millis(millis);
            if writes.contains(&millis) {
                timer.note_write(now);
                timer.note_change(now, true);
            }
            if timer.commit_due().is_some_and(|due| now >= due) {
                timer.clear();
                commits.push(millis);
            }
            records.extend(timer.take_record(now).then_some(millis));
        }
        (commits, records)
    }

    #[test]
    fn steady_writes_share_a_commit_and_a_write_after_a_rest_does_not_wait() {
        assert_eq!(schedule(0, &[0, 1000, 1050, 2000, 7000]), (vec![100, 5500, 7100], vec![1100, 2100]));
    }

    #[test]
    fn the_flag_sets_one_interval_for_all_writes() {
        assert_eq!(schedule(100, &[0, 1000, 1050, 2000]), (vec![100, 1100, 2100], vec![]));
        assert_eq!(schedule(9000, &[0, 1000]), (vec![9000], vec![]));
    }
}
