//! The multi-version key-value store: revisions, key index, write transactions, read views, compaction, hashes,
//! watchers.
//!
//! [`Store`] is the write half and has one owner, the applier. Every raft entry is one [`Txn`], which records the
//! entry's index and term. Changes collect in memory; [`Store::seal`] freezes them at an entry boundary and returns a
//! [`CommitJob`] that writes them to the bolt file on any thread. [`Store::publish`] makes applied entries visible to
//! [`Reader::view`], which returns a [`View`] of one moment in O(1).
//!
//! This crate uses no threads, no clock and no randomness, and does not know requests or leases.

pub mod backend;
mod error;
mod event;
mod index;
pub mod prefix;
mod record;
mod revision;
mod store;
#[cfg(test)]
mod testing;
mod view;
pub mod watch;

pub use backend::{Bucket, CommitJob, Committed, MetaKey, RawScan, ShrinkJob, Shrunk, SnapshotChunks, SnapshotSource};
pub use bolt::{CommitPhase, Damage, OnPhase, ShrinkProgress};
pub use error::{Error, Result};
pub use event::{Event, EventBatch, EventKind};
pub use index::{KeyMeta, Usage};
pub use revision::Revision;
pub use store::{
    DamagedFile, EntryId, INDEX_CHANGES_MIN_DEFAULT, LOST_VALUE, LoggedPut, OfflineEdit, Options, PendingWrites,
    PutResult, RecordDigest, Salvaged, Store, SweepProgress, SweepStage, Txn,
};
pub use view::{
    EventScan, HashKv, HashRule, Image, KeyChange, KeysOnly, KvFields, Range, RangeItem, RangeQuery, Reader, SortOrder,
    SortTarget, UsageQuery, UsageRows, View,
};
