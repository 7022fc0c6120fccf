//! Builds the key index from the records of the file.

use std::collections::BTreeMap;
use std::ops::Range;

use bolt::{Db, LockedFile, ScannedPair};
use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::backend::Bucket;
use crate::error::Result;
use crate::index::{Change, Index};
use crate::record::{self, FieldLengths, Outline};
use crate::revision::RecordKey;
use crate::store::digest::Note;

/// What a store keeps in memory about its records.
#[derive(Default)]
pub(super) struct LoadedKeys {
    pub index: Index,
    /// Keys whose newest record has a lease, with that lease.
    pub leases: BTreeMap<Bytes, i64>,
}

/// Opens the file for writing and reads the records in the same pass. Adds them to `note` if there is one, which needs
/// their whole values. `loads_keys` is that of [`crate::Options`].
pub(super) fn while_opening(
    file: LockedFile,
    mut note: Option<&mut Note>,
    loads_keys: bool,
) -> Result<(Db, LoadedKeys)> {
    let mut builder = IndexBuilder::default();
    let mut add = |pair: &ScannedPair<'_>| {
        if let Some(note) = &mut note {
            note.add(RecordKey::from_bytes(pair.key())?, &pair.read_value()?);
        }
        let kv = decode_sparse(pair)?;
        if loads_keys { builder.add_record(pair.key(), &kv) } else { RecordKey::from_bytes(pair.key()).map(drop) }
    };
    let mut outcome = Ok(());
    let db = file.scan(Bucket::Key.name().as_bytes(), &mut |pair| {
        if outcome.is_ok() {
            outcome = add(&pair);
        }
    })?;
    outcome.map(|()| (db, builder.finish()))
}

/// Reads the records of an open file.
pub(super) fn from_db(db: &Db) -> Result<LoadedKeys> {
    let Some(bucket) = db.read().bucket(Bucket::Key.name().as_bytes())? else { return Ok(LoadedKeys::default()) };
    let (mut builder, mut cursor) = (IndexBuilder::default(), bucket.cursor().with_readahead());
    let mut pair = cursor.first()?;
    while let Some((key, value)) = pair {
        builder.add_record(&key, &record::decode(value)?)?;
        pair = cursor.next()?;
    }
    Ok(builder.finish())
}

/// Decodes a record. Of its value, only the length is certain to be right.
fn decode_sparse(pair: &ScannedPair<'_>) -> Result<KeyValue> {
    let (bytes, gap) = pair.sparse_value();
    let Some(gap) = gap else { return record::decode(bytes) };
    let gap = bytes[gap].as_ptr_range();
    let holds_gap = |value: Range<*const u8>| value.start <= gap.start && gap.end <= value.end;
    match record::decode(bytes.clone()) {
        Ok(kv) if holds_gap(kv.value.as_ptr_range()) => Ok(kv),
        // The gap hides other fields, for example a very long key.
        _ => record::decode(pair.read_value()?),
    }
}

pub(crate) fn change_of(RecordKey { revision, tombstone }: RecordKey, kv: Outline<'_>) -> Change {
    // A tombstone does not record the creation revision. A record written by a revision bump has neither creation
    // revision nor version.
    if tombstone {
        return Change { revision, created: revision.main, version: 0, lengths: FieldLengths::default() };
    }
    let lengths = FieldLengths::new(kv.value_len, kv.lease);
    Change { revision, created: kv.create_revision, version: kv.version.max(1), lengths }
}

#[derive(Default)]
pub(super) struct IndexBuilder {
    loaded: LoadedKeys,
    buffer: ChangeBuffer,
}

impl IndexBuilder {
    pub fn on_top_of(loaded: LoadedKeys) -> IndexBuilder {
        IndexBuilder { loaded, buffer: ChangeBuffer::default() }
    }

    fn add_record(&mut self, record_key: &[u8], kv: &KeyValue) -> Result<()> {
        self.add(&kv.key, change_of(RecordKey::from_bytes(record_key)?, Outline::of(kv)), kv.lease);
        Ok(())
    }

    /// Changes must come in revision order.
    pub fn add(&mut self, key: &[u8], change: Change, lease: i64) {
        self.buffer.add(key, change);
        if self.buffer.changes.len() == BUFFERED_CHANGES_MAX || self.buffer.keys.len() >= BUFFERED_KEY_BYTES_MAX {
            self.buffer.flush_into(&mut self.loaded.index);
        }
        if lease != 0 && !change.is_tombstone() {
            self.loaded.leases.insert(Bytes::copy_from_slice(key), lease);
        } else {
            self.loaded.leases.remove(key);
        }
    }

    pub fn finish(mut self) -> LoadedKeys {
        self.buffer.flush_into(&mut self.loaded.index);
        self.loaded
    }
}

/// Most changes, and most bytes of their keys, that are added to the index together.
const BUFFERED_CHANGES_MAX: usize = 1 << 18;
const BUFFERED_KEY_BYTES_MAX: usize = 16 << 20;

/// Buffers changes in file order and adds them to the index in key order. Changes that are adjacent in the file are
/// far apart in the index; in key order, most of each search path is already in the processor's cache.
#[derive(Default)]
struct ChangeBuffer {
    /// All keys, concatenated.
    keys: Vec<u8>,
    /// The range of the key in `keys`, and its change.
    changes: Vec<(Range<usize>, Change)>,
}

impl ChangeBuffer {
    fn add(&mut self, key: &[u8], change: Change) {
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        self.changes.push((start..self.keys.len(), change));
    }

    fn flush_into(&mut self, index: &mut Index) {
        let keys = &self.keys;
        // a stable sort keeps the changes of one key in order
        self.changes.sort_by(|(a, _), (b, _)| keys[a.clone()].cmp(&keys[b.clone()]));
        for (key, change) in self.changes.drain(..) {
            index.load(&keys[key], change);
        }
        self.keys.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::revision::Revision;

    #[test]
    fn changes_wait_in_the_buffer_until_their_keys_fill_it() {
        let mut builder = IndexBuilder::default();
        for (main, key_len, indexed) in [(2, 1, 0), (3, BUFFERED_KEY_BYTES_MAX - 3, 0), (4, 2, 3), (5, 3, 3)] {
            let lengths = FieldLengths::default();
            let change = Change { revision: Revision::first_of(main), created: main, version: 1, lengths };
            builder.add(&vec![main as u8; key_len], change, 0);
            assert_eq!(builder.loaded.index.len(), indexed, "revision {main}");
        }
        assert_eq!(builder.finish().index.len(), 4);
    }
}
