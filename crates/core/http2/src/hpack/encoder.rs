//! Encodes header blocks of responses.

use super::field::static_index;
use super::{ENTRY_OVERHEAD_BYTES, TABLE_BYTES};
use bytes::{BufMut, BytesMut};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use std::collections::VecDeque;

/// Headers with few distinct values, which are worth adding to the dynamic table.
static INDEXED: [HeaderName; 4] = [
    CONTENT_TYPE,
    HeaderName::from_static("grpc-status"),
    HeaderName::from_static("grpc-encoding"),
    HeaderName::from_static("grpc-accept-encoding"),
];
/// Longer values are not added to the table.
const INDEXED_VALUE_BYTES_MAX: usize = 64;
/// The index of the newest dynamic entry.
const DYNAMIC_FROM: usize = 62;

pub(crate) struct Encoder {
    /// The newest first.
    entries: VecDeque<(HeaderName, HeaderValue)>,
    bytes: usize,
    bytes_max: usize,
    /// The next block must begin with a table size update.
    has_new_size: bool,
}

impl Default for Encoder {
    fn default() -> Encoder {
        Encoder { entries: VecDeque::new(), bytes: 0, bytes_max: TABLE_BYTES, has_new_size: false }
    }
}

impl Encoder {
    /// Applies the client's limit for the table size.
    pub fn set_table_bytes_max(&mut self, bytes_max: usize) {
        let bytes_max = bytes_max.min(TABLE_BYTES);
        if bytes_max != self.bytes_max {
            self.bytes_max = bytes_max;
            self.has_new_size = true;
            self.entries.clear();
            self.bytes = 0;
        }
    }

    /// Appends a header block. A block without a status contains trailers.
    pub fn encode(&mut self, status: Option<StatusCode>, headers: &HeaderMap, out: &mut BytesMut) {
        if std::mem::take(&mut self.has_new_size) {
            // Announces size zero first, because the table was emptied.
            put_integer(out, 0x20, 5, 0);
            put_integer(out, 0x20, 5, self.bytes_max);
        }
        match status {
            None => {}
            Some(StatusCode::OK) => out.extend_from_slice(&[0x88]),
            Some(status) => put_literal(out, ":status", status.as_str().as_bytes()),
        }
        for (name, value) in headers {
            if INDEXED.contains(name) && value.len() <= INDEXED_VALUE_BYTES_MAX {
                self.put_indexed(name, value, out);
            } else {
                put_literal(out, name.as_str(), value.as_bytes());
            }
        }
    }

    fn put_indexed(&mut self, name: &HeaderName, value: &HeaderValue, out: &mut BytesMut) {
        if let Some(place) = self.entries.iter().position(|entry| entry.0 == *name && entry.1 == *value) {
            return put_integer(out, 0x80, 7, DYNAMIC_FROM + place);
        }
        let bytes = name.as_str().len() + value.len() + ENTRY_OVERHEAD_BYTES;
        if bytes > self.bytes_max {
            return put_literal(out, name.as_str(), value.as_bytes());
        }
        while self.bytes + bytes > self.bytes_max {
            let Some((name, value)) = self.entries.pop_back() else { break };
            self.bytes -= name.as_str().len() + value.len() + ENTRY_OVERHEAD_BYTES;
        }
        self.bytes += bytes;
        self.entries.push_front((name.clone(), value.clone()));
        put_name(out, 0x40, 6, name.as_str());
        put_string(out, value.as_bytes());
    }
}

/// Appends a literal field without indexing.
fn put_literal(out: &mut BytesMut, name: &str, value: &[u8]) {
    match static_index(name, value) {
        Some((index, true)) => put_integer(out, 0x80, 7, index),
        _ => {
            put_name(out, 0, 4, name);
            put_string(out, value);
        }
    }
}

fn put_name(out: &mut BytesMut, pattern: u8, prefix_bits: u32, name: &str) {
    match static_index(name, b"") {
        Some((index, _)) => put_integer(out, pattern, prefix_bits, index),
        None => {
            out.extend_from_slice(&[pattern]);
            put_string(out, name.as_bytes());
        }
    }
}

/// Without Huffman coding: most values are a few bytes long.
fn put_string(out: &mut BytesMut, text: &[u8]) {
    put_integer(out, 0, 7, text.len());
    out.put_slice(text);
}

fn put_integer(out: &mut BytesMut, pattern: u8, prefix_bits: u32, value: usize) {
    let mask = (1usize << prefix_bits) - 1;
    if value < mask {
        return out.extend_from_slice(&[pattern | value as u8]);
    }
    out.extend_from_slice(&[pattern | mask as u8]);
    let mut rest = value - mask;
    while rest >= 0x80 {
        out.extend_from_slice(&[rest as u8 | 0x80]);
        rest >>= 7;
    }
    out.extend_from_slice(&[rest as u8]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hpack::{Decoder, Field};

    fn headers(fields: &[(&'static str, &str)]) -> HeaderMap {
        let value = |value: &str| HeaderValue::from_str(value).expect("valid");
        fields.iter().map(|(name, text)| (HeaderName::from_static(name), value(text))).collect()
    }

    /// Decodes blocks with the request decoder, which reports `:status` as malformed.
    fn decoded(decoder: &mut Decoder, block: &[u8]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        let take = |field: &Field, _| {
            if let Field::Header(name, value) = field {
                headers.append(name, value.clone());
            }
        };
        decoder.decode(block, take).expect("well-formed");
        headers
    }

    #[test]
    fn repeated_headers_take_a_byte() {
        let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
        let head = headers(&[("content-type", "application/grpc")]);
        let end = headers(&[("grpc-status", "0")]);
        let failed = headers(&[("grpc-status", "5"), ("grpc-message", "etcdserver: not found"), ("vary", "Origin")]);
        for (round, lengths) in [[19, 15, 60], [2, 1, 46], [2, 1, 46]].into_iter().enumerate() {
            for ((status, headers), length) in
                [(Some(StatusCode::OK), &head), (None, &end), (None, &failed)].into_iter().zip(lengths)
            {
                let mut block = BytesMut::new();
                encoder.encode(status, headers, &mut block);
                assert_eq!(decoded(&mut decoder, &block), *headers);
                assert_eq!(block.len(), length, "{headers:?} in round {round}");
            }
        }
    }

    #[test]
    fn a_new_table_size_is_obeyed() {
        let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
        let head = headers(&[("content-type", "application/grpc")]);
        for bytes_max in [4096, 0, 0, 40, 70, 100_000, 100_000] {
            encoder.set_table_bytes_max(bytes_max);
            let mut block = BytesMut::new();
            encoder.encode(None, &head, &mut block);
            assert_eq!(decoded(&mut decoder, &block), head, "{bytes_max}");
            assert!(encoder.bytes <= bytes_max);
        }
    }

    #[test]
    fn long_values_and_names_pass() {
        let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
        let long = "x".repeat(100_000);
        let all = headers(&[("content-type", &long), ("location", &long), ("x-other", &long[..127])]);
        let mut block = BytesMut::new();
        encoder.encode(Some(StatusCode::NOT_FOUND), &all, &mut block);
        assert_eq!(decoded(&mut decoder, &block), all);
    }
}
