//! The Range call. The response is encoded straight from the store's records: a small one at once, a large one in
//! pieces, from one view, as the client reads it. The message length precedes the keys, so it is computed from the key
//! index.

use super::abandoned::RangeInProgress;
use super::budget;
use super::range_stream::RESPONSE_TAG;
use crate::access::Credentials;
use crate::grpc::call::admission::{admit_headers, admit_range};
use crate::grpc::call::counted::CountedRequest;
use crate::grpc::call::grpc_go;
use crate::grpc::call::lifecycle::Call;
use crate::grpc::call::request_body::RequestBody;
use crate::grpc::call::response_body::{ResponseBody, check_length};
use crate::grpc::call::slow_log::Details;
use crate::grpc::call::{ResponseFuture, code_of, refused};
use crate::grpc::framing::{self, PREFIX_BYTES, Reading};
use crate::member::failure::{Failure, status};
use crate::member::handle::{MemberHandle, on_reader_thread};
use crate::member::monitor::request_text;
use crate::member::pins::{Pinned, ReservedBytes};
use crate::telemetry::logging::lines::{self, SlowApply};
use crate::telemetry::metrics::Op;
use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame, SizeHint};
use httpserver::{ConnectionState, LargeResponsePermit};
use mvcc::{EncodedRange, View};
use prost::Message;
use prost::encoding::encode_varint;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use state::{StateView, checks, kv};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

pub const PATH: &str = "/etcdserverpb.KV/Range";

/// Ranges with at most this many keys are read on the client thread, if they are not expected to be large.
const INLINE_KEYS_MAX: usize = 1000;
/// Ranges with at most this many keys are always read there.
const FEW_KEYS: usize = 16;
/// The expected size up to which a range is read there, and the size up to which a response is sent in one piece.
const INLINE_BYTES_MAX: usize = 256 << 10;
/// The size of one piece of a larger response.
const PIECE_BYTES: usize = 256 << 10;
/// How long a large response may hold its view.
const AGE_MAX: Duration = Duration::from_secs(600);

pub fn serve(
    handle: Arc<MemberHandle>,
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
) -> ResponseFuture {
    let (http::request::Parts { headers, extensions, .. }, body) = request.into_parts();
    let credentials = Credentials::shown(&headers, &extensions);
    let admitted = admit_headers(&handle, &headers);
    match framing::read(body, handle.shared.limits.receive_bytes_max()) {
        Reading::Complete(request) => respond(handle, credentials, admitted, request, call),
        Reading::Pending(request) => Box::pin(async move {
            match request.await {
                Ok(request) => respond(handle, credentials, admitted, request, call).await,
                Err(refusal) => Ok(refused(grpc_go::translate_status(refusal), call)),
            }
        }),
    }
}

/// `admitted` is what the headers lead to. The request is checked for learners first.
fn respond(
    handle: Arc<MemberHandle>,
    credentials: Credentials,
    admitted: Result<(), Status>,
    request: RangeRequest,
    mut call: Call,
) -> ResponseFuture {
    Box::pin(async move {
        let admitted = admit_range(&handle, request.serializable).and(admitted);
        let outcome = match admitted.and_then(|()| checks::range(&request).map_err(status)) {
            Ok(()) => prepare(&handle, &credentials, &request, &call).await,
            Err(refusal) => Err(refusal),
        };
        Ok(match outcome {
            Ok(ready) => {
                call.log_unary(ready.details.as_ref());
                framing::response(ResponseBody::Range(Box::new(ready.into_body(handle, call))))
            }
            Err(refusal) => refused(refusal, call),
        })
    })
}

/// Answers a streamed range that can't be read in chunks, such as a sorted one, with the whole response as a single
/// chunk.
pub async fn as_one_part(
    handle: Arc<MemberHandle>,
    credentials: &Credentials,
    request: &RangeRequest,
    call: Call,
) -> http::Response<ResponseBody> {
    match range(&handle, credentials, request, call.peer()).await {
        Ok(ready) => {
            let ready = EncodedResponse { is_part: true, ..ready };
            framing::response(ResponseBody::Range(Box::new(ready.into_body(handle, call))))
        }
        Err(failure) => refused(failure.into(), call),
    }
}

/// A response before it is sent.
struct EncodedResponse {
    /// The response is the field `range_response` of a `RangeStreamResponse`.
    is_part: bool,
    /// The fields before and after the keys.
    head: RangeResponse,
    tail: RangeResponse,
    range: EncodedRange<View>,
    permit: Option<LargeResponsePermit>,
    details: Option<Details>,
    /// When the read began, after the read index and the permission check.
    began: Instant,
}

async fn prepare(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: &RangeRequest,
    call: &Call,
) -> Result<EncodedResponse, Status> {
    let began = Instant::now();
    let in_progress = RangeInProgress { handle, request, began, deadline: call.deadline() };
    let outcome = range(handle, credentials, request, call.peer()).await;
    let took = in_progress.finish();
    handle.shared.metrics.requests.observe(Op::Range, outcome.is_ok(), took);
    if took > handle.shared.limits.slow_apply {
        log_slow(handle, request, began, took, &outcome);
    }
    let mut ready = outcome?;
    if handle.shared.limits.is_logged(took) {
        ready.details = Some(ready.details_of(request));
    }
    Ok(ready)
}

async fn range(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: &RangeRequest,
    peer: &Arc<ConnectionState>,
) -> Result<EncodedResponse, Failure> {
    if !request.serializable {
        handle.read_index().await?;
    }
    if peer.backlog.is_full() {
        Box::pin(peer.backlog.wait_for_space()).await;
    }
    let mut permit = None;
    let (view, began, encoded) = loop {
        let view = handle.view();
        credentials.range(handle, &view, &request.key, &request.range_end).await?;
        let (began, inline) = (Instant::now(), is_small(&view, request));
        let (keys, query, owner) = (view.kv().clone(), kv::query(request, handle.shared.version), peer.clone());
        // A single piece from this thread is sent, or counts as unread, before the next call runs.
        let unreserved_max = if inline { INLINE_BYTES_MAX } else { budget::SMALL_RESPONSE_BYTES };
        let read = move || budget::read(&keys, &query, &owner, unreserved_max, permit);
        match if inline { read() } else { on_reader_thread(read).await? } {
            Ok(encoded) => break (view, began, encoded),
            Err(budget::Exhausted { bytes }) => {
                // A view must not wait for a client: it keeps pages of the file in use.
                drop(view);
                permit = Some(Box::pin(peer.backlog.acquire_buffer(bytes)).await);
            }
        }
    };
    handle.shared.metrics.ranges_run.inc();
    handle.shared.metrics.ranges.observe(Op::Range, encoded.is_ok(), began.elapsed());
    let (range, permit) = encoded?;
    let found = range.range();
    let head = RangeResponse { header: Some(handle.header(&view, found.revision())), ..Default::default() };
    let tail = RangeResponse { more: found.more(), count: found.count(), ..Default::default() };
    let ready = EncodedResponse { is_part: false, head, tail, range, permit, details: None, began };
    check_length(ready.message_len())?;
    Ok(ready)
}

/// Reports whether a range is read on the client thread, because it is expected to have few keys and bytes.
fn is_small(view: &StateView, request: &RangeRequest) -> bool {
    if request.range_end.is_empty() {
        return true;
    }
    let keys = view.kv().count(&request.key, &request.range_end) as usize;
    if keys <= FEW_KEYS || request.count_only {
        return keys <= INLINE_KEYS_MAX;
    }
    let all_keys = usize::try_from(view.kv().live_keys()).unwrap_or_default().max(1);
    let bytes_each = usize::try_from(view.kv().size_in_use()).unwrap_or(usize::MAX) / all_keys;
    keys <= INLINE_KEYS_MAX && bytes_each.saturating_mul(keys) <= INLINE_BYTES_MAX
}

fn log_slow(
    handle: &MemberHandle,
    request: &RangeRequest,
    began: Instant,
    took: Duration,
    outcome: &Result<EncodedResponse, Failure>,
) {
    handle.shared.metrics.slow_apply.inc();
    let error = outcome.as_ref().err().map(ToString::to_string);
    let response = outcome.as_ref().map(|ready| request_text::of_range(ready.range.range().len(), ready.message_len()));
    lines::apply_took_too_long(&SlowApply {
        took,
        expected: handle.shared.limits.slow_apply,
        prefix: "read-only range ",
        request: &request_text::range(request),
        response: &response.unwrap_or_default(),
        error: error.as_deref(),
    });
    let read_index_wait =
        |ready: &EncodedResponse| if request.serializable { Duration::ZERO } else { ready.began.duration_since(began) };
    if let Ok(ready) = outcome
        && let Some(slow) = handle.shared.limits.slow(took, read_index_wait(ready))
    {
        let range = ready.range.range();
        slow.log_range(request, range.len(), range.revision());
    }
}

impl EncodedResponse {
    fn message_len(&self) -> usize {
        self.head.encoded_len() + self.range.len() + self.tail.encoded_len()
    }

    fn details_of(&self, request: &RangeRequest) -> Details {
        Details {
            request_count: 0,
            request_size: request.encoded_len() as i64,
            response_count: self.range.range().count(),
            response_size: self.message_len() as i64,
            content: request_text::range(request),
        }
    }

    fn into_body(mut self, handle: Arc<MemberHandle>, call: Call) -> RangeBody {
        let (mut before, range_len) = (Vec::new(), self.message_len());
        if self.is_part {
            before.push(RESPONSE_TAG);
            encode_varint(range_len as u64, &mut before);
        }
        let len = before.len() + range_len;
        let is_single_piece = self.range.len() <= INLINE_BYTES_MAX;
        let capacity =
            if is_single_piece { PREFIX_BYTES + len } else { PREFIX_BYTES + before.len() + self.head.encoded_len() };
        let mut head = Vec::with_capacity(PREFIX_BYTES + before.len() + self.head.encoded_len());
        framing::put_prefix(&mut head, len);
        head.extend_from_slice(&before);
        self.head.encode_raw(&mut head);
        let mut first = BytesMut::with_capacity(capacity);
        first.extend_from_slice(&head);
        let tail = Bytes::from(self.tail.encode_to_vec());
        let budget =
            if is_single_piece { None } else { handle.shared.gauges.pins.reserve(self.range.buffered_bytes()) };
        if !is_single_piece && budget.is_none() {
            self.range.use_small_batches();
        }
        let rest = Remainder { range: self.range, tail, _budget: budget, _permit: self.permit };
        let stage = if is_single_piece { Stage::SinglePiece(first, rest) } else { Stage::First(first.freeze(), rest) };
        RangeBody { stage, call, handle, len: len as u64 }
    }
}

/// The part of a response that has not been read yet.
struct Remainder {
    range: EncodedRange<View>,
    tail: Bytes,
    /// Shares of the budgets of the member and of the connection.
    _budget: Option<ReservedBytes>,
    _permit: Option<LargeResponsePermit>,
}

impl Remainder {
    /// Appends at least `bytes_min` bytes, if there are as many. The tail follows the last key. Returns true at the
    /// end.
    fn fill(&mut self, out: &mut BytesMut, bytes_min: usize) -> mvcc::Result<bool> {
        let ended = !self.range.fill(out, bytes_min)?;
        if ended {
            out.extend_from_slice(&self.tail);
        }
        Ok(ended)
    }

    /// The next piece, and whether it is the last.
    fn next_piece(&mut self) -> mvcc::Result<(Bytes, bool)> {
        let mut bytes = BytesMut::with_capacity(PIECE_BYTES + PIECE_BYTES / 8);
        self.fill(&mut bytes, PIECE_BYTES).map(|ended| (bytes.freeze(), ended))
    }
}

type Read = JoinHandle<(Remainder, mvcc::Result<(Bytes, bool)>)>;

enum Stage {
    /// Everything is sent in one piece after these bytes.
    SinglePiece(BytesMut, Remainder),
    /// These bytes are sent first, then pieces.
    First(Bytes, Remainder),
    /// No read is in progress: the client is still reading the last piece.
    Idle(Pinned<Remainder>),
    /// The next piece is being read from the store.
    Reading(Pinned<Remainder>, Read),
    Trailers,
    Ended,
}

/// The body of a response to Range.
pub struct RangeBody {
    stage: Stage,
    call: Call,
    handle: Arc<MemberHandle>,
    /// The length of the message.
    len: u64,
}

impl RangeBody {
    /// A data frame, or the status of a failed read.
    fn send(
        &mut self,
        piece: mvcc::Result<(Bytes, bool)>,
        pinned: Option<Pinned<Remainder>>,
    ) -> Result<Frame<Bytes>, Status> {
        match piece {
            Ok((bytes, ended)) => {
                self.stage = match pinned {
                    Some(pinned) if !ended => Stage::Idle(pinned),
                    _ => Stage::Trailers,
                };
                Ok(Frame::data(bytes))
            }
            Err(failure) => Err(self.fail(Failure::from(failure).into())),
        }
    }

    fn fail(&mut self, failure: Status) -> Status {
        self.stage = Stage::Ended;
        self.call.end(code_of(&failure));
        failure
    }
}

impl Body for RangeBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            match std::mem::replace(&mut this.stage, Stage::Ended) {
                Stage::SinglePiece(mut out, mut remainder) => {
                    this.call.sent(1, this.len);
                    let filled = remainder.fill(&mut out, usize::MAX);
                    return Poll::Ready(Some(this.send(filled.map(|_| (out.freeze(), true)), None)));
                }
                Stage::First(bytes, remainder) => {
                    this.call.sent(1, this.len);
                    this.stage = Stage::Idle(this.handle.shared.gauges.pins.hold(remainder, AGE_MAX));
                    return Poll::Ready(Some(Ok(Frame::data(bytes))));
                }
                Stage::Idle(pinned) => {
                    let Some(mut remainder) = pinned.take() else {
                        return Poll::Ready(Some(Err(this.fail(Failure::Cut.into()))));
                    };
                    // A copy from memory costs less than two thread switches.
                    if remainder.range.has_buffered(PIECE_BYTES) {
                        let piece = remainder.next_piece();
                        pinned.put_back(remainder);
                        return Poll::Ready(Some(this.send(piece, Some(pinned))));
                    }
                    let read = tokio::task::spawn_blocking(move || {
                        let piece = remainder.next_piece();
                        (remainder, piece)
                    });
                    this.stage = Stage::Reading(pinned, read);
                }
                Stage::Reading(pinned, mut read) => {
                    let Poll::Ready(done) = Pin::new(&mut read).poll(context) else {
                        this.stage = Stage::Reading(pinned, read);
                        return Poll::Pending;
                    };
                    let Ok((remainder, bytes)) = done else {
                        let stopped = status(proto::errors::ClientError::Stopped);
                        return Poll::Ready(Some(Err(this.fail(stopped))));
                    };
                    pinned.put_back(remainder);
                    return Poll::Ready(Some(this.send(bytes, Some(pinned))));
                }
                Stage::Trailers => {
                    this.call.end(Code::Ok as i32);
                    return Poll::Ready(Some(Ok(Frame::trailers(framing::success()))));
                }
                Stage::Ended => return Poll::Ready(None),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.stage, Stage::Ended)
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
