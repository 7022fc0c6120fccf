//! Chooses the snapshot from which a log is read.
//!
//! A `.snap` file is preferred, because only it has the tree of the v2 API. But etcd 3.8 writes none and purges none, so
//! the newest file can be far older than the log, or lie before a gap that a received snapshot has left. Then the newest
//! record of a snapshot is enough: the database has everything else.

use std::path::Path;

use bytes::Bytes;
use proto::raftpb::{Snapshot, SnapshotMetadata};
use proto::walpb;

use crate::{SnapFiles, WalError};

#[derive(Clone, Debug, Default)]
pub struct LogStart {
    pub record: walpb::Snapshot,
    /// The v2 tree; empty if there is no file.
    pub json: Bytes,
}

impl LogStart {
    pub fn of_file(snapshot: Snapshot) -> LogStart {
        let metadata = snapshot.metadata.unwrap_or_default();
        let record = walpb::Snapshot { index: metadata.index, term: metadata.term, conf_state: metadata.conf_state };
        LogStart { record, json: snapshot.data }
    }

    /// The beginning of the log if there are no records.
    pub fn of_newest(records: &[walpb::Snapshot]) -> LogStart {
        let record = records.iter().max_by_key(|record| record.index).cloned().unwrap_or_default();
        LogStart { record, json: Bytes::new() }
    }

    /// The content of a `.snap` file for it.
    pub fn to_file(&self) -> Snapshot {
        let walpb::Snapshot { index, term, conf_state } = self.record.clone();
        Snapshot { data: self.json.clone(), metadata: Some(SnapshotMetadata { conf_state, index, term }) }
    }

    /// Reads the log from this start. If that fails, reads it from the newest of these records. Returns the start that
    /// worked.
    pub fn read<T>(
        self,
        records: &[walpb::Snapshot],
        mut read: impl FnMut(&walpb::Snapshot) -> Result<T, WalError>,
    ) -> Result<(LogStart, T), WalError> {
        let newest = LogStart::of_newest(records);
        match read(&self.record) {
            Err(error) if error.is_damage() && newest.record.index > self.record.index => {
                read(&newest.record).map(|log| (newest, log))
            }
            outcome => outcome.map(|log| (self, log)),
        }
    }
}

impl SnapFiles {
    /// The newest readable file that has one of these records. Does not change any file.
    pub fn newest_start(&self, records: &[walpb::Snapshot]) -> Result<Option<LogStart>, WalError> {
        let record = self.newest_readable(records)?;
        record.map(|record| self.read(&self.path(record.term, record.index)).map(LogStart::of_file)).transpose()
    }

    /// Reads the log in `wal_dir` from where a member would start.
    pub fn read_log<T>(
        &self,
        wal_dir: &Path,
        read: impl FnMut(&walpb::Snapshot) -> Result<T, WalError>,
    ) -> Result<(LogStart, T), WalError> {
        let records = self.records_for_start(wal_dir)?;
        self.newest_start(&records)?.unwrap_or_else(|| LogStart::of_newest(&records)).read(&records, read)
    }
}
