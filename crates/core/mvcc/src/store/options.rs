//! Options and statistics of a store.

use std::path::PathBuf;

/// A start replays this many changes quickly.
pub const INDEX_CHANGES_MIN_DEFAULT: u64 = 1 << 16;

/// Term and index of a raft entry. Ordered by term first, like raft's logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    pub term: u64,
    pub index: u64,
}

/// How to open a [`crate::Store`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Memory for cached pages of the file, in bytes.
    pub cache_bytes: usize,
    /// Memory of all overlays above which [`PendingWrites::full`] asks the owner to wait for a commit.
    pub overlay_bytes_max: usize,
    /// The most frozen overlays that wait for their commit.
    pub frozen_max: usize,
    /// Whether to write `term` beside `consistent_index`; etcd 3.4 does not know that key.
    pub write_term: bool,
    /// Opens an existing file under a shared lock and never changes it, for the offline tools.
    pub read_only: bool,
    /// See [`bolt::Options::is_durable`].
    pub is_durable: bool,
    /// Building the key index is most of the work of opening a large file. Without it, each record is still checked,
    /// but the store shows no keys, and can neither apply entries nor sweep. That is enough for [`crate::Store::offline`].
    pub loads_keys: bool,
    /// Where the commits keep the checksums of the pages. Without it, only the structure of the file is checked.
    pub checksums_path: Option<PathBuf>,
    /// Where the commits keep the key index for the next start.
    pub index_path: Option<PathBuf>,
    /// The key index file is not rewritten until it has collected this many changes.
    pub index_changes_min: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            cache_bytes: 32 << 20,
            overlay_bytes_max: 64 << 20,
            frozen_max: 1,
            write_term: true,
            read_only: false,
            is_durable: false,
            loads_keys: true,
            checksums_path: None,
            index_path: None,
            index_changes_min: INDEX_CHANGES_MIN_DEFAULT,
        }
    }
}

/// Changes that are not in the file yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PendingWrites {
    /// Changes in the live overlay.
    pub changes: usize,
    /// Entries applied since the last seal.
    pub entries: u64,
    /// Approximate memory of all overlays in bytes.
    pub bytes: usize,
    /// Running commit jobs.
    pub jobs: usize,
    /// The owner should wait for [`crate::Store::committed`] before it begins another entry.
    pub full: bool,
}
