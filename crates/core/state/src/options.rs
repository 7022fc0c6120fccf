//! Options for opening a state.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use disk::Disk;
use proto::raftpb::ConfState;

use crate::quota::Quota;
use crate::versions::Version;

/// The v2 part of the newest valid raft snapshot.
#[derive(Clone, Debug)]
pub struct V2Snapshot {
    /// The last entry that the tree contains: the index of the raft snapshot.
    pub index: u64,
    /// Term of that entry; 0 if unknown.
    pub term: u64,
    /// The tree as JSON; empty if the snapshot contains none.
    pub json: Bytes,
}

/// How to open a [`crate::State`].
#[derive(Clone)]
pub struct StateOptions {
    pub disk: Arc<dyn Disk>,
    /// The bolt file, `member/snap/db`. Created if absent.
    pub db_path: PathBuf,
    /// The file with the checksums of the database.
    pub checksums_path: Option<PathBuf>,
    /// The key index file.
    pub index_path: Option<PathBuf>,
    /// The key index file is not rewritten until it has collected this many changes.
    pub index_changes_min: u64,
    /// The id of this member.
    pub member_id: u64,
    /// The v2 part of the newest valid raft snapshot; `None` if the log starts at 1.
    pub v2_snapshot: Option<V2Snapshot>,
    /// Raft's configuration at that snapshot, if known. Used if the v2 tree is the source of membership.
    pub snapshot_conf_state: Option<ConfState>,
    /// Whether empty entries will replace some that the database has applied. The v2 tree then can't catch up, so the
    /// database is the source of membership at any storage version, provided that raft's configuration confirms it.
    pub has_lost_entries: bool,
    /// The release that this member reports. Limits the storage keys that it writes.
    pub compat_version: Version,
    /// Database size above which writes fail with NoSpace.
    pub quota: Quota,
    /// Whether to store lease checkpoints also below cluster version 3.6.
    pub lease_checkpoint_persist: bool,
    /// Memory for cached pages of the database, in bytes.
    pub cache_bytes: usize,
    /// Memory for changes that are not in the database file yet.
    pub unwritten_bytes_max: usize,
}

impl StateOptions {
    /// Options with etcd's defaults.
    pub fn new(disk: Arc<dyn Disk>, db_path: impl Into<PathBuf>, member_id: u64) -> StateOptions {
        StateOptions {
            disk,
            db_path: db_path.into(),
            checksums_path: None,
            index_path: None,
            index_changes_min: mvcc::INDEX_CHANGES_MIN_DEFAULT,
            member_id,
            v2_snapshot: None,
            snapshot_conf_state: None,
            has_lost_entries: false,
            compat_version: Version::V3_7,
            quota: Quota::default(),
            lease_checkpoint_persist: false,
            cache_bytes: 64 << 20,
            unwritten_bytes_max: 64 << 20,
        }
    }
}
