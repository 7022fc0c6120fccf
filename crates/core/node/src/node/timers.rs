//! When each periodic task is due.

use std::time::Duration;

use super::versions;
use crate::config::Config;
use crate::lessor;

/// The interval of all checks except ticks. Timeouts have this precision.
const HOUSEKEEPING: Duration = Duration::from_millis(100);
/// How often the time is sent to the v2 tree while it contains keys with a TTL.
const V2_SYNC_INTERVAL: Duration = Duration::from_millis(500);
/// How long a removed member continues, to send its last messages.
const REMOVED_LINGER: Duration = Duration::from_secs(1);

/// The node wakes up for `tick` and `housekeeping`. It looks at the other timers during housekeeping.
#[derive(Debug)]
pub(super) struct Timers {
    pub tick: Timer,
    pub housekeeping: Timer,
    pub lease_scan: Timer,
    pub versions: Timer,
    pub downgrade: Timer,
    pub v2_sync: Timer,
    pub purge: Timer,
    stop_after_removal: Option<Duration>,
}

/// Fires at regular intervals.
#[derive(Debug)]
pub(super) struct Timer {
    next: Duration,
    interval: Duration,
}

impl Timers {
    pub fn new(config: &Config, now: Duration) -> Self {
        let every = |interval| Timer { next: now + interval, interval };
        Self {
            tick: every(config.heartbeat),
            housekeeping: every(HOUSEKEEPING),
            lease_scan: every(lessor::SCAN_INTERVAL),
            versions: every(versions::CHECK_INTERVAL),
            downgrade: every(config.downgrade_check_interval),
            v2_sync: every(V2_SYNC_INTERVAL),
            // The first purge is immediate, as in etcd. Otherwise a member that repeatedly stops early because of a
            // full disk would never free space.
            purge: Timer { next: now, interval: config.purge_interval },
            stop_after_removal: None,
        }
    }

    pub fn next_wakeup(&self) -> Duration {
        self.tick.next.min(self.housekeeping.next)
    }

    pub fn check_versions_now(&mut self) {
        self.versions.next = Duration::ZERO;
        self.housekeeping.next = Duration::ZERO;
    }

    /// Called when this member has applied its own removal.
    pub fn schedule_stop_after_removal(&mut self, now: Duration) {
        self.stop_after_removal = Some(now + REMOVED_LINGER);
    }

    pub fn fire_stop_after_removal(&mut self, now: Duration) -> bool {
        self.stop_after_removal.take_if(|at| now >= *at).is_some()
    }
}

impl Timer {
    /// Returns whether the timer is due, and if so, sets its next time. Rounds missed during a pause are skipped.
    pub fn fire(&mut self, now: Duration) -> bool {
        if now < self.next {
            return false;
        }
        self.next = if now >= self.next + self.interval { now + self.interval } else { self.next + self.interval };
        true
    }
}
