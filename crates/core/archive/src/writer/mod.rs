//! Keeps an archive up to date.
//!
//! The writer reads entries from the member's log files, so it needs no queue, and the member never waits for it. If
//! the log no longer reaches back to the end of the archive, a full snapshot starts a new chain of pieces.
//!
//! A member is on standby until the module `takeover` makes it the writer. Its `session` then uploads `pieces` of the
//! log and parts of a `snapshot`, and deletes old objects (`expiry`), until another member takes over. Every member
//! checks the store (`proof`) before it reports the archive as restorable.

mod expiry;
mod health;
mod known;
mod pieces;
mod proof;
mod session;
mod snapshot;
mod takeover;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use disk::Disk;
use mvcc::SnapshotSource;

use self::expiry::ExpirySchedule;
use self::health::Health;
use self::known::{Head, KnownArchive};
use self::pieces::LogReader;
use self::session::{Session, Step};
use crate::error::Result;
use crate::format::{Manifest, PieceHeader, Position};
use crate::key::Key;
use crate::marks::Marks;
use crate::objects::Objects;
use crate::retention::Policy;
use crate::store::Store;
use crate::time::Time;
use crate::times::EarlierTimes;

const IDLE_PAUSE: Duration = Duration::from_millis(250);
/// The pause after objects were found missing from the store, so that a store that loses everything does not receive
/// one snapshot after another.
const LOSS_PAUSE: Duration = Duration::from_secs(2);
/// If the archive's time is further ahead of the clock than this, one of the two clocks is wrong.
pub const CLOCK_LEAD_MAX: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Time since a fixed moment. Never goes back.
    pub monotonic: Duration,
    pub wall: Time,
}

/// What the writer needs of its member, besides the log.
pub trait Member {
    fn term(&self) -> u64;
    fn is_leader(&self) -> bool;
    /// Whether the cluster has or had another member.
    fn has_had_others(&self) -> bool;
    fn condition_of(&self, member_id: u64) -> MemberCondition;
    /// The database at a recent entry; `None` if the writer has to ask again.
    fn snapshot(&mut self) -> Option<SnapshotSource>;
    /// Bytes that nobody can predict.
    fn random(&mut self) -> [u8; 32];
}

/// What this member knows of a member, which may be itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberCondition {
    /// No fault is known.
    Sound,
    /// Its data differs from that of other members, and is not known to be right.
    Differs,
    Removed,
}

#[derive(Clone)]
pub struct WriterOptions {
    pub store: Arc<dyn Store>,
    pub key: Option<Key>,
    pub disk: Arc<dyn Disk>,
    pub wal_dir: PathBuf,
    pub cluster_id: u64,
    pub member_id: u64,
    pub policy: Policy,
    /// The size of pieces and of the parts of snapshots before compression. The last entry may exceed it.
    pub object_bytes: usize,
    pub lease_checkpoint_persist: bool,
}

/// What a member knows of the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub is_writing: bool,
    /// `None` unless this member writes.
    pub run: Option<Run>,
    /// The end of the newest piece.
    pub end: Position,
    /// Whether a full snapshot leads up to `end`, and this member has seen the complete chain in the store.
    pub is_restorable: bool,
    pub snapshot: Option<Manifest>,
    /// When a scheduled check last passed.
    pub verified: Option<Time>,
    /// The bytes that this process has written to the archive.
    pub written_bytes: u64,
    pub failures: u64,
    /// How often the store was found to lack objects.
    pub losses: u64,
    /// When the last check of the chain began, by the monotonic clock.
    pub proved_at: Option<Duration>,
    /// The current error, if any.
    pub error: Option<String>,
}

/// The entries that one member has archived since it took over, without a piece of another member in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// Where the archive ended at the takeover; 0 if it was empty.
    pub after_index: u64,
    pub last_index: u64,
}

impl Run {
    /// Whether both have archived the same entry. In one store, each writer continues where the previous one has ended. So
    /// runs that overlap prove that there are two stores.
    pub fn overlaps(self, other: Run) -> bool {
        self.after_index.max(other.after_index) < self.last_index.min(other.last_index)
    }
}

/// Events for the member's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    Writing,
    StandingBy,
    /// The log no longer has the entries after this state, or they are damaged.
    Gap(Position),
    /// The store lacks an object that the newest state needs.
    Lost(String),
    SnapshotArchived(Manifest),
    Expired {
        objects: usize,
    },
    ExpiryFailed(String),
    Failing(String),
    Recovered,
}

pub struct Writer {
    role: Role,
    context: Context,
}

enum Role {
    /// Another member writes, or none does yet.
    StandingBy {
        /// Since when this member has been waiting to take over because the archive is ahead of it.
        behind_since: Option<Duration>,
    },
    Writing(Box<Session>),
}

/// The state that is needed both on standby and while writing.
struct Context {
    options: WriterOptions,
    objects: Objects,
    marks: Marks,
    log: LogReader,
    archive: KnownArchive,
    expiry: ExpirySchedule,
    health: Health,
    written_bytes: u64,
    notices: Vec<Notice>,
}

impl Writer {
    pub fn new(options: WriterOptions, marks: Marks, earlier: EarlierTimes, now: Now) -> Writer {
        let context = Context {
            objects: Objects { store: options.store.clone(), key: options.key.clone() },
            log: LogReader::new(options.disk.clone(), options.wal_dir.clone(), marks.clone(), earlier),
            options,
            marks,
            archive: KnownArchive::new(now),
            expiry: ExpirySchedule::default(),
            health: Health::default(),
            written_bytes: 0,
            notices: Vec::new(),
        };
        Writer { role: Role::StandingBy { behind_since: None }, context }
    }

    /// Does the most urgent piece of work, and returns how long to wait before the next call. Blocks on the store and
    /// the disk.
    pub fn step(&mut self, member: &mut dyn Member, now: Now) -> Duration {
        let Context { archive, health, notices, .. } = &mut self.context;
        health.check_clock(archive.end().time(), now, notices);
        archive.check_author(member);
        match self.work(member, now) {
            Ok(step) => self.conclude(step),
            Err(error) => self.context.health.failed(&error, &mut self.context.notices),
        }
    }

    /// Archives the entries that are left, before the member stops.
    pub fn flush(&mut self, member: &mut dyn Member, now: Now) -> Result<()> {
        if let Role::Writing(session) = &mut self.role {
            let step = session.flush(&mut self.context, member, now)?;
            self.conclude(step);
        }
        Ok(())
    }

    pub fn status(&self) -> Status {
        let Context { archive, health, written_bytes, .. } = &self.context;
        // A refused archive is not this cluster's, so its contents say nothing about this member.
        let own = (!health.is_refused()).then_some(archive);
        let loss =
            archive.loss.as_ref().map(|loss| format!("the archive can't be restored to its end: {}", loss.cause));
        Status {
            is_writing: self.is_writing(),
            run: match &self.role {
                Role::Writing(session) => Some(session.run),
                Role::StandingBy { .. } => None,
            },
            end: own.map(KnownArchive::end).unwrap_or_default(),
            is_restorable: own
                .is_some_and(|archive| !archive.needs_snapshot() && archive.is_proved() && archive.doubt().is_none()),
            snapshot: own.filter(|_| loss.is_none()).and_then(|archive| archive.snapshot),
            verified: Some(archive.verified).filter(|time| *time != Time::default()),
            written_bytes: *written_bytes,
            failures: health.failures,
            losses: archive.losses,
            proved_at: archive.proved_at,
            error: health.error().or(loss).or_else(|| own?.doubt()?.error()),
        }
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.context.notices)
    }

    /// Nothing expires from now until [`Writer::end_verifying`].
    pub fn begin_verifying(&mut self) {
        self.context.expiry.is_suspended = true;
    }

    /// `passed` is the time of the check, or `None` if it did not pass. The next piece tells the other members of it.
    pub fn end_verifying(&mut self, passed: Option<Time>) {
        self.context.expiry.is_suspended = false;
        let Some(time) = passed else { return };
        self.context.archive.verified = time;
        if let Role::Writing(session) = &mut self.role {
            session.is_piece_required = true;
        }
    }

    /// Makes the next step check that the store has a complete chain.
    pub fn request_proof(&mut self) {
        self.context.archive.proved_at = None;
    }

    /// Takes a full snapshot soon, because the archive was found to be damaged.
    pub fn request_snapshot(&mut self) {
        self.context.archive.is_damaged = true;
    }

    /// Records that this member was repaired at `time`, before its start, because its data differed.
    pub fn note_repair(&mut self, time: Time) {
        self.context.archive.repair = Some((self.context.options.member_id, time));
    }

    fn is_writing(&self) -> bool {
        matches!(self.role, Role::Writing(_))
    }

    fn work(&mut self, member: &mut dyn Member, now: Now) -> Result<Step> {
        if let Role::Writing(session) = &mut self.role
            && let Some(step) = session.resume(&mut self.context, now)?
        {
            return Ok(step);
        }
        let Some(applied) = self.context.marks.newest() else { return Ok(Step::Idle) };
        if self.is_writing() && !self.context.can_write(member) {
            self.stand_by();
        }
        if self.is_refresh_due(member, now) {
            if self.refresh(now)? {
                return Ok(Step::FoundLoss);
            }
            self.context.archive.check_author(member);
            self.take_over(member, applied, now)?;
            match &self.role {
                // A member that has just taken over has yet to show that it can write.
                Role::Writing(session) if session.is_piece_required => {}
                Role::Writing(session) => session.succeeded(&mut self.context),
                Role::StandingBy { .. } => self.context.recovered(),
            }
        }
        match &mut self.role {
            Role::Writing(session) => session.write(&mut self.context, member, applied, now),
            Role::StandingBy { .. } => Ok(Step::Idle),
        }
    }

    /// Returns to standby if the step has found that another member is writing. Returns the pause after the step.
    fn conclude(&mut self, step: Step) -> Duration {
        match step {
            Step::Idle => return IDLE_PAUSE,
            Step::FoundLoss => return LOSS_PAUSE,
            Step::Worked => {}
            Step::NumberTaken => {
                self.stand_by();
                self.context.archive.refreshed_at = None;
            }
            Step::SnapshotAbandoned => {
                self.stand_by();
                self.context.recovered();
            }
        }
        Duration::ZERO
    }

    fn stand_by(&mut self) {
        if self.is_writing() {
            self.role = Role::StandingBy { behind_since: None };
            self.context.notices.push(Notice::StandingBy);
        }
        // The next takeover compares the log with the archive again.
        if let Head::Broken(head) = self.context.archive.head {
            self.context.archive.head = Head::Open(head);
        }
        self.context.log.close();
    }
}

impl Context {
    /// The age of the oldest entry that the archive lacks.
    fn lag(&self, now: Now) -> Option<Duration> {
        self.marks.age_after(self.archive.end().index, now)
    }

    /// The archive has grown to the piece `last_number`, and `head` is its newest intact piece.
    fn grown(&mut self, head: Option<PieceHeader>, last_number: u64, now: Now) {
        self.archive.grown(head, last_number, now);
        self.marks.forget_before(self.archive.end().index);
    }

    fn is_sound(&self, member: &dyn Member) -> bool {
        member.condition_of(self.options.member_id) == MemberCondition::Sound
    }

    /// A member whose data differs still has the right log, so it can continue a chain, but it can't begin one.
    fn can_write(&self, member: &dyn Member) -> bool {
        self.is_sound(member) || !self.archive.needs_snapshot()
    }

    /// Clears the current error.
    fn recovered(&mut self) {
        self.health.recovered(&mut self.notices);
    }
}
