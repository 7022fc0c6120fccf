//! The write transaction: collects changes in memory above a pinned state until [`WriteTx::commit`].

mod commit;
mod free_list;
mod journal;
mod node;
mod plan;
mod shrink;
mod stand_in;
mod tree_editor;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use crate::db::{Shared, Writer};
use crate::error::{Error, Result};
use crate::page::Page;
use crate::read::ReadTx;
use crate::{KEY_BYTES_MAX, VALUE_BYTES_MAX};

pub(crate) use commit::pages_in_use;
pub use commit::{CommitPhase, OnPhase};
pub(crate) use free_list::FreeList;
pub use journal::{Journal, PlannedCommit};
pub(crate) use node::Node;
#[cfg(test)]
pub(crate) use node::{BranchElement, LeafElement};
use plan::CommitOptions;
pub use shrink::{ShrinkProgress, ShrinkResult, Shrinker};
use tree_editor::{BucketChange, Change};

/// bbolt's default, for keys in random order.
const FILL_PERCENT: u8 = 50;

/// The single write transaction. Dropping it without a commit discards all changes. Readers see them after the commit.
pub struct WriteTx {
    pub(crate) base: ReadTx,
    /// `None` after it was returned to the database.
    pub(crate) writer: Option<Writer>,
    buckets: BTreeMap<Bytes, BucketEdits>,
    note: Option<Bytes>,
    /// See [`WriteTx::stand_in_for`].
    stand_ins: Vec<Page>,
    /// See [`WriteTx::set_ascending`].
    ascending_bucket: Option<&'static [u8]>,
}

/// The result of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The id of the transaction; that of the previous commit if nothing has changed.
    pub txid: u64,
    /// The number of pages written, without the meta page.
    pub pages: u64,
}

/// The changes of one bucket.
#[derive(Default)]
struct BucketEdits {
    /// Whether the original bucket was deleted.
    delete_original: bool,
    /// Whether the bucket exists now.
    exists: bool,
    fill_percent: Option<u8>,
    /// Puts and deletions, in the order in which they were made.
    changes: Vec<(Bytes, Change)>,
}

impl WriteTx {
    pub(crate) fn new(base: ReadTx, writer: Writer) -> WriteTx {
        WriteTx {
            base,
            writer: Some(writer),
            buckets: BTreeMap::new(),
            note: None,
            stand_ins: Vec::new(),
            ascending_bucket: None,
        }
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        self.base.shared()
    }

    /// Stores a few bytes with the checksums of this commit, and of later ones. [`crate::LockedFile::note`] returns them.
    pub fn set_note(&mut self, note: Bytes) {
        self.note = Some(note);
    }

    /// Creates the bucket if it does not exist.
    pub fn create_bucket_if_missing(&mut self, name: &[u8]) -> Result<()> {
        if name.is_empty() {
            return Err(Error::BucketNameRequired);
        }
        if name.len() > KEY_BYTES_MAX {
            return Err(Error::KeyTooLarge);
        }
        if self.edits(name)?.is_none() {
            self.buckets.entry(Bytes::copy_from_slice(name)).or_default().exists = true;
        }
        Ok(())
    }

    /// Deletes the bucket with its contents. Fails if it does not exist.
    pub fn delete_bucket(&mut self, name: &[u8]) -> Result<()> {
        if self.edits(name)?.is_none() {
            return Err(Error::BucketNotFound);
        }
        let deleted = BucketEdits { delete_original: true, ..BucketEdits::default() };
        self.buckets.insert(Bytes::copy_from_slice(name), deleted);
        Ok(())
    }

    /// Sets the fill percentage for splitting the bucket's pages. The default is 50; 90 is suitable for ascending
    /// keys.
    pub fn set_fill_percent(&mut self, bucket: &[u8], percent: u8) -> Result<()> {
        self.require(bucket)?.fill_percent = Some(percent);
        Ok(())
    }

    /// Sets the value of a key. The commit fails with `IncompatibleValue` if the key is the name of a nested bucket.
    pub fn put(&mut self, bucket: &[u8], key: Bytes, value: Bytes) -> Result<()> {
        check_put(&key, &value)?;
        self.require(bucket)?.changes.push((key, Change::Put(value)));
        Ok(())
    }

    /// Deletes a key if it exists.
    pub fn delete(&mut self, bucket: &[u8], key: Bytes) -> Result<()> {
        self.require(bucket)?.changes.push((key, Change::Delete));
        Ok(())
    }

    /// Puts (`Some`) or deletes (`None`) many keys in ascending order; faster than individual calls. Later changes of
    /// a key take precedence.
    pub fn apply_sorted(
        &mut self,
        bucket: &[u8],
        changes: impl IntoIterator<Item = (Bytes, Option<Bytes>)>,
    ) -> Result<()> {
        let changes = changes.into_iter();
        let mut checked = Vec::with_capacity(changes.size_hint().0);
        for (key, value) in changes {
            if let Some(value) = &value {
                check_put(&key, value)?;
            }
            checked.push((key, value.map_or(Change::Delete, Change::Put)));
        }
        let changes = &mut self.require(bucket)?.changes;
        if changes.is_empty() {
            *changes = checked;
        } else {
            changes.extend(checked);
        }
        Ok(())
    }

    /// The sorted names of the top-level buckets, including this transaction's changes.
    pub fn buckets(&self) -> Result<Vec<Bytes>> {
        let mut names: Vec<Bytes> = self.base.buckets()?;
        names.retain(|name| self.buckets.get(name).is_none_or(|edits| edits.exists));
        names.extend(self.buckets.iter().filter(|(_, edits)| edits.exists).map(|(name, _)| name.clone()));
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }

    /// Makes the changes durable and then visible. Has no effect if there are no changes.
    ///
    /// If the commit fails before any of it could have become durable (for example because the disk is full), the
    /// database is unchanged and a later transaction may succeed. Otherwise the database is poisoned.
    pub fn commit(self) -> Result<Commit> {
        self.commit_with_phases(&mut |_| {})
    }

    /// Like [`WriteTx::commit`], and calls `on_phase` at the beginning of each phase.
    pub fn commit_with_phases(mut self, on_phase: OnPhase<'_>) -> Result<Commit> {
        let changes = self.take_changes();
        let note = self.note.take();
        let checksums = self.shared().store.checksums.as_ref();
        let force = checksums.zip(note.as_ref()).is_some_and(|(checksums, note)| checksums.file().note != note);
        commit::commit(self, CommitOptions { changes, force, note, ..CommitOptions::default() }, on_phase)
    }

    /// The changes in the form of changes to the tree of buckets.
    fn take_changes(&mut self) -> Vec<(Bytes, Change)> {
        let bucket_change = |edits: BucketEdits| BucketChange {
            delete_original: edits.delete_original,
            exists: edits.exists,
            fill_percent: edits.fill_percent.unwrap_or(FILL_PERCENT),
            changes: sorted(edits.changes),
        };
        let buckets = std::mem::take(&mut self.buckets);
        buckets.into_iter().map(|(name, edits)| (name, Change::Bucket(bucket_change(edits)))).collect()
    }

    /// The bucket's changes, if it exists.
    fn edits(&mut self, name: &[u8]) -> Result<Option<&mut BucketEdits>> {
        if !self.buckets.contains_key(name) {
            if self.base.bucket(name)?.is_none() {
                return Ok(None);
            }
            let unchanged = BucketEdits { exists: true, ..BucketEdits::default() };
            self.buckets.insert(Bytes::copy_from_slice(name), unchanged);
        }
        Ok(self.buckets.get_mut(name).filter(|edits| edits.exists))
    }

    fn require(&mut self, bucket: &[u8]) -> Result<&mut BucketEdits> {
        self.edits(bucket)?.ok_or(Error::BucketNotFound)
    }
}

impl Drop for WriteTx {
    fn drop(&mut self) {
        if let Some(writer) = self.writer.take() {
            self.shared().return_writer(writer);
        }
    }
}

/// Sorts changes by key, and keeps the last one of each.
fn sorted(mut changes: Vec<(Bytes, Change)>) -> Vec<(Bytes, Change)> {
    if !changes.is_sorted_by(|first, second| first.0 < second.0) {
        changes.reverse();
        changes.sort_by(|first, second| first.0.cmp(&second.0));
        changes.dedup_by(|second, first| second.0 == first.0);
    }
    changes
}

fn check_put(key: &[u8], value: &[u8]) -> Result<()> {
    if key.is_empty() {
        return Err(Error::KeyRequired);
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(Error::KeyTooLarge);
    }
    if value.len() > VALUE_BYTES_MAX { Err(Error::ValueTooLarge) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_value_may_be_as_long_as_in_bbolt() {
        // The memory is only reserved, and never touched.
        let value = vec![0; i32::MAX as usize];
        assert_matches!(check_put(b"k", &value), Err(Error::ValueTooLarge));
        assert!(check_put(b"k", &value[1..]).is_ok());
    }
}
