//! When the next round of proposals or of reads begins.
//!
//! A round costs each member system calls and thread switches, however few requests it has. So requests gather while
//! they would have to wait anyway: proposals for the leader's sync, reads for the round in progress. They wait only
//! shortly, so with a slow disk or a long link the rounds overlap. No promise depends on these times.

use std::time::Duration;

use proto::raftpb::Message;

use super::Node;

/// The longest wait, from the beginning of the previous round.
const INTERVAL_MAX: Duration = Duration::from_millis(3);
/// So many bytes of proposals are worth a round of their own.
const GATHERED_BYTES_MAX: usize = 64 << 10;

/// The next round of proposals. This member's own are in [`Node::batch`].
#[derive(Debug, Default)]
pub(super) struct NextRound {
    /// From followers.
    pub forwarded: Vec<Message>,
    /// Of all its proposals.
    pub bytes: usize,
    pub previous_began: Duration,
}

impl Node {
    /// When the gathered proposals go to raft; never if there are none.
    pub(super) fn proposals_due(&self) -> Duration {
        if self.batch.is_empty() && self.next_round.forwarded.is_empty() {
            return Duration::MAX;
        }
        let is_syncing =
            self.is_leader() && self.in_flight_entries > 0 && self.core.committed() < self.core.last_index();
        let gathers = is_syncing
            && self.core.has_shortcuts()
            && self.stopping.is_none()
            && self.next_round.bytes < GATHERED_BYTES_MAX;
        if gathers { self.next_round.previous_began + INTERVAL_MAX } else { Duration::ZERO }
    }

    /// When the waiting reads get their round; never if there are none.
    pub(super) fn reads_due(&self) -> Duration {
        self.reads.next_round_at(|| if self.core.has_shortcuts() { INTERVAL_MAX } else { Duration::MAX })
    }
}
