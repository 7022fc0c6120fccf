//! The frames around gRPC messages: the prefix of each message, headers and trailers.

use bytes::{BufMut, Bytes};
use http::{HeaderMap, HeaderValue};
use prost::Message;
use tonic::Status;
use tonic_prost::ProstCodec;

/// The length of a message prefix: a compression flag and the length of the message.
pub const PREFIX_BYTES: usize = 5;

pub struct Prefix {
    flag: u8,
    length: usize,
}

impl Prefix {
    /// `None` if the prefix is incomplete.
    pub fn of(data: &[u8]) -> Option<Prefix> {
        let [flag, length @ ..] = *data.first_chunk::<PREFIX_BYTES>()?;
        Some(Prefix { flag, length: u32::from_be_bytes(length) as usize })
    }

    /// Reports whether the message is uncompressed and not too long.
    pub fn is_plain(&self, bytes_max: usize) -> bool {
        self.flag == 0 && self.length <= bytes_max
    }

    /// The offset at which the message ends.
    pub fn end(&self) -> usize {
        PREFIX_BYTES + self.length
    }

    /// The message, if it is complete.
    pub fn message(&self, data: &Bytes) -> Option<Bytes> {
        (data.len() >= self.end()).then(|| data.slice(PREFIX_BYTES..self.end()))
    }
}

/// The codec with which tonic decodes what this module can't.
pub fn codec<M: Message + Default + 'static>() -> ProstCodec<M, M> {
    ProstCodec::default()
}

/// Encodes a message of this length with its prefix. A `Vec` grows at less cost than a `BytesMut`.
pub fn frame(message: &impl Message, length: usize) -> Bytes {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    append(&mut bytes, length, |bytes| proto::encode(message, length, bytes));
    Bytes::from(bytes)
}

/// Appends a message with its prefix.
pub fn put(bytes: &mut Vec<u8>, message: &impl Message) {
    let length = message.encoded_len();
    append(bytes, length, |bytes| proto::encode(message, length, bytes));
}

/// Like [`put`], for a message of this length that `write` encodes.
pub fn append(bytes: &mut Vec<u8>, length: usize, write: impl FnOnce(&mut Vec<u8>)) {
    bytes.reserve(PREFIX_BYTES + length);
    put_prefix(bytes, length);
    write(bytes);
}

/// Appends a message prefix. Messages longer than `u32` can express are refused before this.
pub fn put_prefix(bytes: &mut Vec<u8>, length: usize) {
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
}

/// A response with the headers that precede messages.
pub fn response<B>(body: B) -> http::Response<B> {
    let mut response = http::Response::new(body);
    let mut headers = HeaderMap::with_capacity(1);
    headers.insert(http::header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    *response.headers_mut() = headers;
    response
}

/// The trailers of a successful call.
pub fn success() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}
