//! The thread that reads old log segments for peers, and removes the segments that are no longer needed.

use crate::inbox::Inbox;
use disk::{Disk, RealDisk};
use node::loops::OldLogMessage;
use node::{LogReader, Purger};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use telemetry::logging::{self, lines};
use wal::WalError;

/// A purge also returns free memory to the system, except while a peer needs the log: purges are frequent then.
pub fn run(mut reader: LogReader, purger: &Purger, wal_dir: &Path, inbox: &Inbox, queue: Receiver<OldLogMessage>) {
    let mut first_needed = None;
    let mut purge_at: Option<Instant> = None;
    loop {
        if purge_at.is_some_and(|at| at <= Instant::now()) {
            purge_at = purge(purger, wal_dir, first_needed).map(|pause| Instant::now() + pause);
        }
        let timeout = purge_at.map_or(Duration::MAX, |at| at.saturating_duration_since(Instant::now()));
        match queue.recv_timeout(timeout) {
            Ok(OldLogMessage::ReadLog(request)) => inbox.send(reader.read(request)),
            Ok(OldLogMessage::Purge { needed }) => {
                (first_needed, purge_at) = (needed, Some(Instant::now()));
                if needed.is_none() {
                    reader.clear();
                    os::memory::release_free_memory();
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Returns [`node::Purged::pause`].
fn purge(purger: &Purger, wal_dir: &Path, needed: Option<u64>) -> Option<Duration> {
    let free_bytes = RealDisk.free_bytes(wal_dir).unwrap_or(u64::MAX);
    let warn = |failure: WalError| logging::warn("failed to purge old files", &[("error", failure.to_string().into())]);
    // A failure with the small files must not let the log fill the disk.
    let snapshots = purger.purge_snapshots().map_err(warn).unwrap_or_default();
    snapshots.iter().for_each(|path| lines::purged(path));
    let segments = purger.purge_segments(needed, free_bytes).map_err(warn).ok()?;
    segments.paths.iter().for_each(|path| lines::purged(path));
    segments.pause
}
