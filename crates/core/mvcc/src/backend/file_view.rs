//! The bolt file as of one commit, with its buckets opened.

use std::sync::Arc;

use bolt::Db;
use bytes::Bytes;

use crate::backend::schema::{Bucket, MetaKey};
use crate::error::{Error, Result};
use crate::revision::{RecordKey, Revision};
use crate::store::EntryId;

/// The usual page size. Even the smallest record costs this much to read, cache or copy.
pub const LEAF_BYTES_MIN: usize = 4096;

/// A pinned read transaction on the newest commit at the time of [`FileView::pin`]. Clones share the transaction.
#[derive(Clone)]
pub struct FileView(Arc<Inner>);

struct Inner {
    tx: bolt::ReadTx,
    /// In the order of [`Bucket::ALL`].
    buckets: [Option<bolt::Bucket>; Bucket::ALL.len()],
    last: EntryId,
    size: u64,
    size_in_use: u64,
    free_bytes: u64,
}

impl FileView {
    /// Pins the newest commit. The caller must not run another commit at the same time.
    pub fn pin(db: &Db) -> Result<FileView> {
        let tx = db.read();
        let stats = db.stats();
        let mut buckets = [const { None }; Bucket::ALL.len()];
        for (place, bucket) in buckets.iter_mut().zip(Bucket::ALL) {
            *place = tx.bucket(bucket.name().as_bytes())?;
        }
        // Pending pages become free only with a later commit, which an idle store never makes.
        let size_in_use = stats.in_use - stats.pending_pages * stats.page_size;
        let free_bytes = stats.free_pages * stats.page_size;
        let mut inner = Inner { tx, buckets, last: EntryId::default(), size: stats.size, size_in_use, free_bytes };
        inner.last = last_entry(inner.bucket(Bucket::Meta))?;
        Ok(FileView(Arc::new(inner)))
    }

    /// Consistent index and term; zero if absent.
    pub fn last(&self) -> EntryId {
        self.0.last
    }

    pub fn size(&self) -> u64 {
        self.0.size
    }

    pub fn size_in_use(&self) -> u64 {
        self.0.size_in_use
    }

    /// What the next commit can use. Older views may need the rest of the unused pages.
    pub fn free_bytes(&self) -> u64 {
        self.0.free_bytes
    }

    pub fn tx(&self) -> &bolt::ReadTx {
        &self.0.tx
    }

    /// The names of all buckets of the file, sorted.
    pub fn buckets(&self) -> Result<Vec<Bytes>> {
        Ok(self.0.tx.buckets()?)
    }

    /// A cursor over a bucket that etcd does not define.
    pub fn foreign_cursor(&self, name: &[u8]) -> Result<bolt::Cursor> {
        Ok(self.0.tx.bucket(name)?.ok_or(bolt::Error::BucketNotFound)?.cursor())
    }

    /// Like [`FileView::get`] on the `key` bucket, for many keys that are often close to each other.
    pub fn get_sequential(&self, key: &[u8], lookup: &mut bolt::SequentialLookup) -> Result<Option<Bytes>> {
        match self.0.bucket(Bucket::Key) {
            Some(bucket) => Ok(bucket.get_sequential(key, lookup)?),
            None => Ok(None),
        }
    }

    /// See [`bolt::Bucket::prefetch`]. Each record comes with the length of its value.
    pub fn prefetch(&self, records: impl Iterator<Item = (RecordKey, usize)>) -> usize {
        let records = records.map(|(key, value_len)| (key.to_bytes(), value_len));
        self.0.bucket(Bucket::Key).map_or(0, |bucket| bucket.prefetch(records))
    }

    /// See [`bolt::Bucket::would_wait_for`].
    pub fn would_wait_for(&self, key: RecordKey) -> bool {
        self.0.bucket(Bucket::Key).is_some_and(|bucket| bucket.would_wait_for(key.to_bytes().as_slice()))
    }

    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        match self.0.bucket(bucket) {
            Some(bucket) => Ok(bucket.get(key)?),
            None => Ok(None),
        }
    }

    /// A revision in the `meta` bucket; -1 if absent.
    pub fn meta_revision(&self, key: MetaKey) -> Result<i64> {
        meta_revision(self.0.bucket(Bucket::Meta), key)
    }

    pub fn cursor(&self, bucket: Bucket) -> Option<bolt::Cursor> {
        self.0.bucket(bucket).map(bolt::Bucket::cursor)
    }
}

impl Inner {
    fn bucket(&self, bucket: Bucket) -> Option<&bolt::Bucket> {
        self.buckets[bucket.position()].as_ref()
    }
}

/// See [`FileView::last`].
pub fn last_entry(meta: Option<&bolt::Bucket>) -> Result<EntryId> {
    Ok(EntryId { term: number(meta, MetaKey::Term)?, index: number(meta, MetaKey::ConsistentIndex)? })
}

/// See [`FileView::meta_revision`].
pub fn meta_revision(meta: Option<&bolt::Bucket>, key: MetaKey) -> Result<i64> {
    let Some(meta) = meta else { return Ok(-1) };
    let Some(value) = meta.get(key.bytes())? else { return Ok(-1) };
    Revision::from_bytes(&value).map(|revision| revision.main).ok_or_else(|| Error::Corrupt {
        bucket: Bucket::Meta.name(),
        what: format!("{} is no revision: {value:02x?}", key.name()),
    })
}

fn number(meta: Option<&bolt::Bucket>, key: MetaKey) -> Result<u64> {
    let Some(meta) = meta else { return Ok(0) };
    let Some(value) = meta.get(key.bytes())? else { return Ok(0) };
    let bytes: [u8; 8] = value[..].try_into().map_err(|_| Error::Corrupt {
        bucket: Bucket::Meta.name(),
        what: format!("{} has {} bytes, not 8", key.name(), value.len()),
    })?;
    Ok(u64::from_be_bytes(bytes))
}
