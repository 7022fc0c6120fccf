//! The transaction of one entry.

use bytes::Bytes;
use proto::mvccpb::KeyValue;
use proto::raftpb::ConfState;

use crate::backend::{Bucket, MetaKey, RawScan};
use crate::error::{Error, Result};
use crate::event::{Event, EventKind};
use crate::index::{KeyMeta, KeyRange, OwnedHistory};
use crate::record::{self, FieldLengths};
use crate::revision::{RecordKey, Revision};
use crate::store::digest::Note;
use crate::store::{EntryId, Store};
use crate::view::{Image, Range, RangeQuery};

/// The changes of one raft entry. [`Txn::commit`] also records the entry's index and term. Dropping the transaction
/// without a commit undoes all changes.
pub struct Txn<'a> {
    store: &'a mut Store,
    entry: EntryId,
    /// The store's state when the transaction began.
    before: Savepoint,
    /// The sub revision of the next change.
    sub: i64,
    compacted: bool,
    is_done: bool,
}

struct Savepoint {
    revision: i64,
    compact_revision: i64,
    records: usize,
    events: usize,
    note: Note,
}

/// Capacity of the undo list that is kept between entries: enough for most, less than a large deletion needs.
const UNDO_KEPT_MAX: usize = 1024;

/// Keys that a deletion looks up at a time.
const DELETE_SLICE: usize = 512;

/// How to undo one change.
pub(super) enum Undo {
    Index { key: Bytes, entry: Option<OwnedHistory> },
    Raw { bucket: Bucket, key: Bytes, previous: Option<Option<Bytes>> },
}

/// The result of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PutResult {
    pub revision: Revision,
    pub create_revision: i64,
    pub version: i64,
}

impl<'a> Txn<'a> {
    pub(super) fn new(store: &'a mut Store, entry: EntryId) -> Txn<'a> {
        let before = Savepoint {
            revision: store.image.revision,
            compact_revision: store.image.compact_revision,
            records: store.image.layers.live.records().len(),
            events: store.events.len(),
            note: store.note,
        };
        store.undo.clear();
        Txn { store, entry, before, sub: 0, compacted: false, is_done: false }
    }

    /// The state with the changes made so far. [`Image::applied`] is still the previous entry.
    pub fn image(&self) -> &Image {
        &self.store.image
    }

    /// The revision that a read sees: the transaction's own revision once it has changed a key, else the current one.
    pub fn revision(&self) -> i64 {
        self.store.image.revision
    }

    /// Whether the transaction has changed a key.
    pub fn has_changes(&self) -> bool {
        self.sub > 0
    }

    /// Puts a key. The caller must have checked that the lease exists.
    pub fn put(&mut self, key: &[u8], value: &[u8], lease: i64) -> PutResult {
        let revision = self.next_revision();
        let (meta, entry) = self.store.image.index.put(key, revision, FieldLengths::new(value.len(), lease));
        let (created, version) = (meta.create_revision, meta.version);
        let (record, kv) = record::encode(key, value, lease, created, revision.main, version);
        self.store.undo.push(Undo::Index { key: kv.key.clone(), entry });
        let record_key = RecordKey { revision, tombstone: false };
        self.store.note.add_decoded(record_key, &record, &kv);
        self.store.image.layers.live.append(record_key, record.clone());
        self.store.events.push(Event { kind: EventKind::Put, revision, kv, record });
        PutResult { revision, create_revision: created, version }
    }

    /// Deletes the keys in the range in key order, by etcd's rules for `range_end`. Calls `on_delete` for each deleted key
    /// and returns their number.
    pub fn delete_range(&mut self, key: &[u8], range_end: &[u8], on_delete: &mut dyn FnMut(&Bytes)) -> usize {
        let end = match KeyRange::new(key, range_end) {
            one @ KeyRange::One(_) => return self.delete_slice(one, on_delete).0,
            KeyRange::From { end, .. } => end,
        };
        let (mut start, mut deleted) = (key.to_vec(), 0);
        // in slices, so that a large deletion does not hold all its keys in memory
        loop {
            let (count, last) = self.delete_slice(KeyRange::From { start: &start, end }, on_delete);
            deleted += count;
            let (Some(last), DELETE_SLICE) = (last, count) else { return deleted };
            start = [&last[..], b"\0"].concat();
        }
    }

    /// Deletes the first keys of the range. Returns their number and the last of them.
    fn delete_slice(&mut self, range: KeyRange<'_>, on_delete: &mut dyn FnMut(&Bytes)) -> (usize, Option<Bytes>) {
        let image = &self.store.image;
        let alive = image.index.alive(range, image.revision).take(DELETE_SLICE);
        let found: Vec<OwnedHistory> = alive.map(|(entry, _)| entry.owned()).collect();
        let count = found.len();
        let mut last = None;
        for entry in found {
            let key = self.delete(entry);
            on_delete(&key);
            last = Some(key);
        }
        (count, last)
    }

    fn delete(&mut self, entry: OwnedHistory) -> Bytes {
        let revision = self.next_revision();
        self.store.image.index.tombstone(entry.borrowed().key(), revision);
        let (record, mut kv) = record::encode_tombstone(entry.borrowed().key());
        kv.mod_revision = revision.main;
        let key = kv.key.clone();
        self.store.undo.push(Undo::Index { key: key.clone(), entry: Some(entry) });
        let record_key = RecordKey { revision, tombstone: true };
        self.store.note.add_decoded(record_key, &record, &kv);
        self.store.image.layers.live.append(record_key, record.clone());
        self.store.events.push(Event { kind: EventKind::Delete, revision, kv, record });
        key
    }

    fn next_revision(&mut self) -> Revision {
        assert!(!self.compacted, "entry {} is a compaction, so it must not change keys", self.entry.index);
        let revision = Revision { main: self.before.revision + 1, sub: self.sub };
        self.sub += 1;
        self.store.image.revision = revision.main;
        revision
    }

    /// See [`Image::range`].
    pub fn range(&self, query: &RangeQuery) -> Result<Range<&Image>> {
        self.store.image.range(query)
    }

    /// The key's current state.
    pub fn get_kv(&self, key: &[u8]) -> Result<Option<KeyValue>> {
        self.store.image.get_kv(key, 0)
    }

    /// The key's state as far as the index knows it. Reads no record.
    pub fn key_meta(&self, key: &[u8]) -> Option<KeyMeta> {
        self.store.image.key_meta(key)
    }

    /// Marks everything older than `revision` as compacted, with immediate effect; [`Store::sweep`] deletes it later.
    /// Fails with `Compacted` at or below the last compaction, and with `FutureRevision` above the current revision.
    pub fn compact(&mut self, revision: i64) -> Result<()> {
        assert!(!self.compacted && self.sub == 0, "a compaction must be the only change of its entry");
        if revision <= self.store.image.compact_revision {
            return Err(Error::Compacted);
        }
        if revision > self.store.image.revision {
            return Err(Error::FutureRevision);
        }
        self.compacted = true;
        self.store.image.compact_revision = revision;
        let mark = Revision::first_of(revision).to_bytes();
        self.set(Bucket::Meta, MetaKey::ScheduledCompact.bytes(), Some(&mark));
        Ok(())
    }

    /// A raw pair. Read `consistent_index` and `term` through [`Image::applied`] instead.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        self.store.image.get(bucket, key)
    }

    /// Writes a raw pair. Not for [`Bucket::Key`], nor for the keys of [`Bucket::Meta`] that the store maintains.
    pub fn put_raw(&mut self, bucket: Bucket, key: &[u8], value: &[u8]) {
        assert_may_write(bucket, key);
        self.set(bucket, key, Some(value));
    }

    /// Deletes a raw pair if it exists. The same limits as for [`Txn::put_raw`] apply.
    pub fn delete_raw(&mut self, bucket: Bucket, key: &[u8]) {
        assert_may_write(bucket, key);
        self.set(bucket, key, None);
    }

    fn set(&mut self, bucket: Bucket, key: &[u8], value: Option<&[u8]>) {
        let key = Bytes::copy_from_slice(key);
        let previous = self.store.image.layers.live.set(bucket, key.clone(), value.map(Bytes::copy_from_slice));
        self.store.undo.push(Undo::Raw { bucket, key, previous });
    }

    /// See [`Image::scan`].
    pub fn scan(&self, bucket: Bucket, start: &[u8], end: Option<&[u8]>) -> RawScan {
        self.store.image.scan(bucket, start, end)
    }

    /// Records the raft configuration.
    pub fn set_conf_state(&mut self, conf_state: &ConfState) {
        let json = conf_state_json(conf_state);
        self.set(Bucket::Meta, MetaKey::ConfState.bytes(), Some(json.as_bytes()));
    }

    /// Commits the entry: its changes and its index. Returns the store's revision.
    pub fn commit(mut self) -> i64 {
        self.is_done = true;
        let store = &mut *self.store;
        store.undo.clear();
        store.undo.shrink_to(UNDO_KEPT_MAX);
        // Watchers get the events, and later reads the records. Each change must be in both.
        let (index, changes) = (self.entry.index, self.sub as usize);
        let records = store.image.layers.live.records().len() - self.before.records;
        assert_eq!(records, changes, "entry {index} must write a record for each change");
        assert_eq!(
            store.events.len() - self.before.events,
            changes,
            "entry {index} must have an event for each change"
        );
        store.image.applied = self.entry;
        store.unpublished = true;
        if self.compacted {
            store.sweeper.schedule(&store.image, self.before.compact_revision);
        }
        store.image.revision
    }
}

impl Drop for Txn<'_> {
    fn drop(&mut self) {
        if self.is_done {
            return;
        }
        let store = &mut *self.store;
        let image = &mut store.image;
        while let Some(step) = store.undo.pop() {
            match step {
                Undo::Index { key, entry } => image.index.restore(&key, entry),
                Undo::Raw { bucket, key, previous } => image.layers.live.restore(bucket, key, previous),
            }
        }
        image.layers.live.truncate_records(self.before.records);
        image.revision = self.before.revision;
        image.compact_revision = self.before.compact_revision;
        store.events.truncate(self.before.events);
        store.note = self.before.note;
    }
}

/// Panics for records and for keys that the store maintains.
fn assert_may_write(bucket: Bucket, key: &[u8]) {
    assert!(bucket != Bucket::Key, "only puts and deletes write records");
    let own = [MetaKey::ConsistentIndex, MetaKey::Term, MetaKey::ScheduledCompact, MetaKey::FinishedCompact];
    assert!(
        bucket != Bucket::Meta || own.iter().all(|own| own.bytes() != key),
        "only the store itself writes this key"
    );
}

/// The JSON that etcd writes: ids in decimal, empty lists omitted.
fn conf_state_json(conf_state: &ConfState) -> String {
    let lists = [
        ("voters", &conf_state.voters),
        ("learners", &conf_state.learners),
        ("voters_outgoing", &conf_state.voters_outgoing),
        ("learners_next", &conf_state.learners_next),
    ];
    let mut json = String::from("{");
    for (name, ids) in lists.into_iter().filter(|(_, ids)| !ids.is_empty()) {
        let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
        json.push_str(&format!("\"{name}\":[{}],", ids.join(",")));
    }
    json.push_str(&format!("\"auto_leave\":{}}}", conf_state.auto_leave));
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conf_state_is_etcds_json() {
        let mut conf_state = ConfState { voters: vec![1, u64::MAX], ..ConfState::default() };
        assert_eq!(conf_state_json(&conf_state), r#"{"voters":[1,18446744073709551615],"auto_leave":false}"#);
        conf_state.learners = vec![3];
        assert_eq!(
            conf_state_json(&conf_state),
            r#"{"voters":[1,18446744073709551615],"learners":[3],"auto_leave":false}"#
        );
    }
}
