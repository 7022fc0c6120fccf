//! Checks the file in slices, each on the newest state, so that no view is held for long.

use bolt::ScannedPair;
use bytes::Bytes;

use crate::backend::Bucket;
use crate::error::{Error, Result};
use crate::index::Change;
use crate::revision::RecordKey;
use crate::store::rebuild::{change_of, decode_sparse};
use crate::view::Image;

/// Where a check goes on. The default is the beginning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckPosition {
    bucket: Bytes,
    key: Bytes,
}

impl Image {
    /// Checks up to `leaves_max` pages with pairs as a rebuild of the key index does, and that the index has their
    /// records. Returns `None` at the end of the file.
    pub fn check_slice(&self, from: CheckPosition, leaves_max: u64) -> Result<Option<CheckPosition>> {
        let file = &self.layers.file;
        let mut names = file.buckets()?.into_iter().filter(|name| *name >= from.bucket);
        let Some(name) = names.next() else { return Ok(None) };
        let (has_records, mut outcome) = (name == Bucket::Key.name(), Ok(()));
        let bucket = file.tx().bucket(&name)?.ok_or(bolt::Error::BucketNotFound)?;
        let next = bucket.check_slice(from.key, leaves_max, &mut |pair| {
            if has_records && outcome.is_ok() {
                outcome = self.check_record(&pair);
            }
        })?;
        outcome?;
        Ok(match next {
            Some(key) => Some(CheckPosition { bucket: name, key }),
            None => names.next().map(|bucket| CheckPosition { bucket, key: Bytes::new() }),
        })
    }

    fn check_record(&self, pair: &ScannedPair<'_>) -> Result<()> {
        let (record_key, kv) = (RecordKey::from_bytes(pair.key())?, decode_sparse(pair)?);
        let (stored, revision) = (change_of(record_key, &kv), record_key.revision);
        // A sweep may have taken it from the index, and not from the file yet.
        let may_be_swept = revision.main <= self.compact_revision;
        let is_same = |found: Change| (found.version, found.lengths) == (stored.version, stored.lengths);
        let is_known = match self.index.get(&kv.key).and_then(|history| history.change_at(revision.main)) {
            Some(found) if found.revision == revision => is_same(found),
            // The same transaction has changed the key again.
            Some(found) if found.revision > revision => true,
            _ => may_be_swept,
        };
        let what = || format!("the record of revision {} differs from the key index", revision.main);
        if is_known { Ok(()) } else { Err(Error::Corrupt { bucket: Bucket::Key.name(), what: what() }) }
    }
}
