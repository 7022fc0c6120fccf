//! Records of the `key` bucket: encoded `mvccpb.KeyValue` messages.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, encoded_len_varint, int64,
    skip_field,
};
use proto::mvccpb::KeyValue;

use crate::error::{Error, Result};

/// Tag and wire type of field 1, the key.
const KEY_TAG: u8 = 0x0a;

/// Lengths of the record fields that the index does not hold, so that the length of a record is known without reading
/// it: value length << 4 | length of the encoded `lease` field (at most 11, 0 if absent). The number is small if the
/// value is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FieldLengths(pub u64);

impl FieldLengths {
    const LEASE_BITS: u32 = 4;

    pub fn new(value: usize, lease: i64) -> FieldLengths {
        FieldLengths((value as u64) << FieldLengths::LEASE_BITS | number_len(lease) as u64)
    }

    pub fn value(self) -> usize {
        (self.0 >> FieldLengths::LEASE_BITS) as usize
    }

    pub fn lease(self) -> usize {
        (self.0 & ((1 << FieldLengths::LEASE_BITS) - 1)) as usize
    }

    /// The same record without its value.
    pub fn without_value(self) -> FieldLengths {
        FieldLengths(self.lease() as u64)
    }
}

/// Encoded length of an integer field with a one-byte tag.
fn number_len(number: i64) -> usize {
    if number == 0 { 0 } else { 1 + encoded_len_varint(number as u64) }
}

/// Encoded length of a bytes field with a one-byte tag.
fn bytes_len(len: usize) -> usize {
    if len == 0 { 0 } else { 1 + encoded_len_varint(len as u64) + len }
}

/// The length of the record that [`encode`] produces for a key of `key_len` bytes.
pub fn encoded_len(
    key_len: usize,
    lengths: FieldLengths,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
) -> usize {
    let numbers = number_len(create_revision) + number_len(mod_revision) + number_len(version);
    bytes_len(key_len) + numbers + bytes_len(lengths.value()) + lengths.lease()
}

/// Encodes a record into one new allocation. Key and value of the result point into it, so that they do not keep the
/// request's buffer alive.
pub fn encode(
    key: &[u8],
    value: &[u8],
    lease: i64,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
) -> (Bytes, KeyValue) {
    let lengths = FieldLengths::new(value.len(), lease);
    let length = encoded_len(key.len(), lengths, create_revision, mod_revision, version);
    // The encoding is written by hand, because `prost` would need copies of key and value first.
    let mut out = Vec::with_capacity(length);
    let put_bytes = |tag: u32, bytes: &[u8], out: &mut Vec<u8>| {
        if !bytes.is_empty() {
            encode_key(tag, WireType::LengthDelimited, out);
            encode_varint(bytes.len() as u64, out);
            out.extend_from_slice(bytes);
        }
        out.len() - bytes.len()..out.len()
    };
    let key_at = put_bytes(1, key, &mut out);
    for (tag, number) in [(2, create_revision), (3, mod_revision), (4, version)] {
        if number != 0 {
            int64::encode(tag, &number, &mut out);
        }
    }
    let value_at = put_bytes(5, value, &mut out);
    if lease != 0 {
        int64::encode(6, &lease, &mut out);
    }
    debug_assert_eq!(out.len(), length);
    let record = Bytes::from(out);
    let (key, value) = (record.slice(key_at), record.slice(value_at));
    (record, KeyValue { key, create_revision, mod_revision, version, value, lease })
}

/// Encodes a tombstone, which holds only the key.
pub fn encode_tombstone(key: &[u8]) -> (Bytes, KeyValue) {
    encode(key, b"", 0, 0, 0, 0)
}

/// Decodes a record. Key and value point into it.
pub fn decode(record: Bytes) -> Result<KeyValue> {
    KeyValue::decode(record).map_err(|e| Error::Corrupt { bucket: "key", what: format!("no key-value pair: {e}") })
}

/// The fields of a record that the key index needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outline<'a> {
    pub key: &'a [u8],
    pub create_revision: i64,
    pub version: i64,
    pub value_len: usize,
    pub lease: i64,
}

impl<'a> Outline<'a> {
    pub fn of(kv: &'a KeyValue) -> Outline<'a> {
        let KeyValue { create_revision, version, lease, .. } = *kv;
        Outline { key: &kv.key, create_revision, version, value_len: kv.value.len(), lease }
    }

    /// Returns `None` where [`decode`] fails. It takes less than half the time, since it borrows the bytes and so
    /// updates no reference counts.
    pub fn decode(mut record: &'a [u8]) -> Option<Outline<'a>> {
        let number = |rest: &mut &[u8]| decode_varint(rest).ok().map(|number| number as i64);
        let bytes = |rest: &mut &'a [u8]| number(rest).and_then(|len| rest.split_off(..usize::try_from(len).ok()?));
        let mut outline = Outline::default();
        while !record.is_empty() {
            match decode_key(&mut record).ok()? {
                (1, WireType::LengthDelimited) => outline.key = bytes(&mut record)?,
                (2, WireType::Varint) => outline.create_revision = number(&mut record)?,
                (4, WireType::Varint) => outline.version = number(&mut record)?,
                (5, WireType::LengthDelimited) => outline.value_len = bytes(&mut record)?.len(),
                (6, WireType::Varint) => outline.lease = number(&mut record)?,
                (tag @ 3, wire @ WireType::Varint) | (tag @ 7.., wire) => {
                    skip_field(wire, tag, &mut record, DecodeContext::default()).ok()?
                }
                _ => return None,
            }
        }
        Some(outline)
    }
}

/// The key of a record. Does not decode the rest if the record has the form that etcd writes.
pub fn key_of(record: &Bytes) -> Result<Bytes> {
    if let [KEY_TAG, length @ 0..0x80, rest @ ..] = &record[..]
        && rest.len() >= usize::from(*length)
    {
        return Ok(record.slice(2..2 + usize::from(*length)));
    }
    Ok(decode(record.clone())?.key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outline_agrees_with_the_decoded_record_whichever_byte_is_wrong() {
        let (record, _) = encode(b"key", b"value", -7, 300, 301, 2);
        for (position, byte) in (0..record.len()).flat_map(|position| (0..=255).map(move |byte| (position, byte))) {
            let mut changed = record.to_vec();
            changed[position] = byte;
            let decoded = decode(changed.clone().into()).ok();
            assert_eq!(Outline::decode(&changed), decoded.as_ref().map(Outline::of), "{changed:?}");
        }
    }

    #[test]
    fn records_are_what_prost_encodes() {
        let long = vec![b'x'; 300];
        for (key, value, lease) in
            [(&b"a"[..], &b"v"[..], 0), (b"", b"", -5), (&long[..], b"", 7), (b"k", &long[..], i64::MAX)]
        {
            let (record, kv) = encode(key, value, lease, 2, 9, 3);
            assert_eq!((&kv.key[..], &kv.value[..], kv.lease), (key, value, lease));
            assert_eq!(record, kv.encode_to_vec());
            let lengths = FieldLengths::new(value.len(), lease);
            assert_eq!(encoded_len(key.len(), lengths, 2, 9, 3), record.len());
            let (bare, _) = encode(key, b"", lease, 2, 9, 3);
            assert_eq!(encoded_len(key.len(), lengths.without_value(), 2, 9, 3), bare.len());
            assert_eq!(decode(record.clone()).unwrap(), kv);
            assert_eq!(key_of(&record).unwrap(), key);
        }
        let (record, kv) = encode_tombstone(b"abc");
        assert_eq!(record, b"\x0a\x03abc"[..]);
        assert_eq!(kv.key, b"abc"[..]);
    }

    #[test]
    fn damage_is_refused() {
        for bytes in [&b"\x0a\x05abc"[..], b"\xff", b"\x0a", b"\x12\x01\x01"] {
            let record = Bytes::copy_from_slice(bytes);
            assert_eq!(key_of(&record).is_err(), decode(record).is_err());
        }
    }
}
