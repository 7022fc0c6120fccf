//! Follows the committed entries of a log while its member appends to it. Takes no locks, so the member may purge
//! segments that have not been read yet.
//!
//! A later record can replace an entry. An entry is therefore held back until it is known to be committed: by a hard
//! state in the log, or because a later entry has the index and term that the caller knows to be committed.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use disk::{Disk, Open};
use prost::Message;
use proto::raftpb::{Entry, HardState};
use proto::walpb;

use crate::WalError;
use crate::error::Context;
use crate::frame::{FRAME_BYTES_MIN, RecordType, is_misread_entry, is_misread_state};
use crate::gaps::{content_of, resumption};
use crate::names::{self, SegmentName};
use crate::reader::{Reader, Record, Segment};

/// Reading pauses after this many bytes, once it has an entry to return.
const BATCH_BYTES: usize = 1 << 20;

/// A position in the log, from which entries are returned in order.
pub struct Tail {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The segment, the offset of its next frame and the checksum up to there. `None` before the first read.
    position: Option<(SegmentName, u64, u32)>,
    /// The index of the entry to return next.
    next: u64,
    /// Consecutive entries from `next` on, or from a later index if the log has a gap.
    read: VecDeque<Entry>,
    /// The entries in `read` up to this index are final.
    commit: u64,
}

impl Tail {
    /// A tail whose first entry has the index `first`.
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf, first: u64) -> Tail {
        Tail { disk, dir, position: None, next: first, read: VecDeque::new(), commit: 0 }
    }

    /// The index of the entry that [`Tail::next_entry`] returns.
    pub fn next_index(&self) -> u64 {
        self.next
    }

    /// The next entry; `None` if the log does not have it, because it was purged or damaged, or a snapshot took its
    /// place. `index` and `term` identify an applied entry that is not before it. After an error the call can be repeated: the end of
    /// the log may have been read while it was being written.
    pub fn next_entry(&mut self, index: u64, term: u64) -> Result<Option<Entry>, WalError> {
        loop {
            self.confirm(index, term);
            match self.read.front() {
                Some(entry) if entry.index > self.next => return Ok(None),
                Some(entry) if self.next <= self.commit => {
                    assert_eq!(entry.index, self.next, "an entry would be returned twice");
                    self.next += 1;
                    return Ok(self.read.pop_front());
                }
                _ => {}
            }
            let before = self.position;
            let outcome = self.read_more();
            if self.position != before {
                continue;
            }
            match outcome {
                Err(WalError::Corrupt { .. } | WalError::CrcMismatch { .. }) if self.skip_damaged_record()? => {}
                outcome => return outcome.map(|()| None),
            }
        }
    }

    /// Moves on to the successor of the record at the position, if only that one record is damaged. Otherwise one wrong
    /// byte would hide all later entries of its segment.
    fn skip_damaged_record(&mut self) -> Result<bool, WalError> {
        let Some((name, offset, crc)) = self.position.filter(|(_, offset, _)| *offset > 0) else { return Ok(false) };
        let segment = self.open(name)?;
        let next = resumption(&content_of(&segment[0])?, offset as usize, crc).filter(|next| next.is_one_record);
        let Some(next) = next else { return Ok(false) };
        // The record may have been read while it was being written. It is complete now, since it has a successor.
        match Reader::resume(&segment, offset, crc)?.next() {
            Err(error) if error.is_damage() => {}
            outcome => return outcome.map(|_| false),
        }
        self.drop_uncommitted();
        self.position = Some((name, next.offset as u64, next.crc));
        Ok(true)
    }

    /// A damaged record or a received snapshot may have replaced any entry that is not committed.
    fn drop_uncommitted(&mut self) {
        while self.read.pop_back_if(|last| last.index > self.commit).is_some() {}
    }

    fn open(&self, name: SegmentName) -> Result<[Segment; 1], WalError> {
        let path = self.dir.join(name.file_name());
        Ok([Segment { file: self.disk.open(&path, Open::Read).context("open", &path)?, path }])
    }

    /// Two logs that agree on an entry's index and term agree on all entries before it.
    fn confirm(&mut self, index: u64, term: u64) {
        if self.term_of(index) == Some(term) {
            self.commit = self.commit.max(index);
        }
    }

    fn term_of(&self, index: u64) -> Option<u64> {
        let offset = index.checked_sub(self.read.front()?.index)?;
        Some(self.read.get(usize::try_from(offset).ok()?)?.term)
    }

    /// Advances the position, unless it is at the end of the log or in a purged segment.
    fn read_more(&mut self) -> Result<(), WalError> {
        // Listed first: a segment is complete if its successor existed before it was read.
        let (segments, _) = names::list(self.disk.as_ref(), &self.dir)?;
        let first = || names::from_index(&segments, self.next).map(|needed| (needed[0], 0, 0));
        let Some((name, offset, crc)) = self.position.or_else(first) else { return Ok(()) };
        let Some(at) = segments.iter().position(|segment| *segment == name) else { return Ok(()) };
        let segment = self.open(name)?;
        let mut reader = Reader::resume(&segment, offset, crc)?;
        let mut bytes = 0;
        while bytes < BATCH_BYTES {
            let Some(record) = reader.next()? else {
                if let Some(next) = segments.get(at + 1).filter(|next| next.sequence == name.sequence + 1) {
                    self.position = Some((*next, 0, reader.crc()));
                }
                break;
            };
            bytes += record.data.len();
            let offset = record.offset;
            self.take(record).map_err(|error| WalError::Corrupt {
                file: reader.path(),
                offset,
                reason: format!("unreadable record: {error}"),
            })?;
            self.position = Some((name, reader.offset(), reader.crc()));
        }
        Ok(())
    }

    fn take(&mut self, record: Record) -> Result<(), prost::DecodeError> {
        match record.record_type {
            RecordType::Entry => {
                let entry = Entry::decode(record.data)?;
                if is_misread_state(&entry, self.read.back().map_or(self.next.saturating_sub(1), |last| last.index)) {
                    return Ok(());
                }
                while self.read.pop_back_if(|last| last.index >= entry.index).is_some() {}
                if self.read.back().is_some_and(|last| last.index + 1 != entry.index) {
                    self.read.clear();
                }
                if entry.index >= self.next {
                    self.commit = self.commit.min(entry.index.saturating_sub(1));
                    self.read.push_back(entry);
                }
            }
            // The checksum does not cover the type of a record, so these are entries with a damaged type.
            RecordType::State if is_misread_entry(&record.data) => self.drop_uncommitted(),
            RecordType::Metadata if record.offset > FRAME_BYTES_MIN => self.drop_uncommitted(),
            RecordType::State => self.commit = self.commit.max(HardState::decode(record.data)?.commit),
            RecordType::Snapshot => {
                let snapshot = walpb::Snapshot::decode(record.data)?;
                // A received snapshot voids the uncommitted entries that its hard state would otherwise confirm.
                let is_received = snapshot.index > self.commit.max(self.next.saturating_sub(1))
                    && self.term_of(snapshot.index) != Some(snapshot.term);
                if is_received {
                    self.drop_uncommitted();
                }
            }
            RecordType::Metadata | RecordType::Crc => {}
        }
        Ok(())
    }
}
