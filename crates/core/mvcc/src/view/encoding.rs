//! A range encoded for a response. Its total length is sent before the bytes, and is known from the index alone; the
//! records are then read one batch at a time.

use std::borrow::Borrow;

use bytes::{Buf, Bytes, BytesMut};

use crate::error::Result;
use crate::view::image::Image;
use crate::view::kv_fields::{field_len, put_field};
use crate::view::range::Range;

/// Up to this many records and bytes, a range is read in its own order and its records are kept without copying.
const SMALL_RANGE_KEYS_MAX: usize = 512;
const SMALL_RANGE_BYTES_MAX: usize = 256 << 10;
/// Bytes after which a batch ends.
const BATCH_BYTES: usize = 16 << 20;

/// Yields the field `kvs` (field 2) of a `RangeResponse`, exactly `len()` bytes in total.
pub struct EncodedRange<I: Borrow<Image>> {
    /// Continues with the first key after the batch.
    range: Range<I>,
    batch: Batch,
}

/// Data read but not returned yet.
enum Batch {
    /// The records of a small range.
    Records(std::vec::IntoIter<Bytes>),
    /// Encoded fields.
    Encoded(Bytes),
}

impl<I: Borrow<Image>> Range<I> {
    /// Reads the first batch immediately if it is probably the only one.
    pub fn encode(mut self) -> Result<EncodedRange<I>> {
        self.rewind();
        let len = self.encoded_len();
        let batch = if self.len() <= SMALL_RANGE_KEYS_MAX && len <= SMALL_RANGE_BYTES_MAX {
            let mut kept = Vec::with_capacity(self.len());
            while let Some(item) = self.next_item()? {
                kept.push(item.record);
            }
            Batch::Records(kept.into_iter())
        } else if len <= BATCH_BYTES {
            Batch::Encoded(self.next_fields(BATCH_BYTES)?.bytes().clone())
        } else {
            Batch::Encoded(Bytes::new())
        };
        Ok(EncodedRange { range: self, batch })
    }
}

impl<I: Borrow<Image>> EncodedRange<I> {
    /// Total length in bytes.
    pub fn len(&self) -> usize {
        self.range.encoded_len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The underlying range with its count and revision.
    pub fn range(&self) -> &Range<I> {
        &self.range
    }

    /// Appends to `out` until it holds at least `bytes_min` bytes. Returns false at the end.
    pub fn fill(&mut self, out: &mut BytesMut, bytes_min: usize) -> Result<bool> {
        while let Some(missing) = bytes_min.checked_sub(out.len()).filter(|missing| *missing > 0) {
            if self.batch.put_next(out, self.range.tag, missing) {
                continue;
            }
            // frees the old batch before the next one is read
            self.batch = Batch::Encoded(Bytes::new());
            let fields = self.range.next_fields(BATCH_BYTES)?;
            if fields.is_empty() {
                return Ok(false);
            }
            self.batch = Batch::Encoded(fields.bytes().clone());
        }
        Ok(true)
    }
}

impl Batch {
    /// Appends the next record, or up to `bytes` encoded bytes. Returns false if nothing is left.
    fn put_next(&mut self, out: &mut BytesMut, tag: u8, bytes: usize) -> bool {
        match self {
            Batch::Records(records) => {
                let Some(record) = records.next() else { return false };
                out.reserve(field_len(record.len()));
                put_field(out, tag, &record);
            }
            Batch::Encoded(fields) if fields.is_empty() => return false,
            Batch::Encoded(fields) => {
                let bytes = bytes.min(fields.len());
                out.extend_from_slice(&fields[..bytes]);
                fields.advance(bytes);
            }
        }
        true
    }
}
