//! Reading a log: when it is opened, for checks, and to repair a torn tail.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use disk::{Disk, File, Lock, Open};
use prost::Message;
use proto::etcdserverpb::Metadata;
use proto::raftpb::HardState;
use proto::walpb;

use crate::collect::{Collector, Contents, RecordError, Thinning};
use crate::error::Context;
use crate::frame::RecordType;
use crate::gaps::{GapReader, Item, metadata_of};
use crate::names::{self, SegmentName};
use crate::reader::{Reader, Record, Segment};
use crate::skip::{self, Attempt};
use crate::{Wal, WalError};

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
    read_beside_database(disk, dir, at, 0)
}

/// Like [`read_all`], and skips damage in the entries up to `applied_index`, which the database has.
pub fn read_beside_database(
    disk: &dyn Disk,
    dir: &Path,
    at: &walpb::Snapshot,
    applied_index: u64,
) -> Result<Contents, WalError> {
    let (all, ignored_names) = names::list(disk, dir)?;
    let segments = open_for_reading(disk, dir, segments_from(&all, dir, at.index)?)?;
    let thinning = Thinning { index_max: applied_index, kept_bytes: usize::MAX, ..Thinning::NONE };
    let Reading { collector, outcome, .. } = read_segments(disk, dir, &segments, at, thinning)?;
    Ok(Contents { ignored_names, torn_at: torn_end(outcome)?, ..collector.contents })
}

/// A read that has reached the end of the log, or the error in `outcome`.
pub(crate) struct Reading<'a> {
    pub(crate) collector: Collector<'a>,
    pub(crate) reader: Reader<'a>,
    pub(crate) outcome: Result<(), WalError>,
}

/// If the log is damaged, or ends before something that it must have, a second read tries to skip the damage.
pub(crate) fn read_segments<'a>(
    disk: &dyn Disk,
    dir: &Path,
    segments: &'a [Segment],
    at: &'a walpb::Snapshot,
    thinning: Thinning,
) -> Result<Reading<'a>, WalError> {
    let mut reader = Reader::new(segments)?;
    let mut collector = Collector::new(at, thinning);
    let outcome = collector.run(&mut reader);
    let has_ended = matches!(outcome, Ok(()) | Err(WalError::UnexpectedEof { .. }));
    let lacks_snapshot = has_ended && !collector.contents.snapshot_found;
    let lacks_entries = has_ended && collector.last_index() < thinning.index_max;
    let is_damaged = !has_ended && outcome.as_ref().is_err_and(WalError::is_damage);
    if is_damaged || lacks_snapshot || lacks_entries {
        match skip::read(segments, at, thinning, metadata(disk, dir).as_ref())? {
            Attempt::Read(reading) => return Ok(*reading),
            // The snapshot's record may come after a hole. In that case the hole is not the end of the log.
            Attempt::Refused(damage) if lacks_snapshot => {
                let (file, offset) = damage.position().unwrap_or_default();
                return Err(WalError::Corrupt { file, offset, reason: "later records follow a hole".into() });
            }
            Attempt::Refused(_) | Attempt::NoGap => {}
        }
    }
    Ok(Reading { collector, reader, outcome })
}

/// The IDs of the member and its cluster, from the first segment in which they are intact.
pub fn identity(disk: &dyn Disk, dir: &Path) -> Option<Metadata> {
    Metadata::decode(metadata(disk, dir)?).ok()
}

fn metadata(disk: &dyn Disk, dir: &Path) -> Option<Bytes> {
    let of_segment = |name| metadata_of(open_for_reading(disk, dir, &[name]).ok()?.first()?).ok()?;
    names::list(disk, dir).ok()?.0.into_iter().find_map(of_segment)
}

/// The segments that a start from the snapshot at `index` reads. Fails if one is missing, can't be read, or has lost its
/// beginning. It reads only that beginning; [`crate::LogScrub`] reads the rest.
pub fn needed_segments(disk: &dyn Disk, dir: &Path, index: u64) -> Result<Vec<PathBuf>, WalError> {
    let (all, _) = names::list(disk, dir)?;
    let check = |segment: Segment| match metadata_of(&segment)? {
        Some(_) => Ok(segment.path),
        None => Err(WalError::Corrupt { file: segment.path, offset: 0, reason: "its first records are gone".into() }),
    };
    open_for_reading(disk, dir, segments_from(&all, dir, index)?)?.into_iter().map(check).collect()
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
            Err(WalError::UnexpectedEof { offset, .. }) => return cut_torn_tail(disk, &segments[0], offset).map(Some),
            Err(error) => return Err(error),
        }
    }
}

/// The caller must have locked the segment.
pub(crate) fn cut_torn_tail(
    disk: &dyn Disk,
    Segment { path, file }: &Segment,
    offset: u64,
) -> Result<Repaired, WalError> {
    let broken = with_suffix(path, ".broken");
    copy(disk, &**file, &broken)?;
    file.set_len(offset).context("truncate", path)?;
    file.sync_all().context("sync", path)?;
    Ok(Repaired { file: path.clone(), offset, broken })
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
/// Reads all segments after the last gap in their sequence, and after the last damaged one if a later one has a
/// record. Otherwise it leaves out the damaged records.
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
        // Without a snapshot record no start is possible, so there is nothing to lose by looking past a hole.
        Ok(records) if records.is_empty() => return Ok(snapshot_records_around_gaps(&segments).unwrap_or(records)),
        outcome => return outcome,
    };
    // A damaged segment does no harm if a later one has a record to start from.
    let mut later = (1..segments.len()).map(|skipped| snapshot_records_in(&segments[skipped..]));
    let records = later.find_map(Result::ok).filter(|records| !records.is_empty());
    records.or_else(|| snapshot_records_around_gaps(&segments)).ok_or(damage)
}

/// The snapshot records of a log with gaps. `None` if there are none, or if the log ends neither with intact records
/// nor with a torn tail. The read that starts from such a record decides whether the gaps are acceptable.
fn snapshot_records_around_gaps(segments: &[Segment]) -> Option<Vec<walpb::Snapshot>> {
    let mut reader = GapReader::new(segments).ok()?;
    let mut snapshots = Vec::new();
    let mut commit = 0;
    loop {
        let item = match reader.next() {
            Ok(Some(item)) => item,
            Ok(None) => break,
            Err(_) if matches!(reader.next_until_tear(), Ok(None) | Err(WalError::UnexpectedEof { .. })) => break,
            Err(_) => return None,
        };
        let Item::Record(Record { record_type, data, .. }) = item else { continue };
        // A record that can't be decoded has a damaged type.
        match record_type {
            RecordType::Snapshot => snapshots.extend(walpb::Snapshot::decode(data).ok()),
            RecordType::State => commit = HardState::decode(data).map_or(commit, |state| state.commit),
            RecordType::Metadata | RecordType::Entry | RecordType::Crc => {}
        }
    }
    snapshots.retain(|snapshot| snapshot.index <= commit);
    // Each log begins with the same record, so its loss costs nothing.
    let has_beginning = segments.first()?.name().is_some_and(|name| name.index == 0);
    if snapshots.is_empty() && has_beginning && commit > 0 {
        snapshots.push(walpb::Snapshot::default());
    }
    Some(snapshots).filter(|snapshots| !snapshots.is_empty())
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
