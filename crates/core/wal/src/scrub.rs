//! Reads all segments of a log from the device, in steps, while its member may append to them and purge them.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use disk::{Disk, Open};
use prost::Message;
use proto::raftpb::Entry;
use proto::walpb;

use crate::WalError;
use crate::error::Context;
use crate::frame::RecordType;
use crate::names::{self, SegmentName};
use crate::reader::{Reader, Record, Segment};

/// A segment that is damaged or missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    pub text: String,
    /// A start from a snapshot at this index or later does not read the segment. `None` for the last one.
    pub obsolete_from: Option<u64>,
}

impl LogDamage {
    /// Whether a start from the snapshot at this index would read the damaged segment.
    pub fn is_needed(&self, snapshot_index: u64) -> bool {
        self.obsolete_from.is_none_or(|index| snapshot_index < index)
    }
}

pub struct LogScrub {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// An index that is known to be durable in the log. Without it, lost records would look like the end of the log.
    durable_index: u64,
    /// The segment to read, if the first step has been taken.
    segment: Option<SegmentName>,
    offset: u64,
    crc: u32,
    /// The highest index of the entries and snapshots that were read.
    highest_index: u64,
    damage: Vec<LogDamage>,
}

impl LogScrub {
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf, durable_index: u64) -> LogScrub {
        LogScrub { disk, dir, durable_index, segment: None, offset: 0, crc: 0, highest_index: 0, damage: Vec::new() }
    }

    /// Leaves out the segments that a start from the snapshot at `index` does not read. Call it before the first step.
    pub fn skip_to_snapshot(&mut self, index: u64) -> Result<(), WalError> {
        let (all, _) = names::list(self.disk.as_ref(), &self.dir)?;
        self.segment = names::from_index(&all, index).and_then(|needed| needed.first().copied());
        Ok(())
    }

    /// What the steps so far have found, oldest first.
    pub fn damage(&self) -> &[LogDamage] {
        &self.damage
    }

    /// The highest index of the entries and snapshots that were read.
    pub fn highest_index(&self) -> u64 {
        self.highest_index
    }

    /// Reads about `bytes`. Returns false after the end of the log. Fails only if the directory can't be listed.
    pub fn step(&mut self, bytes: u64) -> Result<bool, WalError> {
        // Listed first: a segment is complete if its successor existed before it was read.
        let (all, _) = names::list(self.disk.as_ref(), &self.dir)?;
        let Some(position) = all.iter().position(|name| self.segment.is_none_or(|segment| *name >= segment)) else {
            self.report(format!("the last segment of the log in {} is missing", self.dir.display()), None);
            return Ok(false);
        };
        let name = all[position];
        let next = all.get(position + 1).copied();
        if self.segment != Some(name) {
            // The earlier ones have been purged.
            self.enter(name, 0);
        }
        // A second attempt distinguishes damage from a record that was still being written.
        let outcome = self.read(name, bytes, next.is_some()).or_else(|_| self.read(name, bytes, next.is_some()));
        let is_sound = match outcome {
            Ok(true) => return Ok(true),
            // A segment gets its name only after its first records are written.
            Ok(false) if self.offset == 0 => {
                self.report(format!("{} has no records", name.file_name()), next);
                false
            }
            Ok(false) => true,
            Err(error) if error.io().is_some_and(|error| error.kind() == io::ErrorKind::NotFound) => return Ok(true),
            Err(WalError::CrcMismatch { offset: 0, .. }) if self.crc != 0 => {
                // Each segment begins with the checksum of all before it.
                self.report(format!("the segment before {} lacks its end", name.file_name()), Some(name));
                self.crc = 0;
                return Ok(true);
            }
            Err(error) => {
                self.report(error.to_string(), next);
                false
            }
        };
        let Some(next) = next else {
            if is_sound && self.highest_index.max(name.index.saturating_sub(1)) < self.durable_index {
                self.report(format!("{} ends before entry {}", name.file_name(), self.durable_index), None);
            }
            return Ok(false);
        };
        let follows = name.sequence.checked_add(1) == Some(next.sequence);
        if !follows {
            self.report(format!("the segment before {} is missing", next.file_name()), Some(next));
        }
        self.enter(next, if is_sound && follows { self.crc } else { 0 });
        Ok(true)
    }

    /// A `crc` of 0 accepts any beginning.
    fn enter(&mut self, name: SegmentName, crc: u32) {
        self.segment = Some(name);
        self.offset = 0;
        self.crc = crc;
    }

    fn report(&mut self, text: String, next: Option<SegmentName>) {
        self.damage.push(LogDamage { text, obsolete_from: next.map(|next| next.index) });
    }

    /// Returns whether the segment has more.
    fn read(&mut self, name: SegmentName, bytes: u64, is_complete: bool) -> Result<bool, WalError> {
        let path = self.dir.join(name.file_name());
        let file = self.disk.open(&path, Open::Read).context("open", &path)?;
        let segment = [Segment { path, file }];
        let mut reader = Reader::resume(&segment, self.offset, self.crc)?.uncached();
        let end = self.offset + bytes;
        while self.offset < end {
            let record = match reader.next() {
                Err(WalError::UnexpectedEof { .. }) if !is_complete => None,
                outcome => outcome?,
            };
            let index = record.as_ref().map_or(Ok(0), index_of).map_err(|error| WalError::Corrupt {
                file: reader.path(),
                offset: self.offset,
                reason: format!("unreadable data: {error}"),
            })?;
            self.highest_index = self.highest_index.max(index);
            self.offset = reader.offset();
            self.crc = reader.crc();
            if record.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// 0 if the record has none.
fn index_of(record: &Record) -> Result<u64, prost::DecodeError> {
    match record.record_type {
        RecordType::Entry => Ok(Entry::decode(record.data.clone())?.index),
        RecordType::Snapshot => Ok(walpb::Snapshot::decode(record.data.clone())?.index),
        RecordType::Metadata | RecordType::State | RecordType::Crc => Ok(0),
    }
}
