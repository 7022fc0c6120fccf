//! Pages of the `key` bucket that can't be read (docs/formats/checksums.md, "Damaged records").
//!
//! Nothing from such a page is used unless checksums prove it. The store keeps the page until a compaction drops its
//! damaged records ([`sweep`]), and can start in the meantime ([`start`]). For other damage, the intact data has to be
//! copied to a new file ([`salvage`]).

mod guess;
pub(super) mod salvage;
pub(super) mod start;
pub(super) mod sweep;

use std::collections::BTreeMap;
use std::ops::Range;

use bolt::{ReadTx, UnreadablePage};
use bytes::Bytes;

use crate::backend::Bucket;
use crate::backend::record_log::Record;
use crate::error::Result;
use crate::index::{Change, Index};
use crate::revision::{RecordKey, Revision};
use crate::store::digest::{hash_of_crc, index_hash, record_hash};

/// A revision that sorts after all real ones.
const NEVER: Revision = Revision::first_of(i64::MAX);
/// The most combinations that [`divide`] tries for each half of the holes. With this limit, a wrong combination has the
/// right sum in fewer than one of 2^32 searches.
const COMBINATIONS_MAX: usize = 1 << 16;

/// An unreadable page, and the revisions that it may hide.
#[derive(Clone)]
struct Hole {
    page: UnreadablePage,
    revisions: Range<Revision>,
}

/// The records of an unreadable leaf, as far as the checksums prove them.
#[derive(Clone)]
struct Proven {
    sound: Vec<Record>,
    /// Its key in the bucket is right, but any of its bytes may be wrong.
    damaged: Option<Record>,
}

/// Passes the readable records of the file to `visit`, in order, and returns the holes between them.
fn read_around_holes(tx: &ReadTx, visit: impl FnMut(RecordKey, Bytes) -> Result<()>) -> Result<Vec<Hole>> {
    tx.bucket(Bucket::Key.name().as_bytes())?.map_or(Ok(Vec::new()), |bucket| read_bucket_around_holes(&bucket, visit))
}

fn read_bucket_around_holes(
    bucket: &bolt::Bucket,
    mut visit: impl FnMut(RecordKey, Bytes) -> Result<()>,
) -> Result<Vec<Hole>> {
    let pages = bucket.salvage(&mut |key, record| visit(RecordKey::from_bytes(&key)?, record))?;
    let revision = |bound: &Option<Bytes>, default| {
        bound.as_ref().map_or(Ok(default), |key| RecordKey::from_bytes(key).map(|key| key.revision))
    };
    let hole = |page: UnreadablePage| {
        Ok(Hole { revisions: revision(&page.low, Revision::default())?..revision(&page.high, NEVER)?, page })
    };
    pages.into_iter().map(hole).collect()
}

impl Hole {
    /// The records that the damaged bytes spell.
    fn unchecked_records(&self) -> Vec<Record> {
        let pairs = self.page.unchecked_pairs().into_iter();
        pairs
            .map(|(key, record)| Some((RecordKey::from_bytes(&key).ok()?, record)))
            .collect::<Option<_>>()
            .unwrap_or_default()
    }

    /// Whether the unchecked records ascend within its revisions.
    fn is_in_order(&self) -> bool {
        let revisions: Vec<Revision> = self.unchecked_records().iter().map(|(key, _)| key.revision).collect();
        revisions.is_sorted_by(|a, b| a < b) && revisions.iter().all(|revision| self.revisions.contains(revision))
    }

    /// Whether the checksums prove that the leaf had exactly these records.
    fn had(&self, tx: &ReadTx, records: &[Record]) -> bool {
        self.page.had(tx, &as_pairs(records))
    }

    /// Succeeds if at most one record is damaged. `sum` is the sum over the hashes that its records should have.
    fn prove(&self, tx: &ReadTx, sum: Option<u64>) -> Option<Proven> {
        let mut sound = self.unchecked_records();
        if self.had(tx, &sound) {
            return Some(Proven { sound, damaged: None });
        }
        let (damaged, _) = self.implied_sums(tx, &sound).find(|(_, implied)| Some(*implied) == sum)?;
        Some(Proven { damaged: Some(sound.remove(damaged)), sound })
    }

    /// The sums that its records can have had, if at most one of them is damaged.
    fn possible_sums(&self, tx: &ReadTx) -> Vec<u64> {
        let records = self.unchecked_records();
        if self.had(tx, &records) {
            return vec![sum_of(&records)];
        }
        self.implied_sums(tx, &records).map(|(_, sum)| sum).collect()
    }

    /// For each put, its position and the sum that the leaf had if only that record is damaged. The checksum of the page
    /// then gives the record's right CRC, and so its hash.
    fn implied_sums(&self, tx: &ReadTx, unchecked: &[Record]) -> impl Iterator<Item = (usize, u64)> {
        let sum = sum_of(unchecked);
        let puts =
            unchecked.iter().zip(self.page.implied_crcs(tx)).enumerate().filter(|(_, ((key, _), _))| !key.tombstone);
        puts.map(move |(position, ((key, record), crc))| {
            (position, sum.wrapping_sub(record_hash(*key, record)).wrapping_add(hash_of_crc(*key, crc)))
        })
    }
}

/// Divides the sum over the records of all holes among them. For several holes, that needs at most one damaged record in
/// each, and a search for the one combination of such records that gives the sum.
fn divide(tx: &ReadTx, holes: &[Hole], hidden_sum: u64) -> Option<Vec<u64>> {
    if holes.len() == 1 {
        return Some(vec![hidden_sum]);
    }
    let (mut choices, mut counts) = (Vec::new(), [1, 1]);
    for hole in holes {
        let (sums, half) = (hole.possible_sums(tx), usize::from(counts[1] < counts[0]));
        counts[half] *= sums.len();
        if !(1..=COMBINATIONS_MAX).contains(&counts[half]) {
            return None;
        }
        choices.push((half, sums));
    }
    // A combination has one digit for each hole of its half, the lowest first.
    let pick = |combination: &mut usize, sums: &[u64]| {
        let sum = sums[*combination % sums.len()];
        *combination /= sums.len();
        sum
    };
    let total = |wanted: usize, mut combination: usize| {
        let of_half = choices.iter().filter(|(half, _)| *half == wanted);
        of_half.fold(0_u64, |total, (_, sums)| total.wrapping_add(pick(&mut combination, sums)))
    };
    let by_total: BTreeMap<u64, usize> = (0..counts[0]).map(|first| (total(0, first), first)).collect();
    let complete = |second| Some([*by_total.get(&hidden_sum.wrapping_sub(total(1, second)))?, second]);
    let mut combinations = (0..counts[1]).find_map(complete)?;
    Some(choices.iter().map(|(half, sums)| pick(&mut combinations[*half], sums)).collect())
}

fn sum_of(records: &[Record]) -> u64 {
    records.iter().fold(0, |sum, (key, record)| sum.wrapping_add(record_hash(*key, record)))
}

fn index_sum_of(records: &[Record]) -> u64 {
    records.iter().fold(0, |sum, (key, record)| sum.wrapping_add(index_hash(*key, record)))
}

fn as_pairs(records: &[Record]) -> Vec<(Bytes, Bytes)> {
    records.iter().map(|(key, record)| (Bytes::copy_from_slice(key.to_bytes().as_slice()), record.clone())).collect()
}

/// The changes of all keys within these revisions, in revision order. It reads the whole index.
fn changes_within(index: &Index, is_wanted: impl Fn(Revision) -> bool) -> Vec<(Bytes, Change)> {
    let mut found = Vec::new();
    for history in index.from(b"") {
        let changes = history.changes().filter(|change| is_wanted(change.revision));
        found.extend(changes.map(|change| (Bytes::copy_from_slice(history.key()), change)));
    }
    found.sort_by_key(|(_, change)| change.revision);
    found
}

/// How a put from a damaged record fits the intact records of its key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fit {
    /// It fills the gap before a later change of that key.
    Superseded,
    /// It follows the last change of that key.
    Newest,
    /// The key or the numbers in the record are damaged.
    None,
}

/// `finished` is the last compaction that was swept. Only that explains why the put has no predecessor.
fn fit(index: &Index, key: &[u8], put: Change, finished: i64) -> Fit {
    let changes = || index.get(key).into_iter().flat_map(|history| history.changes());
    let previous = changes().take_while(|change| change.revision < put.revision).last();
    let next = changes().find(|change| change.revision > put.revision);
    let continues = |earlier: Change, later: Change| {
        !earlier.is_tombstone() && (earlier.created, earlier.version) == (later.created, later.version.wrapping_sub(1))
    };
    let begins = put.version == 1 && put.created == put.revision.main;
    let follows = previous.map(|previous| if previous.is_tombstone() { begins } else { continues(previous, put) });
    match next {
        Some(next) if follows != Some(false) && (next.is_tombstone() || continues(put, next)) => Fit::Superseded,
        None if follows.unwrap_or(begins || put.revision.main <= finished) => Fit::Newest,
        Some(_) | None => Fit::None,
    }
}

#[cfg(test)]
mod tests;
