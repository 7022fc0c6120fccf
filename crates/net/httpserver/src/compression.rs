//! Streaming gzip compression and decompression of gRPC messages.

use crate::framing::{PREFIX_BYTES, Prefix};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::{Body, Frame};
use memory_budget::{Account, Charge, SMALL_BYTES};
use std::io::{ErrorKind, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::task::{JoinHandle, spawn_blocking};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The header that names the compression algorithm.
static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GZIP: &str = "gzip";
/// Longer messages are compressed on a blocking thread, so that they do not delay other calls.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// The most copies of a message that are in memory while it is compressed.
const COPIES: usize = 3;

/// A decoding error, with the text of grpc-go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodeError {
    /// The gRPC status code.
    pub code: i32,
    pub text: String,
}

impl DecodeError {
    const UNKNOWN: i32 = 2;
    const RESOURCE_EXHAUSTED: i32 = 8;
    const UNIMPLEMENTED: i32 = 12;
    const INTERNAL: i32 = 13;

    fn internal(text: String) -> DecodeError {
        DecodeError { code: DecodeError::INTERNAL, text }
    }

    fn too_large(text: String) -> DecodeError {
        DecodeError { code: DecodeError::RESOURCE_EXHAUSTED, text }
    }
}

/// Returns whether the request declares gzip, and if so removes the header, because the service receives decompressed
/// messages. Fails for any other compression.
pub fn strip_gzip_encoding(headers: &mut HeaderMap) -> Result<bool, DecodeError> {
    let Some(encoding) = crate::find_header(headers, &ENCODING) else { return Ok(false) };
    let is_gzip = encoding.as_bytes() == GZIP.as_bytes();
    if !is_gzip && !matches!(encoding.as_bytes(), b"" | b"identity") {
        let name = String::from_utf8_lossy(encoding.as_bytes());
        let text = format!("grpc: Decompressor is not installed for grpc-encoding \"{}\"", name.escape_default());
        return Err(DecodeError { code: DecodeError::UNIMPLEMENTED, text });
    }
    headers.remove(&ENCODING);
    Ok(is_gzip)
}

/// Declares gzip in the headers.
pub fn set_gzip_encoding(headers: &mut HeaderMap) {
    headers.insert(&ENCODING, HeaderValue::from_static(GZIP));
}

/// Decompresses messages. Uncompressed messages pass through unchanged.
pub struct MessageDecoder {
    bytes_max: usize,
    /// An incomplete message.
    buffer: BytesMut,
}

impl MessageDecoder {
    /// `bytes_max` limits the size of a message both before and after decompression.
    pub fn new(bytes_max: usize) -> MessageDecoder {
        MessageDecoder { bytes_max, buffer: BytesMut::new() }
    }

    /// Consumes `data` and returns the messages that it completes.
    pub fn take(&mut self, data: &[u8]) -> Result<Bytes, DecodeError> {
        self.buffer.extend_from_slice(data);
        let mut out = BytesMut::new();
        while let Some(prefix) = Prefix::parse(&self.buffer) {
            prefix.check_length(self.bytes_max).map_err(DecodeError::too_large)?;
            if self.buffer.len() < prefix.end() {
                break;
            }
            let message = self.buffer.split_to(prefix.end());
            match prefix.flag {
                0 => out.unsplit(message),
                1 => put_message(&mut out, 0, &decompress(&message[PREFIX_BYTES..], self.bytes_max)?),
                flag => return Err(DecodeError::internal(format!("grpc: received unexpected payload format {flag}"))),
            }
        }
        if self.buffer.is_empty() {
            // An idle stream must not keep the memory of its largest message.
            self.buffer = BytesMut::new();
        }
        Ok(out.freeze())
    }

    /// The bytes of an incomplete message.
    pub fn partial_len(&self) -> usize {
        self.buffer.len()
    }

    /// Ends the input. Fails if the last message is incomplete.
    pub fn end(&mut self) -> Result<(), DecodeError> {
        let text = match std::mem::take(&mut self.buffer).len() {
            0 => return Ok(()),
            1..PREFIX_BYTES => "EOF",
            _ => "unexpected EOF",
        };
        Err(DecodeError { code: DecodeError::UNKNOWN, text: text.to_owned() })
    }
}

fn put_message(out: &mut BytesMut, flag: u8, message: &[u8]) {
    out.reserve(PREFIX_BYTES + message.len());
    out.put_slice(&Prefix { flag, length: message.len() }.to_bytes());
    out.put_slice(message);
}

fn decompress(packed: &[u8], bytes_max: usize) -> Result<Vec<u8>, DecodeError> {
    const HEADER_BYTES: usize = 10;
    let head = |why: &str| DecodeError::internal(format!("grpc: failed to decompress the message: {why}"));
    match packed {
        [] => return Err(head("EOF")),
        short if short.len() < HEADER_BYTES => return Err(head("unexpected EOF")),
        [0x1f, 0x8b, 8, ..] => {}
        _ => return Err(head("gzip: invalid header")),
    }
    let mut message = Vec::new();
    let read = MultiGzDecoder::new(packed).take(bytes_max as u64 + 1).read_to_end(&mut message);
    read.map_err(|failure| {
        let why = match failure.kind() {
            ErrorKind::UnexpectedEof => "unexpected EOF".to_owned(),
            _ => format!("gzip: {failure}"),
        };
        DecodeError::internal(format!("grpc: failed to read decompressed data: {why}"))
    })?;
    if message.len() > bytes_max {
        let text = format!("grpc: received message after decompression larger than max {bytes_max}");
        return Err(DecodeError::too_large(text));
    }
    Ok(message)
}

/// Compresses a message and adds its prefix. Favours speed over ratio.
fn compress(message: &[u8]) -> Bytes {
    let mut packed = GzEncoder::new(Vec::with_capacity(message.len() / 4 + 64), Compression::fast());
    let written = packed.write_all(message).and_then(|()| packed.finish());
    let mut out = BytesMut::new();
    match written {
        Ok(packed) => put_message(&mut out, 1, &packed),
        // Writing to a vector cannot fail.
        Err(_) => put_message(&mut out, 0, message),
    }
    out.freeze()
}

/// A response body that compresses its messages. The length of a message precedes it, so it can only be compressed as a
/// whole. If there is no memory to spare for that, it passes uncompressed, which gRPC allows for each message.
pub struct GzipBody<B> {
    answer: B,
    /// What was read from `answer` and not looked at yet.
    input: Bytes,
    /// An incomplete message.
    buffer: BytesMut,
    /// The remaining bytes of a message that is passed on uncompressed.
    passing_bytes: usize,
    compressing: Option<JoinHandle<Bytes>>,
    memory: Charge,
}

impl<B> GzipBody<B> {
    pub fn new(answer: B, account: &Account) -> GzipBody<B> {
        let memory = account.response();
        GzipBody { answer, input: Bytes::new(), buffer: BytesMut::new(), passing_bytes: 0, compressing: None, memory }
    }

    pub fn answer(&self) -> &B {
        &self.answer
    }

    /// Moves input to the buffer until that has `len` bytes. Returns whether it has.
    fn fill(&mut self, len: usize) -> bool {
        let missing = len.saturating_sub(self.buffer.len());
        self.buffer.reserve(missing);
        self.buffer.extend_from_slice(&self.input.split_to(missing.min(self.input.len())));
        self.buffer.len() >= len
    }

    /// The next output. A long message is passed to a blocking thread instead of being returned.
    fn next(&mut self) -> Option<Bytes> {
        if self.passing_bytes > 0 {
            let part = self.input.split_to(self.passing_bytes.min(self.input.len()));
            self.passing_bytes -= part.len();
            return Some(part).filter(|part| !part.is_empty());
        }
        let Prefix { length, .. } = self.fill(PREFIX_BYTES).then(|| Prefix::parse(&self.buffer))??;
        if length == 0 || length > SMALL_BYTES && !self.memory.try_set_ahead(COPIES * length) {
            self.passing_bytes = length;
            return Some(std::mem::take(&mut self.buffer).freeze());
        }
        let mut message = self.fill(PREFIX_BYTES + length).then(|| std::mem::take(&mut self.buffer).freeze())?;
        message.advance(PREFIX_BYTES);
        if length <= INLINE_BYTES_MAX {
            self.memory.set(0);
            return Some(compress(&message));
        }
        self.compressing = Some(spawn_blocking(move || compress(&message)));
        None
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for GzipBody<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        loop {
            if let Some(packing) = &mut this.compressing {
                let packed = ready!(Pin::new(packing).poll(context));
                this.compressing = None;
                // The connection charges what it can't send.
                this.memory.set(0);
                return Poll::Ready(Some(packed.map(Frame::data).map_err(Into::into)));
            }
            if let Some(message) = (!this.input.is_empty()).then(|| this.next()).flatten() {
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            if this.compressing.is_some() {
                continue;
            }
            match ready!(Pin::new(&mut this.answer).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => this.input = data,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end => return Poll::Ready(end.map(|end| end.map_err(Into::into))),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.compressing.is_none() && self.input.is_empty() && self.buffer.is_empty() && self.answer.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::{BodyExt, Full, StreamBody};

    const BYTES_MAX: usize = 200_000;

    fn account(budget: Option<u64>) -> Account {
        memory_budget::Ledger::new(budget).open(memory_budget::CallerId::Local)
    }

    fn plain(message: &[u8]) -> Vec<u8> {
        let mut out = BytesMut::new();
        put_message(&mut out, 0, message);
        out.to_vec()
    }

    #[tokio::test]
    async fn messages_round_trip_in_chunks_of_any_size() {
        let messages = [&b"abc"[..], b"", &[7; 300], &[8; 150_000], b"d"].map(plain).concat();
        for (size, budget) in [(1000, None), (7, None), (messages.len(), None), (999, Some(1 << 20))] {
            let parts: Vec<_> = messages
                .chunks(size)
                .map(|part| Ok::<_, BoxError>(Frame::data(Bytes::copy_from_slice(part))))
                .collect();
            let packed = GzipBody::new(StreamBody::new(futures_util::stream::iter(parts)), &account(budget));
            let packed = packed.collect().await.expect("no failure").to_bytes();
            assert_eq!(packed.len() < messages.len() / 10, budget.is_none(), "{} bytes", packed.len());
            let mut decoder = MessageDecoder::new(BYTES_MAX);
            let unpacked: Vec<_> = packed.chunks(size).map(|part| decoder.take(part).expect("right")).collect();
            assert!(unpacked.concat() == messages, "in parts of {size}");
            assert_eq!(decoder.end(), Ok(()));
        }
    }

    #[test]
    fn one_encoding_is_taken() {
        for (value, expected) in [
            (None, Ok(false)),
            (Some("identity"), Ok(false)),
            (Some(""), Ok(false)),
            (Some("gzip"), Ok(true)),
            (Some("snappy"), Err("grpc: Decompressor is not installed for grpc-encoding \"snappy\"")),
            (Some("GZIP"), Err("grpc: Decompressor is not installed for grpc-encoding \"GZIP\"")),
        ] {
            let mut headers: HeaderMap =
                value.map(|value| (ENCODING.clone(), HeaderValue::from_static(value))).into_iter().collect();
            let taken = strip_gzip_encoding(&mut headers).map_err(|refusal| refusal.text);
            assert_eq!(taken, expected.map_err(str::to_owned));
            assert_eq!(headers.is_empty(), taken.is_ok(), "{value:?}");
        }
    }

    #[tokio::test]
    async fn trailers_pass() {
        let trailers = HeaderMap::from_iter([(http::header::ETAG, HeaderValue::from_static("a"))]);
        let answer =
            Full::new(Bytes::from(plain(b"abc"))).with_trailers(std::future::ready(Some(Ok(trailers.clone()))));
        let packed = GzipBody::new(answer, &account(None)).collect().await.expect("no failure");
        assert_eq!(packed.trailers(), Some(&trailers));
    }

    #[test]
    fn invalid_messages_fail_with_etcds_errors() {
        let packed = |message: &[u8]| compress(message).to_vec();
        let framed = |message: &[u8]| {
            let mut out = BytesMut::new();
            put_message(&mut out, 1, message);
            out.to_vec()
        };
        let whole = packed(b"abc");
        let cut = framed(&whole[PREFIX_BYTES..whole.len() - 4]);
        for (bytes, code, text) in [
            (framed(b""), 13, "grpc: failed to decompress the message: EOF"),
            (framed(b"abc"), 13, "grpc: failed to decompress the message: unexpected EOF"),
            (framed(&[b'a'; 30]), 13, "grpc: failed to decompress the message: gzip: invalid header"),
            (cut, 13, "grpc: failed to read decompressed data: unexpected EOF"),
            (vec![2, 0, 0, 0, 0], 13, "grpc: received unexpected payload format 2"),
            (packed(&[0; BYTES_MAX + 1]), 8, "grpc: received message after decompression larger than max 200000"),
            (vec![1, 0, 3, 13, 65], 8, "grpc: received message larger than max (200001 vs. 200000)"),
        ] {
            let refused = MessageDecoder::new(BYTES_MAX).take(&bytes).expect_err(text);
            assert_eq!((refused.code, refused.text.as_str()), (code, text));
        }
        let mut decoder = MessageDecoder::new(BYTES_MAX);
        for (part, text) in [(&whole[..3], "EOF"), (&whole[..9], "unexpected EOF")] {
            assert_eq!(decoder.take(part), Ok(Bytes::new()));
            assert_eq!(decoder.end(), Err(DecodeError { code: 2, text: text.to_owned() }));
        }
        assert_eq!(
            decoder.take(&[whole.clone(), plain(b"d")].concat()),
            Ok([plain(b"abc"), plain(b"d")].concat().into())
        );
    }
}
