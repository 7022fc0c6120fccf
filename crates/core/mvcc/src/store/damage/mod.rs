//! Pages of the `key` bucket that can't be read (docs/formats/checksums.md, "Damage within one record").
//!
//! Nothing of such a page is used unless checksums prove it. The store keeps such a page until a compaction drops its damaged
//! record ([`sweep`]), and can start meanwhile ([`start`]). Other damage needs a copy of what is left ([`salvage`]).

mod guess;
pub(super) mod salvage;
pub(super) mod start;
pub(super) mod sweep;

use std::ops::Range;

use bolt::{ReadTx, UnreadablePage};
use bytes::Bytes;

use crate::backend::Bucket;
use crate::backend::record_log::Record;
use crate::error::Result;
use crate::index::{Change, Index};
use crate::revision::{RecordKey, Revision};
use crate::store::digest::{crc_of_hash, record_hash};

/// After all revisions.
const NEVER: Revision = Revision::first_of(i64::MAX);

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
fn read_around_holes(tx: &ReadTx, mut visit: impl FnMut(RecordKey, Bytes) -> Result<()>) -> Result<Vec<Hole>> {
    let Some(bucket) = tx.bucket(Bucket::Key.name().as_bytes())? else { return Ok(Vec::new()) };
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

    /// Whether the checksums prove that the leaf had exactly these records.
    fn had(&self, tx: &ReadTx, records: &[Record]) -> bool {
        self.page.had(tx, &as_pairs(records))
    }

    /// Succeeds if at most one record is damaged. `hidden_sum` is the sum over the hashes that its records should have, which
    /// is only known while there is no other hole.
    ///
    /// The sum without the hashes of the sound records is the hash of the damaged one. That gives its right CRC, with
    /// which the page must have its checksum.
    fn prove(&self, tx: &ReadTx, hidden_sum: Option<u64>) -> Option<Proven> {
        let mut sound = self.unchecked_records();
        if self.had(tx, &sound) {
            return Some(Proven { sound, damaged: None });
        }
        let excess = hidden_sum?.wrapping_sub(sum_of(&sound));
        let damaged = sound.iter().enumerate().position(|(element, (key, record))| {
            let crc = crc_of_hash(*key, excess.wrapping_add(record_hash(*key, record)));
            crc.is_some_and(|crc| self.page.is_intact_except(tx, element, crc))
        })?;
        Some(Proven { damaged: Some(sound.remove(damaged)), sound })
    }
}

fn sum_of(records: &[Record]) -> u64 {
    records.iter().fold(0, |sum, (key, record)| sum.wrapping_add(record_hash(*key, record)))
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

/// What the sound records of a key say about a put that a damaged record spells.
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
