//! Reading a log: when it is opened, for checks, and to repair a torn tail.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use disk::{Disk, File, Lock, Open};
use prost::Message;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{Entry, EntryType, HardState};
use proto::walpb;

use crate::error::Context;
use crate::frame::RecordType;
use crate::names::{self, SegmentName};
use crate::reader::{Reader, Record, Segment};
use crate::{Wal, WalError};

/// The content of a log after a snapshot record.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The ids of member and cluster.
    pub identity: Metadata,
    /// The last hard state in the log.
    pub hard_state: HardState,
    /// Without gaps, from the snapshot's index + 1 on.
    pub entries: Vec<Entry>,
    /// So many of the first entries have been subject to [`Thinning`], and may lack their data.
    pub thinned: usize,
    /// Whether the record of the requested snapshot exists. etcd's server does not check it, its tools do.
    pub snapshot_found: bool,
    /// Unknown file names in the directory, which deserve a warning.
    pub ignored_names: Vec<String>,
    /// The position of an incomplete record, if it ended the read. Always `None` after opening for appending.
    pub torn_at: Option<(PathBuf, u64)>,
}

/// Bounds the memory for a long log: its oldest entries lose the data that the reader does not need.
#[derive(Clone, Copy, Debug)]
pub struct Thinning {
    /// Later entries stay whole.
    pub index_max: u64,
    /// So do the newest ones, up to this size.
    pub kept_bytes: usize,
    pub needs_data: fn(&Entry) -> bool,
}

impl Thinning {
    pub const NONE: Thinning = Thinning { index_max: 0, kept_bytes: 0, needs_data: |_| true };
}

/// An opened log.
pub struct Opened {
    pub wal: Wal,
    pub contents: Contents,
    /// The torn tail that was removed, if any.
    pub repaired: Option<Repaired>,
}

/// The result of a repair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    pub file: PathBuf,
    /// The new end of the file.
    pub offset: u64,
    /// A copy of the file before the repair.
    pub broken: PathBuf,
}

/// Reads the log after the snapshot record `at`, without locks or changes. Ends at a torn tail.
pub fn read_all(disk: &dyn Disk, dir: &Path, at: &walpb::Snapshot) -> Result<Contents, WalError> {
    let (all, ignored_names) = names::list(disk, dir)?;
    let segments = open_for_reading(disk, dir, segments_from(&all, dir, at.index)?)?;
    let mut reader = Reader::new(&segments)?;
    let mut collector = Collector::new(at, Thinning::NONE);
    let torn_at = torn_end(collector.run(&mut reader))?;
    Ok(Contents { ignored_names, torn_at, ..collector.contents })
}

/// The IDs of the member and its cluster, from the first segment whose beginning is intact.
pub fn identity(disk: &dyn Disk, dir: &Path) -> Option<Metadata> {
    names::list(disk, dir).ok()?.0.into_iter().find_map(|name| {
        let segment = open_for_reading(disk, dir, &[name]).ok()?;
        let mut reader = Reader::new(&segment).ok()?;
        let mut records = std::iter::from_fn(|| reader.next().ok().flatten());
        Metadata::decode(records.find(|record| record.record_type == RecordType::Metadata)?.data).ok()
    })
}

/// The segments needed to read from a snapshot at `index` on.
pub(crate) fn segments_from<'a>(all: &'a [SegmentName], dir: &Path, index: u64) -> Result<&'a [SegmentName], WalError> {
    names::from_index(all, index).ok_or_else(|| WalError::FileNotFound { dir: dir.to_path_buf(), index })
}

pub(crate) fn open_for_reading(disk: &dyn Disk, dir: &Path, names: &[SegmentName]) -> Result<Vec<Segment>, WalError> {
    let open = |name: &SegmentName| {
        let path = dir.join(name.file_name());
        let file = disk.open(&path, Open::Read).context("open", &path)?;
        Ok(Segment { path, file })
    };
    names.iter().map(open).collect()
}

/// The position of a torn tail, if it ended the read.
pub(crate) fn torn_end(outcome: Result<(), WalError>) -> Result<Option<(PathBuf, u64)>, WalError> {
    match outcome {
        Ok(()) => Ok(None),
        Err(WalError::UnexpectedEof { file, offset }) => Ok(Some((file, offset))),
        Err(error) => Err(error),
    }
}

/// Collects records into the content of a log.
pub(crate) struct Collector<'a> {
    at: &'a walpb::Snapshot,
    metadata: Option<Bytes>,
    pub(crate) contents: Contents,
    /// The index of the last entry read.
    pub(crate) last_entry: u64,
    thinning: Thinning,
    /// Of the entries after the thinned ones.
    whole_bytes: usize,
}

impl<'a> Collector<'a> {
    pub(crate) fn new(at: &'a walpb::Snapshot, thinning: Thinning) -> Collector<'a> {
        Collector { at, metadata: None, contents: Contents::default(), last_entry: 0, thinning, whole_bytes: 0 }
    }

    /// Reads to the end of the log. After an error, `contents` has everything before it.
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

    fn add(&mut self, record: Record, path: &Path) -> Result<(), RecordError> {
        match record.record_type {
            RecordType::Metadata => self.metadata(record.data),
            RecordType::Entry => self.entry(record.data, record.offset, path),
            RecordType::State => self.state(record.data),
            RecordType::Snapshot => self.snapshot(record.data),
            RecordType::Crc => Ok(()),
        }
    }

    fn metadata(&mut self, data: Bytes) -> Result<(), RecordError> {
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

    fn entry(&mut self, data: Bytes, offset: u64, path: &Path) -> Result<(), RecordError> {
        let entry = Entry::decode(data)?;
        if EntryType::try_from(entry.entry_type).is_err() {
            return Err(RecordError::Invalid(format!(
                "entry {} has the unknown type {}",
                entry.index, entry.entry_type
            )));
        }
        self.last_entry = entry.index;
        if entry.index <= self.at.index {
            return Ok(());
        }
        let entries = &mut self.contents.entries;
        let slot = entry.index - self.at.index - 1;
        if slot > entries.len() as u64 {
            let last = self.at.index + entries.len() as u64;
            let file = path.to_path_buf();
            return Err(RecordError::Final(WalError::SliceOutOfRange { file, offset, entry: entry.index, last }));
        }
        let replaced = &entries[self.contents.thinned.max(slot as usize)..];
        self.whole_bytes -= replaced.iter().map(|entry| entry.data.len()).sum::<usize>();
        self.contents.thinned = self.contents.thinned.min(slot as usize);
        entries.truncate(slot as usize);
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

/// Why a record with a valid checksum is invalid.
enum RecordError {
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
    fn at(self, file: PathBuf, offset: u64) -> WalError {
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

/// Truncates an incomplete record at the end of the last segment, and keeps a copy as `<name>.broken`. `None` if there
/// is none. Other damage is an error and is not changed.
pub fn repair(disk: &dyn Disk, dir: &Path) -> Result<Option<Repaired>, WalError> {
    let (all, _) = names::list(disk, dir)?;
    let Some(last) = all.last() else {
        return Err(WalError::FileNotFound { dir: dir.to_path_buf(), index: 0 });
    };
    let path = dir.join(last.file_name());
    let file = disk.open(&path, Open::Write).context("open", &path)?;
    lock_file(&*file, &path)?;
    let segments = [Segment { path, file }];
    let mut reader = Reader::new(&segments)?;
    loop {
        match reader.next() {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(None),
            Err(WalError::UnexpectedEof { file, offset }) => {
                let broken = with_suffix(&file, ".broken");
                copy(disk, &*segments[0].file, &broken)?;
                segments[0].file.set_len(offset).context("truncate", &file)?;
                segments[0].file.sync_all().context("sync", &file)?;
                return Ok(Some(Repaired { file, offset, broken }));
            }
            Err(error) => return Err(error),
        }
    }
}

pub(crate) fn lock_file(file: &dyn File, path: &Path) -> Result<(), WalError> {
    if file.try_lock(Lock::OpenFileDescription).context("lock", path)? {
        Ok(())
    } else {
        Err(WalError::Locked { file: path.to_path_buf() })
    }
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    // Without a final slash, or the new name would lie within the old one.
    let mut name = path.components().as_path().as_os_str().to_os_string();
    name.push(suffix);
    PathBuf::from(name)
}

/// Durably copies a file. Blocks of zeros become holes.
pub(crate) fn copy(disk: &dyn Disk, from: &dyn File, to: &Path) -> Result<(), WalError> {
    const BLOCK: usize = 64 << 10;
    let target = disk.open(to, Open::Create { mode: 0o600 }).context("create", to)?;
    let len = from.len().context("stat", to)?;
    target.set_len(0).context("truncate", to)?;
    target.set_len(len).context("extend", to)?;
    let mut block = vec![0; BLOCK];
    let mut offset = 0;
    while offset < len {
        let got = from.read_at(offset, &mut block).context("read for a copy", to)?;
        if got == 0 {
            break;
        }
        if block[..got].iter().any(|byte| *byte != 0) {
            target.write_all_at(offset, &block[..got]).context("write", to)?;
        }
        offset += got as u64;
    }
    target.sync_all().context("sync", to)
}

/// The snapshot records that a start can use, in file order: those up to the commit index of the last hard state.
/// Reads all segments after the last gap in their sequence, and after the last damaged one.
pub fn valid_snapshot_records(disk: &dyn Disk, dir: &Path) -> Result<Vec<walpb::Snapshot>, WalError> {
    snapshot_records_from(disk, dir, 0)
}

/// Like [`valid_snapshot_records`], without the segments that end before the entry at `index`.
pub(crate) fn snapshot_records_from(disk: &dyn Disk, dir: &Path, index: u64) -> Result<Vec<walpb::Snapshot>, WalError> {
    let (all, _) = names::list(disk, dir)?;
    let run = names::newest_run(&all);
    let segments = open_for_reading(disk, dir, names::from_index(run, index).unwrap_or(run))?;
    let damage = match snapshot_records_in(&segments) {
        Err(error) if error.is_damage() => error,
        outcome => return outcome,
    };
    // A damaged segment does no harm if a later one has a record to start from.
    let mut later = (1..segments.len()).map(|skipped| snapshot_records_in(&segments[skipped..]));
    later.find_map(Result::ok).filter(|records| !records.is_empty()).ok_or(damage)
}

fn snapshot_records_in(segments: &[Segment]) -> Result<Vec<walpb::Snapshot>, WalError> {
    let mut reader = Reader::new(segments)?;
    let mut snapshots = Vec::new();
    let mut commit = 0;
    torn_end(for_each_record(&mut reader, |record| {
        match record.record_type {
            RecordType::Snapshot => snapshots.push(walpb::Snapshot::decode(record.data)?),
            RecordType::State => commit = HardState::decode(record.data)?.commit,
            RecordType::Metadata | RecordType::Entry | RecordType::Crc => {}
        }
        Ok(())
    }))?;
    snapshots.retain(|snapshot| snapshot.index <= commit);
    Ok(snapshots)
}

fn for_each_record(
    reader: &mut Reader<'_>,
    mut f: impl FnMut(Record) -> Result<(), RecordError>,
) -> Result<(), WalError> {
    while let Some(record) = reader.next()? {
        let offset = record.offset;
        f(record).map_err(|problem| problem.at(reader.path(), offset))?;
    }
    Ok(())
}

/// Reads the log from the snapshot record `at` to its end and validates it, including the existence of that record.
/// Returns the last hard state.
pub fn verify(disk: &dyn Disk, dir: &Path, at: &walpb::Snapshot) -> Result<HardState, WalError> {
    let contents = read_all(disk, dir, at)?;
    if !contents.snapshot_found {
        return Err(WalError::SnapshotNotFound { index: at.index, term: at.term });
    }
    Ok(contents.hard_state)
}
