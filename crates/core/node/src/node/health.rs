//! What is wrong with this member: its files are damaged or gone, or its list of members differs from the others'.
//!
//! A member with a damaged database may still lead, since all others may be damaged too. But it hands the leadership to a
//! healthy member whenever there is one.

use autopilot::Autopilot;
use autopilot::comparison::Standing;

use super::context::Context;

#[derive(Debug, Default)]
pub(super) struct Health {
    /// The applier can't continue, because an entry needs damaged data.
    pub is_stalled: bool,
    pub has_lost_storage: bool,
    /// The member's data is damaged, or differs from that of the others.
    pub is_unfit: bool,
    /// The result of comparing this member's list of members with the others' lists.
    pub standing: Standing,
}

impl Health {
    /// Whether writes and linearizable reads would only wait for their timeouts.
    pub fn refuses_requests(&self) -> bool {
        self.is_stalled || self.has_lost_storage
    }

    /// Whether raft must keep this member from leading.
    pub fn is_barred(&self) -> bool {
        self.standing == Standing::Outvoted || self.has_lost_storage
    }
}

/// The member to which this unfit leader should hand the leadership, out of the healthy `candidates`.
pub(super) fn healthy_successor(cx: &Context, autopilot: &Autopilot, candidates: &[u64]) -> Option<u64> {
    // A transfer blocks writes until its target has caught up, so the target must not be far behind.
    let is_able = |id: &u64, progress: &raft::tracker::Progress| {
        let is_current = cx.peers.connections.is_active(*id) && progress.matched >= cx.applied.index;
        candidates.contains(id) && is_current && !progress.is_learner && autopilot.priority(*id) > 0
    };
    let able = cx.core.progress().into_iter().filter(|(id, progress)| is_able(id, progress));
    able.max_by_key(|(id, progress)| (autopilot.priority(*id), progress.matched)).map(|(id, _)| id)
}
