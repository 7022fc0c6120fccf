//! What a member knows of the archive, from reading it and from its own writes.

use std::time::Duration;

use super::Now;
use crate::format::{Manifest, PieceHeader, Position};
use crate::time::Time;

/// The newest intact piece.
#[derive(Clone, Copy)]
pub(super) enum Head {
    /// There is none, so a snapshot has to start the first chain.
    Missing,
    /// The next piece may continue it.
    Open(PieceHeader),
    /// This member's log cannot continue it, so a snapshot has to start a new chain.
    Broken(PieceHeader),
}

impl Head {
    pub fn piece(self) -> Option<PieceHeader> {
        match self {
            Head::Missing => None,
            Head::Open(piece) | Head::Broken(piece) => Some(piece),
        }
    }

    pub fn is_open(self) -> bool {
        matches!(self, Head::Open(_))
    }
}

pub(super) struct KnownArchive {
    pub head: Head,
    /// The number of the newest piece, intact or not.
    pub last_number: u64,
    pub snapshot: Option<Manifest>,
    /// A check has found damage, so a snapshot is due whatever the age of the last one.
    pub is_damaged: bool,
    /// When a scheduled check last passed.
    pub verified: Time,
    /// When this member last read the end of the archive; `None` if it has to do so at once.
    pub refreshed_at: Option<Duration>,
    /// When this member last saw a new piece.
    grown_at: Duration,
}

impl KnownArchive {
    pub fn new(now: Now) -> KnownArchive {
        KnownArchive {
            head: Head::Missing,
            last_number: 0,
            snapshot: None,
            is_damaged: false,
            verified: Time::default(),
            refreshed_at: None,
            grown_at: now.monotonic,
        }
    }

    /// The end of the newest intact piece; zeros if there is none.
    pub fn end(&self) -> Position {
        self.head.piece().map(|head| head.end).unwrap_or_default()
    }

    /// For how long the archive has not grown.
    pub fn silence(&self, now: Now) -> Duration {
        now.monotonic.saturating_sub(self.grown_at)
    }

    /// Whether the next entries cannot be restored without a new snapshot.
    pub fn needs_snapshot(&self) -> bool {
        match self.head {
            Head::Missing | Head::Broken(_) => true,
            Head::Open(head) => self.snapshot.is_none_or(|newest| newest.number < head.chain),
        }
    }

    /// A clock that was set back by more than the interval counts too, so that it does not suspend snapshots.
    pub fn is_snapshot_due(&self, interval: Duration, now: Now) -> bool {
        let age = |newest: Manifest| Duration::from_micros(newest.clock_us.abs_diff(now.wall.0));
        self.is_damaged || self.needs_snapshot() || self.snapshot.is_some_and(|newest| age(newest) >= interval)
    }

    pub fn grown(&mut self, head: Option<PieceHeader>, last_number: u64, now: Now) {
        self.head = head.map_or(Head::Missing, Head::Open);
        (self.last_number, self.grown_at) = (last_number, now.monotonic);
        self.verified = self.verified.max(Time(head.map_or(0, |head| head.verified_us)));
    }

    /// The store has no archive.
    pub fn clear(&mut self) {
        (self.head, self.snapshot, self.last_number) = (Head::Missing, None, 0);
    }
}
