//! Keeps an archive up to date.
//!
//! The writer reads entries from the member's log files, so it needs no queue, and the member never waits for it. If
//! the log no longer reaches back to the end of the archive, a full snapshot starts a new chain of pieces.

mod expiry;
mod pieces;
mod snapshot;
mod takeover;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use disk::Disk;
use mvcc::SnapshotSource;

use self::pieces::LogReader;
use self::snapshot::Upload;
use crate::error::{Error, Result};
use crate::format::{self, Fingerprint, Manifest, PieceHeader, Position};
use crate::key::Key;
use crate::marks::{Mark, Marks};
use crate::objects::Objects;
use crate::retention::Policy;
use crate::store::{Store, StoreError};
use crate::time::Time;
use crate::times::EarlierTimes;

/// An entry waits this long for others to share its piece. Object stores charge by the request.
const PIECE_DELAY: Duration = Duration::from_secs(3);
/// During an upload, an empty piece at this interval tells the other members that the writer is alive.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(20);
const IDLE_PAUSE: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// After a failure that is unlikely to end by itself, such as a wrong key.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);
/// A log that cannot be read so many times in a row is damaged, not just being written or short of file descriptors.
const LOG_FAILURES_MAX: u32 = 3;
const LOG_IO_FAILURES_MAX: u32 = 300;
/// An archive whose time is further ahead of a clock shows that one of two clocks is wrong.
pub const CLOCK_LEAD_MAX: Duration = Duration::from_secs(300);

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
    /// The database at a recent entry; `None` if the writer has to ask again.
    fn snapshot(&mut self) -> Option<SnapshotSource>;
    /// Bytes that nobody can predict.
    fn random(&mut self) -> [u8; 32];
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
    pub lease_ttl_secs_min: i64,
    pub lease_checkpoint_persist: bool,
}

/// What a member knows of the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub is_writing: bool,
    /// The end of the newest piece.
    pub end: Position,
    /// Whether a full snapshot leads up to `end`.
    pub is_restorable: bool,
    pub snapshot: Option<Manifest>,
    /// When a scheduled check last passed.
    pub verified: Option<Time>,
    /// By this process.
    pub written_bytes: u64,
    pub failures: u64,
    /// The present failure.
    pub error: Option<String>,
}

/// Events for the member's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    Writing,
    StandingBy,
    /// The log no longer has the entries after this state, or they are damaged.
    Gap(Position),
    SnapshotArchived(Manifest),
    Expired {
        objects: usize,
    },
    ExpiryFailed(String),
    Failing(String),
    Recovered,
}

enum Pause {
    None,
    Idle,
}

/// An encoded piece. After a failure it may be in the store or not, so the same bytes are sent until that is known.
struct StagedPiece {
    header: PieceHeader,
    content: Bytes,
    announces_snapshot: bool,
}

pub struct Writer {
    options: WriterOptions,
    objects: Objects,
    marks: Marks,
    log: LogReader,
    /// The newest intact piece, and the number of the newest piece.
    head: Option<PieceHeader>,
    last_number: u64,
    snapshot: Option<Manifest>,
    is_writing: bool,
    /// The log cannot continue `head`.
    is_broken: bool,
    /// The next piece is due even if it is empty.
    must_write: bool,
    /// A snapshot is due whatever the age of the last one.
    must_snapshot: bool,
    /// When to look for objects to delete.
    expire_at: Option<Duration>,
    staged: Option<StagedPiece>,
    /// The last object was a piece.
    sent_piece: bool,
    /// The archive is not this cluster's, so its contents say nothing about this member.
    is_refused: bool,
    clock_failure: Option<String>,
    upload: Option<Upload>,
    expired: VecDeque<String>,
    /// A scheduled check is reading the archive.
    is_verifying: bool,
    verified: Time,
    /// An entry of the archive that differs from this member's. Remembered because the log will be purged.
    foreign: Option<Fingerprint>,
    refreshed_at: Option<Duration>,
    /// When this member last saw a new piece.
    grown_at: Duration,
    behind_since: Option<Duration>,
    /// The present failure.
    failure: Option<String>,
    failures: u64,
    log_failures: u32,
    written_bytes: u64,
    notices: Vec<Notice>,
}

impl Writer {
    pub fn new(options: WriterOptions, marks: Marks, earlier: EarlierTimes, now: Now) -> Writer {
        Writer {
            objects: Objects { store: options.store.clone(), key: options.key.clone() },
            log: LogReader::new(options.disk.clone(), options.wal_dir.clone(), marks.clone(), earlier),
            options,
            marks,
            head: None,
            last_number: 0,
            snapshot: None,
            is_writing: false,
            is_broken: false,
            must_write: false,
            must_snapshot: false,
            expire_at: None,
            staged: None,
            sent_piece: false,
            is_refused: false,
            clock_failure: None,
            upload: None,
            expired: VecDeque::new(),
            is_verifying: false,
            verified: Time::default(),
            foreign: None,
            refreshed_at: None,
            grown_at: now.monotonic,
            behind_since: None,
            failure: None,
            failures: 0,
            log_failures: 0,
            written_bytes: 0,
            notices: Vec::new(),
        }
    }

    /// Does the most urgent piece of work, and returns how long to wait before the next call. Blocks on the store and
    /// the disk.
    pub fn step(&mut self, member: &mut dyn Member, now: Now) -> Duration {
        self.check_clock(now);
        let error = match self.work(member, now) {
            Ok(Pause::None) => return Duration::ZERO,
            Ok(Pause::Idle) => return IDLE_PAUSE,
            Err(error) => error,
        };
        self.failures += 1;
        self.is_refused |= matches!(error, Error::OtherCluster { .. } | Error::OtherHistory(_));
        let is_lasting = !matches!(
            error,
            Error::Log(_) | Error::Stalled | Error::Store(StoreError::Unavailable(_) | StoreError::Missing(_))
        );
        let before = self.failure.replace(error.to_string());
        if before.is_none() || (is_lasting && self.failure != before && !matches!(error, Error::Store(_))) {
            self.notices.push(Notice::Failing(error.to_string()));
        }
        if is_lasting { REFUSAL_PAUSE } else { RETRY_PAUSE }
    }

    /// Archives the entries that are left, before the member stops.
    pub fn flush(&mut self, member: &mut dyn Member, now: Now) -> Result<()> {
        self.upload = None;
        while self.is_writing && !self.is_broken && self.head.is_some() {
            match self.marks.newest() {
                _ if self.staged.is_some() => self.send_piece(now)?,
                Some(applied) if applied.index > self.archived_index() => self.cut_piece(member, applied)?,
                _ => break,
            }
        }
        Ok(())
    }

    pub fn status(&self) -> Status {
        Status {
            is_writing: self.is_writing,
            end: self.head.filter(|_| !self.is_refused).map(|head| head.end).unwrap_or_default(),
            is_restorable: !self.needs_snapshot() && !self.is_refused,
            snapshot: self.snapshot.filter(|_| !self.is_refused),
            verified: Some(self.verified).filter(|time| *time != Time::default()),
            written_bytes: self.written_bytes,
            failures: self.failures,
            error: self.failure.clone().or_else(|| self.clock_failure.clone()),
        }
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    /// Nothing expires from now until [`Writer::end_verifying`].
    pub fn begin_verifying(&mut self) {
        self.is_verifying = true;
    }

    /// `passed` is the time if the check has passed. The next piece tells the other members of it.
    pub fn end_verifying(&mut self, passed: Option<Time>) {
        self.is_verifying = false;
        self.verified = passed.unwrap_or(self.verified);
        self.must_write |= passed.is_some() && self.is_writing;
    }

    /// Takes a full snapshot soon, because the archive was found to be damaged.
    pub fn request_snapshot(&mut self) {
        self.must_snapshot = true;
    }

    /// The archive's time never goes back, so one clock that was far ahead gives its time to all changes until then.
    fn check_clock(&mut self, now: Now) {
        let ahead = self.head.map(|head| head.end.time()).filter(|time| time.since(now.wall) > CLOCK_LEAD_MAX);
        let failure = ahead.map(|time| {
            format!(
                "the archive's time is {time}, far ahead of this member's clock; unless that clock is wrong, changes \
                 until then can be restored only by revision, and nothing expires; a new location ends this"
            )
        });
        if self.clock_failure.is_none() {
            self.notices.extend(failure.clone().map(Notice::Failing));
        }
        self.clock_failure = failure;
    }

    fn work(&mut self, member: &mut dyn Member, now: Now) -> Result<Pause> {
        if self.upload.take_if(|upload| upload.has_stalled(now)).is_some() {
            return Err(Error::Stalled);
        }
        if self.staged.is_some() {
            return self.send_piece(now).map(|()| Pause::None);
        }
        let Some(applied) = self.marks.newest() else { return Ok(Pause::Idle) };
        if self.is_refresh_due(member, now) {
            self.refresh(now)?;
            if !self.is_writing {
                self.take_over(member, applied, now)?;
            }
            // A member that has just taken over has yet to show that it can write.
            if !self.must_write {
                self.succeeded();
            }
        }
        if self.is_writing { self.write(member, applied, now) } else { Ok(Pause::Idle) }
    }

    fn write(&mut self, member: &mut dyn Member, applied: Mark, now: Now) -> Result<Pause> {
        // Expiry comes first, or snapshots that take longer than their interval would leave no time for it.
        if self.upload.is_none() && !self.is_expiry_due(now) && self.is_snapshot_due(now) {
            self.take_snapshot(member, now);
        }
        let can_continue = self.head.is_some() && !self.is_broken;
        // Pieces and parts take turns, so that a backlog of one does not starve the other.
        let is_parts_turn = std::mem::take(&mut self.sent_piece) && self.upload.is_some();
        match &self.upload {
            Some(Upload { mark, manifest: None, .. }) if can_continue && mark.index > self.archived_index() => {
                self.cut_piece(member, *mark)?;
            }
            Some(Upload { manifest: None, .. }) => self.announce_snapshot(member),
            _ if can_continue && !is_parts_turn && self.is_piece_due(now) => self.cut_piece(member, applied)?,
            Some(_) => return self.upload_next(member, now).inspect(|_| self.succeeded()),
            None => return Ok(self.expire(now)),
        }
        self.send_piece(now).map(|()| Pause::None)
    }

    fn is_piece_due(&self, now: Now) -> bool {
        self.must_write
            || self.lag(now).is_some_and(|lag| lag >= PIECE_DELAY)
            || (self.upload.is_some() && now.monotonic.saturating_sub(self.grown_at) >= HEARTBEAT_INTERVAL)
    }

    fn archived_index(&self) -> u64 {
        self.head.map_or(0, |head| head.end.index)
    }

    fn lag(&self, now: Now) -> Option<Duration> {
        self.marks.age_after(self.archived_index(), now)
    }

    /// Stages the next piece with entries up to `last`, unless the log has lost them.
    fn cut_piece(&mut self, member: &mut dyn Member, last: Mark) -> Result<()> {
        let Some(head) = self.head else { return Ok(()) };
        let cut = match self.log.cut(&head, last, self.options.object_bytes) {
            Err(Error::Log(error))
                if self.log_failures < if error.is_io() { LOG_IO_FAILURES_MAX } else { LOG_FAILURES_MAX } =>
            {
                self.log_failures += 1;
                return Err(error.into());
            }
            cut => cut.unwrap_or(None),
        };
        self.log_failures = 0;
        match cut {
            Some(cut) => {
                let header = PieceHeader { end: cut.end, fingerprint: cut.fingerprint, ..self.next_header(member) };
                self.stage(member, header, &cut.body, false);
            }
            None => {
                self.notices.push(Notice::Gap(head.end));
                self.is_broken = true;
                // A snapshot that is being uploaded belongs to the old chain.
                self.upload.take_if(|upload| upload.manifest.is_some());
            }
        }
        Ok(())
    }

    /// The header of an empty piece after the newest one.
    fn next_header(&self, member: &dyn Member) -> PieceHeader {
        // The term of a member that is cut off and keeps campaigning may never become the cluster's.
        let applied_term = self.marks.newest().map_or(0, |mark| mark.term);
        let settled_term = self.head.map_or(applied_term, |head| head.writer_term.max(applied_term));
        PieceHeader {
            number: self.last_number + 1,
            after_index: self.archived_index(),
            writer_id: self.options.member_id,
            writer_term: if member.is_leader() { member.term() } else { settled_term },
            writer_leads: member.is_leader(),
            verified_us: self.verified.0,
            ..self.head.unwrap_or_default()
        }
    }

    fn stage(&mut self, member: &mut dyn Member, header: PieceHeader, body: &[u8], announces_snapshot: bool) {
        let content = self.objects.seal(&format::piece_name(header.number), &header, body, member.random());
        self.staged = Some(StagedPiece { header, content, announces_snapshot });
        self.must_write = false;
    }

    fn send_piece(&mut self, now: Now) -> Result<()> {
        let Some(staged) = &self.staged else { return Ok(()) };
        let is_ours = self.objects.create(&format::piece_name(staged.header.number), &staged.content)?;
        let Some(StagedPiece { header, content, announces_snapshot }) = self.staged.take().filter(|_| is_ours) else {
            self.stand_by();
            self.refreshed_at = None;
            return Ok(());
        };
        self.written_bytes += content.len() as u64;
        self.sent_piece = true;
        self.adopt(Some(header), header.number, now);
        if let Some(upload) = self.upload.as_mut().filter(|upload| upload.manifest.is_none()) {
            upload.advanced_at = now.monotonic;
        }
        if announces_snapshot {
            self.is_broken &= header.chain != header.number;
            self.snapshot_announced(&header);
        }
        self.succeeded();
        Ok(())
    }

    fn adopt(&mut self, head: Option<PieceHeader>, last_number: u64, now: Now) {
        (self.head, self.last_number, self.grown_at) = (head, last_number, now.monotonic);
        self.verified = self.verified.max(Time(head.map_or(0, |head| head.verified_us)));
        self.marks.forget_before(self.archived_index());
    }

    fn stand_by(&mut self) {
        if std::mem::take(&mut self.is_writing) {
            self.notices.push(Notice::StandingBy);
        }
        (self.upload, self.staged, self.is_broken, self.must_write) = (None, None, false, false);
        self.expired.clear();
        self.log.close();
    }

    /// Ends the present failure, unless a part of a snapshot is still waiting to be accepted.
    fn succeeded(&mut self) {
        if !self.upload.as_ref().is_some_and(Upload::is_retrying) && self.failure.take().is_some() {
            self.is_refused = false;
            self.notices.push(Notice::Recovered);
        }
    }
}
