//! Reads committed entries back from the log on disk.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use disk::Disk;
use proto::raftpb::Entry;
use wal::{Tail, WalError};

use crate::event::Event;

/// A request for the entry at `first` and at least one after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRead {
    pub peer: u64,
    pub first: u64,
    /// Index and term of an applied entry. No later one is read.
    pub applied: (u64, u64),
    /// Reading ends once the entries after the first have this size.
    pub bytes: usize,
}

/// Runs on any thread; blocks on the disk.
pub struct LogReader {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The last entry that was read for each peer, and the position after it. A search would read a whole segment.
    positions: BTreeMap<u64, (Entry, Tail)>,
}

impl LogReader {
    pub fn new(disk: Arc<dyn Disk>, dir: PathBuf) -> LogReader {
        LogReader { disk, dir, positions: BTreeMap::new() }
    }

    /// Returns the [`Event::LogRead`] for the node. A failure does not stop the member, which has applied the entries.
    pub fn read(&mut self, request: LogRead) -> Event {
        let entries = self.entries(request).inspect_err(|error| tracing::warn!(%error, "failed to read the log"));
        Event::LogRead { peer: request.peer, entries: entries.unwrap_or_default() }
    }

    /// Frees the memory of the positions.
    pub fn clear(&mut self) {
        self.positions.clear();
    }

    fn entries(&mut self, LogRead { peer, first, applied, bytes }: LogRead) -> Result<Vec<Entry>, WalError> {
        let (mut entries, mut tail) = match self.positions.remove(&peer) {
            Some((last, tail)) if last.index == first => (vec![last], tail),
            _ => (Vec::new(), Tail::new(self.disk.clone(), self.dir.clone(), first)),
        };
        let mut size = 0;
        while size < bytes && tail.next_index() <= applied.0 {
            let Some(entry) = tail.next_entry(applied.0, applied.1)? else { break };
            if entry.index > first {
                size += wal::record_len(&entry);
            }
            entries.push(entry);
        }
        self.positions.extend(entries.last().map(|last| (peer, (last.clone(), tail))));
        Ok(entries)
    }
}
