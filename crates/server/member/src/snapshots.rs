//! Databases that are sent to members that lag behind, and databases that are received.

use crate::monitor::gauges::Gauges;
use crate::pins::{Pinned, Pins};
use ::peer::{SnapshotGuard, SnapshotSink, SnapshotSource};
use admission::snapshot_pace::SnapshotPace;
use bytes::Bytes;
use mvcc::SnapshotChunks;
use node::IncomingDb;
use runtime::service_manager::StartTimeoutExtension;
use state::StateReader;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging;

/// How long it may take to send a database. Its pages stay allocated that long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotTimeout {
    /// Granted whatever the size.
    pub base: Duration,
    /// The slowest rate for which the time suffices.
    pub bytes_per_second_min: u64,
}

impl Default for SnapshotTimeout {
    fn default() -> SnapshotTimeout {
        SnapshotTimeout { base: Duration::from_mins(10), bytes_per_second_min: 1 << 20 }
    }
}

impl SnapshotTimeout {
    fn for_bytes(self, bytes: u64) -> Duration {
        self.base + Duration::from_secs(bytes / self.bytes_per_second_min.max(1))
    }
}

/// Limits of time and rate for all databases that are sent to members.
pub struct SendSettings {
    pub timeout: SnapshotTimeout,
    /// Snapshots for clients are paced separately, so that they don't delay a snapshot for a member.
    pub pace: SnapshotPace,
    pub state: StateReader,
    pub gauges: Arc<Gauges>,
}

/// Reads a database in chunks. Holds its pages until it is dropped, and for a limited time.
pub struct SnapshotReader {
    chunks: SnapshotChunks,
    size: u64,
    until: Instant,
    sending: Arc<SendSettings>,
    /// Counts as a held view in the metrics.
    _pin: Pinned<()>,
}

impl SnapshotReader {
    pub fn new(source: &mvcc::SnapshotSource, pins: &Arc<Pins>, sending: Arc<SendSettings>) -> SnapshotReader {
        let age_max = sending.timeout.for_bytes(source.len());
        let (size, until) = (source.len(), Instant::now() + age_max);
        SnapshotReader { chunks: source.stream(), size, until, sending, _pin: pins.mark() }
    }

    fn pause_after(&self, bytes: usize) {
        let applied = self.sending.state.view().applied_entry().index;
        std::thread::sleep(self.sending.pace.pause(bytes, applied, Instant::now()));
    }
}

impl SnapshotSource for SnapshotReader {
    fn size(&self) -> u64 {
        self.size
    }

    fn next_part(&mut self) -> io::Result<Option<Bytes>> {
        if Instant::now() > self.until {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the receiver took too long"));
        }
        // The receiver would discard its own database, which may be the only sound one.
        if self.sending.gauges.is_data_refuted() {
            return Err(io::Error::other("the data of this member differs from that of others; run `etcdctl doctor`"));
        }
        let chunk = self.chunks.next_chunk().map_err(io::Error::other)?;
        self.pause_after(chunk.as_ref().map_or(0, Bytes::len));
        Ok(chunk)
    }
}

/// Bytes between two attempts to make room on the disk for a database that is being received.
const MAKE_ROOM_BYTES: usize = 64 << 20;

/// A database that is being received. Its file is removed if this is dropped before `finish`.
pub struct SnapshotWriter {
    receiving: Option<IncomingDb>,
    bytes_since_room: usize,
    _start: StartTimeoutExtension,
}

impl SnapshotWriter {
    pub fn new(receiving: IncomingDb) -> SnapshotWriter {
        SnapshotWriter { receiving: Some(receiving), bytes_since_room: 0, _start: StartTimeoutExtension::begin() }
    }
}

impl SnapshotSink for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let receiving = self.receiving.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        self.bytes_since_room += bytes.len();
        if self.bytes_since_room >= MAKE_ROOM_BYTES {
            self.bytes_since_room = 0;
            receiving.receiver().make_room(runtime::clock::unix_secs().unsigned_abs());
        }
        receiving.write(bytes)
    }

    fn finish(mut self: Box<Self>) -> io::Result<SnapshotGuard> {
        match self.receiving.take() {
            Some(receiving) => Ok(Box::new(receiving.finish()?)),
            None => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        if let Some(Err(failure)) = self.receiving.take().map(IncomingDb::abort) {
            logging::warn("failed to remove a part of a received database", &[("error", failure.to_string().into())]);
        }
    }
}
