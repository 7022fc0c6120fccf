//! Reads at once those files of the data directory that a start can't do without. The scrub may take hours to get there.
//!
//! The database is not among them, because a start repairs it.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use disk::RealDisk;
use wal::{LogScrub, SnapFiles};

use crate::IntegrityDriver;

const STEP_BYTES: u64 = 1 << 20;

/// Why a start would fail, or lose data.
#[derive(Clone, Debug)]
pub enum StartFault {
    /// Describes the damage.
    Log(String),
    File {
        path: PathBuf,
        error: String,
    },
}

impl IntegrityDriver {
    /// Blocks on the disk. A fault also starts a scrub, which replaces what is damaged.
    pub fn read_start_files(&self) -> Result<(), StartFault> {
        let outcome = self.read_needed_log().and_then(|()| self.read_snapshot_file());
        outcome.inspect_err(|_| self.is_scrub_wanted.store(true, Ordering::Relaxed))
    }

    fn read_needed_log(&self) -> Result<(), StartFault> {
        let unlisted =
            |error: wal::WalError| StartFault::File { path: self.dir.wal().to_owned(), error: error.to_string() };
        let status = self.member.status().get();
        let mut log = self.log_scrub(&status);
        log.skip_to_snapshot(status.snapshot_index).map_err(unlisted)?;
        // A busy member may write faster than this reads.
        while log.step(STEP_BYTES).map_err(unlisted)? && log.highest_index() <= status.last_index {}
        let snapshot_index = self.member.status().get().snapshot_index;
        let needed = log.damage().iter().rfind(|damage| damage.is_needed(snapshot_index));
        needed.map_or(Ok(()), |damage| Err(StartFault::Log(damage.text.clone())))
    }

    fn read_snapshot_file(&self) -> Result<(), StartFault> {
        let (dir, failed) =
            (self.dir.snap(), |path, error: wal::WalError| StartFault::File { path, error: error.to_string() });
        let files = SnapFiles::new(Arc::new(RealDisk), &dir);
        let read = || match files.newest_path().map_err(|error| failed(dir.clone(), error))? {
            Some(path) => files.read(&path).map(drop).map_err(|error| failed(path, error)),
            None => Ok(()),
        };
        // A newer file and a purge may have come between the listing and the read.
        read().or_else(|_| read())
    }

    /// A reader of the whole log, for the member's present status.
    pub(crate) fn log_scrub(&self, status: &node::Status) -> LogScrub {
        let durable_index = if status.unsynced_bytes == 0 { status.applied.min(status.last_index) } else { 0 };
        LogScrub::new(Arc::new(RealDisk), self.dir.wal().to_owned(), durable_index)
    }
}
