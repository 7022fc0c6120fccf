//! Incoming calls: method, caller, deadline and message.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::header::{HeaderMap, HeaderName, HeaderValue};
use http_body_util::BodyExt;
use httpserver::framing::{GRPC_TIMEOUT, PREFIX_BYTES, Prefix, parse_timeout};
use memory_budget::{Account, Charge, Exhausted, IncomingRequest};
use prost::Message;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use proto::calls::Method;
use proto::errors::ClientError;
use proto::etcdserverpb::PutRequest;

/// A longer message is sent in such pieces, as its client reads it.
pub const PIECE_BYTES: usize = 64 << 10;
/// The flow-control window of each response of a member.
pub const WINDOW_BYTES: u32 = 1 << 20;
/// Headers that concern only the connection, so they are not forwarded.
const CONNECTION_HEADERS: [&str; 6] =
    ["content-type", "te", "user-agent", "content-length", "connection", "grpc-accept-encoding"];
/// How much of a refused request is read and discarded.
const DISCARDED_BYTES_MAX: usize = 64 << 20;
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
    /// Reads the only request of a call, and charges it. Fails if it is larger than `bytes_max`.
    pub async fn read(
        method: Method,
        headers: HeaderMap,
        body: Body,
        bytes_max: usize,
        account: &Account,
    ) -> Result<(Call, IncomingRequest), Status> {
        let deadline = deadline(&headers);
        let mut memory = IncomingRequest::new(account);
        let message = read_message(body, bytes_max, &mut memory).await?;
        memory.complete();
        let metadata = forwarded_metadata(headers);
        Ok((Call { method, metadata, message, deadline, account: account.clone() }, memory))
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
    let text = headers.get(&GRPC_TIMEOUT)?.to_str().ok()?;
    Instant::now().checked_add(parse_timeout(text).ok()?)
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

/// Runs `work`. Fails if the deadline passes first.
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
        if let Err(refused) = check_request(&read, bytes_max) {
            discard(body).await;
            return Err(refused);
        }
    }
    let Some(prefix) = Prefix::parse(&read) else { return Err(Status::internal("the call has no request")) };
    read.advance(PREFIX_BYTES);
    if read.len() != prefix.length {
        return Err(length_mismatch());
    }
    Ok(read.freeze())
}

/// Checks the part of a request that has arrived.
fn check_request(read: &[u8], bytes_max: usize) -> Result<(), Status> {
    let Some(prefix) = Prefix::parse(read) else { return Ok(()) };
    check_uncompressed(prefix)?;
    if prefix.length > bytes_max {
        let text = format!("trying to send message larger than max ({} vs. {bytes_max})", prefix.length);
        return Err(Status::resource_exhausted(text));
    }
    if read.len() > prefix.end() { Err(length_mismatch()) } else { Ok(()) }
}

pub fn check_uncompressed(prefix: Prefix) -> Result<(), Status> {
    if prefix.flag != 0 {
        return Err(Status::internal("grpc: compressed flag set with identity or empty encoding"));
    }
    Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    #[test]
    fn deadlines_in_every_unit() {
        let remaining = |text: &'static str| {
            let headers = HeaderMap::from_iter([(GRPC_TIMEOUT.clone(), HeaderValue::from_static(text))]);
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
    fn a_request_above_the_limit_is_refused() {
        let bytes = b"\0\0\0\0\x03abc";
        assert!(check_request(bytes, 3).is_ok());
        let refused = check_request(bytes, 2).expect_err("too large");
        assert_eq!(
            (refused.code(), refused.message()),
            (Code::ResourceExhausted, "trying to send message larger than max (3 vs. 2)")
        );
    }
}
