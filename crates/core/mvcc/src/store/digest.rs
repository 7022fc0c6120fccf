//! A sum over the hashes of all records, which each put and each sweep updates in constant time.
//!
//! Deletions are left out, because releases of etcd differ in which of them a compaction keeps. A wrong deletion shows in
//! the number of existing keys. A second sum, which members don't compare, covers all that the key index takes from a record.

use bytes::{Buf, BufMut, Bytes};
use proto::mvccpb::KeyValue;

use crate::error::Result;
use crate::record::Outline;
use crate::revision::RecordKey;
use crate::store::{EntryId, Store};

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
    /// The sum over the records in the store.
    pub sum: u64,
    /// See [`Store::is_verified`].
    pub is_verified: bool,
    /// Whether the sum still includes damaged records that a sweep has deleted.
    pub has_excess: bool,
    /// The sum of the [`index_hash`] of all records. It proves the keys, however many values are damaged.
    pub index_sum: u64,
}

/// The size of a note as earlier releases wrote it.
const SHORT_NOTE_BYTES: usize = 10;

impl Note {
    /// Also returns the last entry of the commit. A short note lacks that and [`Note::index_sum`].
    pub fn decode(bytes: &[u8]) -> Option<(Note, Option<EntryId>)> {
        let (mut short, mut rest) = bytes.split_at(bytes.len().min(SHORT_NOTE_BYTES));
        let (sum, is_verified) = (short.try_get_u64_le().ok()?, short.try_get_u8().ok()? == 1);
        let mut number = || rest.try_get_u64_le().ok();
        let index_sum = number().unwrap_or(0);
        let applied = number().zip(number()).map(|(index, term)| EntryId { term, index });
        Some((Note { sum, is_verified, has_excess: short.first() == Some(&1), index_sum }, applied))
    }

    /// `applied` is for a salvage that finds no `meta` bucket.
    pub fn encode(self, applied: EntryId) -> Bytes {
        let mut bytes = Vec::new();
        bytes.put_u64_le(self.sum);
        bytes.extend([u8::from(self.is_verified), u8::from(self.has_excess)]);
        [self.index_sum, applied.index, applied.term].into_iter().for_each(|number| bytes.put_u64_le(number));
        bytes.into()
    }

    pub fn add(&mut self, key: RecordKey, record: &Bytes) {
        self.sum = self.sum.wrapping_add(record_hash(key, record));
        self.index_sum = self.index_sum.wrapping_add(index_hash(key, record));
    }

    /// Like [`Note::add`] for a record that is decoded already.
    pub fn add_decoded(&mut self, key: RecordKey, record: &[u8], kv: &KeyValue) {
        self.sum = self.sum.wrapping_add(record_hash(key, record));
        self.index_sum = self.index_sum.wrapping_add(outline_hash(key, Outline::of(kv)));
    }

    pub fn subtract(&mut self, key: RecordKey, record: &Bytes) {
        self.sum = self.sum.wrapping_sub(record_hash(key, record));
        self.index_sum = self.index_sum.wrapping_sub(index_hash(key, record));
    }
}

pub(super) fn record_hash(key: RecordKey, record: &[u8]) -> u64 {
    if key.tombstone { 0 } else { hash_of_crc(key, crc32c::crc32c(record)) }
}

/// The hash of a put or a deletion, without the bytes of its value.
pub(super) fn index_hash(key: RecordKey, record: &Bytes) -> u64 {
    // Such a record is damaged, and any hash shows that.
    Outline::decode(record).map_or(0, |outline| outline_hash(key, outline))
}

fn outline_hash(key: RecordKey, outline: Outline<'_>) -> u64 {
    let Outline { key: name, create_revision, version, value_len, lease } = outline;
    let numbers = [create_revision, version, value_len as i64, lease, i64::from(key.tombstone)].map(i64::to_le_bytes);
    hash_of_crc(key, crc32c::crc32c_append(crc32c::crc32c(name), numbers.as_flattened()))
}

pub(super) fn hash_of_crc(key: RecordKey, crc: u32) -> u64 {
    let hash = (u64::from(crc) + 1).wrapping_mul(factor(key));
    hash ^ hash >> 29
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

    /// Whether the data has had checksums from the start, or was found equal to other members' data after its checksums
    /// were computed. Checksums that were computed from a damaged file would accept the damage.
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
        Ok(self.db.save_checksums(self.note.encode(self.image.applied))?)
    }

    /// Makes the next [`Store::seal`] return a job even if nothing has changed.
    pub fn request_commit(&mut self) {
        self.is_commit_requested = true;
    }
}

#[cfg(test)]
mod tests {
    use disk::MemDisk;

    use super::*;
    use crate::testing::*;
    use crate::{Options, SweepProgress};

    /// Files keep the sums and members of different releases compare them, so they must never change.
    #[test]
    fn the_sums_of_a_known_history_stay_the_same() {
        let mut store = new_store();
        (0..2).for_each(|_| put_together(&mut store, 0..4, 2));
        delete(&mut store, &key(0), b"");
        assert_eq!(store.digest(), RecordDigest { sum: 0x1b04_c54b_92c8_c72c, swept_revision: Some(-1), live_keys: 3 });
        assert_eq!(store.note.index_sum, 0x46de_7804_dfc8_2214);
    }

    #[test]
    fn a_note_has_the_documented_layout_and_may_end_early() {
        let applied = EntryId { term: 9, index: 8 };
        for (is_verified, has_excess) in [(true, false), (false, true)] {
            let note = Note { sum: 5, is_verified, has_excess, index_sum: 7 };
            let [sum, index_sum, index, term] = [5, 7, 8, 9].map(u64::to_le_bytes);
            let bytes = [&sum[..], &[is_verified.into(), has_excess.into()], &index_sum, &index, &term].concat();
            assert_eq!(note.encode(applied), bytes);
            assert_eq!(Note::decode(&bytes), Some((note, Some(applied))));
            assert_eq!(Note::decode(&bytes[..10]), Some((Note { index_sum: 0, ..note }, None)));
            assert_eq!(Note::decode(&bytes[..9]), Some((Note { index_sum: 0, has_excess: false, ..note }, None)));
            assert_eq!(Note::decode(&bytes[..8]), None);
        }
    }

    #[test]
    fn a_start_reads_the_records_only_if_the_note_lacks_the_index_sum() {
        let disk = MemDisk::new(1);
        let mut store = open(&disk, with_all_files());
        put_together(&mut store, 0..100, 3000);
        commit(&mut store);
        for (note_len, reads_records) in [(34, false), (SHORT_NOTE_BYTES, true)] {
            store.db.save_checksums(store.note.encode(store.applied()).slice(..note_len)).unwrap();
            let copy = disk.fork(1).kill();
            let bytes = bytes_read_by(&copy, || assert_eq!(open(&copy, with_all_files()).note, store.note));
            assert_eq!(bytes > 300_000, reads_records, "{bytes} bytes");
        }
    }

    #[test]
    fn the_digest_changes_only_at_the_end_of_a_sweep() {
        let mut store = new_store();
        put_each(&mut store, (0..10).chain(0..10), 1);
        let before = store.digest();
        compact_all(&mut store);
        while store.sweep(2).unwrap() == SweepProgress::More {
            assert_eq!(store.digest(), before);
        }
        assert_eq!(store.digest().swept_revision, Some(21));
        assert_ne!(store.digest().sum, before.sum);
    }

    #[test]
    fn a_verification_outlasts_a_restart() {
        let ways: [fn(&mut Store); 2] = [
            |store| store.save_as_verified().unwrap(),
            |store| {
                store.set_verified();
                let job = store.seal(u64::MAX).unwrap();
                store.committed(job.run().unwrap());
            },
        ];
        for verify in ways {
            let disk = MemDisk::new(1);
            let mut earlier = open(&disk, Options::default());
            put(&mut earlier, b"key", b"value");
            commit(&mut earlier);
            drop(earlier);
            let mut store = open(&disk, with_all_files());
            assert!(!store.is_verified(), "the file is older than its checksums");
            verify(&mut store);
            assert!(store.is_verified() && open(&disk.power_loss(), with_all_files()).is_verified());
        }
    }
}
