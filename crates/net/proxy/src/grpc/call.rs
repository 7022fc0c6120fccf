//! Incoming calls: method, caller, deadline and message.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::header::{HeaderMap, HeaderName, HeaderValue};
use http_body_util::BodyExt;
use ledger::{Account, Charge, Exhausted, IncomingRequest};
use prost::Message;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use proto::calls::Method;
use proto::errors::ClientError;
use proto::etcdserverpb::PutRequest;

/// The length of the prefix of each message, which has a compression flag and the length of the message.
pub const PREFIX_BYTES: usize = 5;
/// A longer message is sent in such pieces, as its client reads it.
pub const PIECE_BYTES: usize = 64 << 10;
/// The flow-control window of each response of a member.
pub const WINDOW_BYTES: u32 = 1 << 20;
/// Headers that concern only the connection, so they are not forwarded.
const CONNECTION_HEADERS: [&str; 6] =
    ["content-type", "te", "user-agent", "content-length", "connection", "grpc-accept-encoding"];
/// How much of a refused request is read and discarded.
const DISCARDED_BYTES_MAX: usize = 64 << 20;
const TIMEOUT: &str = "grpc-timeout";
/// The names of the headers in a [`Caller`].
const CALLER_HEADERS: [&str; 3] = ["token", "authorization", "hasleader"];

/// A call with one request.
#[derive(Clone, Debug)]
pub struct Call {
    pub method: Method,
    /// The headers to forward.
    pub metadata: HeaderMap,
    /// The request without its prefix.
    pub message: Bytes,
    pub deadline: Option<Instant>,
    /// Pays for the response.
    pub account: Account,
}

/// The headers that responses depend on: the caller's credentials, and whether it requires the cluster to have a
/// leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Caller([Option<HeaderValue>; 3]);

impl Caller {
    pub fn from_metadata(metadata: &HeaderMap) -> Caller {
        Caller(CALLER_HEADERS.map(|name| metadata.get(name).cloned()))
    }

    pub fn token(&self) -> Option<&[u8]> {
        let [token, authorization, _] = &self.0;
        let shown = token.as_ref().or(authorization.as_ref())?.as_bytes();
        Some(shown.strip_prefix(b"Bearer ").unwrap_or(shown)).filter(|token| !token.is_empty())
    }

    /// The headers for calls on behalf of this caller.
    pub fn metadata(&self) -> HeaderMap {
        let headers = CALLER_HEADERS.iter().zip(&self.0);
        headers.filter_map(|(name, value)| Some((HeaderName::from_static(name), value.clone()?))).collect()
    }
}

impl Call {
    /// Reads the only request of a call, and charges it. Errs if it is larger than `bytes_max`.
    pub async fn read(
        method: Method,
        headers: HeaderMap,
        body: Body,
        bytes_max: usize,
        account: &Account,
    ) -> Result<(Call, IncomingRequest), Status> {
        let (deadline, mut memory) = (deadline(&headers), IncomingRequest::new(account));
        let message = read_message(body, bytes_max, &mut memory).await?;
        memory.complete();
        let (metadata, account) = (forwarded_metadata(headers), account.clone());
        Ok((Call { method, metadata, message, deadline, account }, memory))
    }

    /// Waits for the memory that a response with values can take before the proxy reads it.
    pub async fn reserve_window(&self) -> Result<Charge, Status> {
        let has_values = match self.method {
            Method::Put => PutRequest::decode(self.message.clone()).is_ok_and(|put| put.prev_kv),
            Method::Range | Method::RangeStream | Method::DeleteRange | Method::Txn | Method::Snapshot => true,
            _ => false,
        };
        with_deadline(self.deadline, self.account.reserve(if has_values { WINDOW_BYTES as usize } else { 0 })).await
    }

    pub fn caller(&self) -> Caller {
        Caller::from_metadata(&self.metadata)
    }
}

/// Removes the headers that concern only the connection.
fn forwarded_metadata(mut headers: HeaderMap) -> HeaderMap {
    for name in CONNECTION_HEADERS {
        headers.remove(name);
    }
    headers
}

/// The deadline from the header `grpc-timeout`. `None` if the header is missing or invalid.
pub fn deadline(headers: &HeaderMap) -> Option<Instant> {
    let text = headers.get(TIMEOUT)?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let count: u64 = digits.parse().ok().filter(|_| digits.len() <= 8)?;
    let time = match unit {
        "H" => Duration::from_secs(count * 3600),
        "M" => Duration::from_secs(count * 60),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    };
    Instant::now().checked_add(time)
}

/// The status after the deadline has passed.
pub fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

pub fn exhausted(_: Exhausted) -> Status {
    Status::resource_exhausted(ClientError::RequestTooManyRequests.text())
}

pub fn malformed_request(error: prost::DecodeError) -> Status {
    Status::internal(format!("grpc: error unmarshalling request: {error}"))
}

pub fn malformed_response(error: prost::DecodeError) -> Status {
    Status::internal(format!("grpc: failed to unmarshal the received message: {error}"))
}

/// Runs `work`. Errs if the deadline passes first.
pub async fn with_deadline<T>(deadline: Option<Instant>, work: impl Future<Output = T>) -> Result<T, Status> {
    match deadline {
        None => Ok(work.await),
        Some(deadline) => tokio::time::timeout_at(deadline, work).await.map_err(|_elapsed| deadline_exceeded()),
    }
}

async fn read_message(mut body: Body, bytes_max: usize, memory: &mut IncomingRequest) -> Result<Bytes, Status> {
    let mut read = BytesMut::new();
    while let Some(frame) = memory.wait_for(body.frame()).await.map_err(exhausted)? {
        if let Ok(data) = frame?.into_data() {
            read.put(data);
            memory.set_bytes(read.len()).map_err(exhausted)?;
        }
        if let Some(prefix) = MessagePrefix::parse(&read) {
            let has_excess = read.len() > PREFIX_BYTES + prefix.length;
            let checked = prefix.check(bytes_max);
            if let Err(refused) = checked.and_then(|()| if has_excess { Err(length_mismatch()) } else { Ok(()) }) {
                discard(body).await;
                return Err(refused);
            }
        }
    }
    let Some(prefix) = MessagePrefix::parse(&read) else { return Err(Status::internal("the call has no request")) };
    read.advance(PREFIX_BYTES);
    if read.len() != prefix.length {
        return Err(length_mismatch());
    }
    Ok(read.freeze())
}

fn length_mismatch() -> Status {
    Status::internal("the length of the request does not match its prefix")
}

/// Reads the rest of a refused request. Otherwise the client could be interrupted while it sends, and not receive the
/// error.
async fn discard(mut body: Body) {
    let mut bytes = 0;
    while let Some(Ok(frame)) = body.frame().await {
        bytes += frame.data_ref().map_or(0, Bytes::len);
        if bytes > DISCARDED_BYTES_MAX {
            return;
        }
    }
}

/// The prefix of a message.
#[derive(Clone, Copy)]
pub struct MessagePrefix {
    compressed: bool,
    pub length: usize,
}

impl MessagePrefix {
    pub fn parse(bytes: &[u8]) -> Option<MessagePrefix> {
        let (prefix, _) = bytes.split_first_chunk::<PREFIX_BYTES>()?;
        let [compressed, a, b, c, d] = *prefix;
        Some(MessagePrefix { compressed: compressed != 0, length: u32::from_be_bytes([a, b, c, d]) as usize })
    }

    /// Errs if a response is larger than `bytes_max`.
    pub fn check_received(self, bytes_max: usize) -> Result<(), Status> {
        if self.length > bytes_max {
            let text = format!("grpc: received message larger than max ({} vs. {bytes_max})", self.length);
            return Err(Status::resource_exhausted(text));
        }
        Ok(())
    }

    /// Errs if the message is compressed.
    pub fn check_plain(self) -> Result<(), Status> {
        if self.compressed {
            return Err(Status::internal("grpc: compressed flag set with identity or empty encoding"));
        }
        Ok(())
    }

    fn check(self, bytes_max: usize) -> Result<(), Status> {
        self.check_plain()?;
        if self.length > bytes_max {
            let length = self.length;
            let text = format!("trying to send message larger than max ({length} vs. {bytes_max})");
            return Err(Status::resource_exhausted(text));
        }
        Ok(())
    }
}

/// The prefix of a message of this length.
pub fn prefix_of(len: usize) -> [u8; PREFIX_BYTES] {
    // The length always fits, because messages were received with a `u32` as their length.
    let [a, b, c, d] = u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes();
    [0, a, b, c, d]
}

/// Adds the prefix to a message.
pub fn length_prefixed(message: &[u8]) -> Bytes {
    [&prefix_of(message.len()), message].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    #[test]
    fn deadlines_in_every_unit() {
        let remaining = |text: &'static str| {
            let headers = HeaderMap::from_iter([(HeaderName::from_static(TIMEOUT), HeaderValue::from_static(text))]);
            deadline(&headers).map(|at| at.saturating_duration_since(Instant::now()).as_secs_f64().round())
        };
        assert_eq!(
            (remaining("2H"), remaining("3M"), remaining("4S"), remaining("5000m")),
            (Some(7200.0), Some(180.0), Some(4.0), Some(5.0))
        );
        assert_eq!((remaining(""), remaining("x"), remaining("1x"), remaining("123456789S")), (None, None, None, None));
    }

    #[test]
    fn callers_differ_by_their_headers() {
        let of = |pairs: &[(&'static str, &'static str)]| {
            let pair = |(name, value): &(&'static str, &'static str)| {
                (HeaderName::from_static(name), HeaderValue::from_static(value))
            };
            Caller::from_metadata(&pairs.iter().map(pair).collect())
        };
        assert_eq!(of(&[("client-api-version", "3.5")]), Caller::default());
        assert_ne!(of(&[("token", "a")]), of(&[("token", "b")]));
        assert_ne!(of(&[("token", "a")]), of(&[("authorization", "a")]));
        assert_eq!(of(&[("token", "a")]).metadata().len(), 1);
    }

    #[test]
    fn prefixes_contain_the_length() {
        let bytes = length_prefixed(b"abc");
        assert_eq!(&bytes[..], b"\0\0\0\0\x03abc");
        let prefix = MessagePrefix::parse(&bytes).expect("a complete prefix");
        assert!(prefix.check(3).is_ok());
        let refused = prefix.check(2).expect_err("too large");
        assert_eq!(
            (refused.code(), refused.message()),
            (Code::ResourceExhausted, "trying to send message larger than max (3 vs. 2)")
        );
        assert!(MessagePrefix::parse(b"\0\0\0\0").is_none());
    }
}
