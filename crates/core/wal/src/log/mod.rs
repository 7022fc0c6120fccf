//! The writer of the log: create ([`create`]), open, append, sync, start new segments, release old ones.
//!
//! Invariant: the log ends at `offset` plus the length of the encoder's buffer, and the encoder's checksum covers all
//! of it.

mod create;

pub use create::InitialRecords;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Disk, File, Open};
use proto::raftpb::{Entry, HardState};
use proto::walpb;

use crate::durable::make_durable;
use crate::error::Context;
use crate::frame::{Encoder, WORD_BYTES};
use crate::names::{self, SegmentName};
use crate::open::{Reading, cut_torn_tail, lock_file, read_segments, segments_from};
use crate::reader::Segment;
use crate::{Opened, Thinning, WalError};

/// The preallocated size of a segment, after which the next one begins.
pub const SEGMENT_BYTES: u64 = 64_000_000;

/// The most saved bytes that are buffered until a sync, before they are written to the file.
const BUFFER_BYTES: usize = 1 << 20;

/// The zeros that [`Wal::zero_ahead`] writes into the preallocated space after the log.
static ZEROS: [u8; 64 << 10] = [0; _];
/// Zeros are written ahead only for syncs up to this size. Larger syncs would use up the zeros too quickly to benefit,
/// and each block would just be written twice.
const SMALL_SYNC_BYTES_MAX: u64 = 16 << 10;

/// The segment size. Only tests use another than the default.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub segment_bytes: u64,
}

impl Default for Options {
    fn default() -> Self {
        Options { segment_bytes: SEGMENT_BYTES }
    }
}

/// A locked segment that is open for appending.
struct LockedSegment {
    name: SegmentName,
    path: PathBuf,
    file: Arc<dyn File>,
    /// The end of the last zeros that were written ahead of the log.
    zeroed_end: u64,
}

/// The log of one member, open for appending. It keeps its segments locked until they are released or it is dropped.
/// After a failed write or sync, all further calls fail with [`WalError::Stopped`].
pub struct Wal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    options: Options,
    metadata: Vec<u8>,
    /// In order; writes go to the last one.
    locked: VecDeque<LockedSegment>,
    encoder: Encoder,
    /// The offset in the last segment at which the encoder's buffer will be written.
    offset: u64,
    unsynced_bytes: u64,
    hard_state: HardState,
    last_index: u64,
    /// The preallocated file for the next segment.
    preallocated: Option<(PathBuf, Arc<dyn File>)>,
    /// The number of preallocated files so far. Makes their names unique.
    preallocated_count: u64,
    stopped: bool,
}

impl Wal {
    /// Opens the log for appending and reads the records after the snapshot record `at` ((0, 0) for all). Repairs a
    /// torn tail, and zeroes everything after the last record.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, at: &walpb::Snapshot, options: Options) -> Result<Opened, WalError> {
        Wal::open_thinned(disk, dir, at, options, Thinning::NONE, 0)
    }

    /// Like [`Wal::open`], without holding the data of all entries. Changes nothing if the log ends before the entry
    /// `index_min`, because then its end is a hole, and records may follow.
    pub fn open_thinned(
        disk: Arc<dyn Disk>,
        dir: &Path,
        at: &walpb::Snapshot,
        options: Options,
        thinning: Thinning,
        index_min: u64,
    ) -> Result<Opened, WalError> {
        let (all, ignored_names) = names::list(&*disk, dir)?;
        let locked = lock_segments(&*disk, dir, segments_from(&all, dir, at.index)?)?;
        let segments: Vec<Segment> =
            locked.iter().map(|locked| Segment { path: locked.path.clone(), file: locked.file.clone() }).collect();
        let read = || {
            let reading = read_segments(&*disk, dir, &segments, at, thinning)?;
            let last_index = reading.collector.last_index();
            let has_ended = matches!(reading.outcome, Ok(()) | Err(WalError::UnexpectedEof { .. }));
            if has_ended && last_index < index_min { Err(WalError::EndsEarly { last_index }) } else { Ok(reading) }
        };
        let (mut reading, mut repaired) = (read()?, None);
        if let (Err(WalError::UnexpectedEof { offset, .. }), Some(last)) = (&reading.outcome, segments.last()) {
            repaired = Some(cut_torn_tail(&*disk, last, *offset)?);
            // So that the entries are not in memory twice.
            drop(reading);
            reading = read()?;
        }
        let Reading { collector, mut reader, outcome } = reading;
        outcome?;
        make_durable(&*disk, dir, &mut reader)?;

        let last_index = collector.last_entry.max(at.index);
        let (metadata, contents) = collector.into_metadata();
        let wal = Wal {
            dir: dir.to_path_buf(),
            disk,
            options,
            metadata: metadata.to_vec(),
            locked,
            encoder: Encoder::new(reader.crc()),
            offset: reader.offset(),
            unsynced_bytes: 0,
            hard_state: contents.hard_state,
            last_index,
            preallocated: None,
            preallocated_count: 0,
            stopped: false,
        };
        wal.clear_tail()?;
        Ok(Opened { wal, contents: crate::Contents { ignored_names, ..contents }, repaired })
    }

    /// Zeroes everything after the last record, so that remains of incomplete records cannot appear after later ones.
    fn clear_tail(&self) -> Result<(), WalError> {
        let tail = self.tail()?;
        tail.file.set_len(self.offset).context("truncate", &tail.path)?;
        tail.file.allocate(self.options.segment_bytes.max(self.offset)).context("allocate", &tail.path)
    }

    fn tail(&self) -> Result<&LockedSegment, WalError> {
        self.locked.back().ok_or(WalError::Stopped)
    }

    /// Appends entries and then the hard state (omitted if all-zero). They are durable only after [`Wal::sync`].
    /// Returns whether a sync is necessary before anything depends on them, which is the case if there are entries or
    /// if term or vote changed. May start a new segment, which syncs.
    pub fn save(&mut self, hard_state: &HardState, entries: &[Entry]) -> Result<bool, WalError> {
        self.run_unless_stopped(|wal| {
            let must_sync = wal.append(hard_state, entries);
            if wal.offset + wal.encoder.bytes().len() as u64 >= wal.options.segment_bytes {
                wal.cut()?;
            } else if wal.encoder.bytes().len() >= BUFFER_BYTES {
                wal.write_buffer()?;
            }
            Ok(must_sync)
        })
    }

    fn append(&mut self, hard_state: &HardState, entries: &[Entry]) -> bool {
        let before = self.encoder.bytes().len();
        for entry in entries {
            self.encoder.entry(entry);
            self.last_index = entry.index;
        }
        let mut must_sync = !entries.is_empty();
        if *hard_state != HardState::default() {
            must_sync |= (hard_state.term, hard_state.vote) != (self.hard_state.term, self.hard_state.vote);
            self.encoder.state(hard_state);
            self.hard_state = *hard_state;
        }
        self.unsynced_bytes += (self.encoder.bytes().len() - before) as u64;
        must_sync
    }

    /// Makes all saved records durable with one `fdatasync`. Does nothing if there are none.
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.run_unless_stopped(|wal| {
            wal.write_buffer()?;
            if wal.unsynced_bytes > 0 {
                let buffered = wal.encoder.bytes().len();
                assert!(buffered == 0, "the sync would miss {buffered} buffered bytes");
                wal.zero_ahead()?;
                let tail = wal.tail()?;
                tail.file.sync_data().context("sync", &tail.path)?;
                wal.unsynced_bytes = 0;
            }
            Ok(())
        })
    }

    /// Explicitly writes zeros into the preallocated space after the log. The first write to a preallocated block
    /// changes the file's metadata, which the sync must then write too, usually through a journal. Writing ahead lets
    /// many syncs share that cost.
    fn zero_ahead(&mut self) -> Result<(), WalError> {
        let tail = self.locked.back_mut().ok_or(WalError::Stopped)?;
        if self.offset > tail.zeroed_end && self.unsynced_bytes <= SMALL_SYNC_BYTES_MAX {
            let len = self.options.segment_bytes.saturating_sub(self.offset).min(ZEROS.len() as u64);
            tail.file.write_padding_at(self.offset, &ZEROS[..len as usize]).context("write", &tail.path)?;
            tail.zeroed_end = self.offset + len;
        }
        Ok(())
    }

    /// Writes all saved records to the file without a sync.
    pub fn flush(&mut self) -> Result<(), WalError> {
        self.run_unless_stopped(Wal::write_buffer)
    }

    /// Runs a write operation. After one has failed, all later ones fail.
    fn run_unless_stopped<T>(&mut self, step: impl FnOnce(&mut Wal) -> Result<T, WalError>) -> Result<T, WalError> {
        if self.stopped {
            return Err(WalError::Stopped);
        }
        let outcome = step(self);
        self.stopped = outcome.is_err();
        outcome
    }

    fn write_buffer(&mut self) -> Result<(), WalError> {
        if !self.encoder.bytes().is_empty() {
            let (offset, buffered, unsynced) = (self.offset, self.encoder.bytes().len() as u64, self.unsynced_bytes);
            // an unaligned length word could span two sectors and be torn
            assert!(offset.is_multiple_of(WORD_BYTES as u64), "a write starts at the unaligned offset {offset}");
            // `sync` skips the `fdatasync` if no bytes are counted
            assert!(buffered <= unsynced, "{buffered} bytes are buffered, but only {unsynced} count as unsynced");
            let tail = self.tail()?;
            tail.file.write_all_at(self.offset, self.encoder.bytes()).context("write", &tail.path)?;
            self.offset += self.encoder.bytes().len() as u64;
            self.encoder.clear();
        }
        Ok(())
    }

    /// Appends and syncs a snapshot record. The `.snap` file must already be durable.
    pub fn save_snapshot(&mut self, snapshot: &walpb::Snapshot) -> Result<(), WalError> {
        if self.stopped {
            return Err(WalError::Stopped);
        }
        self.append_snapshot(snapshot)?;
        self.sync()
    }

    fn append_snapshot(&mut self, snapshot: &walpb::Snapshot) -> Result<(), WalError> {
        if snapshot.index > 0 && snapshot.conf_state.is_none() {
            return Err(WalError::NoConfState { index: snapshot.index });
        }
        let before = self.encoder.bytes().len();
        self.encoder.snapshot(snapshot);
        self.unsynced_bytes += (self.encoder.bytes().len() - before) as u64;
        self.last_index = self.last_index.max(snapshot.index);
        Ok(())
    }

    /// Begins the next segment although the current one is not full, so that a later snapshot makes that one obsolete.
    pub fn begin_segment(&mut self) -> Result<(), WalError> {
        self.run_unless_stopped(Wal::cut)
    }

    /// Ends the segment and begins the next one. If the directory has vanished, the current segment continues instead:
    /// the member's open files may be the last copy of its data, so it must not stop.
    fn cut(&mut self) -> Result<(), WalError> {
        self.write_buffer()?;
        let tail = self.tail()?;
        tail.file.set_len(self.offset).context("truncate", &tail.path)?;
        tail.file.sync_data().context("sync", &tail.path)?;
        let name = SegmentName { sequence: tail.name.sequence.wrapping_add(1), index: self.last_index.wrapping_add(1) };
        self.unsynced_bytes = 0;
        match self.open_segment(name) {
            Err(error) if error.is_gone() => Ok(()),
            outcome => outcome,
        }
    }

    /// The first records of the new segment are durable before it gets its name.
    fn open_segment(&mut self, name: SegmentName) -> Result<(), WalError> {
        self.preallocate_next()?;
        let (tmp, file) = self.preallocated.take().ok_or(WalError::Stopped)?;
        let buffered = self.encoder.bytes().len();
        assert!(buffered == 0, "{buffered} bytes would precede the checksum record of segment {}", name.sequence);
        let mut encoder = self.encoder.fork();
        encoder.crc();
        encoder.metadata(&self.metadata);
        if self.hard_state != HardState::default() {
            encoder.state(&self.hard_state);
        }
        file.write_all_at(0, encoder.bytes()).context("write", &tmp)?;
        file.sync_data().context("sync", &tmp)?;
        let path = self.dir.join(name.file_name());
        self.disk.rename(&tmp, &path).context("rename", &tmp)?;

        self.offset = encoder.bytes().len() as u64;
        self.encoder = encoder.fork();
        self.locked.push_back(LockedSegment { name, path, file, zeroed_end: 0 });
        self.disk.sync_dir(&self.dir).context("sync", &self.dir)
    }

    /// Preallocates the next segment, if necessary. To be called while the log is idle. A failure has no effect: the
    /// current segment has its space, and the allocation is repeated when the next one is needed.
    pub fn prepare_next(&mut self) -> Result<(), WalError> {
        if self.stopped { Err(WalError::Stopped) } else { self.preallocate_next() }
    }

    /// Whether the next segment is preallocated.
    pub fn has_next(&self) -> bool {
        self.preallocated.is_some()
    }

    fn preallocate_next(&mut self) -> Result<(), WalError> {
        if self.preallocated.is_none() {
            let path = self.dir.join(format!("{}.tmp", self.preallocated_count % 2));
            let file = self.disk.open(&path, Open::Create { mode: 0o600 }).context("create", &path)?;
            lock_file(&*file, &path)?;
            // a leftover file may contain the first records of a segment that never got its name
            file.set_len(0).context("truncate", &path)?;
            if let Err(failure) = file.allocate(self.options.segment_bytes) {
                // on a full disk, free the allocated part; if that fails, the next attempt begins by truncating the
                // file
                drop(file.set_len(0));
                return Err(failure).context("allocate", &path);
            }
            self.preallocated_count += 1;
            self.preallocated = Some((path, file));
        }
        Ok(())
    }

    /// Unlocks segments that are not needed to start from a snapshot at `index`, so that they can be purged.
    pub fn release_to(&mut self, index: u64) {
        if let Some(first) = self.locked.iter().rposition(|locked| locked.name.index <= index) {
            self.locked.drain(..first);
        }
    }

    /// Bytes saved but not yet synced.
    pub fn unsynced_bytes(&self) -> u64 {
        self.unsynced_bytes
    }

    /// The index of the last saved entry or snapshot.
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// The last saved hard state.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The end of the log: file and offset.
    pub fn position(&self) -> (PathBuf, u64) {
        let path = self.locked.back().map(|tail| tail.path.clone()).unwrap_or_default();
        (path, self.end())
    }

    /// The sequence number of the last segment.
    pub fn sequence(&self) -> u64 {
        self.locked.back().map_or(0, |tail| tail.name.sequence)
    }

    /// The end of the log in its last file.
    pub fn end(&self) -> u64 {
        self.offset + self.encoder.bytes().len() as u64
    }

    /// Syncs the log and removes the preallocated next segment.
    pub fn close(mut self) -> Result<(), WalError> {
        self.sync()?;
        if let Some((path, file)) = self.preallocated.take() {
            drop(file);
            self.disk.remove_file(&path).context("remove", &path)?;
        }
        Ok(())
    }
}

/// Opens segments for appending and locks them.
fn lock_segments(disk: &dyn Disk, dir: &Path, names: &[SegmentName]) -> Result<VecDeque<LockedSegment>, WalError> {
    let lock_segments = |name: &SegmentName| {
        let path = dir.join(name.file_name());
        let file = disk.open(&path, Open::Write).context("open", &path)?;
        lock_file(&*file, &path)?;
        Ok(LockedSegment { name: *name, path, file, zeroed_end: 0 })
    };
    names.iter().map(lock_segments).collect()
}
