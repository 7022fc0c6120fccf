//! The thread that reads old log segments for peers, and removes those that nobody needs.

use crate::inbox::Inbox;
use node::{LogRead, LogReader, Purger};
use std::path::Path;
use std::sync::mpsc::Receiver;
use telemetry::logging::lines;

/// See the actions of these names in [`node::Action`].
pub enum OldLogMessage {
    ReadLog(LogRead),
    Purge { needed: Option<u64> },
}

/// A purge also returns free memory to the system, except while a peer needs the log: purges are frequent then.
pub fn run(mut reader: LogReader, purger: &Purger, wal_dir: &Path, inbox: &Inbox, queue: Receiver<OldLogMessage>) {
    for message in queue {
        match message {
            OldLogMessage::ReadLog(request) => inbox.send(reader.read(request)),
            OldLogMessage::Purge { needed } => {
                let free_bytes = rustix::fs::statvfs(wal_dir).map_or(u64::MAX, |disk| disk.f_bavail * disk.f_frsize);
                match purger.purge(needed, free_bytes) {
                    Ok(paths) => paths.iter().for_each(|path| lines::purged(path)),
                    Err(failure) => tracing::warn!(error = %failure, "failed to purge old files"),
                }
                if needed.is_none() {
                    reader.clear();
                    profile::heap::release_free_memory();
                }
            }
        }
    }
}
