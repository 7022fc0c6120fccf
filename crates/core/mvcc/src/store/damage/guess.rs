//! Reconstructs the records of an unreadable leaf from the puts in a log. A guess is used only if a checksum proves it.
//!
//! Log entries have no revisions, and any of them may have been refused. So the key index or the damaged bytes
//! determine which records existed, and the log only supplies their values.

use bolt::ReadTx;
use bytes::Bytes;

use super::salvage::LoggedPut;
use super::{Hole, sum_of};
use crate::backend::record_log::Record;
use crate::index::{Change, Index};
use crate::record;
use crate::revision::RecordKey;

pub(super) struct Guesser<'a> {
    pub tx: &'a ReadTx,
    /// The puts of a key that the database may have applied, oldest first.
    pub puts_of: &'a dyn Fn(&[u8]) -> Vec<LoggedPut>,
}

impl Guesser<'_> {
    /// Guesses a leaf that may be entirely lost. `changes` are the changes that the index has in its range.
    pub fn by_index(&self, hole: &Hole, index: &Index, changes: &[(Bytes, Change)]) -> Option<Vec<Record>> {
        self.guess(index, changes, &hole.unchecked_records()).filter(|records| hole.had(self.tx, records))
    }

    /// Guesses all missing records at once, if their leaves are unknown. `sum` is the sum of their hashes.
    pub fn by_sum(&self, index: &Index, changes: &[(Bytes, Change)], sum: u64) -> Option<Vec<Record>> {
        self.guess(index, changes, &[]).filter(|records| sum_of(records) == sum)
    }

    /// A put that the log lacks is taken from `unchecked`.
    fn guess(&self, index: &Index, changes: &[(Bytes, Change)], unchecked: &[Record]) -> Option<Vec<Record>> {
        let guess = |(key, change): &(Bytes, Change)| {
            let record_key = RecordKey { revision: change.revision, tombstone: change.is_tombstone() };
            let record = match self.put_by_position(index, key, *change) {
                _ if record_key.tombstone => record::encode_tombstone(key).0,
                Some(put) => {
                    record::encode(key, &put.value, put.lease, change.created, change.revision.main, change.version).0
                }
                None => unchecked.iter().find(|(found, _)| *found == record_key)?.1.clone(),
            };
            Some((record_key, record))
        };
        changes.iter().map(guess).collect()
    }

    /// Guesses a leaf in which only values are damaged. It tries the most similar values from the log, for all records
    /// or for a single one.
    pub fn by_similarity(&self, hole: &Hole) -> Option<Vec<Record>> {
        let unchecked = hole.unchecked_records();
        let closest: Vec<Record> = unchecked
            .iter()
            .map(|(key, record)| (*key, self.closest(record).unwrap_or_else(|| record.clone())))
            .collect();
        let with_one = (0..unchecked.len()).filter(|i| closest[*i] != unchecked[*i]).map(|i| {
            let mut records = unchecked.clone();
            records[i] = closest[i].clone();
            records
        });
        std::iter::once(closest.clone()).chain(with_one).find(|records| hole.had(self.tx, records))
    }

    /// Pairs the puts of the index with those of the log that have their length, from the newest back.
    fn put_by_position(&self, index: &Index, key: &[u8], wanted: Change) -> Option<LoggedPut> {
        let newer: Vec<Change> =
            index.get(key)?.changes().filter(|change| change.revision >= wanted.revision).collect();
        let mut logged = (self.puts_of)(key).into_iter().rev();
        let lengths = newer.iter().rev().filter_map(Change::value_len);
        lengths.map(|len| logged.find(|put| put.value.len() == len)).last()?
    }

    fn closest(&self, unchecked: &Bytes) -> Option<Bytes> {
        let kv = record::decode(unchecked.clone()).ok()?;
        let distance = |put: &LoggedPut| put.value.iter().zip(&kv.value[..]).filter(|(a, b)| a != b).count();
        let put =
            (self.puts_of)(&kv.key).into_iter().filter(|put| put.value.len() == kv.value.len()).min_by_key(distance)?;
        Some(record::encode(&kv.key, &put.value, kv.lease, kv.create_revision, kv.mod_revision, kv.version).0)
    }
}
