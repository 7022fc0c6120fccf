//! Tracks whether a peer is connected: a stream is open in either direction, or the last posted message has arrived.
//!
//! The metrics and the log follow etcd, for which a member is *active* only while this one can open streams to it. Raft
//! may still work without those, but forwarded calls don't.

use std::time::Instant;

/// The kinds of streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamKind {
    /// Carries `MsgApp` in the msgappv2 format.
    Append,
    /// Carries all other messages.
    Message,
}

/// The direction of a stream, as seen by this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Incoming,
    Outgoing,
}

/// The open connections of a peer.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// Incoming append, incoming message, outgoing append, outgoing message.
    streams: [bool; 4],
    last_post_arrived: bool,
    since: Option<Instant>,
    is_active: bool,
}

/// A change between connected and disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ActivityChange {
    Connected,
    Disconnected,
}

impl Activity {
    pub fn since(&self) -> Option<Instant> {
        self.since
    }

    /// Records that a stream was opened or closed.
    pub fn set_stream(&mut self, direction: Direction, kind: StreamKind, open: bool) -> Option<ActivityChange> {
        let index = usize::from(direction == Direction::Outgoing) * 2 + usize::from(kind == StreamKind::Message);
        self.streams[index] = open;
        // The result of an old post is no evidence any more.
        self.last_post_arrived &= open;
        self.update()
    }

    /// Records whether a posted message has arrived.
    pub fn set_post_result(&mut self, arrived: bool) -> Option<ActivityChange> {
        self.last_post_arrived = arrived;
        self.update()
    }

    /// Records that all connections were closed.
    pub fn clear(&mut self) -> Option<ActivityChange> {
        self.streams = [false; 4];
        self.last_post_arrived = false;
        self.update()
    }

    /// Returns whether the peer is active, if that has changed since the last call. Only members have incoming streams.
    pub fn active_change(&mut self, is_member: bool) -> Option<bool> {
        let is_active = if is_member { self.streams[..2].contains(&true) } else { self.since.is_some() };
        (std::mem::replace(&mut self.is_active, is_active) != is_active).then_some(is_active)
    }

    fn update(&mut self) -> Option<ActivityChange> {
        let active = self.last_post_arrived || self.streams.contains(&true);
        match (self.since.is_some(), active) {
            (false, true) => {
                self.since = Some(Instant::now());
                Some(ActivityChange::Connected)
            }
            (true, false) => {
                self.since = None;
                Some(ActivityChange::Disconnected)
            }
            (true, true) | (false, false) => None,
        }
    }
}

impl StreamKind {
    pub const ALL: [StreamKind; 2] = [StreamKind::Append, StreamKind::Message];

    /// The name in request paths.
    pub fn path(self) -> &'static str {
        match self {
            StreamKind::Append => "msgapp",
            StreamKind::Message => "message",
        }
    }

    /// The name in etcd's log messages.
    pub fn name(self) -> &'static str {
        match self {
            StreamKind::Append => "stream MsgApp v2",
            StreamKind::Message => "stream Message",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_whose_port_is_dead_is_connected_but_not_active() {
        let mut activity = Activity::default();
        activity.set_stream(Direction::Outgoing, StreamKind::Message, true);
        activity.set_stream(Direction::Incoming, StreamKind::Message, true);
        assert_eq!([activity.active_change(true), activity.active_change(true)], [Some(true), None]);
        assert_eq!(activity.set_stream(Direction::Incoming, StreamKind::Message, false), None);
        assert_eq!(activity.active_change(true), Some(false));
    }

    #[test]
    fn a_peer_is_connected_while_anything_is_open() {
        let mut activity = Activity::default();
        assert_eq!(activity.set_stream(Direction::Incoming, StreamKind::Append, true), Some(ActivityChange::Connected));
        let since = activity.since().unwrap();
        assert_eq!(activity.set_stream(Direction::Outgoing, StreamKind::Append, true), None);
        assert_eq!(activity.set_stream(Direction::Incoming, StreamKind::Append, false), None);
        assert_eq!(activity.set_post_result(false), None);
        assert_eq!(activity.since(), Some(since));
        assert_eq!(activity.set_post_result(true), None);
        assert_eq!(
            activity.set_stream(Direction::Outgoing, StreamKind::Append, false),
            Some(ActivityChange::Disconnected)
        );
        assert_eq!(activity.set_post_result(true), Some(ActivityChange::Connected));
        assert_eq!(activity.set_post_result(false), Some(ActivityChange::Disconnected));
    }
}
