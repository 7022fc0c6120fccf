//! Limits how often snapshots are sent to peers.
//!
//! Raft requests another snapshot as soon as the last one is reported, successful or not. A peer that cannot install
//! it, or whose log hangs afterwards, would be sent the whole database at the rate of heartbeats. So the delay before
//! each further snapshot to the same peer grows. While raft waits for a snapshot, it sends the peer nothing else.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::raftpb::Message;

/// The delay between the first snapshot to a peer and the next one. Doubles each time.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The delay is reset after this time without a snapshot.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
struct PeerSnapshots {
    /// Whether a snapshot is being sent.
    under_way: bool,
    /// When the last snapshot ended, and the number of consecutive ones.
    ended: Duration,
    in_a_row: u32,
    /// A snapshot that raft has requested too early.
    held: Option<Message>,
}

impl PeerSnapshots {
    fn next_allowed_at(&self) -> Duration {
        let pause = PAUSE.saturating_mul(1 << self.in_a_row.saturating_sub(1).min(10)).min(PAUSE_MAX);
        if self.in_a_row == 0 { Duration::ZERO } else { self.ended + pause }
    }
}

/// The peers to which this leader has sent snapshots.
#[derive(Debug, Default)]
pub(super) struct SnapshotThrottle {
    peers: BTreeMap<u64, PeerSnapshots>,
}

impl SnapshotThrottle {
    /// Takes a snapshot message from raft. Returns it if it may be sent now.
    pub fn request(&mut self, message: Message, now: Duration) -> Option<Message> {
        let peer = self.peers.entry(message.to).or_default();
        if now >= peer.ended + FORGOTTEN_AFTER && !peer.under_way {
            peer.in_a_row = 0;
        }
        if now < peer.next_allowed_at() {
            peer.held = Some(message);
            return None;
        }
        peer.under_way = true;
        peer.held = None;
        Some(message)
    }

    /// Records the end of sending a snapshot.
    pub fn ended(&mut self, peer: u64, now: Duration) {
        let peer = self.peers.entry(peer).or_default();
        peer.under_way = false;
        peer.ended = now;
        peer.in_a_row = peer.in_a_row.saturating_add(1);
    }

    /// Delayed snapshots that may now be sent and that the peer still waits for.
    pub fn due(&mut self, now: Duration, mut waits: impl FnMut(u64) -> bool) -> Vec<Message> {
        let mut due = Vec::new();
        for (id, peer) in &mut self.peers {
            if now < peer.next_allowed_at() {
                continue;
            }
            if let Some(message) = peer.held.take().filter(|_| waits(*id)) {
                peer.under_way = true;
                due.push(message);
            }
        }
        due
    }

    /// Called when this member is no longer leader.
    pub fn clear(&mut self) {
        self.peers.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEC: Duration = Duration::from_secs(1);

    fn to(peer: u64) -> Message {
        Message { to: peer, ..Message::default() }
    }

    /// A peer that refuses every snapshot, or immediately requests another one, for two minutes.
    #[test]
    fn pauses_grow() {
        let mut snapshots = SnapshotThrottle::default();
        let mut sent = Vec::new();
        for second in 0..120 {
            let now = SEC * second;
            for message in snapshots.request(to(2), now).into_iter().chain(snapshots.due(now, |_| true)) {
                assert_eq!(message.to, 2);
                sent.push(second);
                snapshots.ended(2, now);
            }
        }
        let pauses = Vec::from_iter(sent.windows(2).map(|pair| SEC * (pair[1] - pair[0])));
        assert!(sent[0] == 0 && pauses.is_sorted() && sent.len() <= 30, "{sent:?}");
        assert_eq!((pauses.first(), pauses.last()), (Some(&PAUSE), Some(&PAUSE_MAX)));
        assert!(snapshots.request(to(3), SEC * 120).is_some(), "other peers are not delayed");
        assert!(snapshots.request(to(2), SEC * 300).is_some(), "the delay is reset after a while");
    }

    #[test]
    fn one_that_is_no_longer_wanted_does_not_go() {
        let mut snapshots = SnapshotThrottle::default();
        assert!(snapshots.request(to(2), SEC).is_some());
        snapshots.ended(2, SEC * 50);
        assert!(snapshots.request(to(2), SEC * 50).is_none());
        assert!(snapshots.due(SEC * 51, |_| false).is_empty());
        assert!(snapshots.due(SEC * 52, |_| true).is_empty());
    }

    #[test]
    fn the_pauses_begin_again_after_a_while_without_a_snapshot() {
        for (idle, begins_again) in [(FORGOTTEN_AFTER - SEC, false), (FORGOTTEN_AFTER, true)] {
            let mut snapshots = SnapshotThrottle::default();
            (0..2).for_each(|_| snapshots.ended(2, SEC * 100));
            let now = SEC * 100 + idle;
            assert!(snapshots.request(to(2), now).is_some());
            snapshots.ended(2, now);
            assert!(snapshots.request(to(2), now).is_none());
            assert_eq!(snapshots.due(now + PAUSE, |_| true).len(), usize::from(begins_again));
        }
    }
}
