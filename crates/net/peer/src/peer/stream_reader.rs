//! Incoming streams. This member sends a GET request, and the peer writes messages to the body of the response.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Response, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use proto::raftpb::{Message, MessageType};
use state::Version;
use tokio::time::{Instant, sleep_until, timeout};

use super::{Direction, Peer, StreamKind};
use crate::codec::{AppendDecoder, CodecError, Decoded, InputBuffer, MessageDecoder, validate};
use crate::config::{DIAL_BACKOFF_MAX, DIAL_BACKOFF_MIN, Dialing};
use crate::observer::Sender;
use crate::transport::deliver;
use crate::wire::{DialError, HttpError, headers, read_body};

/// The versions that are known to support both kinds of streams.
const VERSION_MIN: Version = Version::new(2, 1);
const VERSION_MAX: Version = Version::V3_7;
/// The longest error text of a response.
const ERROR_BODY_BYTES_MAX: usize = 4096;

/// The reason why a stream was not opened, or has ended.
#[derive(Debug, thiserror::Error)]
enum StreamError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("this member was removed from the cluster")]
    Removed,
    #[error("the peer responded with {0}: {1}")]
    Refused(StatusCode, String),
    #[error("the peer's version {0:?} doesn't support this kind of stream")]
    Unsupported(Option<Version>),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("{0}")]
    Body(hyper::Error),
    #[error("EOF")]
    Eof,
    #[error("no data received for {0:?}")]
    TimedOut(Duration),
}

/// Opens a stream of one kind, and opens it again whenever it ends.
pub(super) async fn run(peer: Arc<Peer>, kind: StreamKind) {
    let mut backoff = DIAL_BACKOFF_MIN;
    let mut refused = RefusedConnections(None);
    loop {
        let mut pause_from = Instant::now();
        match dial(&peer, kind).await {
            Ok(body) => {
                backoff = DIAL_BACKOFF_MIN;
                read_stream(&peer, kind, body).await;
                refused = RefusedConnections(Some(0));
            }
            Err(StreamError::Removed) => {
                tracing::error!(
                    "remote-peer-id" = %format!("{:x}", peer.id),
                    "the member has been permanently removed from the cluster"
                );
                peer.shared.host.removed_self();
                backoff = DIAL_BACKOFF_MAX;
            }
            Err(error) => {
                if refused.count(&error, peer.urls().count()) {
                    peer.shared.host.process_ended(peer.id);
                }
                tracing::debug!(
                    "stream-reader-type" = kind.name(),
                    "remote-peer-id" = %format!("{:x}", peer.id),
                    %error,
                    "failed to open a stream"
                );
                backoff = (backoff * 3 / 2).min(DIAL_BACKOFF_MAX);
                // Waiting for an unreachable machine was a pause already. A handshake was work, however long it took.
                if !matches!(error, StreamError::Http(HttpError::Dial(DialError::Connect(_)))) {
                    pause_from = Instant::now();
                }
            }
        }
        wait_to_redial(&peer, pause_from, backoff).await;
    }
}

/// The number of consecutive refused connections since a stream ended. `None` if other errors have occurred, or if it
/// was reported.
struct RefusedConnections(Option<usize>);

impl RefusedConnections {
    /// Records an error. Returns whether all URLs have now refused a connection, which means that no process listens
    /// there.
    fn count(&mut self, error: &StreamError, urls: usize) -> bool {
        let refused = match error {
            StreamError::Http(HttpError::Dial(error)) if error.cause().kind() == ErrorKind::ConnectionRefused => 1,
            // The process may have been ending at that moment.
            StreamError::Http(HttpError::Dial(error)) if error.cause().kind() == ErrorKind::ConnectionReset => 0,
            StreamError::Http(HttpError::Http(_)) => 0,
            _ => {
                self.0 = None;
                return false;
            }
        };
        self.0 = self.0.map(|before| before + refused);
        self.0.take_if(|refused| *refused >= urls).is_some()
    }
}

/// Waits until the next attempt. Returns earlier if the peer connects to this member.
async fn wait_to_redial(peer: &Peer, pause_from: Instant, backoff: Duration) {
    sleep_until(pause_from + DIAL_BACKOFF_MIN).await;
    tokio::select! {
        () = sleep_until(pause_from + backoff) => {}
        () = peer.contacted.notified() => {}
    }
}

async fn dial(peer: &Peer, kind: StreamKind) -> Result<Incoming, StreamError> {
    let config = &peer.shared.config;
    let Some(url) = peer.urls().current() else {
        return Err(StreamError::Refused(StatusCode::BAD_GATEWAY, "the peer has no usable URL".to_owned()));
    };
    let path = format!("/raft/stream/{}/{:x}", kind.path(), config.identity.member);
    tracing::debug!(
        from = %format_args!("{:x}", config.identity.member),
        to = %format_args!("{:x}", peer.id),
        address = %format_args!("{url}{path}"),
        "dial stream reader"
    );
    let mut headers = headers::sender_headers(&config.identity);
    headers.insert(headers::RAFT_TO, headers::id(peer.id));
    headers.insert(headers::SHORTCUTS, 1.into());
    let body = Empty::new().map_err(|never| match never {}).boxed_unsync();
    let Dialing { read_timeout, write_timeout, .. } = config.dialing;
    let client = &peer.shared.http_client;
    let response = async {
        let connection = client.connect(&url, write_timeout).await?;
        let request = client.request_streaming(connection, &url, Method::GET, &path, headers, body);
        timeout(read_timeout, request).await.unwrap_or(Err(HttpError::TimedOut(read_timeout)))
    };
    let outcome = match response.await {
        Ok(response) => check_response(peer, response).await,
        Err(error) => Err(error.into()),
    };
    if outcome.is_err() {
        peer.urls().mark_failed(&url);
    }
    outcome
}

/// Returns the body if the response is a stream.
async fn check_response(peer: &Peer, response: Response<Incoming>) -> Result<Incoming, StreamError> {
    let config = &peer.shared.config;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::GONE => return Err(StreamError::Removed),
        status => {
            let (head, body) = response.into_parts();
            let text = timeout(config.dialing.read_timeout, read_body(body, ERROR_BODY_BYTES_MAX)).await;
            let text = text.ok().and_then(Result::ok).unwrap_or_default();
            let text = String::from_utf8_lossy(&text).trim().to_owned();
            log_ignored(peer, &head.headers, &text);
            return Err(StreamError::Refused(status, text));
        }
    }
    peer.report_seen(response.headers());
    match peer_version(response.headers()) {
        Some(version) if version >= config.identity.version.minor_line() => Ok(response.into_body()),
        Some(version) if (VERSION_MIN..=VERSION_MAX).contains(&version) => Ok(response.into_body()),
        other => Err(StreamError::Unsupported(other)),
    }
}

/// Logs the two errors that an operator must resolve.
fn log_ignored(peer: &Peer, response: &HeaderMap, error: &str) {
    let (local_member_id, remote_peer_id) = peer.ids();
    match error {
        "cluster ID mismatch" => tracing::warn!(
            "remote-peer-id" = %remote_peer_id,
            "remote-peer-cluster-id" = headers::text(response, headers::CLUSTER_ID),
            "local-member-id" = %local_member_id,
            "local-member-cluster-id" = %format!("{:x}", peer.shared.config.identity.cluster),
            error,
            reason = headers::mismatch_reason(response, &peer.shared.config.identity),
            "request sent was ignored by remote peer due to cluster ID mismatch"
        ),
        "incompatible version" => log_link!(
            warn,
            peer,
            error,
            "request sent was ignored by remote peer due to server version incompatibility"
        ),
        _ => {}
    }
}

fn peer_version(headers: &HeaderMap) -> Option<Version> {
    headers::read_version(headers, headers::SERVER_VERSION).map(Version::minor_line)
}

/// Reads an open stream until it ends.
async fn read_stream(peer: &Arc<Peer>, kind: StreamKind, body: Incoming) {
    log_link!(info, peer, "stream-reader-type": kind, "established TCP streaming connection with remote peer");
    let open = OpenStream::new(peer, kind);
    let error = read_messages(peer, kind, body).await;
    if matches!(error, StreamError::Codec(_)) {
        peer.shared.observer.received_failure(Sender::Member(peer.id));
    }
    log_link!(warn, peer, "stream-reader-type": kind, %error, "lost TCP streaming connection with remote peer");
    drop(open);
}

/// Records the stream as open until it is dropped.
struct OpenStream<'a>(&'a Peer, StreamKind);

impl<'a> OpenStream<'a> {
    fn new(peer: &'a Peer, kind: StreamKind) -> OpenStream<'a> {
        peer.record_stream(Direction::Incoming, kind, true, &"");
        OpenStream(peer, kind)
    }
}

impl Drop for OpenStream<'_> {
    fn drop(&mut self) {
        self.0.record_stream(Direction::Incoming, self.1, false, &"the stream ended");
    }
}

enum Decoder {
    Append(AppendDecoder),
    Message(MessageDecoder),
}

impl Decoder {
    fn next(&mut self, input: &mut InputBuffer) -> Result<Option<Decoded>, CodecError> {
        match self {
            Decoder::Append(decoder) => decoder.next(input),
            Decoder::Message(decoder) => decoder.next(input),
        }
    }
}

async fn read_messages(peer: &Arc<Peer>, kind: StreamKind, mut body: Incoming) -> StreamError {
    let mut input = InputBuffer::default();
    let mut decoder = match kind {
        StreamKind::Append => Decoder::Append(AppendDecoder::new(peer.shared.config.identity.member, peer.id)),
        StreamKind::Message => Decoder::Message(MessageDecoder::default()),
    };
    let read_timeout = peer.shared.config.dialing.read_timeout;
    loop {
        let frame = match timeout(read_timeout, body.frame()).await {
            Ok(Some(Ok(frame))) => frame,
            Ok(Some(Err(error))) => return StreamError::Body(error),
            Ok(None) => return StreamError::Eof,
            Err(_) => return StreamError::TimedOut(read_timeout),
        };
        let Ok(chunk) = frame.into_data() else { continue };
        if let Err(error) = handle_chunk(peer, &mut decoder, &mut input, chunk) {
            return error.into();
        }
    }
}

/// Processes a chunk of the stream. Messages before an invalid one are still delivered.
fn handle_chunk(peer: &Peer, decoder: &mut Decoder, input: &mut InputBuffer, chunk: Bytes) -> Result<(), CodecError> {
    let shared = &peer.shared;
    input.push(chunk);
    let mut messages = Vec::new();
    let mut proposals = Vec::new();
    let outcome = loop {
        let message = match decoder.next(input) {
            Ok(Some(Decoded::LinkHeartbeat { bytes })) => {
                shared.observer.received_bytes(0, bytes);
                continue;
            }
            Ok(Some(Decoded::Message { message, bytes })) => {
                shared.observer.received_bytes(message.from, bytes);
                message
            }
            Ok(None) => break Ok(()),
            Err(error) => break Err(error),
        };
        match validate(message, shared.config.identity.member, Some(peer.id)) {
            Ok(message) if is_proposal(&message) => proposals.push(message),
            Ok(message) => messages.push(message),
            Err(error) => {
                shared.observer.received_failure(Sender::Member(peer.id));
                tracing::warn!("remote-peer-id" = %format!("{:x}", peer.id), %error, "refused a Raft message");
            }
        }
    };
    deliver(shared, peer.id, messages, proposals);
    outcome
}

fn is_proposal(message: &Message) -> bool {
    message.msg_type == MessageType::MsgProp as i32
}
