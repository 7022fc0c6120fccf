//! What the node does if its member's files are damaged or gone.
//!
//! A member with a damaged database is not barred from leading, since all others may be damaged too. It only hands the
//! leadership to a sound member whenever there is one.

use std::time::Duration;

use proto::errors::ClientError;

use super::Node;

#[derive(Debug, Default)]
pub(super) struct Impairment {
    is_stalled: bool,
    pub has_lost_storage: bool,
    pub is_unfit: bool,
}

impl Impairment {
    /// Whether writes and linearizable reads would only wait for their timeouts.
    pub fn refuses_requests(&self) -> bool {
        self.is_stalled || self.has_lost_storage
    }
}

impl Node {
    pub(super) fn set_stalled(&mut self, is_stalled: bool) {
        self.impairment.is_stalled = is_stalled;
        if is_stalled {
            self.fail_waiting_requests();
        }
    }

    pub(super) fn set_storage_lost(&mut self, is_lost: bool) {
        self.impairment.has_lost_storage = is_lost;
        self.update_bar();
        if is_lost {
            self.core.forget_leader();
            self.fail_waiting_requests();
        }
    }

    /// Like a timeout, this leaves open whether a write takes effect.
    fn fail_waiting_requests(&mut self) {
        self.propose_batch();
        for ticket in self.reads.drain().into_iter().chain(self.proposals.drain()) {
            self.fail(ticket, ClientError::Damaged);
        }
    }

    pub(super) fn set_fitness(&mut self, is_fit: bool, successors: &[u64], now: Duration) {
        self.impairment.is_unfit = !is_fit;
        if is_fit || !self.is_current_leader() || !self.transfers.is_empty() || self.stopping.is_some() {
            return;
        }
        // A transfer blocks writes until its target has caught up, so the target must not be far behind.
        let is_able = |id: &u64, progress: &raft::tracker::Progress| {
            let is_current = self.peers.is_active(*id) && progress.matched >= self.applied.index;
            successors.contains(id) && is_current && !progress.is_learner && self.autopilot.priority(*id) > 0
        };
        let able = self.core.progress().into_iter().filter(|(id, progress)| is_able(id, progress));
        let Some((target, _)) = able.max_by_key(|(id, progress)| (self.autopilot.priority(*id), progress.matched))
        else {
            return;
        };
        tracing::warn!("{:x} hands leadership to {target:x}: its own data is damaged, or differs", self.id);
        self.autopilot.note_handover(now);
        self.propose_batch();
        self.core.transfer_leader(target);
    }
}
