//! The database at one moment: a pinned commit of the file, the frozen overlays above it, and the live overlay on top.

use std::sync::Arc;

use bytes::Bytes;

use crate::backend::file_view::FileView;
use crate::backend::overlay::{Lookup, Overlay};
use crate::backend::scan::{RawScan, RecordScan};
use crate::backend::schema::Bucket;
use crate::error::Result;
use crate::revision::{RecordKey, Revision};

/// Persistent: a clone is a snapshot in O(1).
#[derive(Clone)]
pub struct Layers {
    pub file: FileView,
    /// Oldest first.
    pub frozen: Arc<[Arc<Overlay>]>,
    pub live: Overlay,
}

impl Layers {
    /// The overlays, newest first.
    pub fn overlays(&self) -> impl Iterator<Item = &Overlay> {
        std::iter::once(&self.live).chain(self.frozen.iter().rev().map(|overlay| &**overlay))
    }

    /// A record of the `key` bucket.
    pub fn record(&self, key: RecordKey) -> Result<Option<Bytes>> {
        self.record_sequential(key, &mut bolt::SequentialLookup::default())
    }

    /// Like [`Layers::record`], for many records that are often close to each other in the file.
    pub fn record_sequential(&self, key: RecordKey, lookup: &mut bolt::SequentialLookup) -> Result<Option<Bytes>> {
        for overlay in self.overlays() {
            match overlay.record(key) {
                Lookup::Put(value) => return Ok(Some(value)),
                Lookup::Deleted => return Ok(None),
                Lookup::Unknown => {}
            }
        }
        self.file.get_sequential(key.to_bytes().as_slice(), lookup)
    }

    /// Whether a sweep has deleted the record since the commit of the file.
    pub fn is_swept(&self, key: RecordKey) -> bool {
        self.overlays().any(|overlay| overlay.swept().contains(key))
    }

    /// The first record of the overlays. The file has only older ones.
    pub fn first_unwritten(&self) -> Option<Revision> {
        self.overlays().filter_map(|overlay| overlay.records().get(0)).map(|(key, _)| key.revision).min()
    }

    /// The records of the `key` bucket in `from..end`.
    pub fn records(&self, from: Revision, end: Revision) -> RecordScan {
        RecordScan::new(self.clone(), from, end)
    }

    /// Visits all records of the `key` bucket in revision order, each with its encoded key.
    pub fn visit_records(&self, mut visit: impl FnMut(&[u8], &[u8])) -> Result<()> {
        if let Some(mut cursor) = self.file.cursor(Bucket::Key).map(bolt::Cursor::with_readahead) {
            cursor.first()?;
            cursor.visit_rest(|key, value| -> Result<()> {
                if !self.is_swept(RecordKey::from_bytes(key)?) {
                    visit(key, value);
                }
                Ok(())
            })?;
        }
        let Some(first) = self.first_unwritten() else { return Ok(()) };
        self.records(first, Revision::first_of(i64::MAX))
            .try_for_each(|record| record.map(|(key, value)| visit(key.to_bytes().as_slice(), &value)))
    }

    /// A raw pair of any bucket except `key`.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        for overlay in self.overlays() {
            match overlay.get(bucket, key) {
                Lookup::Put(value) => return Ok(Some(value)),
                Lookup::Deleted => return Ok(None),
                Lookup::Unknown => {}
            }
        }
        self.file.get(bucket, key)
    }

    /// The raw pairs in `start..end` of any bucket except `key`.
    pub fn scan(&self, bucket: Bucket, start: &[u8], end: Option<&[u8]>) -> RawScan {
        let tables = self.overlays().map(|overlay| overlay.table(bucket).clone()).collect();
        RawScan::new(tables, self.file.cursor(bucket), start, end)
    }

    /// Bytes in all overlays.
    pub fn overlay_bytes(&self) -> usize {
        self.overlays().map(Overlay::bytes).sum()
    }
}
