//! Sends snapshots: the message, then the database.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use gotext::human_bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, StatusCode};
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use proto::raftpb::Message;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::time::timeout;

use super::Peer;
use super::snapshot_pieces::Transfer;
use crate::codec::encode_snapshot_message;
use crate::host::SnapshotSource;
use crate::transport::TransportContext;
use crate::wire::{headers, read_body};

/// Parts of the database that are read ahead.
const PARTS_QUEUED_MAX: usize = 4;
const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_mins(5);
/// The slowest disk for which [`response_timeout`] suffices.
const CHECKED_BYTES_PER_SECOND_MIN: u64 = 16 << 20;
/// The longest time in which the receiver accepts no data. Its disk may be busy.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_mins(1);
pub(super) const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// Reports the result of a snapshot when it is dropped, even if the task that sends it was aborted.
pub(crate) struct SnapshotReport {
    shared: Arc<TransportContext>,
    peer: u64,
    started: Option<Instant>,
    arrived: bool,
    /// Raft waits for a newer snapshot, and would take this result for that one's.
    is_replaced: bool,
}

impl SnapshotReport {
    pub fn new(shared: &Arc<TransportContext>, peer: u64) -> SnapshotReport {
        SnapshotReport { shared: shared.clone(), peer, started: None, arrived: false, is_replaced: false }
    }
}

impl Drop for SnapshotReport {
    fn drop(&mut self) {
        if let Some(started) = self.started {
            let outcome = if self.arrived { Ok(started.elapsed()) } else { Err(()) };
            self.shared.observer.snapshot_send_ended(self.peer, outcome);
        }
        if self.is_replaced {
            return;
        }
        if !self.arrived {
            self.shared.observer.sent_failures(self.peer, 1);
            self.shared.host.unreachable(self.peer);
        }
        self.shared.host.snapshot_report(self.peer, !self.arrived);
    }
}

impl Peer {
    /// Sends a snapshot instead of any that is under way. `permit` counts it among the concurrent ones.
    pub fn send_snapshot(
        self: &Arc<Peer>,
        message: Message,
        database: Box<dyn SnapshotSource>,
        mut report: SnapshotReport,
        permit: OwnedSemaphorePermit,
    ) {
        let (peer, (end, replaced)) = (self.clone(), oneshot::channel());
        if let Some(end_earlier) = self.end_snapshot.lock().replace(end) {
            let _already_ended = end_earlier.send(());
        }
        self.spawn(async move {
            let snapshot_message = encode_snapshot_message(&message);
            let log = SnapshotLog::new(&peer, &message, snapshot_message.len() as u64 + database.size());
            log.sending();
            peer.shared.observer.snapshot_send_began(peer.id);
            let started = Instant::now();
            report.started = Some(started);
            let posted = tokio::select! {
                biased;
                Ok(()) = replaced => {
                    report.is_replaced = true;
                    log.failed("a newer snapshot replaces it");
                    return drop((report, permit));
                }
                posted = post(&peer, snapshot_message, database) => posted,
            };
            match posted {
                Ok(()) => {
                    report.arrived = true;
                    peer.record_post(Ok(()));
                    log.sent(started.elapsed());
                }
                Err(error) => {
                    peer.record_post(Err(&error));
                    log.failed(&error);
                }
            }
            drop((report, permit));
        });
    }
}

/// The fields of log messages about a snapshot. Two of etcd's modules log each step, with different fields.
struct SnapshotLog {
    from: String,
    to: String,
    index: u64,
    bytes: u64,
    size: String,
}

impl SnapshotLog {
    fn new(peer: &Peer, message: &Message, bytes: u64) -> SnapshotLog {
        let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
        let (from, to) = peer.ids();
        SnapshotLog { from, to, index: metadata.map_or(0, |metadata| metadata.index), bytes, size: human_bytes(bytes) }
    }

    fn sending(&self) {
        let SnapshotLog { from, to, index, bytes, size } = self;
        tracing::info!(from, to, bytes, size, "sending merged snapshot");
        tracing::info!("snapshot-index" = index, "remote-peer-id" = to, bytes, size, "sending database snapshot");
    }

    fn sent(&self, took: Duration) {
        let SnapshotLog { from, to, index, bytes, size } = self;
        tracing::info!("snapshot-index" = index, "remote-peer-id" = to, bytes, size, "sent database snapshot");
        tracing::info!(from, to, bytes, size, ?took, "sent merged snapshot");
    }

    fn failed(&self, error: &str) {
        let SnapshotLog { to, index, bytes, size, .. } = self;
        tracing::warn!(
            "snapshot-index" = index,
            "remote-peer-id" = to,
            bytes,
            size,
            error,
            "failed to send database snapshot"
        );
    }
}

/// The limit for the response after the last byte. The receiver syncs and checks the whole database in this time.
fn response_timeout(database_bytes: u64) -> Duration {
    RESPONSE_TIMEOUT_MIN.max(Duration::from_secs(database_bytes / CHECKED_BYTES_PER_SECOND_MIN))
}

async fn post(peer: &Peer, snapshot_message: Bytes, database: Box<dyn SnapshotSource>) -> Result<(), String> {
    let end_timeout = response_timeout(database.size());
    if let Some(transfer) = Transfer::begin(peer, end_timeout).await? {
        return transfer.send(snapshot_message, database).await;
    }
    let url = peer.urls().current().ok_or("the peer has no usable URL")?;
    let mut headers = headers::sender_headers(&peer.shared.config.identity);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    let (body, all_sent) = SnapshotBody::read(snapshot_message, database);
    let body = body.boxed_unsync();
    let client = &peer.shared.http_client;
    let request = async {
        let connection = client.connect(&url, WRITE_TIMEOUT).await?;
        client.request_streaming(connection, &url, Method::POST, "/raft/snapshot", headers, body).await
    };
    // While the body is being sent, the connection's write timeout applies.
    let timed_out = async {
        // An error means that the body was dropped, so it is complete too.
        drop(all_sent.await);
        tokio::time::sleep(end_timeout).await;
    };
    let response = tokio::select! {
        response = request => response.map_err(|error| with_sources(&error)),
        () = timed_out => Err("the receiver does not respond".to_owned()),
    };
    let response = response.inspect_err(|_| peer.urls().mark_failed(&url))?;
    let status = response.status();
    if status == StatusCode::NO_CONTENT {
        return Ok(());
    }
    let text =
        timeout(peer.shared.config.dialing.read_timeout, read_body(response.into_body(), RESPONSE_BYTES_MAX)).await;
    let text = text.ok().and_then(Result::ok).unwrap_or_default();
    Err(refusal(status, &text))
}

pub(super) fn refusal(status: StatusCode, text: &[u8]) -> String {
    format!("the receiver answered {status}: {}", String::from_utf8_lossy(text).trim())
}

pub(super) fn log_read(bytes: u64) {
    tracing::info!(bytes, size = human_bytes(bytes), "sent database snapshot to writer");
}

/// An error with its sources. An error of hyper alone doesn't tell why the body failed.
pub(super) fn with_sources(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let more = cause.to_string();
        if !text.ends_with(&more) {
            text = format!("{text}: {more}");
        }
        next = cause.source();
    }
    text
}

/// The body of the request. A blocking thread reads the parts.
struct SnapshotBody {
    first: Option<Bytes>,
    parts: mpsc::Receiver<io::Result<Bytes>>,
    all_sent: Option<oneshot::Sender<()>>,
}

impl SnapshotBody {
    /// Starts to read the database. The returned receiver resolves when all bytes were passed on.
    fn read(snapshot_message: Bytes, mut source: Box<dyn SnapshotSource>) -> (SnapshotBody, oneshot::Receiver<()>) {
        let (sender, parts) = mpsc::channel(PARTS_QUEUED_MAX);
        tokio::task::spawn_blocking(move || {
            let mut bytes = 0;
            loop {
                let part = source.next_part().transpose();
                match &part {
                    Some(Ok(part)) => bytes += part.len() as u64,
                    Some(Err(_)) => {}
                    None => log_read(bytes),
                }
                if matches!(&part, Some(Ok(part)) if part.is_empty()) {
                    continue;
                }
                let last = !matches!(part, Some(Ok(_)));
                // The last item is an error or an empty part. If there is neither, the thread has panicked.
                let part = part.unwrap_or(Ok(Bytes::new()));
                if sender.blocking_send(part).is_err() || last {
                    return;
                }
            }
        });
        let (sender, all_sent) = oneshot::channel();
        (SnapshotBody { first: Some(snapshot_message), parts, all_sent: Some(sender) }, all_sent)
    }
}

impl Body for SnapshotBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let body = self.get_mut();
        if let Some(first) = body.first.take() {
            return Poll::Ready(Some(Ok(Frame::data(first))));
        }
        let incomplete = || io::Error::other("the database could not be read completely");
        match ready!(body.parts.poll_recv(cx)).unwrap_or_else(|| Err(incomplete())) {
            Ok(part) if part.is_empty() => {
                if let Some(all_sent) = body.all_sent.take() {
                    // The request may have ended before.
                    let _gone = all_sent.send(());
                }
                Poll::Ready(None)
            }
            Ok(part) => Poll::Ready(Some(Ok(Frame::data(part)))),
            Err(error) => Poll::Ready(Some(Err(error))),
        }
    }
}
