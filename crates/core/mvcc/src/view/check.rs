//! Checks the file in slices, each on the newest state, so that no view is held for long.

use bolt::ScannedPair;
use bytes::Bytes;

use crate::backend::Bucket;
use crate::error::{Error, Result};
use crate::index::Change;
use crate::revision::{RecordKey, Revision};
use crate::store::rebuild::{change_of, decode_sparse};
use crate::view::Image;

/// So many unknown records are looked for with one scan of the index.
const UNKNOWN_MAX: usize = 1 << 18;

/// Where a check goes on. The default is the beginning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckPosition {
    bucket: Bytes,
    key: Bytes,
    /// Sorted. Compacted revisions that the index lacks under the keys of their records. Either a sweep has taken them
    /// from the index and not from the file yet, or those keys are damaged.
    unknown: Vec<Revision>,
}

impl Image {
    /// Checks up to `leaves_max` pages with pairs as a rebuild of the key index does, and that the index has their
    /// records. Returns `None` at the end of the file.
    pub fn check_slice(&self, from: CheckPosition, leaves_max: u64) -> Result<Option<CheckPosition>> {
        let file = &self.layers.file;
        let mut names = file.buckets()?.into_iter().filter(|name| *name >= from.bucket);
        let Some(name) = names.next() else { return Ok(None) };
        let (has_records, mut unknown, mut outcome) = (name == Bucket::Key.name(), from.unknown, Ok(()));
        let bucket = file.tx().bucket(&name)?.ok_or(bolt::Error::BucketNotFound)?;
        let next = bucket.check_slice(from.key, leaves_max, &mut |pair| {
            if has_records && outcome.is_ok() {
                outcome = self.check_record(&pair, &mut unknown);
            }
        })?;
        outcome?;
        if unknown.len() >= UNKNOWN_MAX || next.is_none() && !unknown.is_empty() {
            self.check_unused(&std::mem::take(&mut unknown))?;
        }
        Ok(match next {
            Some(key) => Some(CheckPosition { bucket: name, key, unknown }),
            None => names.next().map(|bucket| CheckPosition { bucket, key: Bytes::new(), unknown }),
        })
    }

    fn check_record(&self, pair: &ScannedPair<'_>, unknown: &mut Vec<Revision>) -> Result<()> {
        let (record_key, kv) = (RecordKey::from_bytes(pair.key())?, decode_sparse(pair)?);
        let (stored, revision) = (change_of(record_key, &kv), record_key.revision);
        let is_same = |found: Change| (found.version, found.lengths) == (stored.version, stored.lengths);
        let is_known = match self.index.get(&kv.key).and_then(|history| history.change_at(revision.main)) {
            Some(found) if found.revision == revision => is_same(found),
            // The same transaction has changed the key again.
            Some(found) if found.revision > revision => true,
            _ if revision.main <= self.compact_revision => {
                unknown.push(revision);
                true
            }
            _ => false,
        };
        if is_known { Ok(()) } else { Err(differs(revision)) }
    }

    /// Checks that no key has one of these compacted revisions as a readable one.
    fn check_unused(&self, revisions: &[Revision]) -> Result<()> {
        let mut readable = self.index.from(&[]).filter_map(|history| history.meta_at(self.compact_revision));
        let used = readable.find(|meta| revisions.binary_search(&meta.revision).is_ok());
        used.map_or(Ok(()), |meta| Err(differs(meta.revision)))
    }
}

fn differs(revision: Revision) -> Error {
    let what = format!("the record of revision {} differs from the key index", revision.main);
    Error::Corrupt { bucket: Bucket::Key.name(), what }
}
