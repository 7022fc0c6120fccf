//! Limits how fast snapshots are read while clients write. At full speed, a snapshot keeps the disk and a processor so
//! busy that syncs of the log take several times as long.

use nonpoison::Mutex;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

/// How long after an applied entry another one is expected.
const BUSY_TIME: Duration = Duration::from_millis(100);
/// How much lost time may be caught up, because timers fire late.
const SLACK: Duration = Duration::from_millis(2);

/// A rate that several snapshots share.
pub struct SnapshotPace {
    bytes_per_second: Option<NonZeroU64>,
    schedule: Mutex<Schedule>,
}

#[derive(Default)]
struct Schedule {
    /// The applied index at the last read, and when it was last seen to change.
    applied: u64,
    changed_at: Option<Instant>,
    /// When the next read is due at the full rate.
    due_at: Option<Instant>,
}

impl SnapshotPace {
    /// 0 means no limit.
    pub fn new(bytes_per_second: u64) -> SnapshotPace {
        SnapshotPace { bytes_per_second: NonZeroU64::new(bytes_per_second), schedule: Mutex::default() }
    }

    /// The pause after a read of `bytes`. There is none once the applied index has stood still for a moment: the cluster
    /// is idle then, or needs this snapshot for its quorum.
    pub fn pause(&self, bytes: usize, applied: u64, now: Instant) -> Duration {
        let Some(rate) = self.bytes_per_second else { return Duration::ZERO };
        let mut schedule = self.schedule.lock();
        if std::mem::replace(&mut schedule.applied, applied) != applied {
            schedule.changed_at = Some(now);
        }
        if schedule.changed_at.is_none_or(|at| now >= at + BUSY_TIME) {
            return Duration::ZERO;
        }
        let from = schedule.due_at.map_or(now, |at| at.max(now - SLACK));
        let due_at = from + Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / rate);
        schedule.due_at = Some(due_at);
        due_at.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn readers_share_the_rate_while_entries_are_applied() {
        let (pace, start) = (SnapshotPace::new(1_000_000), Instant::now());
        assert_eq!(pace.pause(5000, 1, start), 5 * MS);
        assert_eq!(pace.pause(5000, 1, start), 10 * MS, "another reader queues behind the first");
        assert_eq!(pace.pause(5000, 1, start + 11 * MS), 4 * MS, "a late timer is made up for");
        assert_eq!(pace.pause(5000, 1, start + 50 * MS), 5 * MS - SLACK, "a slow receiver saves up no burst");
        assert_eq!(pace.pause(1000, 1, start + 60 * MS), Duration::ZERO, "below the rate, nobody is slowed down");
        assert_eq!(pace.pause(5000, 1, start + 100 * MS), Duration::ZERO, "nothing is written any more");
        assert_eq!(pace.pause(5000, 2, start + 101 * MS), 5 * MS - SLACK);
    }

    #[test]
    fn a_rate_of_zero_is_no_limit() {
        assert_eq!(SnapshotPace::new(0).pause(1 << 30, 1, Instant::now()), Duration::ZERO);
    }
}
