//! The frames around gRPC messages: the prefix of each message, headers and trailers.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use httpserver::framing::{PREFIX_BYTES, Prefix};
use prost::Message;
use tonic::Status;
use tonic_prost::ProstCodec;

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

/// Appends the prefix of an uncompressed message.
pub fn put_prefix(bytes: &mut Vec<u8>, length: usize) {
    bytes.extend_from_slice(&Prefix::plain(length).to_bytes());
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
