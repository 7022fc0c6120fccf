//! A range as a cursor over one state of the store.
//!
//! Opening a range walks the index up to the limit, or all of the range to sort it. The cursor then reads records one by one.
//! It copies index entries in slices, so that it can own its view.

use std::borrow::Borrow;
use std::ops::Bound;

use bytes::Bytes;
use proto::mvccpb::KeyValue;

use crate::backend::Bucket;
use crate::error::{Error, Result};
use crate::index::{Direction, KeyMeta, KeyRange};
use crate::record::{self, FieldLengths};
use crate::revision::Revision;
use crate::view::image::Image;
use crate::view::kv_fields::{KVS_TAG, field_len, put_field};
use crate::view::query::{Filter, KeysOnly, RangeQuery, SortOrder, SortTarget};
use crate::view::selected::SelectedKeys;
use crate::view::sort_by_value::HeldRecords;
use crate::view::{View, sort};

/// The keys selected by a range, read one by one. `I` is `&Image` or [`crate::View`]. A sorted range holds the
/// index entry of each key up to the limit. A sort by value keeps values only within the budget
/// [`RangeQuery::sort_memory_bytes`].
pub struct Range<I: Borrow<Image>> {
    image: I,
    /// The main revision that the range reads.
    at: i64,
    keys_only: KeysOnly,
    count: i64,
    more: bool,
    /// The number of keys in total.
    len: usize,
    yielded: usize,
    /// Total length of all keys as fields of the response.
    encoded_len: usize,
    /// `None` if `slice` holds all keys.
    walk: Option<Box<KeyWalk>>,
    /// Copied index entries; those from `position` on are not yielded yet.
    slice: SelectedKeys,
    position: usize,
    held: HeldRecords,
    /// Where the last record was found. Keys that were written together are close to each other in the file.
    pub(super) lookup: bolt::SequentialLookup,
    /// The tag and wire type of each encoded key.
    pub(super) tag: u8,
}

/// The position of a walk by key.
struct KeyWalk {
    key: Bytes,
    range_end: Bytes,
    filter: Filter,
    direction: Direction,
}

/// A selected key whose record is not read yet. Small, because there can be many.
#[derive(Clone, Copy)]
pub(super) struct FoundKey {
    pub revision: Revision,
    /// Length of the record as the range returns it.
    pub record_len: usize,
}

impl FoundKey {
    fn new(keys_only: KeysOnly, key: &[u8], meta: &KeyMeta) -> FoundKey {
        FoundKey { revision: meta.revision, record_len: keys_only.record_len(key, meta) }
    }
}

/// One key of a range.
#[derive(Clone, Debug, PartialEq)]
pub struct RangeItem {
    /// The encoded `KeyValue`, ready for the wire.
    pub record: Bytes,
}

impl RangeItem {
    /// Decodes the record. Key and value point into it.
    pub fn kv(&self) -> Result<KeyValue> {
        record::decode(self.record.clone())
    }
}

impl<I: Borrow<Image>> Range<I> {
    pub(crate) fn new(image: I, query: &RangeQuery) -> Result<Range<I>> {
        let at = image.borrow().resolve(query.revision)?;
        let mut range = Range {
            image,
            at,
            // a sort by value reads the records in any case, and then answers from them
            keys_only: match (query.keys_only, query.sort_target) {
                (KeysOnly::FromIndex, SortTarget::Value) => KeysOnly::FromRecords,
                (keys_only, _) => keys_only,
            },
            count: 0,
            more: false,
            len: 0,
            yielded: 0,
            encoded_len: 0,
            walk: None,
            slice: SelectedKeys::default(),
            position: 0,
            held: HeldRecords::new(),
            lookup: bolt::SequentialLookup::default(),
            tag: KVS_TAG,
        };
        if query.count_only {
            range.count = range.image.borrow().index.count(query.key_range(), at) as i64;
        } else if query.sort_target == SortTarget::Key {
            range.walk(query);
        } else {
            range.sort(query)?;
        }
        Ok(range)
    }

    /// In key order: counts all keys and keeps the first slice.
    fn walk(&mut self, query: &RangeQuery) {
        let filter = query.filter();
        let direction = if query.sort_order == SortOrder::Descend { Direction::Backward } else { Direction::Forward };
        let (limit, index) = (limit(query), &self.image.borrow().index);
        let mut matched = 0;
        for (entry, meta) in index.alive_towards(query.key_range(), self.at, direction) {
            self.count += 1;
            if !filter.passes(&meta) {
                continue;
            }
            matched += 1;
            if matched > limit {
                break;
            }
            self.encoded_len += field_len(self.keys_only.record_len(entry.key(), &meta));
            if !self.slice.is_full_slice() {
                self.slice.push(entry.key(), meta);
            }
        }
        if matched > limit && !query.uncounted {
            self.count = index.count(query.key_range(), self.at) as i64;
        }
        self.cut(matched, limit);
        if self.slice.len() < self.len {
            let (key, range_end) = (query.key.clone(), query.range_end.clone());
            self.walk = Some(Box::new(KeyWalk { key, range_end, filter, direction }));
        }
    }

    /// In another order than by key: keeps the sorted entries, up to the limit.
    fn sort(&mut self, query: &RangeQuery) -> Result<()> {
        let filter = query.filter();
        let image = self.image.borrow();
        let mut matched = 0;
        let mut sorter = sort::Sorter::new(image, query);
        for (entry, meta) in image.index.alive(query.key_range(), self.at) {
            self.count += 1;
            if filter.passes(&meta) {
                matched += 1;
                sorter.push(entry, &meta)?;
            }
        }
        let (entries, records) = sorter.finish()?;
        if query.sort_memory_bytes > 0 {
            self.held = records;
        }
        for entry in entries {
            let meta = entry.meta_at(self.at).expect("a range selects only keys that exist at its revision");
            self.encoded_len += field_len(self.keys_only.record_len(entry.key(), &meta));
            self.slice.push(entry.key(), meta);
        }
        self.cut(matched, limit(query));
        Ok(())
    }

    fn cut(&mut self, matched: usize, limit: usize) {
        self.len = matched.min(limit);
        self.more = matched > limit;
    }

    /// The number of keys in the range at its revision, before filters and limit. For an uncounted range, the number
    /// of keys visited.
    pub fn count(&self) -> i64 {
        self.count
    }

    /// Whether the limit cut the result.
    pub fn more(&self) -> bool {
        self.more
    }

    /// The total number of keys that the cursor yields.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the cursor yields no keys.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The current revision of the store for the response header; not the revision that the range reads.
    pub fn revision(&self) -> i64 {
        self.image.borrow().revision
    }

    /// The main revision that the range reads.
    pub fn read_revision(&self) -> i64 {
        self.at
    }

    /// Total length of all keys as fields `kvs` (field 2) of a `RangeResponse`.
    pub fn encoded_len(&self) -> usize {
        self.encoded_len
    }

    /// Encodes the keys as another field of a message, whose number is below 16.
    pub fn set_field(&mut self, number: u8) {
        assert!(number < 16, "the tag of field {number} is longer than a byte");
        self.tag = number << 3 | 2;
    }

    /// Whether all keys were yielded.
    fn is_exhausted(&self) -> bool {
        self.yielded == self.len
    }

    /// Whether the index alone cannot answer.
    pub(super) fn reads_records(&self) -> bool {
        self.keys_only != KeysOnly::FromIndex
    }

    /// The next key; `None` at the end.
    pub fn next_item(&mut self) -> Result<Option<RangeItem>> {
        let keys_only = self.keys_only;
        let Some((key, meta)) = self.next_entry() else { return Ok(None) };
        if keys_only == KeysOnly::FromIndex {
            let KeyMeta { create_revision, version, .. } = meta;
            let (record, _) = record::encode(key, b"", 0, create_revision, meta.mod_revision(), version);
            return Ok(Some(RangeItem { record }));
        }
        let found = FoundKey::new(keys_only, key, &meta);
        Ok(Some(RangeItem { record: self.read_found(&found)? }))
    }

    /// The next key for [`Range::read_found`], as the index describes it.
    pub(super) fn next_found(&mut self) -> Option<FoundKey> {
        let keys_only = self.keys_only;
        self.next_entry().map(|(key, meta)| FoundKey::new(keys_only, key, &meta))
    }

    fn next_entry(&mut self) -> Option<(&[u8], KeyMeta)> {
        if self.is_exhausted() {
            return None;
        }
        if self.position == self.slice.len() {
            self.next_slice();
        }
        self.position += 1;
        self.yielded += 1;
        Some(self.slice.get(self.position - 1))
    }

    /// The record of a selected key, exactly as long as the index says.
    pub(super) fn read_found(&mut self, found: &FoundKey) -> Result<Bytes> {
        let record = self.read(found.revision)?;
        if record.len() == found.record_len {
            return Ok(record);
        }
        // A record that etcd would not write. The index describes it by the rules of `IndexBuilder::add`.
        let kv = record::decode(record)?;
        let (main, version) = (found.revision.main, kv.version.max(1));
        let record = record::encode(&kv.key, &kv.value, kv.lease, kv.create_revision, main, version).0;
        if record.len() == found.record_len {
            return Ok(record);
        }
        let what = format!("revision {main}_{} is not what the index says", found.revision.sub);
        Err(Error::Corrupt { bucket: Bucket::Key.name(), what })
    }

    fn read(&mut self, revision: Revision) -> Result<Bytes> {
        let record = match self.held.binary_search_by_key(&revision, |(revision, _)| *revision) {
            Ok(position) => self.held[position].1.clone(),
            Err(_) => self.image.borrow().record_sequential(revision, &mut self.lookup)?,
        };
        if self.keys_only == KeysOnly::No {
            return Ok(record);
        }
        let kv = record::decode(record)?;
        Ok(record::encode(&kv.key, b"", kv.lease, kv.create_revision, kv.mod_revision, kv.version).0)
    }

    /// Appends the remaining keys as fields of a response. Use it only for small ranges, because it reads the records in
    /// the order of the result, and not in that of the file.
    pub fn append_fields(&mut self, out: &mut Vec<u8>) -> Result<()> {
        while let Some(item) = self.next_item()? {
            put_field(out, self.tag, &item.record);
        }
        Ok(())
    }

    /// The next key, decoded; `None` at the end.
    pub fn next_kv(&mut self) -> Result<Option<KeyValue>> {
        self.next_item()?.map(|item| item.kv()).transpose()
    }

    /// Copies the entries after the current slice; the first ones if it is empty.
    fn next_slice(&mut self) {
        let Some(span) = &self.walk else { return };
        let last = self.slice.len().checked_sub(1).map(|last| self.slice.get(last).0.to_vec());
        self.slice.clear();
        self.position = 0;
        let mut bounds = KeyRange::new(&span.key, &span.range_end).bounds();
        if let Some(last) = &last {
            let from = if span.direction == Direction::Forward { &mut bounds.0 } else { &mut bounds.1 };
            *from = Bound::Excluded(last);
        }
        for entry in self.image.borrow().index.within(bounds, span.direction) {
            if let Some(meta) = entry.meta_at(self.at).filter(|meta| span.filter.passes(meta)) {
                self.slice.push(entry.key(), meta);
            }
            if self.slice.is_full_slice() {
                break;
            }
        }
    }
}

impl Range<View> {
    /// Continues in a newer view if that has the same keys, so that the old one can go. The range must not be from the
    /// middle of a transaction.
    pub fn move_to(&mut self, newer: &View) -> bool {
        let is_kept = self.image.is_kept_in(newer, self.at);
        if is_kept {
            (self.image, self.lookup) = (newer.clone(), bolt::SequentialLookup::default());
        }
        is_kept
    }
}

impl KeysOnly {
    /// Length of a key's record as a range returns it.
    fn record_len(self, key: &[u8], meta: &KeyMeta) -> usize {
        let lengths = match self {
            KeysOnly::No => meta.lengths,
            KeysOnly::FromRecords => meta.lengths.without_value(),
            KeysOnly::FromIndex => FieldLengths::default(),
        };
        record::encoded_len(key.len(), lengths, meta.create_revision, meta.mod_revision(), meta.version)
    }
}

/// The limit of a query as a number of keys.
pub(super) fn limit(query: &RangeQuery) -> usize {
    usize::try_from(query.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;
