//! A sum over the hashes of all records, which each put and each sweep updates in constant time.
//!
//! Deletions are left out, because releases of etcd differ in which of them a compaction keeps. A wrong deletion shows in
//! the number of existing keys.

use bytes::{Buf, Bytes};

use crate::error::Result;
use crate::revision::RecordKey;
use crate::store::Store;

/// What members compare of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordDigest {
    /// Members sweep at their own pace, so this still includes what an unfinished sweep has removed.
    pub sum: u64,
    /// The last finished compaction. Sums are comparable if this is equal. `None` if an earlier process has left a sweep
    /// unfinished, since the records that it removed are unknown. The same holds while only some of the damaged records are swept.
    pub swept_revision: Option<i64>,
    pub live_keys: i64,
}

/// What is stored with the checksums of each commit, so that a start need not read the records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Note {
    /// Of the records in the store.
    pub sum: u64,
    /// See [`Store::is_verified`].
    pub is_verified: bool,
    /// Whether the sum still includes damaged records that a sweep has deleted.
    pub has_excess: bool,
}

impl Note {
    pub fn decode(mut bytes: Bytes) -> Option<Note> {
        let (sum, is_verified) = (bytes.try_get_u64_le().ok()?, bytes.try_get_u8().ok()? == 1);
        Some(Note { sum, is_verified, has_excess: bytes.first() == Some(&1) })
    }

    pub fn encode(self) -> Bytes {
        [&self.sum.to_le_bytes()[..], &[u8::from(self.is_verified), u8::from(self.has_excess)]].concat().into()
    }

    pub fn add(&mut self, key: RecordKey, record: &[u8]) {
        self.sum = self.sum.wrapping_add(record_hash(key, record));
    }
}

pub(super) fn record_hash(key: RecordKey, record: &[u8]) -> u64 {
    if key.tombstone {
        return 0;
    }
    let hash = (u64::from(crc32c::crc32c(record)) + 1).wrapping_mul(factor(key));
    hash ^ hash >> 29
}

/// The CRC-32C of the put that has this hash. Only one in 2^32 numbers is a hash for a given key.
pub(super) fn crc_of_hash(key: RecordKey, hash: u64) -> Option<u32> {
    // Newton's method doubles the right bits of the inverse with each step. An odd number is its own inverse in three bits.
    let factor = factor(key);
    let inverse = (0..5).fold(factor, |x, _| x.wrapping_mul(2_u64.wrapping_sub(factor.wrapping_mul(x))));
    let crc = (hash ^ hash >> 29 ^ hash >> 58).wrapping_mul(inverse).wrapping_sub(1);
    u32::try_from(crc).ok().filter(|_| !key.tombstone)
}

/// The multiplication keeps equal errors in two records from cancelling each other in the sum.
fn factor(key: RecordKey) -> u64 {
    ((key.revision.main as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ (key.revision.sub as u64) << 1) | 1
}

impl Store {
    /// Of the newest state, in O(1).
    pub fn digest(&self) -> RecordDigest {
        RecordDigest {
            sum: self.note.sum.wrapping_add(self.sweeper.swept_sum),
            swept_revision: self.sweeper.finished.filter(|_| !self.note.has_excess),
            live_keys: self.image.index.alive_len() as i64,
        }
    }

    /// Whether the data has had checksums from its beginning, or has been found equal to that of other members since
    /// they were made. Checksums that are made from a damaged file approve the damage.
    pub fn is_verified(&self) -> bool {
        self.note.is_verified
    }

    /// The next commit stores it.
    pub fn set_verified(&mut self) {
        self.note.is_verified = true;
        self.request_commit();
    }

    /// Like [`Store::set_verified`] for a store that has just been opened. It needs no commit, so the data stays as it is.
    pub fn save_as_verified(&mut self) -> Result<()> {
        assert!(self.snapshot().is_some(), "the note would describe changes that are not in the file");
        self.note.is_verified = true;
        Ok(self.db.save_checksums(self.note.encode())?)
    }

    /// Makes the next [`Store::seal`] return a job even if nothing has changed.
    pub fn request_commit(&mut self) {
        self.is_commit_requested = true;
    }
}
