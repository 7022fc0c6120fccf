//! When the next round of proposals or of reads begins.
//!
//! Each round costs every member system calls and thread switches, however few requests it has. So requests gather while
//! they would have to wait anyway: proposals during the leader's sync, reads during the round in progress. The wait is
//! short, so rounds overlap if the disk is slow or the network has a high latency. Correctness doesn't depend on these times.
//!
//! Under load, proposals also wait for the commit of the previous round, but at most as long again as the leader's sync
//! took. That time includes waiting for a CPU. So a busy leader saves rounds, and an idle one adds hardly any latency.

use std::time::Duration;

use super::context::Context;

/// The longest wait, from the beginning of the previous round.
const INTERVAL_MAX: Duration = Duration::from_millis(3);
/// A round begins without further waiting once this many bytes of proposals have gathered.
const GATHERED_BYTES_MAX: usize = 64 << 10;
/// This many uncommitted entries count as load. A few clients never cause that many.
const LOAD_ENTRIES_MIN: u64 = 8;

/// Times the rounds of proposals.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The bytes of all proposals for the next round, including forwarded ones.
    gathered_bytes: usize,
    previous_began: Duration,
    /// When entries last became durable on this member.
    previous_synced: Duration,
}

impl Pace {
    pub fn add_bytes(&mut self, bytes: usize) {
        self.gathered_bytes += bytes;
    }

    pub fn begin_round(&mut self, now: Duration) {
        self.gathered_bytes = 0;
        self.previous_began = now;
    }

    pub fn note_sync(&mut self, now: Duration) {
        self.previous_synced = now;
    }

    /// When the next round should begin, if proposals wait for it.
    pub fn next_round_at(&self, cx: &Context) -> Duration {
        let uncommitted = cx.core.last_index().saturating_sub(cx.core.committed());
        let may_gather =
            cx.is_leader() && cx.core.has_shortcuts() && !cx.is_stopping() && self.gathered_bytes < GATHERED_BYTES_MAX;
        if may_gather && uncommitted > 0 && cx.log.in_flight_size().entries > 0 {
            self.previous_began + INTERVAL_MAX
        } else if may_gather && uncommitted >= LOAD_ENTRIES_MIN {
            self.previous_began + INTERVAL_MAX.min(2 * self.previous_synced.saturating_sub(self.previous_began))
        } else {
            Duration::ZERO
        }
    }
}

/// How long after its beginning a round of reads may be overlapped by the next one.
pub(super) fn read_interval(cx: &Context) -> Duration {
    if cx.core.has_shortcuts() { INTERVAL_MAX } else { Duration::MAX }
}
