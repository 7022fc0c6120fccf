//! What the node tells about itself. Nothing here changes it.

use autopilot::comparison::Standing;
use proto::quoratepb::{MemberLinks, MemberReport};

use super::Node;
use crate::action::Role;
use crate::config::Config;

/// The status of the member, for metrics and requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    pub id: u64,
    pub role: Role,
    pub term: u64,
    /// The last term whose election was started by a leadership transfer.
    pub handover_term: u64,
    /// 0 = unknown.
    pub leader: u64,
    pub committed: u64,
    pub applied: u64,
    /// The last index in the log.
    pub last_index: u64,
    /// Pending proposals of this member.
    pub proposals_pending: usize,
    pub proposals_failed: u64,
    /// The number of times a leader was found.
    pub leader_changes: u64,
    pub read_indexes_slow: u64,
    pub read_indexes_failed: u64,
    /// Leases that have expired while this member was leader. Each is counted once, unless its revocation was lost.
    pub leases_expired: u64,
    /// Index of the last recorded snapshot.
    pub snapshot_index: u64,
    /// Bytes of entries that are not yet durable.
    pub unsynced_bytes: usize,
    /// Bytes of the entries that the log in memory holds.
    pub log_bytes: usize,
    /// Whether its disk has hung for long, while the others have committed more.
    pub is_left_behind: bool,
    /// Whether all other members were last seen to run a release that announces bound proposals.
    pub are_peers_current: bool,
}

impl Node {
    pub fn status(&self) -> Status {
        let cx = &self.cx;
        Status {
            id: cx.id,
            role: cx.leadership.role(),
            term: cx.core.term(),
            handover_term: cx.core.handover_term(),
            leader: cx.leadership.leader(),
            committed: cx.core.committed(),
            applied: cx.applied.index,
            last_index: cx.core.last_index(),
            proposals_pending: self.proposer.pending_count(),
            proposals_failed: self.proposer.failed_count(),
            leader_changes: cx.leadership.leader_changes(),
            read_indexes_slow: self.reads.slow_count(),
            read_indexes_failed: self.reads.failed_count(),
            leases_expired: self.leases.expired_count(),
            snapshot_index: self.snapshots.last_index(),
            unsynced_bytes: cx.log.in_flight_size().bytes + self.proposer.gathered_bytes(),
            log_bytes: cx.core.log_bytes(),
            is_left_behind: self.slow_disk.is_left_behind(),
            are_peers_current: cx.peers.are_all_current(),
        }
    }

    /// This member's report for the autopilot. The caller adds the times of syncs and the free space.
    pub fn report(&self) -> MemberReport {
        let cx = &self.cx;
        let ids = || cx.members.iter().map(|member| member.id);
        // After a change of members, the status from the autopilot's last round is outdated.
        let status = self.autopilot.status(cx.core.term(), cx.id, cx.now);
        let status = status.filter(|status| status.members.iter().map(|member| member.id).eq(ids()));
        let is_outvoted = cx.health.standing == Standing::Outvoted;
        let priority = cx.config.autopilot.priority.unwrap_or(autopilot::DEFAULT_PRIORITY);
        MemberReport {
            id: cx.id,
            // No leader hands the leadership to a member with priority 0.
            priority: if is_outvoted || cx.health.is_unfit { 0 } else { priority },
            outvoted: is_outvoted,
            links: Some(MemberLinks { connected: ids().filter(|id| cx.peers.connections.is_active(*id)).collect() }),
            doubtful_links: self.link_checks.doubtful_links(cx),
            stopping: cx.is_stopping(),
            disk_hangs: cx.disk_delay() >= cx.config.election,
            handover_wait_ms: self.autopilot.handover_wait(cx.now).as_millis() as u64,
            status: status.filter(|_| cx.is_leader()).cloned(),
            reads_learner_limit: true,
            max_learners: self.conf_changes.learner_limit.agreed_limit(cx).unwrap_or(0) as u64,
            steps: self.autopilot.steps_taken(),
            stopped_steps: self.autopilot.stopped_steps().to_vec(),
            ..MemberReport::default()
        }
    }

    /// Whether a request or task waits for the next result of the applier. If not, the result can be delivered
    /// together with the next event.
    pub fn waits_for_applied(&self) -> bool {
        self.elections.waits_for_applied()
            || self.cx.is_stopping()
            || !self.publication.is_applied()
            || self.reads.waits_for_applied()
            || self.proposer.waits_for_applied(&self.cx)
            || self.leases.waits_for_applied()
            || self.conf_changes.has_waiting()
            || self.cx.core.is_apply_limited()
    }

    pub fn config(&self) -> &Config {
        &self.cx.config
    }

    /// The term of the entry at `index`; `None` if it is not in the in-memory log. For consistency checks in tests.
    pub fn log_term(&self, index: u64) -> Option<u64> {
        self.cx.core.log_term(index)
    }

    /// The status of raft, including the progress of all members on a leader.
    pub fn raft(&self) -> raft::Status {
        self.cx.core.raft_status()
    }
}
