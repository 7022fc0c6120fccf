//! Uncommitted changes: puts and deletes in all buckets. An overlay begins and ends at entry boundaries.

use std::sync::Arc;

use bolt::UnreadablePage;
use bytes::Bytes;
use imbl::OrdMap;

use crate::backend::record_log::RecordLog;
use crate::backend::schema::Bucket;
use crate::backend::swept::Swept;
use crate::revision::RecordKey;

/// Approximate memory of one change, without the bytes of its key and value.
const CHANGE_BYTES: usize = 96;

/// The changes of one bucket other than `key`; `None` = deleted.
pub type Table = OrdMap<Bytes, Option<Bytes>>;

/// An unreadable leaf of the `key` bucket, and the pairs that a sweep leaves of it.
pub type StandIn = (UnreadablePage, Vec<(Bytes, Bytes)>);

/// Persistent: a clone is a snapshot in O(1).
#[derive(Clone, Default)]
pub struct Overlay {
    /// New records of the `key` bucket.
    records: RecordLog,
    /// Records deleted by a sweep, in this overlay or a layer below.
    swept: Arc<Swept>,
    /// The number of records that the sweeps which have ended here have deleted, also in earlier overlays.
    pub compacted_records: u64,
    /// The approximate size of the records that remain in the same leaves as swept ones. The commit has to copy them.
    pub copied_bytes: usize,
    stand_in: Option<Arc<StandIn>>,
    tables: [Table; Bucket::ALL.len()],
    changes: usize,
    bytes: usize,
}

/// The result of a look-up in one overlay.
pub enum Lookup<T> {
    Put(T),
    Deleted,
    /// The overlay does not mention the key; look in the layer below.
    Unknown,
}

impl Overlay {
    /// The number of changes in the overlay.
    pub fn changes(&self) -> usize {
        self.changes
    }

    /// Approximate memory of the overlay in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes of the keys and values that were written.
    pub fn data_bytes(&self) -> usize {
        self.bytes - self.changes * CHANGE_BYTES
    }

    pub fn records(&self) -> &RecordLog {
        &self.records
    }

    pub fn swept(&self) -> &Swept {
        &self.swept
    }

    pub fn table(&self, bucket: Bucket) -> &Table {
        &self.tables[bucket.position()]
    }

    pub fn append(&mut self, key: RecordKey, value: Bytes) {
        self.count(value.len());
        self.records.push((key, value));
    }

    pub fn record(&self, key: RecordKey) -> Lookup<Bytes> {
        if self.swept.contains(key) {
            return Lookup::Deleted;
        }
        match self.records.find(key) {
            Some((_, value)) => Lookup::Put(value.clone()),
            None => Lookup::Unknown,
        }
    }

    /// Deletes records permanently.
    pub fn sweep(&mut self, keys: &[RecordKey]) {
        let swept = Arc::make_mut(&mut self.swept);
        keys.iter().for_each(|key| swept.insert(*key));
        self.changes += keys.len();
        self.bytes += keys.len() * CHANGE_BYTES;
    }

    pub fn stand_in(&self) -> Option<&StandIn> {
        self.stand_in.as_deref()
    }

    /// Lets the commit delete records from a leaf that it can't read.
    pub fn set_stand_in(&mut self, leaf: UnreadablePage, remaining: Vec<(Bytes, Bytes)>) {
        assert!(self.stand_in.is_none(), "a sweep must wait for the commit of the last damaged leaf");
        self.stand_in = Some(Arc::new((leaf, remaining)));
    }

    /// Sets or deletes (`None`) a raw key. Returns the overlay's previous change of the key, for [`Overlay::restore`].
    pub fn set(&mut self, bucket: Bucket, key: Bytes, value: Option<Bytes>) -> Option<Option<Bytes>> {
        self.count(key.len() + value.as_ref().map_or(0, Bytes::len));
        self.tables[bucket.position()].insert(key, value)
    }

    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Lookup<Bytes> {
        match self.table(bucket).get(key) {
            Some(Some(value)) => Lookup::Put(value.clone()),
            Some(None) => Lookup::Deleted,
            None => Lookup::Unknown,
        }
    }

    /// Undoes [`Overlay::set`] with its result.
    pub fn restore(&mut self, bucket: Bucket, key: Bytes, before: Option<Option<Bytes>>) {
        let table = &mut self.tables[bucket.position()];
        match before {
            Some(previous) => table.insert(key, previous),
            None => table.remove(&key),
        };
    }

    /// Removes the records from position `len` on.
    pub fn truncate_records(&mut self, len: usize) {
        self.records.truncate(len);
    }

    fn count(&mut self, bytes: usize) {
        self.changes += 1;
        self.bytes += bytes + CHANGE_BYTES;
    }
}
