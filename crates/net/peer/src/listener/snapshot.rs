//! The handler for `POST /raft/snapshot`: a message, then the database that belongs to it.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gotext::human_bytes;
use http::{HeaderMap, StatusCode};
use hyper::body::Incoming;
use prost::Message as _;
use proto::raftpb::{Message, MessageType};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::body::{self, BodyError};
use super::response::{self, Response};
use super::{RequestContext, raft};
use crate::codec::{InputBuffer, SnapshotMessageDecoder, clear_local_fields};
use crate::host::SnapshotGuard;
use crate::observer::Sender;
use crate::transport::{TransportContext, deliver};
use crate::wire::{headers, pieces};

/// Chunks that wait to be written to disk.
const CHUNKS_QUEUED_MAX: usize = 2;
/// The longest time without received data. The sender reads from a disk, which may be busy.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Where the bytes of a snapshot come from.
pub(super) enum SnapshotInput {
    Body(Incoming),
    /// `None` marks the end.
    Pieces(mpsc::Receiver<Option<Bytes>>),
}

impl SnapshotInput {
    async fn next_chunk(&mut self) -> Result<Option<Bytes>, BodyError> {
        match self {
            SnapshotInput::Body(body) => body::next_chunk(body, READ_TIMEOUT).await,
            SnapshotInput::Pieces(pieces) => {
                let piece = tokio::time::timeout(2 * pieces::RESUME_TIME, pieces.recv()).await;
                piece.map_err(|_| BodyError::TimedOut)?.ok_or(BodyError::Truncated)
            }
        }
    }
}

/// Receives a snapshot. Makes the database durable, then passes the message to the member.
pub(super) async fn receive(context: &RequestContext, request: &HeaderMap, body: SnapshotInput) -> Response {
    let response = try_receive(context, request, body).await.unwrap_or_else(response::with_close);
    raft::with_cluster_id(&context.shared, response)
}

async fn try_receive(
    context: &RequestContext,
    request: &HeaderMap,
    mut body: SnapshotInput,
) -> Result<Response, Response> {
    let shared = &context.shared;
    if let Err(error_response) = raft::check_compatibility(shared, request) {
        shared.observer.snapshot_receive_refused(Sender::UnknownSnapshot);
        return Err(error_response);
    }
    raft::add_sender(context, request);
    let mut input = InputBuffer::default();
    let message = match read_message(&mut body, &mut input).await {
        Ok(message) => message,
        Err(error) => {
            tracing::warn!("remote-addr" = %context.address, %error, "failed to decode Raft message");
            shared.observer.received_failure(Sender::Address(&context.address));
            shared.observer.snapshot_receive_refused(Sender::UnknownSnapshot);
            return Err(response::text(StatusCode::BAD_REQUEST, &format!("failed to decode raft message ({error})")));
        }
    };
    let from = message.from;
    if let Err(error_response) = check(context, &message, headers::read_id(request, headers::SERVER_FROM)) {
        shared.observer.snapshot_receive_refused(Sender::Member(from));
        return Err(error_response);
    }
    let Ok(_permit) = shared.receive_permits.clone().try_acquire_owned() else {
        shared.observer.snapshot_receive_refused(Sender::Member(from));
        return Err(save_failed("too many snapshots are being received"));
    };
    shared.observer.snapshot_receive_began(from);
    let index = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()).map_or(0, |of| of.index);
    let local_member_id = format!("{:x}", shared.config.identity.member);
    let message_bytes = message.encoded_len() as u64;
    tracing::info!(
        "local-member-id" = local_member_id,
        "remote-snapshot-sender-id" = %format_args!("{from:x}"),
        "incoming-snapshot-index" = index,
        "incoming-snapshot-message-size-bytes" = message_bytes,
        "incoming-snapshot-message-size" = human_bytes(message_bytes),
        "receiving database snapshot"
    );
    let started = Instant::now();
    let saved = save(shared, message, body, input).await;
    shared.observer.snapshot_receive_ended(from, saved.as_ref().map(|_| started.elapsed()).map_err(|_| ()));
    let (message, bytes, guard) = saved.map_err(|error| {
        // The second is the log message of releases up to 3.7.1.
        for message in ["failed to save incoming database snapshot", "failed to receive database snapshot"] {
            tracing::warn!(
                "local-member-id" = local_member_id,
                "remote-snapshot-sender-id" = %format_args!("{from:x}"),
                "incoming-snapshot-index" = index,
                %error,
                "{message}"
            );
        }
        shared.observer.received_failure(Sender::Member(from));
        save_failed(&error.to_string())
    })?;
    shared.observer.received_bytes(from, bytes);
    let took = started.elapsed();
    tracing::info!(
        "local-member-id" = local_member_id,
        "remote-snapshot-sender-id" = %format_args!("{from:x}"),
        "incoming-snapshot-index" = index,
        "incoming-snapshot-size-bytes" = bytes,
        "incoming-snapshot-size" = human_bytes(bytes),
        "download-took" = ?took,
        "received and saved database snapshot"
    );
    let lost = deliver(shared, from, vec![message], Vec::new());
    drop(guard);
    match lost {
        0 => Ok(response::no_content()),
        _ => Err(process_failed("the member is busy")),
    }
}

fn save_failed(why: &str) -> Response {
    response::text(StatusCode::INTERNAL_SERVER_ERROR, &format!("failed to save KV snapshot ({why})"))
}

fn process_failed(why: &str) -> Response {
    response::text(StatusCode::INTERNAL_SERVER_ERROR, &format!("failed to process raft message ({why})"))
}

/// Reads the message that precedes the database.
async fn read_message(body: &mut SnapshotInput, input: &mut InputBuffer) -> Result<Message, String> {
    let mut decoder = SnapshotMessageDecoder::default();
    loop {
        if let Some(message) = decoder.next(input).map_err(|error| error.to_string())? {
            return Ok(message);
        }
        match body.next_chunk().await {
            Ok(Some(chunk)) => input.push(chunk),
            Ok(None) => return Err(if input.is_empty() { "EOF" } else { "unexpected EOF" }.to_owned()),
            Err(error) => return Err(error.to_string()),
        }
    }
}

/// Checks the message before anything is written.
fn check(context: &RequestContext, message: &Message, sender: Option<u64>) -> Result<(), Response> {
    let shared = &context.shared;
    if message.msg_type != MessageType::MsgSnap as i32 {
        tracing::warn!(
            "local-member-id" = %format_args!("{:x}", shared.config.identity.member),
            "remote-snapshot-sender-id" = %format_args!("{:x}", message.from),
            "message-type" = MessageType::try_from(message.msg_type).map_or("", |kind| kind.as_str_name()),
            "unexpected Raft message type"
        );
        return Err(response::text(StatusCode::BAD_REQUEST, "wrong raft message type"));
    }
    let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    if metadata.is_none_or(|metadata| metadata.index == 0 || metadata.term == 0) {
        return Err(response::text(StatusCode::BAD_REQUEST, "failed to decode raft message (the snapshot is empty)"));
    }
    if shared.host.is_removed(message.from) {
        return Err(process_failed("cannot process message from removed member"));
    }
    let forged = message.from == 0 || sender.is_some_and(|sender| sender != message.from);
    if forged || message.to != shared.config.identity.member {
        return Err(process_failed("the message is not from its sender, or not for this member"));
    }
    Ok(())
}

/// Writes the database on a blocking thread. Returns the message, the size of the database, and its guard.
async fn save(
    shared: &Arc<TransportContext>,
    mut message: Message,
    mut body: SnapshotInput,
    mut input: InputBuffer,
) -> io::Result<(Message, u64, SnapshotGuard)> {
    clear_local_fields(&mut message);
    let (chunks, writer) = spawn_writer(shared, &message);
    let mut bytes = 0;
    let mut next = Some(input.take_rest());
    while let Some(chunk) = next {
        bytes += chunk.len() as u64;
        // An error means that the writer has failed. It returns the reason below.
        if !chunk.is_empty() && chunks.send(Chunk::Bytes(chunk)).await.is_err() {
            break;
        }
        next = body.next_chunk().await.map_err(io::Error::other)?;
    }
    // The same applies here.
    drop(chunks.send(Chunk::End).await);
    let guard = writer.await.map_err(io::Error::other)??;
    Ok((message, bytes, guard))
}

enum Chunk {
    Bytes(Bytes),
    /// The body is complete.
    End,
}

/// Starts the writer. It fails if the channel closes before [`Chunk::End`].
fn spawn_writer(
    shared: &Arc<TransportContext>,
    message: &Message,
) -> (mpsc::Sender<Chunk>, JoinHandle<io::Result<SnapshotGuard>>) {
    let (sender, mut chunks) = mpsc::channel(CHUNKS_QUEUED_MAX);
    let (host, message) = (shared.host.clone(), message.clone());
    let writer = tokio::task::spawn_blocking(move || {
        let mut sink = host.receive_snapshot(&message)?;
        loop {
            match chunks.blocking_recv() {
                Some(Chunk::Bytes(bytes)) => sink.write(&bytes)?,
                Some(Chunk::End) => return sink.finish(),
                None => return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "unexpected EOF")),
            }
        }
    });
    (sender, writer)
}
