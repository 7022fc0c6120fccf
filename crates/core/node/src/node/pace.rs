//! When the next round of proposals or of reads begins.
//!
//! A round costs each member system calls and thread switches, however few requests it has. So requests gather while
//! they would have to wait anyway: proposals for the leader's sync, reads for the round in progress. They wait only
//! shortly, so with a slow disk or a long link the rounds overlap. No promise depends on these times.
//!
//! Under load, proposals also wait for the commit of the previous round, but at most as long again as the leader's sync
//! took. That time grows with the wait for a core. So a busy leader saves rounds, and an idle one hardly waits for a link.

use std::time::Duration;

use proto::raftpb::Message;

use super::Node;

/// The longest wait, from the beginning of the previous round.
const INTERVAL_MAX: Duration = Duration::from_millis(3);
/// So many bytes of proposals are worth a round of their own.
const GATHERED_BYTES_MAX: usize = 64 << 10;
/// So many uncommitted entries count as load. A few clients never have that many.
const LOAD_ENTRIES_MIN: u64 = 8;

/// The next round of proposals. This member's own are in [`Node::batch`].
#[derive(Debug, Default)]
pub(super) struct NextRound {
    /// From followers.
    pub forwarded: Vec<Message>,
    /// Of all its proposals.
    pub bytes: usize,
    pub previous_began: Duration,
    /// When entries last became durable on this member.
    pub previous_synced: Duration,
}

impl Node {
    /// When the gathered proposals go to raft; never if there are none.
    pub(super) fn proposals_due(&self) -> Duration {
        if self.batch.is_empty() && self.next_round.forwarded.is_empty() {
            return Duration::MAX;
        }
        let uncommitted = self.core.last_index().saturating_sub(self.core.committed());
        let may_gather = self.is_leader()
            && self.core.has_shortcuts()
            && self.stopping.is_none()
            && self.next_round.bytes < GATHERED_BYTES_MAX;
        let NextRound { previous_began, previous_synced, .. } = self.next_round;
        if may_gather && uncommitted > 0 && self.in_flight_entries > 0 {
            previous_began + INTERVAL_MAX
        } else if may_gather && uncommitted >= LOAD_ENTRIES_MIN {
            previous_began + INTERVAL_MAX.min(2 * previous_synced.saturating_sub(previous_began))
        } else {
            Duration::ZERO
        }
    }

    /// When the waiting reads get their round; never if there are none.
    pub(super) fn reads_due(&self) -> Duration {
        self.reads.next_round_at(|| if self.core.has_shortcuts() { INTERVAL_MAX } else { Duration::MAX })
    }
}
