//! Turns the records of a write-ahead log into its entries and its hard state, and checks that the records are
//! consistent.
//!
//! A log only grows, so an entry with an index that was seen before replaces that entry and all later ones. The last
//! hard state wins. To save memory, the data of old entries can be dropped while reading: see [`Thinning`].

use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{Entry, EntryType, HardState};
use proto::walpb;

use crate::frame::{RecordType, is_misread_state};
use crate::reader::{Reader, Record};
use crate::{SkippedDamage, WalError};

/// The content of a log after a snapshot record.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The ids of member and cluster.
    pub identity: Metadata,
    /// The last hard state in the log.
    pub hard_state: HardState,
    /// Consecutive entries, starting at the snapshot's index + 1.
    pub entries: Vec<Entry>,
    /// The number of leading entries whose data may have been dropped (see [`Thinning`]).
    pub thinned: usize,
    /// Whether the log has the record of the requested snapshot. etcd's tools require this record, but its server does
    /// not.
    pub snapshot_found: bool,
    /// The names of unknown files in the log's directory. The caller should warn about them.
    pub ignored_names: Vec<String>,
    /// The file and offset of an incomplete record, if the read stopped at one. Always `None` if the log was opened for
    /// appending.
    pub torn_at: Option<(PathBuf, u64)>,
    /// Damage that was skipped because the database already has the affected entries. The lost entries count as
    /// thinned.
    pub skipped: Option<SkippedDamage>,
}

/// Limits the memory that reading a long log takes. The oldest entries keep their index and term, but their data is
/// dropped unless `needs_data` says that the caller needs it.
#[derive(Clone, Copy, Debug)]
pub struct Thinning {
    /// The last entry that the database has applied. Later entries keep their data, and must not be damaged.
    pub index_max: u64,
    /// The newest entries also keep their data, up to this total size.
    pub kept_bytes: usize,
    pub needs_data: fn(&Entry) -> bool,
}

impl Thinning {
    pub const NONE: Thinning = Thinning { index_max: 0, kept_bytes: 0, needs_data: |_| true };
}

/// Collects records into the content of a log.
pub(crate) struct Collector<'a> {
    at: &'a walpb::Snapshot,
    metadata: Option<Bytes>,
    pub(crate) contents: Contents,
    /// The index of the last entry read.
    pub(crate) last_entry: u64,
    thinning: Thinning,
    /// The total size of the data of the entries that are not thinned.
    whole_bytes: usize,
}

impl<'a> Collector<'a> {
    pub(crate) fn new(at: &'a walpb::Snapshot, thinning: Thinning) -> Collector<'a> {
        Collector { at, metadata: None, contents: Contents::default(), last_entry: 0, thinning, whole_bytes: 0 }
    }

    /// Reads to the end of the log. If it fails, `contents` holds everything before the error.
    pub(crate) fn run(&mut self, reader: &mut Reader<'_>) -> Result<(), WalError> {
        self.read_to_end(reader)?;
        if self.metadata.is_none() {
            let reason = "the log ends before its metadata".into();
            return Err(WalError::Corrupt { file: reader.path(), offset: reader.offset(), reason });
        }
        Ok(())
    }

    /// Like [`Collector::run`], for a reader that may begin after the metadata.
    pub(crate) fn read_to_end(&mut self, reader: &mut Reader<'_>) -> Result<(), WalError> {
        while let Some(record) = reader.next()? {
            let offset = record.offset;
            self.add(record, &reader.path()).map_err(|problem| problem.at(reader.path(), offset))?;
        }
        Ok(())
    }

    pub(crate) fn add(&mut self, record: Record, path: &Path) -> Result<(), RecordError> {
        match record.record_type {
            RecordType::Metadata => self.metadata(record.data),
            RecordType::Entry => self.add_entry(self.decode_entry(record.data)?, record.offset, path),
            RecordType::State => self.state(record.data),
            RecordType::Snapshot => self.snapshot(record.data),
            RecordType::Crc => Ok(()),
        }
    }

    pub(crate) fn metadata(&mut self, data: Bytes) -> Result<(), RecordError> {
        match &self.metadata {
            None => {
                self.contents.identity = Metadata::decode(data.clone())?;
                // copied, so that it does not keep a whole read buffer in memory
                self.metadata = Some(Bytes::copy_from_slice(&data));
                Ok(())
            }
            Some(known) if *known == data => Ok(()),
            Some(_) => Err(RecordError::Metadata),
        }
    }

    pub(crate) fn decode_entry(&self, data: Bytes) -> Result<Entry, RecordError> {
        let entry = Entry::decode(data)?;
        if EntryType::try_from(entry.entry_type).is_err() {
            return Err(RecordError::Invalid(format!(
                "entry {} has the unknown type {}",
                entry.index, entry.entry_type
            )));
        }
        if is_misread_state(&entry, self.last_index()) {
            return Err(RecordError::Invalid("a state has the type of an entry".into()));
        }
        Ok(entry)
    }

    pub(crate) fn add_entry(&mut self, entry: Entry, offset: u64, path: &Path) -> Result<(), RecordError> {
        self.last_entry = entry.index;
        if entry.index <= self.at.index {
            return Ok(());
        }
        let last = self.last_index();
        if entry.index - 1 > last {
            let file = path.to_path_buf();
            return Err(RecordError::Final(WalError::SliceOutOfRange { file, offset, entry: entry.index, last }));
        }
        self.truncate(entry.index - 1);
        let entries = &mut self.contents.entries;
        if let Some(before) = entries.last()
            && before.term > entry.term
        {
            let reason = format!("entry {} has term {}, the one before it {}", entry.index, entry.term, before.term);
            return Err(RecordError::Invalid(reason));
        }
        self.whole_bytes += entry.data.len();
        entries.push(entry);
        self.thin();
        Ok(())
    }

    /// The index of the last collected entry, or the snapshot's index if there are no entries.
    pub(crate) fn last_index(&self) -> u64 {
        self.at.index + self.contents.entries.len() as u64
    }

    pub(crate) fn has_metadata(&self) -> bool {
        self.metadata.is_some()
    }

    /// Removes the entries after `index`.
    pub(crate) fn truncate(&mut self, index: u64) {
        let len = index.min(self.last_index()).saturating_sub(self.at.index) as usize;
        let Contents { entries, thinned, .. } = &mut self.contents;
        self.whole_bytes -= entries[len.max(*thinned)..].iter().map(|entry| entry.data.len()).sum::<usize>();
        *thinned = len.min(*thinned);
        entries.truncate(len);
    }

    /// Appends empty entries up to `last`, with the term of the entry before them.
    pub(crate) fn extend_with_empty_entries(&mut self, last: u64) {
        let term = self.contents.entries.last().map_or(self.at.term, |entry| entry.term);
        let before = self.last_index()..last;
        self.contents.entries.extend(before.map(|before| Entry { term, index: before + 1, ..Entry::default() }));
        self.last_entry = last;
    }

    fn thin(&mut self) {
        let Contents { entries, thinned, .. } = &mut self.contents;
        while self.whole_bytes > self.thinning.kept_bytes && entries[*thinned].index <= self.thinning.index_max {
            let entry = &mut entries[*thinned];
            self.whole_bytes -= entry.data.len();
            // copied, so that it does not keep a whole read buffer in memory
            entry.data = Bytes::copy_from_slice(if (self.thinning.needs_data)(entry) { &entry.data } else { &[] });
            *thinned += 1;
        }
    }

    fn state(&mut self, data: Bytes) -> Result<(), RecordError> {
        let state = HardState::decode(data)?;
        let known = self.contents.hard_state.term;
        if state.term < known {
            return Err(RecordError::Invalid(format!("the term goes back from {known} to {}", state.term)));
        }
        self.contents.hard_state = state;
        Ok(())
    }

    fn snapshot(&mut self, data: Bytes) -> Result<(), RecordError> {
        let found = walpb::Snapshot::decode(data)?;
        if found.index != self.at.index {
            return Ok(());
        }
        if found.term != self.at.term {
            let (index, wanted, found) = (found.index, self.at.term, found.term);
            return Err(RecordError::Final(WalError::SnapshotMismatch { index, wanted, found }));
        }
        self.contents.snapshot_found = true;
        Ok(())
    }

    /// The metadata as stored in the log.
    pub(crate) fn into_metadata(self) -> (Bytes, Contents) {
        (self.metadata.unwrap_or_default(), self.contents)
    }
}

/// Why a record is invalid although its checksum is correct.
pub(crate) enum RecordError {
    Unreadable(prost::DecodeError),
    Invalid(String),
    Metadata,
    Final(WalError),
}

impl From<prost::DecodeError> for RecordError {
    fn from(error: prost::DecodeError) -> RecordError {
        RecordError::Unreadable(error)
    }
}

impl RecordError {
    pub(crate) fn at(self, file: PathBuf, offset: u64) -> WalError {
        match self {
            RecordError::Unreadable(error) => {
                WalError::Corrupt { file, offset, reason: format!("unreadable data: {error}") }
            }
            RecordError::Invalid(reason) => WalError::Corrupt { file, offset, reason },
            RecordError::Metadata => WalError::MetadataConflict { file, offset },
            RecordError::Final(error) => error,
        }
    }
}
