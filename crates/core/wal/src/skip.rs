//! Reads a log whose damage affects only entries that the database already has.
//!
//! No damaged byte is trusted, so a gap may have held any records. The log is usable despite a gap if these three
//! conditions hold:
//!
//! - An intact hard state follows. It replaces each term and vote that the gap may have held.
//! - An intact entry follows, which replaces all from its index on. So the gap only puts earlier entries in doubt, and
//!   of these only the ones that were not committed before it. Without such an entry, the gap must be a single record,
//!   and the commit index must prove that it was the entry after the one before it.
//! - The database or the snapshot has all entries that are in doubt.
//!
//! The last write may have been interrupted too. Such a log ends where it would without the gaps, if the conditions hold there.

use std::path::PathBuf;

use bytes::Bytes;
use prost::Message;
use proto::walpb;

use crate::WalError;
use crate::collect::{Collector, Thinning};
use crate::frame::{FRAME_BYTES_MIN, RecordType, is_misread_entry};
use crate::gaps::{Gap, GapReader, Item};
use crate::open::Reading;
use crate::reader::{Reader, Record, Segment};

/// Damage that a read has skipped.
#[derive(Clone, Debug, Default)]
pub struct SkippedDamage {
    /// Where the first gap begins.
    pub file: PathBuf,
    pub offset: u64,
    /// The index of the last unknown entry after the snapshot, or 0. Each unknown entry is replaced by an empty one,
    /// whose term may be too low.
    pub lost_index: u64,
    /// The damaged bytes, and the data of the intact entries that they may have replaced.
    pub remains: Vec<Bytes>,
}

impl SkippedDamage {
    /// The error for a reader that needs the lost entries. `why` says why it needs them.
    pub fn refuse(&self, why: &str) -> WalError {
        WalError::Corrupt { file: self.file.clone(), offset: self.offset, reason: why.to_owned() }
    }
}

/// The result of an attempt to skip damage.
pub(crate) enum Attempt<'a> {
    /// No intact record follows any damage.
    NoGap,
    Refused(WalError),
    /// The reader stands at the end of the log, or at its torn tail.
    Read(Box<Reading<'a>>),
}

/// Where an attempt takes the log to end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LogEnd {
    /// Only zeros follow.
    LastRecord,
    /// At the first sign of an interrupted write after the snapshot and the entries of the database.
    FirstTear,
}

/// The gaps since the last intact entry.
struct OpenGaps {
    bytes: u64,
    /// The commit index and the last index of the log before them.
    commit: u64,
    last_index: u64,
    is_one_record: bool,
}

struct Skipper<'a> {
    collector: Collector<'a>,
    first_damage: Option<WalError>,
    skipped: SkippedDamage,
    open: Option<OpenGaps>,
    is_state_in_doubt: bool,
    /// Of the last entry, or of a snapshot that lies beyond it.
    last_index: u64,
}

/// [`Thinning::index_max`] is the last entry of the database. `metadata` may come from any segment, and is used if it
/// is damaged in these segments. Fails only on an I/O error.
pub(crate) fn read<'a>(
    segments: &'a [Segment],
    at: &'a walpb::Snapshot,
    thinning: Thinning,
    metadata: Option<&Bytes>,
) -> Result<Attempt<'a>, WalError> {
    let whole = attempt(segments, at, thinning, metadata, LogEnd::LastRecord)?;
    if matches!(whole, Attempt::Refused(_))
        && let torn @ Attempt::Read(_) = attempt(segments, at, thinning, metadata, LogEnd::FirstTear)?
    {
        return Ok(torn);
    }
    Ok(whole)
}

fn attempt<'a>(
    segments: &'a [Segment],
    at: &'a walpb::Snapshot,
    thinning: Thinning,
    metadata: Option<&Bytes>,
    end: LogEnd,
) -> Result<Attempt<'a>, WalError> {
    let first = segments.first().and_then(Segment::name);
    let mut skipper = Skipper {
        collector: Collector::new(at, thinning),
        first_damage: None,
        skipped: SkippedDamage::default(),
        open: None,
        is_state_in_doubt: false,
        last_index: first.map_or(0, |name| name.index.saturating_sub(1)),
    };
    let mut records = GapReader::new(segments)?;
    let may_end = |skipper: &Skipper<'_>| end == LogEnd::FirstTear && skipper.reaches(at, thinning.index_max);
    let outcome = skipper.run(&mut records, may_end);
    let has_ended = match outcome {
        Ok(()) => true,
        Err(WalError::UnexpectedEof { offset, .. }) => offset > FRAME_BYTES_MIN && may_end(&skipper),
        Err(error) if !error.is_damage() => return Err(error),
        Err(_) => false,
    };
    let is_usable = has_ended && skipper.finish(metadata) && skipper.skipped.lost_index <= thinning.index_max;
    let Skipper { mut collector, first_damage, skipped, .. } = skipper;
    let Some(damage) = first_damage else { return Ok(Attempt::NoGap) };
    if !is_usable {
        return Ok(Attempt::Refused(damage));
    }
    let contents = &mut collector.contents;
    if skipped.lost_index > 0 {
        // With the next entry, if possible, because the term of the last thinned entry must be right.
        let count = (skipped.lost_index + 1).min(thinning.index_max) - at.index;
        contents.thinned = contents.thinned.max(contents.entries.len().min(count as usize));
    }
    contents.skipped = Some(skipped);
    Ok(Attempt::Read(Box::new(Reading { collector, reader: records.reader, outcome })))
}

impl Skipper<'_> {
    fn run(&mut self, records: &mut GapReader<'_>, may_end: impl Fn(&Self) -> bool) -> Result<(), WalError> {
        while let Some(item) = if may_end(self) { records.next_until_tear() } else { records.next() }? {
            let gap = match item {
                Item::Gap(gap) => gap,
                Item::Record(record) => {
                    let (offset, bytes) = (record.offset, record.data.clone());
                    match self.add(record, &records.reader) {
                        Ok(()) => continue,
                        // The checksum does not cover the type, so a record with a wrong one passes it. But the second
                        // record of a segment really is its metadata.
                        Err(damage @ (WalError::Corrupt { .. } | WalError::MetadataConflict { .. }))
                            if offset > FRAME_BYTES_MIN =>
                        {
                            Gap { damage, bytes, is_one_record: true }
                        }
                        Err(error) => return Err(error),
                    }
                }
            };
            self.open_gap(gap);
        }
        Ok(())
    }

    /// The last index if the log ends here. `None` if that index or the hard state would be uncertain.
    fn certain_end(&self) -> Option<u64> {
        let commit = self.collector.contents.hard_state.commit;
        match &self.open {
            _ if self.is_state_in_doubt => None,
            None => Some(self.collector.last_index()),
            Some(gaps) => (gaps.is_one_record && gaps.last_index.checked_add(1) == Some(commit)).then_some(commit),
        }
    }

    /// Whether a log that ends here has the valid record of this snapshot, and all entries up to `index`.
    fn reaches(&self, at: &walpb::Snapshot, index: u64) -> bool {
        let contents = &self.collector.contents;
        let has_snapshot = at.index == 0 || (contents.snapshot_found && contents.hard_state.commit >= at.index);
        has_snapshot && self.certain_end().is_some_and(|end| end >= index)
    }

    /// Returns whether the IDs, the hard state and the end of the log are certain.
    fn finish(&mut self, metadata: Option<&Bytes>) -> bool {
        let Some(end) = self.certain_end() else { return false };
        let has_metadata =
            self.collector.has_metadata() || metadata.is_some_and(|data| self.collector.metadata(data.clone()).is_ok());
        has_metadata && self.open.take().is_none_or(|gaps| self.fill(&gaps, end))
    }

    fn add(&mut self, mut record: Record, reader: &Reader<'_>) -> Result<(), WalError> {
        // The second record of a segment is its metadata, whatever its type says.
        if record.offset == FRAME_BYTES_MIN {
            record.record_type = RecordType::Metadata;
        }
        let (path, offset) = (reader.path(), record.offset);
        match record.record_type {
            RecordType::Entry => {
                let entry = self.collector.decode_entry(record.data).map_err(|error| error.at(path.clone(), offset))?;
                let before = entry.index.saturating_sub(1);
                if self.open.take().is_some_and(|gaps| !self.fill(&gaps, before)) {
                    let last = self.last_index;
                    return Err(WalError::SliceOutOfRange { file: path, offset, entry: entry.index, last });
                }
                self.truncate(before);
                self.last_index = entry.index;
                return self.collector.add_entry(entry, offset, &path).map_err(|error| error.at(path, offset));
            }
            RecordType::State if is_misread_entry(&record.data) => {
                return Err(WalError::Corrupt {
                    file: path,
                    offset,
                    reason: "an entry has the type of a state".into(),
                });
            }
            RecordType::Snapshot => {
                let index = walpb::Snapshot::decode(record.data.clone()).map_or(0, |snapshot| snapshot.index);
                self.last_index = self.last_index.max(index);
            }
            RecordType::State | RecordType::Metadata | RecordType::Crc => {}
        }
        let is_state = record.record_type == RecordType::State;
        self.collector.add(record, &path).map_err(|error| error.at(path, offset))?;
        self.is_state_in_doubt &= !is_state;
        Ok(())
    }

    fn open_gap(&mut self, Gap { damage, bytes, is_one_record }: Gap) {
        if self.first_damage.is_none() {
            (self.skipped.file, self.skipped.offset) = damage.position().unwrap_or_default();
            self.first_damage = Some(damage);
        }
        let len = FRAME_BYTES_MIN.max(bytes.len() as u64);
        let commit = self.collector.contents.hard_state.commit;
        self.open = Some(match self.open.take() {
            Some(earlier) => OpenGaps { bytes: earlier.bytes + len, is_one_record: false, ..earlier },
            None => OpenGaps { bytes: len, commit, last_index: self.last_index, is_one_record },
        });
        self.skipped.remains.push(bytes);
        self.is_state_in_doubt = true;
    }

    /// Appends empty entries in place of the unknown ones up to `index`. Returns false if the gaps are too small to
    /// have held that many.
    fn fill(&mut self, gaps: &OpenGaps, index: u64) -> bool {
        if index.saturating_sub(self.collector.last_index()) > gaps.bytes / FRAME_BYTES_MIN {
            return false;
        }
        let certain = gaps.commit.min(index);
        let in_doubt = self.collector.contents.entries.iter().filter(|entry| entry.index > certain);
        self.skipped.remains.extend(in_doubt.map(|entry| entry.data.clone()));
        self.truncate(certain);
        if self.collector.last_index() < index {
            self.skipped.lost_index = index;
        }
        self.collector.extend_with_empty_entries(index);
        true
    }

    /// Removes the entries after `index`.
    fn truncate(&mut self, index: u64) {
        self.collector.truncate(index);
        let lost_index = self.skipped.lost_index.min(index);
        self.skipped.lost_index = if self.collector.contents.entries.is_empty() { 0 } else { lost_index };
    }
}
