//! What the node knows about its connections to the other members.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::etcdserverpb::Member;
use proto::peer::Program;

/// A stream counts as steady, or as missing, after this many election timeouts.
pub(super) const SETTLED_TIMEOUTS: u32 = 2;

/// The stream on which a peer receives this member's messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stream {
    /// The program that opened the stream. If the stream is closed, the program that opened it last.
    pub program: Program,
    pub is_open: bool,
    /// When the stream was opened or closed.
    since: Duration,
}

impl Stream {
    /// When the stream will have been open, or closed, for long enough to rely on that.
    pub fn settled_at(&self, election_timeout: Duration) -> Duration {
        self.since + election_timeout * SETTLED_TIMEOUTS
    }
}

#[derive(Debug, Default)]
pub(super) struct Peers {
    pub connections: PeerConnections,
    streams: BTreeMap<u64, Stream>,
    /// For each member, when it last answered a heartbeat.
    heard_at: BTreeMap<u64, Option<Duration>>,
    last_heartbeat_at: Duration,
    are_all_current: bool,
}

impl Peers {
    /// Records that a peer has opened its stream, or with `None`, that the stream has ended. Call
    /// [`Self::set_members`] afterwards.
    pub fn set_stream(&mut self, peer: u64, opened_by: Option<Program>, now: Duration) {
        let program = opened_by.or(self.program_of(peer)).unwrap_or(Program::Unknown);
        self.streams.insert(peer, Stream { program, is_open: opened_by.is_some(), since: now });
    }

    /// Called when the members or their streams have changed.
    pub fn set_members(&mut self, own_id: u64, members: &[Member]) {
        self.heard_at = members.iter().map(|member| (member.id, self.heard_at(member.id))).collect();
        let is_current = |id: u64| self.program_of(id) == Some(Program::Current);
        self.are_all_current = members.iter().all(|member| member.id == own_id || is_current(member.id));
    }

    pub fn note_heartbeat(&mut self, now: Duration) {
        self.last_heartbeat_at = now;
    }

    /// Ignores a peer that is not a member.
    pub fn note_heartbeat_response(&mut self, peer: u64, now: Duration) {
        if let Some(heard_at) = self.heard_at.get_mut(&peer) {
            *heard_at = Some(now);
        }
    }

    pub fn stream(&self, peer: u64) -> Option<&Stream> {
        self.streams.get(&peer)
    }

    /// The program that a peer was last seen to run.
    pub fn program_of(&self, peer: u64) -> Option<Program> {
        self.stream(peer).map(|stream| stream.program)
    }

    /// Whether all other members were last seen to run [`Program::Current`].
    pub fn are_all_current(&self) -> bool {
        self.are_all_current
    }

    /// When the last heartbeat of a leader arrived.
    pub fn last_heartbeat_at(&self) -> Duration {
        self.last_heartbeat_at
    }

    /// When a member last answered a heartbeat.
    pub fn heard_at(&self, peer: u64) -> Option<Duration> {
        self.heard_at.get(&peer).copied().flatten()
    }

    /// For how long a member has not answered the heartbeats of this member, which has led since `leader_since`.
    pub fn silence_of(&self, peer: u64, leader_since: Duration, now: Duration) -> Duration {
        now.saturating_sub(self.heard_at(peer).unwrap_or_default().max(leader_since))
    }
}

/// The connected peers, with the time of their connection.
#[derive(Debug, Default)]
pub(super) struct PeerConnections {
    connected_since: BTreeMap<u64, Duration>,
}

impl PeerConnections {
    pub fn set(&mut self, peer: u64, connected: bool, now: Duration) {
        if connected {
            self.connected_since.entry(peer).or_insert(now);
        } else {
            self.connected_since.remove(&peer);
        }
    }

    pub fn connected_since(&self, peer: u64, moment: Duration) -> bool {
        self.connected_since.get(&peer).is_some_and(|since| *since <= moment)
    }

    /// The number of connected peers.
    pub fn active(&self) -> usize {
        self.connected_since.len()
    }

    pub fn is_active(&self, peer: u64) -> bool {
        self.connected_since.contains_key(&peer)
    }

    /// The peer in `of` with the longest connection.
    pub fn longest_connected(&self, of: impl Iterator<Item = u64>) -> Option<u64> {
        of.filter_map(|peer| Some((*self.connected_since.get(&peer)?, peer))).min().map(|(_, peer)| peer)
    }
}
