//! The complete state of the store at one moment.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::backend::layers::Layers;
use crate::backend::scan::RawScan;
use crate::backend::{Bucket, MetaKey, SnapshotSource};
use crate::error::{Error, Result};
use crate::index::{Index, KeyMeta, KeyRange};
use crate::record;
use crate::revision::{RecordKey, Revision};
use crate::store::EntryId;
use crate::view::{HashKv, HashRule, Range, RangeQuery, View};

/// A pinned commit of the file, the frozen overlays, the live overlay, and the key index, all as of one moment.
/// Persistent: a clone is a snapshot in O(1).
#[derive(Clone)]
pub struct Image {
    pub(crate) layers: Layers,
    pub(crate) index: Index,
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    /// The newest compaction whose sweep has begun. The history since then is complete.
    pub(crate) swept_revision: i64,
    pub(crate) applied: EntryId,
    /// Hashes of swept compactions, oldest first.
    pub(crate) compaction_hashes: Arc<[HashKv]>,
    /// See [`bolt::Shrinker::borrowed_bytes`].
    pub(crate) borrowed_bytes: u64,
}

impl Image {
    /// The current revision; 1 if the store is empty.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The file as of its last commit, which may lack entries up to [`Image::applied`].
    pub fn committed_file(&self) -> SnapshotSource {
        SnapshotSource::new(self.layers.file.clone(), self.layers.file.last())
    }

    /// The newest compacted revision; -1 if there is none.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// The newest compaction whose deletions are all in the file; -1 if there is none.
    pub fn committed_compaction(&self) -> Result<i64> {
        self.layers.file.meta_revision(MetaKey::FinishedCompact)
    }

    /// The last applied entry: consistent index and its term.
    pub fn applied(&self) -> EntryId {
        self.applied
    }

    /// This state as a view, in O(1). Within a transaction it has the changes so far.
    pub fn snapshot(&self) -> View {
        View::new(self.clone())
    }

    /// Selects keys. Fails with `Compacted` or `FutureRevision` if the revision is not available.
    pub fn range(&self, query: &RangeQuery) -> Result<Range<&Image>> {
        Range::new(self, query)
    }

    /// The key as of `revision` (0 or less = current); `None` if it did not exist then. Fails with `Compacted` or
    /// `FutureRevision` if the revision is not available.
    pub fn get_kv(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>> {
        match self.index.meta_at(key, self.resolve(revision)?) {
            Some(meta) => record::decode(self.record(meta.revision)?).map(Some),
            None => Ok(None),
        }
    }

    /// The key's current state as far as the index knows it. Reads no record.
    pub fn key_meta(&self, key: &[u8]) -> Option<KeyMeta> {
        self.index.meta_at(key, self.revision)
    }

    /// The current number of keys in the range, by etcd's rules for `range_end`.
    pub fn count(&self, key: &[u8], range_end: &[u8]) -> i64 {
        self.index.count(KeyRange::new(key, range_end), self.revision) as i64
    }

    /// The current number of all keys.
    pub fn live_keys(&self) -> i64 {
        self.count(b"\0", b"\0")
    }

    /// The number of open read transactions on the file, including this image's.
    pub fn open_readers(&self) -> u64 {
        self.layers.file.tx().open_readers()
    }

    /// The worst damage that any read of the file has found.
    pub fn damage(&self) -> Option<bolt::Damage> {
        self.layers.file.tx().damage()
    }

    /// See [`bolt::ReadTx::scrub`].
    pub fn scrub(&self, offset: u64, bytes: u64) -> Result<Option<u64>> {
        Ok(self.layers.file.tx().scrub(offset, bytes)?)
    }

    /// See [`bolt::ReadTx::scrub_commit`].
    pub fn scrub_commit(&self) -> bool {
        self.layers.file.tx().scrub_commit()
    }

    /// The memory of the file's cache of pages.
    pub fn cache_bytes(&self) -> usize {
        self.layers.file.tx().cache_bytes()
    }

    /// An estimate of the memory of the key index.
    pub fn index_bytes(&self) -> usize {
        self.index.memory_bytes()
    }

    /// A raw pair. Read `consistent_index` and `term` through [`Image::applied`] instead.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        match bucket {
            Bucket::Key => match RecordKey::from_bytes(key) {
                Ok(key) => self.layers.record(key),
                Err(_) => Ok(None),
            },
            _ => self.layers.get(bucket, key),
        }
    }

    /// The raw pairs in `start..end` (`None` = no upper bound) in key order. Not for [`Bucket::Key`], whose records
    /// [`crate::View::events`] returns.
    pub fn scan(&self, bucket: Bucket, start: &[u8], end: Option<&[u8]>) -> RawScan {
        assert!(bucket != Bucket::Key, "use `View::events` for the key bucket");
        self.layers.scan(bucket, start, end)
    }

    /// HashKV at `revision` (0 = current) by the rules of a release. Reads all records up to that revision: not for a
    /// thread that serves clients. Fails with `Compacted` or `FutureRevision` if the revision is not available.
    pub fn hash_kv(&self, revision: i64, rule: HashRule) -> Result<HashKv> {
        super::hash::hash_kv(self, revision, rule)
    }

    /// The hash of this compaction, if it is remembered.
    pub fn hash_of_compaction(&self, revision: i64) -> Option<HashKv> {
        self.compaction_hashes.iter().rfind(|hash| hash.hash_revision == revision).copied()
    }

    /// The remembered compaction hashes, oldest first.
    pub fn compaction_hashes(&self) -> &[HashKv] {
        &self.compaction_hashes
    }

    /// The hash of the whole database by the rules of a release. Reads everything: not for a thread that serves
    /// clients.
    pub fn hash(&self, rule: HashRule) -> Result<u32> {
        super::hash::hash(self, rule)
    }

    /// Size of the file in bytes up to its high-water mark (`dbSize`), as of the last commit.
    pub fn size(&self) -> u64 {
        self.layers.file.size()
    }

    /// Like [`Image::size`], without the room that a defragmentation takes for a while. That must not cause an alarm.
    pub fn size_without_defragmentation(&self) -> u64 {
        self.size().saturating_sub(self.borrowed_bytes)
    }

    /// An estimate of [`Image::size_without_defragmentation`] once all changes are committed. They fill free pages first.
    pub fn expected_size(&self) -> u64 {
        let occupied = self.size() - self.layers.file.free_bytes();
        self.size_without_defragmentation()
            .max(occupied.min(self.size_without_defragmentation()) + self.unwritten_data_bytes())
    }

    /// Like [`Image::size`], without most of the pages that are free or that only older views need. The file keeps them until
    /// it is defragmented, but they don't count towards the quota.
    pub fn needed_size(&self) -> u64 {
        /// Every commit leaves some such pages.
        const SPARE_BYTES_COUNTED: u64 = 1 << 20;
        self.size_without_defragmentation().min(self.size_in_use() + SPARE_BYTES_COUNTED)
    }

    /// The keys and values that are not in the file yet.
    pub fn unwritten_data_bytes(&self) -> u64 {
        self.layers.overlays().map(|overlay| overlay.data_bytes() as u64).sum()
    }

    /// Memory of the changes that are not in the file yet.
    pub fn unwritten_bytes(&self) -> usize {
        self.layers.overlay_bytes()
    }

    /// Size without the pages that are free or that only older views need (`dbSizeInUse`).
    pub fn size_in_use(&self) -> u64 {
        self.layers.file.size_in_use()
    }

    /// The number of keys in the index, including deleted ones that are not compacted yet.
    pub fn index_len(&self) -> usize {
        self.index.len()
    }

    /// The main revision that a read at `revision` uses.
    pub(crate) fn resolve(&self, revision: i64) -> Result<i64> {
        match revision {
            ..=0 => Ok(self.revision),
            requested if requested < self.compact_revision => Err(Error::Compacted),
            requested if requested > self.revision => Err(Error::FutureRevision),
            requested => Ok(requested),
        }
    }

    /// The record of a put in the index.
    pub(crate) fn record(&self, revision: Revision) -> Result<Bytes> {
        self.record_sequential(revision, &mut bolt::SequentialLookup::default())
    }

    /// Like [`Image::record`], for many records that are often close to each other in the file.
    pub(crate) fn record_sequential(&self, revision: Revision, lookup: &mut bolt::SequentialLookup) -> Result<Bytes> {
        self.indexed_record(RecordKey { revision, tombstone: false }, lookup)
    }

    /// The record of a put or a tombstone that is in the index, and that no compaction drops.
    pub(crate) fn indexed_record(&self, key: RecordKey, lookup: &mut bolt::SequentialLookup) -> Result<Bytes> {
        let revision = key.revision;
        match self.layers.record_sequential(key, lookup)? {
            Some(record) => Ok(record),
            None => Err(Error::Corrupt {
                bucket: Bucket::Key.name(),
                what: format!("revision {}_{} is in the index, not in the bucket", revision.main, revision.sub),
            }),
        }
    }
}

impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Image")
            .field("revision", &self.revision)
            .field("compact_revision", &self.compact_revision)
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}
