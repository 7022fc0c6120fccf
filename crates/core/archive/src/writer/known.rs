//! What a member knows of the archive, from reading it and from its own writes.

use std::time::Duration;

use super::{Member, MemberCondition, Now};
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

/// The store lacks objects of a chain.
pub(super) struct Loss {
    pub chain: u64,
    pub cause: String,
}

/// Why a snapshot may not have the cluster's data, although it is intact. Every later state would inherit the difference.
#[derive(Clone, Copy)]
pub(super) enum Doubt {
    AuthorDiffers,
    /// The snapshot's author was removed from the cluster. That happens to members whose data differs, and the next
    /// writer can't learn the reason.
    AuthorRemoved,
}

impl Doubt {
    /// `None` if there may be nothing wrong.
    pub fn error(self) -> Option<String> {
        let text = "the newest full snapshot is from a member whose data differs; a sound member will take a new one";
        matches!(self, Doubt::AuthorDiffers).then(|| text.to_owned())
    }
}

pub(super) struct KnownArchive {
    pub head: Head,
    /// The number of the newest piece, intact or not.
    pub last_number: u64,
    pub snapshot: Option<Manifest>,
    /// A check has found damage, so a snapshot is due whatever the age of the last one.
    pub is_damaged: bool,
    /// The number of the doubted snapshot, and the reason. The doubt remains after its author has been repaired.
    doubt: Option<(u64, Doubt)>,
    /// This member's ID, and the time when it discarded data that differed. It is checked only once, because the clock
    /// may have been set back.
    pub repair: Option<(u64, Time)>,
    /// When a scheduled check last passed.
    pub verified: Time,
    /// When this member last read the end of the archive; `None` if it has to do so at once.
    pub refreshed_at: Option<Duration>,
    /// The chain that was last seen complete, and its last piece at that time.
    pub proved: Option<(u64, u64)>,
    /// When this member last checked that the chain is complete; `None` if it must check immediately.
    pub proved_at: Option<Duration>,
    /// Until a chain is seen whole again.
    pub loss: Option<Loss>,
    /// Since the start of the process.
    pub losses: u64,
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
            doubt: None,
            repair: None,
            verified: Time::default(),
            refreshed_at: None,
            proved: None,
            proved_at: None,
            loss: None,
            losses: 0,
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
        !self.head.is_open() || self.snapshot_of_chain().is_none() || self.is_lost()
    }

    /// The newest snapshot, if it leads to the newest piece.
    pub fn snapshot_of_chain(&self) -> Option<Manifest> {
        let head = self.head.piece()?;
        self.snapshot.filter(|newest| newest.number >= head.chain)
    }

    /// Whether the present chain was seen whole.
    pub fn is_proved(&self) -> bool {
        self.head.piece().is_some_and(|head| self.proved.is_some_and(|(chain, _)| chain == head.chain))
    }

    /// Whether the store lacks objects of the present chain.
    pub fn is_lost(&self) -> bool {
        self.head.piece().is_some_and(|head| self.loss.as_ref().is_some_and(|loss| loss.chain == head.chain))
    }

    /// Notes whether there is a reason to doubt the newest snapshot.
    pub fn check_author(&mut self, member: &dyn Member) {
        let Some(snapshot) = self.snapshot else { return };
        if self.repair.take().is_some_and(|(id, time)| id == snapshot.author_id && snapshot.clock_us <= time.0) {
            self.doubt = Some((snapshot.number, Doubt::AuthorDiffers));
        }
        match member.condition_of(snapshot.author_id) {
            MemberCondition::Differs => self.doubt = Some((snapshot.number, Doubt::AuthorDiffers)),
            MemberCondition::Removed => self.doubt = Some((snapshot.number, Doubt::AuthorRemoved)),
            MemberCondition::Sound => {}
        }
    }

    /// The doubt about the newest snapshot.
    pub fn doubt(&self) -> Option<Doubt> {
        let (number, doubt) = self.doubt?;
        (self.snapshot?.number == number).then_some(doubt)
    }

    /// Whether the current writer is a member whose data differs and that took the newest snapshot. Such a member can't
    /// take a better snapshot.
    pub fn is_held_by_differing_author(&self) -> bool {
        let author_id = self.snapshot.map(|snapshot| snapshot.author_id);
        matches!(self.doubt(), Some(Doubt::AuthorDiffers)) && self.head.piece().map(|head| head.writer_id) == author_id
    }

    /// A clock that was set back by more than the interval counts too, so that it does not suspend snapshots.
    pub fn is_snapshot_due(&self, interval: Duration, now: Now) -> bool {
        let age = |newest: Manifest| Duration::from_micros(newest.clock_us.abs_diff(now.wall.0));
        self.is_damaged
            || self.doubt().is_some()
            || self.needs_snapshot()
            || self.snapshot.is_some_and(|newest| age(newest) >= interval)
    }

    pub fn grown(&mut self, head: Option<PieceHeader>, last_number: u64, now: Now) {
        self.head = head.map_or(Head::Missing, Head::Open);
        (self.last_number, self.grown_at) = (last_number, now.monotonic);
        self.verified = self.verified.max(Time(head.map_or(0, |head| head.verified_us)));
    }

    /// Records that the store has no archive. The numbering continues, because the old objects may reappear.
    pub fn clear(&mut self) {
        (self.head, self.snapshot, self.proved) = (Head::Missing, None, None);
    }
}
