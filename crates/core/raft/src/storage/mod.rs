//! The durable log as seen by the node.

mod memory;

use std::ops::Range;

use proto::raftpb::{ConfState, Entry, HardState, Snapshot};

use crate::error::StorageError;

pub use memory::MemoryStorage;

/// The durable part of the log. Everything returned in [`crate::Ready`] and confirmed must be visible here. The log
/// contains `first_index()..=last_index()`; earlier entries were compacted into the snapshot, whose index and term are
/// always known.
pub trait Storage {
    /// The hard state, and the configuration as of the last applied entry. Called once at the start.
    fn initial_state(&self) -> Result<(HardState, ConfState), StorageError>;

    /// The first entries of the range that fit into `max_size` encoded bytes, but at least one. Fails with `Compacted`
    /// or `Unavailable` if the range is outside the log.
    fn entries(&self, range: Range<u64>, max_size: u64) -> Result<Vec<Entry>, StorageError>;

    /// The term of an entry in `first_index() - 1..=last_index()`; 0 for index 0 of an empty log.
    fn term(&self, index: u64) -> Result<u64, StorageError>;

    /// The index of the last entry, or that of the snapshot if there are none.
    fn last_index(&self) -> u64;

    /// The index of the first possible entry: that of the snapshot plus one.
    fn first_index(&self) -> u64;

    /// The newest snapshot, at `first_index() - 1` or later. Sent to peers that need compacted entries.
    fn snapshot(&self) -> Result<Snapshot, StorageError>;
}
