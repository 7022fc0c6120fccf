//! Reads the records of a range in file order and encodes them in range order.
//!
//! The file orders records by revision, a range by key. The index knows the length of every record, so the position of
//! each in the output is known in advance. Many records are read together in file order, so that each page is looked
//! up once.

use std::borrow::Borrow;
use std::ops::Range as Span;

use bytes::{BufMut, Bytes};
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

use crate::error::Result;
use crate::record;
use crate::view::image::Image;
use crate::view::range::{FoundKey, Range};

/// Tag and wire type of the field `kvs` of a `RangeResponse`.
pub(super) const KVS_TAG: u8 = 0x12;
/// Keys read together. More keys mean fewer passes over the file; each key takes 32 bytes.
const KEYS_MAX: usize = 1 << 18;
/// The pages of a larger range would only evict each other from the cache.
const CACHED_RANGE_BYTES_MAX: usize = 16 << 20;

/// Records of a range, each encoded as the field `kvs` (field 2) of a `RangeResponse`.
pub struct KvFields {
    /// All fields in range order.
    bytes: Bytes,
    /// The field returned last.
    last: Span<usize>,
    /// The number of fields not returned yet.
    left: usize,
}

impl KvFields {
    /// The next field; `None` at the end.
    pub fn next_field(&mut self) -> Option<&[u8]> {
        self.left = self.left.checked_sub(1)?;
        let start = self.last.end;
        let mut rest = &self.bytes[start + 1..];
        let len = take_len(&mut rest);
        self.last = start..self.bytes.len() - rest.len() + len;
        Some(&self.bytes[self.last.clone()])
    }

    /// The key in the field returned last; `None` if none was returned.
    pub fn last_key(&self) -> Result<Option<Bytes>> {
        let Some((_tag, mut record)) = self.bytes[self.last.clone()].split_first() else { return Ok(None) };
        take_len(&mut record);
        let key = record::key_of(&self.bytes.slice_ref(record))?;
        // copied, so that the key does not keep the whole buffer alive
        Ok(Some(Bytes::copy_from_slice(&key)))
    }

    /// The number of fields not returned yet.
    pub fn len(&self) -> usize {
        self.left
    }

    /// Whether all fields were returned.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All fields, including those already returned.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

/// Decodes the length after the tag of a field.
fn take_len(field: &mut &[u8]) -> usize {
    decode_varint(field).expect("this module wrote the length") as usize
}

impl<I: Borrow<Image>> Range<I> {
    /// The records of the next keys: of all remaining ones, or up to the first that exceeds `bytes_max` in total. May
    /// return fewer if the records are small.
    pub fn next_fields(&mut self, bytes_max: usize) -> Result<KvFields> {
        if !self.reads_records() {
            return self.next_from_index(bytes_max);
        }
        let (mut found, mut end) = (Vec::new(), 0);
        while end <= bytes_max
            && found.len() < KEYS_MAX
            && let Some(next) = self.next_found()
        {
            found.push((end, next));
            end += field_len(next.record_len);
        }
        let left = found.len();
        found.sort_unstable_by_key(|(_, found): &(usize, FoundKey)| found.revision);
        let mut bytes = Vec::with_capacity(end);
        self.lookup = match self.encoded_len() {
            0..=CACHED_RANGE_BYTES_MAX => bolt::SequentialLookup::with_readahead(),
            _ => bolt::SequentialLookup::uncached(),
        };
        for (start, found) in found {
            let record = self.read_found(&found)?;
            if start < bytes.len() {
                put_field(&mut &mut bytes[start..], self.tag, &record);
            } else {
                // Only the room for fields that are read later is cleared.
                bytes.resize(start, 0);
                put_field(&mut bytes, self.tag, &record);
            }
        }
        self.lookup = bolt::SequentialLookup::default();
        Ok(KvFields { bytes: bytes.into(), last: 0..0, left })
    }

    fn next_from_index(&mut self, bytes_max: usize) -> Result<KvFields> {
        let (mut bytes, mut left) = (Vec::new(), 0);
        while bytes.len() <= bytes_max
            && let Some(item) = self.next_item()?
        {
            put_field(&mut bytes, self.tag, &item.record);
            left += 1;
        }
        Ok(KvFields { bytes: bytes.into(), last: 0..0, left })
    }
}

/// Length of the field for a record of `record_len` bytes.
pub(super) fn field_len(record_len: usize) -> usize {
    1 + encoded_len_varint(record_len as u64) + record_len
}

pub(super) fn put_field(out: &mut impl BufMut, tag: u8, record: &Bytes) {
    out.put_u8(tag);
    encode_varint(record.len() as u64, out);
    out.put_slice(record);
}
