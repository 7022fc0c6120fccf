//! Statistics of an open database.

/// Sizes and counters as of the last commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The id of the last committed transaction.
    pub txid: u64,
    pub page_size: u64,
    /// High-water mark times page size: etcd's `dbSize`.
    pub size: u64,
    /// `size` without free pages: etcd's `dbSizeInUse`. Pending pages count as used.
    pub in_use: u64,
    /// Pages that the next commit may use.
    pub free_pages: u64,
    /// Pages that become free when no open reader needs them any more.
    pub pending_pages: u64,
    /// The length of the file. At least `size`.
    pub file_len: u64,
    /// The transaction id of the oldest open reader.
    pub oldest_pin: Option<u64>,
    /// The number of open readers. Clones count once.
    pub pins: u64,
    pub cache_bytes: u64,
    pub cache_hits: u64,
    pub cache_misses: u64,
    /// Commits since the file was opened, and the pages that they wrote.
    pub commits: u64,
    pub pages_written: u64,
    /// Whether a commit has failed with an unknown result, so that writes are refused.
    pub poisoned: bool,
}
