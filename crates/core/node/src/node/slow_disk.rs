//! Reaction of a leader to its own hanging disk. The other members can commit without it, heartbeats and reads need no
//! disk, and the quorum check sees no problem; but writes through this member and its applier are blocked. After one
//! election timeout it transfers leadership to the voter with the most complete log.

use std::time::Duration;

use super::Node;
use super::ready::InFlightBatch;

/// See [`super::Status::is_left_behind`].
const LEFT_BEHIND_AFTER: Duration = Duration::from_secs(10);
/// A member that leads again within so many election timeouts of its handover has no better successor.
const RETURN_TIMEOUTS: u32 = 10;
/// The election timeouts for which such a member keeps the leadership, since elections cost more than a slow disk. The
/// wait ends early after [`LEFT_BEHIND_AFTER`].
const KEEP_TIMEOUTS: u32 = 60;

impl Node {
    /// How long the oldest unconfirmed batch has been waiting for the disk.
    pub(super) fn disk_delay(&self, now: Duration) -> Duration {
        self.in_flight.front().map_or(Duration::ZERO, |batch| now.saturating_sub(batch.since()))
    }

    /// Transfers leadership if the disk hangs. Repeated after each election timeout.
    pub(super) fn check_slow_disk(&mut self, now: Duration) {
        let delay_max = self.config.election;
        let delay = self.disk_delay(now);
        self.is_left_behind = delay > LEFT_BEHIND_AFTER && self.core.committed() > self.core.last_durable_index();
        if delay < delay_max || !self.is_current_leader() || self.stopping.is_some() {
            return;
        }
        let has_returned =
            |at: Duration| at < self.leader_since && self.leader_since < at + delay_max * RETURN_TIMEOUTS;
        let timeouts = |at: Duration| if has_returned(at) && !self.is_left_behind { KEEP_TIMEOUTS } else { 1 };
        let is_early = |at: Duration| now < at + delay_max * timeouts(at);
        if self.disk_handover.is_some_and(is_early) || !self.transfers.is_empty() {
            return;
        }
        let Some(target) = self.successor() else { return };
        self.disk_handover = Some(now);
        self.autopilot.note_handover(now);
        tracing::warn!(
            "{:x} hands leadership to {target:x}: its own disk has not answered for {} ms",
            self.id,
            delay.as_millis()
        );
        self.propose_batch();
        self.core.transfer_leader(target);
    }

    /// The responding voter with the highest priority, and then the most complete log. It must have all committed
    /// entries and also those that this member's disk has not written yet; otherwise its disk is no better. The other
    /// voters must form a quorum without this member, because its vote also waits for its disk.
    fn successor(&self) -> Option<u64> {
        let progress = self.core.progress();
        let voters = progress.values().filter(|progress| !progress.is_learner).count();
        let answers = |id: u64, recent: bool| id != self.id && (recent || self.peers.is_active(id));
        let others = || progress.iter().filter(|(id, p)| !p.is_learner && answers(**id, p.recent_active));
        if others().count() < voters / 2 + 1 {
            return None;
        }
        let stuck = self.in_flight.front().map_or(0, InFlightBatch::last_index);
        let wanted = self.core.committed().max(stuck);
        let able = others().filter(|(_, progress)| progress.matched >= wanted);
        able.max_by_key(|(id, progress)| (self.autopilot.priority(**id), progress.matched, std::cmp::Reverse(**id)))
            .map(|(id, _)| *id)
    }
}
