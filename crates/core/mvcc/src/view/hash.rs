//! Hashes that members compare with each other: CRC-32C over names, keys and values.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};

use bytes::Bytes;
use crc32c::{Crc32cWriter, crc32c, crc32c_append};

use crate::backend::{Bucket, MetaKey};
use crate::error::Result;
use crate::index::{Index, KeyRange};
use crate::record;
use crate::revision::{RecordKey, Revision};
use crate::view::image::Image;

/// The release whose hash rules apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashRule {
    /// As 3.4: answers from no remembered hash of a compaction; skips only `consistent_index` in `meta`.
    V3_4,
    /// As 3.5: skips `term` too.
    V3_5,
    /// As 3.6 and 3.7: skips `storageVersion` too.
    V3_7,
    /// As the offline `snapshot status`: skips nothing. HashKV as in 3.7.
    File,
}

impl HashRule {
    fn skips(self, key: &[u8]) -> bool {
        let is = |meta: MetaKey| key == meta.bytes();
        match self {
            HashRule::V3_4 => is(MetaKey::ConsistentIndex),
            HashRule::V3_5 => is(MetaKey::ConsistentIndex) || is(MetaKey::Term),
            HashRule::V3_7 => is(MetaKey::ConsistentIndex) || is(MetaKey::Term) || is(MetaKey::StorageVersion),
            HashRule::File => false,
        }
    }
}

/// The result of HashKV.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// The revision that was hashed.
    pub hash_revision: i64,
    /// The compacted revision, or -1 without one. For a remembered compaction hash, the revision of the previous
    /// compaction.
    pub compact_revision: i64,
    /// The current revision of the store.
    pub current_revision: i64,
    /// Whether members with equal data may have different hashes for these two revisions. That is so if no key exists at the
    /// hashed revision, after a compaction. Older records then count in a computed hash, but not in that of a compaction. In
    /// etcd, so do those that it has not deleted yet.
    pub is_ambiguous: bool,
}

/// Which revisions exist at, or survive a compaction at, a main revision.
#[derive(Clone, Copy)]
pub(crate) struct KeptRevisions<'a> {
    index: &'a Index,
    at: i64,
}

impl<'a> KeptRevisions<'a> {
    pub fn new(index: &'a Index, at: i64) -> KeptRevisions<'a> {
        KeptRevisions { index, at }
    }

    /// Whether compaction keeps this revision of the key.
    pub fn by_compaction(self, key: &[u8], revision: Revision) -> bool {
        let kept = self.index.get(key).and_then(|entry| entry.kept_at(self.at));
        kept.is_some_and(|change| change.revision == revision)
    }

    /// Whether this revision is the newest of the key and not a tombstone.
    pub fn alive(self, key: &[u8], revision: Revision) -> bool {
        self.index.meta_at(key, self.at).is_some_and(|meta| meta.revision == revision)
    }

    fn any_alive(self) -> bool {
        self.index.alive(KeyRange::From { start: b"", end: None }, self.at).next().is_some()
    }
}

/// The running hash of the records up to a revision. Records at or below the previous compaction count only if it kept
/// them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RevisionHash {
    crc: u32,
    /// The revision of the previous compaction.
    compacted: i64,
    /// Whether the previous compaction kept any record. If not, all records count.
    any_kept: bool,
}

impl RevisionHash {
    pub fn new(compacted: i64, any_kept: bool) -> RevisionHash {
        RevisionHash { crc: crc32c(Bucket::Key.name().as_bytes()), compacted, any_kept }
    }

    /// Calls `kept` only for records at or below the previous compaction.
    pub fn record(&mut self, key: RecordKey, value: &Bytes, kept: impl FnOnce() -> Result<bool>) -> Result<()> {
        if key.revision.main <= self.compacted && self.any_kept && !kept()? {
            return Ok(());
        }
        // Older releases delete a tombstone at the compacted revision, newer ones keep it. Neither hashes it.
        if key.revision.main == self.compacted && key.tombstone {
            return Ok(());
        }
        self.crc = crc32c_append(self.crc, key.to_bytes().as_slice());
        self.crc = crc32c_append(self.crc, value);
        Ok(())
    }

    pub fn finish(self) -> u32 {
        self.crc
    }
}

/// The hash of a compaction, computed during its sweep. Whether any record is kept is known only at the end, and
/// finding out in advance could take a walk over the whole index; so both variants of the hash run until the first
/// kept record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactionHash {
    if_any_kept: RevisionHash,
    if_none: RevisionHash,
    any_kept: bool,
    any_alive: bool,
}

impl CompactionHash {
    /// `compacted` is the revision of the previous compaction.
    pub fn new(compacted: i64) -> CompactionHash {
        let of = |any_kept| RevisionHash::new(compacted, any_kept);
        CompactionHash { if_any_kept: of(true), if_none: of(false), any_kept: false, any_alive: false }
    }

    /// `kept` says whether this compaction keeps the record.
    pub fn record(&mut self, key: RecordKey, value: &Bytes, kept: bool) -> Result<()> {
        self.any_kept |= kept;
        self.any_alive |= kept && !key.tombstone;
        if !self.any_kept {
            self.if_none.record(key, value, || Ok(kept))?;
        }
        self.if_any_kept.record(key, value, || Ok(kept))
    }

    pub fn finish(self) -> u32 {
        if self.any_kept { self.if_any_kept.finish() } else { self.if_none.finish() }
    }

    /// See [`HashKv::is_ambiguous`].
    pub fn is_ambiguous(self) -> bool {
        !self.any_alive && self.if_any_kept.compacted > 0
    }
}

pub(super) fn hash_kv(image: &Image, revision: i64, rule: HashRule) -> Result<HashKv> {
    let current_revision = image.revision;
    let compacted = image.compact_revision;
    // 0 means the current revision, even if a compaction at 0 left a hash
    if rule != HashRule::V3_4
        && revision != 0
        && let Some(remembered) = image.hash_of_compaction(revision)
    {
        return Ok(HashKv { current_revision, ..remembered });
    }
    // unlike in a range, a negative revision does not mean the current one: nothing is hashed
    let at = if revision < 0 { revision } else { image.resolve(revision)? };
    let keep = KeptRevisions::new(&image.index, at);
    let swept = KeptRevisions::new(&image.index, compacted);
    let mut hash = RevisionHash::new(compacted, keep.any_alive());
    for record in image.layers.records(Revision::default(), Revision::first_of(at.saturating_add(1))) {
        let (key, value) = record?;
        let name = if key.revision.main <= compacted { record::key_of(&value)? } else { Bytes::new() };
        // not visible any more, even if it is not swept yet
        if key.revision.main <= compacted && !swept.by_compaction(&name, key.revision) {
            continue;
        }
        hash.record(key, &value, || Ok(keep.alive(&name, key.revision)))?;
    }
    let is_ambiguous = !hash.any_kept && compacted > 0;
    Ok(HashKv { hash: hash.finish(), hash_revision: at, compact_revision: compacted, current_revision, is_ambiguous })
}

pub(super) fn hash(image: &Image, rule: HashRule) -> Result<u32> {
    let mut crc = 0;
    for name in image.layers.file.buckets()? {
        crc = crc32c_append(crc, &name);
        match Bucket::ALL.into_iter().find(|bucket| bucket.name().as_bytes() == name) {
            Some(Bucket::Key) => crc = hash_records(image, crc)?,
            Some(Bucket::Meta) => crc = hash_meta(image, rule, crc)?,
            Some(bucket) => {
                for pair in image.layers.scan(bucket, b"", None) {
                    crc = append(crc, &pair?);
                }
            }
            // not one of etcd's buckets, so no overlay changes it
            None => {
                let mut cursor = image.layers.file.foreign_cursor(&name)?;
                let mut pair = cursor.first()?;
                while let Some(at) = pair {
                    crc = append(crc, &at);
                    pair = cursor.next()?;
                }
            }
        }
    }
    Ok(crc)
}

fn hash_records(image: &Image, crc: u32) -> Result<u32> {
    const CANNOT_FAIL: &str = "a sink takes all bytes";
    // The checksum of a few bytes takes longer than their copy.
    let mut hasher = BufWriter::new(Crc32cWriter::new_with_seed(io::sink(), crc));
    let mut append = |bytes: &[u8]| hasher.write_all(bytes).expect(CANNOT_FAIL);
    image.layers.visit_records(|key, value| [key, value].into_iter().for_each(&mut append))?;
    hasher.flush().expect(CANNOT_FAIL);
    Ok(hasher.get_ref().crc32c())
}

/// The `meta` bucket as a commit now would write it.
fn hash_meta(image: &Image, rule: HashRule, mut crc: u32) -> Result<u32> {
    let mut pairs = image.layers.scan(Bucket::Meta, b"", None).collect::<Result<BTreeMap<Bytes, Bytes>>>()?;
    let applied = image.applied;
    for (key, number) in [(MetaKey::ConsistentIndex, applied.index), (MetaKey::Term, applied.term)] {
        if pairs.contains_key(key.bytes()) {
            pairs.insert(Bytes::from_static(key.bytes()), Bytes::copy_from_slice(&number.to_be_bytes()));
        }
    }
    for pair in pairs {
        if !rule.skips(&pair.0) {
            crc = append(crc, &pair);
        }
    }
    Ok(crc)
}

fn append(crc: u32, pair: &(Bytes, Bytes)) -> u32 {
    crc32c_append(crc32c_append(crc, &pair.0), &pair.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_store_hashes_to_the_crc_of_the_bucket_name() {
        assert_eq!(RevisionHash::new(-1, false).finish(), 1_084_519_789);
    }

    /// [`RevisionHash`] needs to know in advance whether any record is kept; [`CompactionHash`] finds out during the
    /// sweep.
    #[test]
    fn what_is_kept_last_counts_from_the_first_record_on() {
        let value = Bytes::from_static(b"\x0a\x01a");
        let records = [(2, false), (2, true), (3, false)]
            .map(|(main, tombstone)| RecordKey { revision: Revision { main, sub: i64::from(tombstone) }, tombstone });
        for kept in [[false, false, false], [false, false, true], [true, false, false]] {
            let mut rule = RevisionHash::new(2, kept.contains(&true));
            let mut swept = CompactionHash::new(2);
            for (record, kept) in records.into_iter().zip(kept) {
                rule.record(record, &value, || Ok(kept)).unwrap();
                swept.record(record, &value, kept).unwrap();
            }
            assert_eq!(swept.finish(), rule.finish(), "{kept:?}");
        }
    }
}
