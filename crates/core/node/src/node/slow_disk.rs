//! What a member does while the syncs of its own log are slow, or hang.
//!
//! A member of etcd blocks during a sync. So its own sync never uses up its election timeout, and a leader whose disk
//! hangs is replaced. This member keeps working during a sync, and needs the rules here to get the same two results.

use std::cmp::Reverse;
use std::time::Duration;

use autopilot::Autopilot;
use bytes::Bytes;
use proto::peer::Program;

use super::context::Context;

/// See [`super::Status::is_left_behind`].
const LEFT_BEHIND_AFTER: Duration = Duration::from_secs(10);
/// A probe is quick if the leader's own sync has already taken this many times as long.
const QUICK_FACTOR: u32 = 5;
/// A handover needs this many quick probes in a row. One may also be quick because a stall of all disks has just ended.
const QUICK_PROBES_MIN: u32 = 2;
/// A handover may take as long as this many probes: the successor syncs the last entries, and then its own vote.
const HANDOVER_PROBES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct SlowDisk {
    is_left_behind: bool,
    /// When the log writer last confirmed a batch. Its current sync began after that.
    confirmed_at: Duration,
    /// When a batch was last seen to wait long for the disk, and how long it had waited.
    last_long_delay: Option<(Duration, Duration)>,
    handover: Option<Handover>,
    /// The latest probe during the current sync.
    probe: Option<Probe>,
    /// While the log ends with this probe, no new series of probes begins. Otherwise the sync of each probe would cause
    /// the next one, and an idle cluster with slow disks would write probes forever.
    last_probe_index: u64,
}

/// An empty entry that a leader appends while its own sync hangs. Its commit shows how fast the other voters are without it.
#[derive(Clone, Copy, Debug)]
struct Probe {
    index: u64,
    sent_at: Duration,
    /// The number of quick probes directly before this one.
    quick_before: u32,
}

/// A transfer of the leadership that may take longer than the election timeout, after which raft aborts it.
#[derive(Clone, Copy, Debug)]
struct Handover {
    target: u64,
    term: u64,
    deadline: Duration,
}

impl SlowDisk {
    /// Called when the log writer has confirmed a batch.
    pub fn note_sync(&mut self, now: Duration) {
        self.confirmed_at = now;
        self.probe = None;
    }

    /// See [`super::Status::is_left_behind`].
    pub fn is_left_behind(&self) -> bool {
        self.is_left_behind
    }

    /// Whether the current sync takes so long that this member postpones its next campaign.
    pub fn is_sync_slow(&self, cx: &Context) -> bool {
        self.sync_time(cx) >= cx.config.heartbeat
    }

    /// Advances raft's clock by one heartbeat interval, unless this member is no leader and waits for a slow sync.
    pub fn tick_raft(&mut self, cx: &mut Context) {
        if cx.core.is_leader() {
            self.count_syncing_voters_as_active(cx);
            cx.core.tick();
            self.prolong_handover(cx);
        } else if !self.is_sync_slow(cx) {
            cx.core.tick();
        }
    }

    /// Returns the member to which the caller must hand the leadership, if any.
    ///
    /// A leader hands over if its sync has taken an election timeout, and the others commit new entries much faster. These
    /// commits also show that they can elect a successor without this member, whose vote would wait for its disk.
    pub fn check(&mut self, cx: &mut Context, autopilot: &Autopilot, has_transfers: bool) -> Option<u64> {
        let is_behind = cx.core.committed() > cx.core.last_durable_index();
        self.is_left_behind = is_behind && cx.disk_delay() > LEFT_BEHIND_AFTER;
        let sync_time = self.sync_time(cx);
        let is_leaving = cx.core.is_transferring() || has_transfers || cx.is_stopping();
        if sync_time < cx.config.election || !cx.is_current_leader() || is_leaving {
            self.probe = None;
            return None;
        }
        match self.probe {
            None if cx.core.last_index() == self.last_probe_index => {}
            None => self.send_probe(cx, 0),
            Some(probe) if cx.core.committed() < probe.index => {}
            Some(probe) if (cx.now - probe.sent_at) * QUICK_FACTOR > sync_time => self.send_probe(cx, 0),
            Some(probe) if probe.quick_before + 1 < QUICK_PROBES_MIN => self.send_probe(cx, probe.quick_before + 1),
            Some(probe) => return self.plan_handover(cx, autopilot, probe),
        }
        None
    }

    /// How long the current sync has taken so far.
    fn sync_time(&self, cx: &Context) -> Duration {
        cx.disk_delay().min(cx.now.saturating_sub(self.confirmed_at))
    }

    /// Restarts a transfer that raft has aborted, until the handover's own deadline. Otherwise raft would accept new
    /// proposals, and the successor's log would be shorter than those of its voters.
    fn prolong_handover(&mut self, cx: &mut Context) {
        self.handover.take_if(|handover| cx.now >= handover.deadline || handover.term != cx.core.term());
        if let Some(handover) = self.handover.filter(|_| cx.core.is_leader() && !cx.core.is_transferring()) {
            cx.core.transfer_leader(handover.target);
        }
    }

    /// Members of etcd answer no heartbeats during their syncs. If this leader's own disk has been slow lately, theirs may be
    /// too. So a silent one counts for the quorum check, until its silence exceeds this leader's delay by a request timeout.
    /// Leases then wait for a real confirmation of the leadership.
    fn count_syncing_voters_as_active(&mut self, cx: &mut Context) {
        let (silence_min, margin) = (cx.config.election / 2, cx.config.request_timeout());
        if cx.disk_delay() >= silence_min {
            self.last_long_delay = Some((cx.now, cx.disk_delay()));
        }
        let Some((_, delay)) = self.last_long_delay.filter(|(at, _)| cx.now < *at + margin) else { return };
        let may_be_syncing = |id: &u64| {
            let silence = cx.peers.silence_of(*id, cx.leadership.leader_since(), cx.now);
            cx.peers.program_of(*id) != Some(Program::Current) && (silence_min..delay + margin).contains(&silence)
        };
        for id in Vec::from_iter(cx.other_voters().filter(may_be_syncing)) {
            cx.core.report_active(id);
            cx.leadership.require_confirmation();
        }
    }

    fn send_probe(&mut self, cx: &mut Context, quick_before: u32) {
        // If raft refuses it, the next check sends it.
        if cx.core.propose(vec![Bytes::new()]).is_ok() {
            let index = cx.core.last_index();
            self.probe = Some(Probe { index, sent_at: cx.now, quick_before });
            self.last_probe_index = index;
        }
    }

    /// Of the voters that have the probe, chooses the one with the highest priority, and then the most complete log.
    fn plan_handover(&mut self, cx: &Context, autopilot: &Autopilot, probe: Probe) -> Option<u64> {
        let quick = cx.other_voters().filter(|id| cx.core.matched_by(*id) >= Some(probe.index));
        let target = quick.max_by_key(|id| (autopilot.priority(*id), cx.core.matched_by(*id), Reverse(*id)))?;
        tracing::warn!(
            "{:x} hands leadership to {target:x}: its own disk has not answered for {} ms",
            cx.id,
            self.sync_time(cx).as_millis()
        );
        // If the transfer fails, the probes begin again.
        self.probe = None;
        self.last_probe_index = 0;
        let deadline = cx.now + HANDOVER_PROBES * (cx.now - probe.sent_at);
        self.handover = Some(Handover { target, term: cx.core.term(), deadline });
        Some(target)
    }
}
