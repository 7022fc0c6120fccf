//! Cuts a member's log into pieces.

use std::path::PathBuf;
use std::sync::Arc;

use disk::Disk;
use prost::Message;
use proto::raftpb::{Entry, EntryType};
use state::KeyRequest;
use state::command::{AuthCommand, Command, decode};
use wal::Tail;

use crate::error::{Error, Result};
use crate::format::{Change, Fingerprint, PieceHeader, Position};
use crate::marks::{Mark, Marks};
use crate::times::EarlierTimes;

/// The number of marks that are copied at a time. It is small so that the applier does not wait for their lock.
const MARKS_AT_ONCE: usize = 256;
/// What an entry adds to a piece besides its data, at most.
const ENTRY_OVERHEAD_BYTES: usize = 48;
/// After this many failed reads in a row, the log counts as damaged. Fewer failures may come from a concurrent write or
/// a lack of file descriptors.
const FAILURES_MAX: u32 = 3;
const IO_FAILURES_MAX: u32 = 300;

/// A member's log, and when its entries were applied.
pub(super) struct LogReader {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    marks: Marks,
    earlier: EarlierTimes,
    tail: Option<Tail>,
    /// Cuts that have failed in a row.
    failures: u32,
    /// An entry of the archive that differs from this member's. Remembered because the log will be purged.
    foreign: Option<Fingerprint>,
}

/// The entries after the end of the archive.
pub(super) struct Cut {
    pub end: Position,
    pub fingerprint: Option<Fingerprint>,
    pub body: Vec<u8>,
}

impl LogReader {
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf, marks: Marks, earlier: EarlierTimes) -> LogReader {
        LogReader { disk, dir, marks, earlier, tail: None, failures: 0, foreign: None }
    }

    /// Frees the buffers and the file.
    pub fn close(&mut self) {
        self.tail = None;
    }

    /// An entry up to `applied`; `None` if the log does not have it.
    pub fn entry(&mut self, index: u64, applied: Mark) -> Result<Option<Entry>> {
        self.tail.take_if(|tail| tail.next_index() != index);
        let tail = self.tail.get_or_insert_with(|| Tail::new(self.disk.clone(), self.dir.clone(), index));
        Ok(tail.next_entry(applied.index, applied.term)?)
    }

    /// Whether the log still has this entry of the archive. Fails if the log has, or had, a different entry at that
    /// index.
    pub fn has(&mut self, theirs: Fingerprint, applied: Mark) -> Result<bool> {
        if self.foreign != Some(theirs) {
            match self.entry(theirs.index, applied)? {
                Some(entry) if Fingerprint::of(&entry) != theirs => self.foreign = Some(theirs),
                entry => return Ok(entry.is_some()),
            }
        }
        Err(Error::OtherHistory(format!("they differ at index {}", theirs.index)))
    }

    /// The entries after `head` and up to `last`, as far as they fit into `bytes_max`. `None` if the log no longer has
    /// the first of them, or has been unreadable for too long.
    pub fn cut(&mut self, head: &PieceHeader, last: Mark, bytes_max: usize) -> Result<Option<Cut>> {
        match self.try_cut(head, last, bytes_max) {
            Err(Error::Log(error)) if self.failures < if error.is_io() { IO_FAILURES_MAX } else { FAILURES_MAX } => {
                self.failures += 1;
                Err(error.into())
            }
            cut => {
                self.failures = 0;
                Ok(cut.unwrap_or(None))
            }
        }
    }

    fn try_cut(&mut self, head: &PieceHeader, last: Mark, bytes_max: usize) -> Result<Option<Cut>> {
        let (mut end, mut changes, mut bytes) = (head.end, Vec::new(), 0);
        let (mut marks, mut last_with_data) = (Vec::new().into_iter().peekable(), None);
        while end.index < last.index && bytes < bytes_max {
            let entry = match self.entry(end.index + 1, last) {
                Ok(Some(entry)) => entry,
                // The next piece meets the same obstacle at its start.
                Ok(None) | Err(_) if end.index > head.end.index => break,
                other => return other.map(|_| None),
            };
            if marks.peek().is_none() {
                marks = self.marks.from(entry.index, MARKS_AT_ONCE).into_iter().peekable();
            }
            let mark = marks.peek().copied().filter(|mark| mark.index <= last.index).unwrap_or(last);
            bytes += entry.data.len() + ENTRY_OVERHEAD_BYTES;
            let earlier = self.earlier.of(entry.index, entry.term);
            // The clock of the earlier run may have been ahead.
            let time = earlier.map_or(mark.at.wall, |record| record.time.min(mark.at.wall));
            end = Position { index: entry.index, term: entry.term, time_us: end.time_us.max(time.0), ..end };
            if may_change_data(&entry) {
                let (index, term, data) = (entry.index, entry.term, entry.data.clone());
                changes.push(Change { index, term, revision: 0, time_us: end.time_us, data });
                let exact = earlier.filter(|record| (record.index, record.term) == (index, term));
                end.revision = exact.map_or(end.revision, |record| record.revision);
            }
            if mark.index == entry.index {
                marks.next();
                end.revision = mark.revision;
                if let Some(change) = changes.last_mut() {
                    change.revision = mark.revision;
                }
            }
            if !entry.data.is_empty() {
                last_with_data = Some(entry);
            }
        }
        let mut body = Vec::with_capacity(bytes);
        for change in changes {
            change.encode_length_delimited(&mut body).expect("a vector grows as needed");
        }
        Ok(Some(Cut { end, fingerprint: last_with_data.as_ref().map(Fingerprint::of).or(head.fingerprint), body }))
    }
}

/// Whether a restore needs the entry. It needs no reads, no logins, whose entries contain tokens, and nothing about
/// members or v2 keys, which a restored cluster does not get.
fn may_change_data(entry: &Entry) -> bool {
    if entry.entry_type != EntryType::EntryNormal as i32 || entry.data.is_empty() {
        return false;
    }
    if KeyRequest::covers(&entry.data) {
        return true;
    }
    // The member has applied the entry, so it can be decoded.
    decode(entry).is_ok_and(|decoded| match decoded.command {
        Command::Put(_)
        | Command::DeleteRange(_)
        | Command::Txn(_)
        | Command::Compaction(_)
        | Command::LeaseGrant(_)
        | Command::LeaseRevoke(_)
        | Command::LeaseCheckpoint(_)
        | Command::ClusterVersionSet(_) => true,
        Command::Alarm(alarm) => alarm.action() != proto::etcdserverpb::alarm_request::AlarmAction::Get,
        Command::Auth(command) => !matches!(
            command,
            AuthCommand::Status
                | AuthCommand::Authenticate(_)
                | AuthCommand::UserGet(_)
                | AuthCommand::UserList
                | AuthCommand::RoleGet(_)
                | AuthCommand::RoleList
        ),
        // Up to 3.5, the cluster version is set in the v2 tree.
        Command::V2(request) => request.path.strip_prefix(state::v2::CLUSTER_PREFIX) == Some("/version"),
        Command::Empty
        | Command::Range(_)
        | Command::ClusterMemberAttrSet(_)
        | Command::DowngradeInfoSet(_)
        | Command::DowngradeVersionTest(_)
        | Command::ConfChange(_)
        | Command::Unknown => false,
    })
}
