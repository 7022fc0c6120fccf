//! Routes the passing of time to the parts of the node.

use std::time::Duration;

use super::context::Phase;
use super::{Node, leader_tasks};
use crate::action::Action;
use crate::event::{Now, VersionReport};

/// After a pause of this many heartbeats, the process is assumed to have been suspended.
const PAUSE_HEARTBEATS: u32 = 3;

impl Node {
    /// The latest time for the next call of [`Self::wake`]; never after the last action.
    pub fn next_wakeup(&self) -> Duration {
        if self.cx.phase == Phase::Stopped {
            return Duration::MAX;
        }
        let timers = self.timers.next_wakeup().min(self.elections.next_wakeup()).min(self.leases.next_wakeup());
        timers.min(self.next_round_at())
    }

    /// Performs everything that is due: ticks, expirations, timeouts. [`Self::flush`] must follow.
    pub fn wake(&mut self, now: Now) {
        if self.cx.phase == Phase::Stopped {
            return;
        }
        self.set_time(now.monotonic);
        if self.timers.tick.fire(now.monotonic) {
            self.slow_disk.tick_raft(&mut self.cx);
        }
        self.elections.campaign_if_due(&mut self.cx, &self.slow_disk);
        self.leases.continue_scan(&mut self.cx, &mut self.proposer, &mut self.reads);
        if self.timers.housekeeping.fire(now.monotonic) {
            self.run_periodic_tasks(now);
            self.check_deadlines();
        }
    }

    /// Records the current time. If the process was suspended, another leader may have been elected in the meantime.
    pub(super) fn set_time(&mut self, now: Duration) {
        if now > self.cx.now + self.cx.config.heartbeat * PAUSE_HEARTBEATS && self.cx.is_leader() {
            self.cx.leadership.require_confirmation();
            self.reads.restart_confirmation();
            self.link_checks.cancel();
        }
        self.cx.now = now;
    }

    fn run_periodic_tasks(&mut self, now: Now) {
        let at = now.monotonic;
        if self.timers.lease_scan.fire(at) {
            self.leases.scan(&mut self.cx, &mut self.proposer, &mut self.reads);
        }
        if self.timers.versions.fire(at) {
            self.check_versions();
        }
        let checks_downgrade = !self.cx.config.downgrade_check_interval.is_zero();
        if checks_downgrade && self.timers.downgrade.fire(at) && self.cx.applied.downgrade_target.is_some() {
            self.check_versions();
        }
        if self.timers.v2_sync.fire(at) {
            leader_tasks::sync_v2(&mut self.cx, &mut self.proposer, &self.versions, now.unix_millis);
        }
        if self.timers.purge.fire(at) {
            self.cx.emit(Action::Purge { needed: self.snapshots.first_needed_index(&self.cx) });
        }
        leader_tasks::check_compaction(&mut self.cx, &mut self.proposer, &mut self.compactor);
    }

    /// Lets each part time out or retry what it waits for.
    fn check_deadlines(&mut self) {
        self.proposer.expire(&mut self.cx);
        self.reads.expire(&mut self.cx);
        self.transfers.expire(&mut self.cx, &self.autopilot);
        if let Some(target) = self.slow_disk.check(&mut self.cx, &self.autopilot, !self.transfers.is_empty()) {
            self.hand_over(target);
        }
        self.link_checks.begin_if_due(&mut self.cx);
        self.snapshots.check(&mut self.cx);
        self.conf_changes.check_waiting(&mut self.cx, &mut self.proposer, &self.autopilot);
        self.leases.check_waiting(&mut self.cx, &mut self.proposer);
        self.leases.check_unconfirmed(&mut self.cx, &mut self.reads);
        self.publish_if_due();
        if self.timers.fire_stop_after_removal(self.cx.now) {
            self.end(Action::Stopped { removed: true });
        }
    }

    /// On a leader, asks the other members for their versions.
    fn check_versions(&mut self) {
        if !leader_tasks::may_set_version(&self.cx) {
            return;
        }
        if self.cx.members.iter().any(|member| member.id != self.cx.id) {
            self.cx.emit(Action::FetchVersions);
        } else {
            self.versions_reported(&[]);
        }
    }

    pub(super) fn versions_reported(&mut self, reports: &[VersionReport]) {
        self.versions.reported(self.cx.id, self.cx.config.compat, &self.cx.members, reports);
        self.publish_if_due();
        leader_tasks::update_cluster_version(&mut self.cx, &mut self.proposer, &mut self.versions, reports);
    }
}
