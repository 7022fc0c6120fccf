//! Automatic compaction by time or by number of revisions. Only the leader compacts; other members just record the
//! revisions.

use std::collections::VecDeque;
use std::time::Duration;

use proto::errors::ClientError;

use crate::config::AutoCompaction;

/// A periodic compactor compacts this often, unless its period is shorter.
const PERIODIC_INTERVAL_MAX: Duration = Duration::from_hours(1);
/// Checks per interval.
const CHECKS_PER_INTERVAL: u32 = 10;
/// The check interval of a revision-based compactor.
const REVISION_INTERVAL: Duration = Duration::from_mins(5);

/// Decides when to compact, and up to which revision.
#[derive(Debug)]
pub(crate) struct Compactor {
    mode: AutoCompaction,
    next_check: Duration,
    /// The revisions at the last checks, oldest first, for as long as the period.
    seen: VecDeque<i64>,
    last_success: Duration,
    compacted_once: bool,
    last_revision: i64,
    /// The revision of a proposed compaction without a response yet.
    proposed: Option<i64>,
    proposed_at: Duration,
    /// Whether the log already says that this proposal timed out.
    timeout_logged: bool,
}

impl Compactor {
    /// `revision` is the current revision of the store.
    pub fn new(mode: AutoCompaction, now: Duration, revision: i64) -> Self {
        let mut compactor = Self {
            mode,
            next_check: Duration::MAX,
            seen: VecDeque::new(),
            last_success: now,
            compacted_once: false,
            last_revision: 0,
            proposed: None,
            proposed_at: now,
            timeout_logged: false,
        };
        if let Some(every) = compactor.check_interval() {
            compactor.next_check = now + every;
            compactor.seen.push_back(revision);
        }
        compactor
    }

    /// When to call [`Self::check`] next.
    pub fn next_check(&self) -> Duration {
        self.next_check
    }

    /// The revision for a compaction if one is due. `active` is true on the leader.
    pub fn check(&mut self, now: Duration, revision: i64, active: bool) -> Option<i64> {
        let every = self.check_interval()?;
        if now < self.next_check {
            return None;
        }
        self.next_check = now + every;
        let target = match self.mode {
            AutoCompaction::Off => None,
            AutoCompaction::Periodic(period) => self.periodic_target(period, now),
            AutoCompaction::Revision(keep) => Some(revision - keep).filter(|target| *target > 0),
        };
        self.remember(revision);
        target.filter(|target| active && *target != self.last_revision)
    }

    /// Records that a compaction to this revision was proposed.
    pub fn proposed(&mut self, revision: i64, now: Duration) {
        self.proposed = Some(revision);
        self.proposed_at = now;
        self.timeout_logged = false;
        self.log_stage("starting", revision, None);
    }

    /// Logs a failure, once, if the last proposal has had no effect within `timeout`.
    pub fn log_if_overdue(&mut self, now: Duration, timeout: Duration) {
        let Some(revision) = self.proposed else { return };
        if !self.timeout_logged && now >= self.proposed_at + timeout {
            self.timeout_logged = true;
            self.log_failure(revision, ClientError::Timeout);
        }
    }

    /// Logs that the compaction to this revision has failed. The leader tries again at its next check.
    pub fn log_failure(&self, revision: i64, error: ClientError) {
        let retry = self.check_interval().unwrap_or_default();
        match self.mode {
            AutoCompaction::Periodic(period) => tracing::warn!(
                revision,
                "compact-period" = ?period,
                "retry-interval" = ?retry,
                error = error.text(),
                "failed auto periodic compaction"
            ),
            AutoCompaction::Revision(keep) => tracing::warn!(
                revision,
                "revision-compaction-retention" = keep,
                "retry-interval" = ?retry,
                error = error.text(),
                "failed auto revision compaction"
            ),
            AutoCompaction::Off => {}
        }
    }

    fn log_stage(&self, stage: &str, revision: i64, took: Option<Duration>) {
        let took = took.map(tracing::field::debug);
        match self.mode {
            AutoCompaction::Periodic(period) => {
                tracing::info!(revision, "compact-period" = ?period, took, "{stage} auto periodic compaction");
            }
            AutoCompaction::Revision(keep) => {
                tracing::info!(
                    revision,
                    "revision-compaction-retention" = keep,
                    took,
                    "{stage} auto revision compaction"
                );
            }
            AutoCompaction::Off => {}
        }
    }

    /// Records that the store is compacted at least to this revision, by the proposal or by another compaction.
    pub fn compacted(&mut self, revision: i64, now: Duration) {
        let Some(target) = self.proposed.filter(|target| *target <= revision) else { return };
        self.proposed = None;
        self.last_revision = target;
        self.last_success = now;
        self.compacted_once = true;
        self.log_stage("completed", target, Some(now.saturating_sub(self.proposed_at)));
    }

    fn periodic_target(&self, period: Duration, now: Duration) -> Option<i64> {
        let wait = if self.compacted_once { interval(period) } else { period };
        if now.saturating_sub(self.last_success) < wait { None } else { self.seen.front().copied() }
    }

    fn check_interval(&self) -> Option<Duration> {
        match self.mode {
            AutoCompaction::Off => None,
            AutoCompaction::Periodic(period) => {
                Some((interval(period) / CHECKS_PER_INTERVAL).max(Duration::from_nanos(1)))
            }
            AutoCompaction::Revision(_) => Some(REVISION_INTERVAL),
        }
    }

    fn remember(&mut self, revision: i64) {
        let (AutoCompaction::Periodic(period), Some(every)) = (self.mode, self.check_interval()) else { return };
        let looks_per_period = usize::try_from(period.as_nanos() / every.as_nanos()).unwrap_or(usize::MAX);
        self.seen.push_back(revision);
        while self.seen.len() > looks_per_period.saturating_add(1) {
            self.seen.pop_front();
        }
    }
}

fn interval(period: Duration) -> Duration {
    period.min(PERIODIC_INTERVAL_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    /// Runs a compactor for some minutes over a store whose revision is the minute plus one. Returns (minute, target)
    /// pairs.
    fn run(mode: AutoCompaction, minutes: u32) -> Vec<(u32, i64)> {
        let mut compactor = Compactor::new(mode, Duration::ZERO, 1);
        let mut out = Vec::new();
        for minute in 1..=minutes {
            let now = MINUTE * minute;
            if let Some(target) = compactor.check(now, i64::from(minute) + 1, true) {
                compactor.proposed(target, now);
                compactor.compacted(target, now);
                out.push((minute, target));
            }
        }
        out
    }

    /// As in etcd, the target is the revision at the last check before the period.
    #[test]
    fn seventy_two_hours_first_after_them_then_hourly() {
        let hour = Duration::from_hours(1);
        let got = run(AutoCompaction::Periodic(72 * hour), 75 * 60);
        assert_eq!(got, [(72 * 60, 1), (73 * 60, 55), (74 * 60, 115), (75 * 60, 175)]);
    }

    #[test]
    fn half_an_hour_every_half_hour() {
        assert_eq!(run(AutoCompaction::Periodic(30 * MINUTE), 120), [(30, 1), (60, 28), (90, 58), (120, 88)]);
    }

    #[test]
    fn a_thousand_revisions_every_five_minutes() {
        let mut compactor = Compactor::new(AutoCompaction::Revision(1000), Duration::ZERO, 1);
        assert_eq!(compactor.check(4 * MINUTE, 5000, true), None);
        assert_eq!(compactor.check(5 * MINUTE, 900, true), None);
        assert_eq!(compactor.check(10 * MINUTE, 1000, true), None);
        assert_eq!(compactor.check(15 * MINUTE, 1500, true), Some(500));
        compactor.proposed(500, 15 * MINUTE);
        compactor.compacted(500, 15 * MINUTE);
        assert_eq!(compactor.check(20 * MINUTE, 1500, true), None, "nothing new");
        assert_eq!(compactor.check(25 * MINUTE, 1600, false), None, "not the leader");
        assert_eq!(compactor.check(30 * MINUTE, 1600, true), Some(600));
    }

    #[test]
    fn a_failed_compaction_is_tried_again_at_the_next_look() {
        let mut compactor = Compactor::new(AutoCompaction::Periodic(10 * MINUTE), Duration::ZERO, 1);
        for minute in 1..10 {
            assert_eq!(compactor.check(MINUTE * minute, 50, true), None);
        }
        assert_eq!(compactor.check(MINUTE * 10, 60, true), Some(1));
        compactor.proposed(1, MINUTE * 10);
        assert_eq!(compactor.check(MINUTE * 11, 70, true), Some(1));
        assert_eq!(compactor.check(MINUTE * 12, 80, true), Some(50));
    }

    #[test]
    fn the_log_has_the_start_one_timeout_and_the_end_of_a_compaction() {
        for (mode, name) in [(AutoCompaction::Periodic(MINUTE), "periodic"), (AutoCompaction::Revision(5), "revision")]
        {
            let mut compactor = Compactor::new(mode, Duration::ZERO, 1);
            let mut lines = Vec::new();
            for minute in 1..=20 {
                let now = MINUTE * minute;
                let logged = crate::captured_log::logged(&format!("auto {name} compaction revision=9"), || {
                    if [2, 12].contains(&minute) {
                        compactor.proposed(9, now);
                    }
                    compactor.log_if_overdue(now, 3 * MINUTE);
                    compactor.compacted(if minute == 8 { 9 } else { 8 }, now);
                });
                lines.extend(logged.iter().map(|line| format!("{minute} {}", line.split(' ').next().unwrap())));
            }
            assert_eq!(lines, ["2 starting", "5 failed", "8 completed", "12 starting", "15 failed"]);
        }
    }

    #[test]
    fn the_first_check_is_a_tenth_of_the_period_after_the_start() {
        let first_check = |mode| Compactor::new(mode, 7 * MINUTE, 1).next_check();
        let modes =
            [AutoCompaction::Periodic(20 * MINUTE), AutoCompaction::Periodic(600 * MINUTE), AutoCompaction::Off];
        assert_eq!(modes.map(first_check), [9 * MINUTE, 13 * MINUTE, Duration::MAX]);
    }

    #[test]
    fn nothing_is_compacted_while_there_are_only_as_many_revisions_as_are_kept() {
        let mut compactor = Compactor::new(AutoCompaction::Revision(10), Duration::ZERO, 1);
        compactor.proposed(3, Duration::ZERO);
        compactor.compacted(3, Duration::ZERO);
        assert_eq!(compactor.check(5 * MINUTE, 10, true), None);
    }
}
