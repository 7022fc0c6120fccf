//! The Range call. The response is encoded straight from the store's records: a small one at once, a large one in
//! pieces, from one view, as the client reads it. The message length precedes the keys, so it is computed from the key
//! index.

mod open;

use self::open::{Found, HEAD_BYTES_MAX, Keys, Opened};
use super::abandoned::{RangeInProgress, Waits};
use super::range_stream::RESPONSE_TAG;
use super::throttle::{Admitted, Origin};
use crate::call::admission::{admit_headers, admit_linearizable};
use crate::call::counted::CountedRequest;
use crate::call::grpc_go;
use crate::call::lifecycle::Call;
use crate::call::request_body::RequestBody;
use crate::call::response_body::{ResponseBody, check_length};
use crate::call::slow_log::Details;
use crate::call::{ResponseFuture, refused};
use crate::framing::{self, PREFIX_BYTES, Reading};
use crate::large::Encoded;
use access::Credentials;
use admission::request::KvRequest;
use bytes::{Buf, Bytes};
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use member::monitor::request_text;
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};
use proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use state::checks;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging::lines::{self, SlowApply};
use telemetry::metrics::Op;
use tonic::Status;

pub fn serve(
    handle: Arc<MemberHandle>,
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
) -> ResponseFuture {
    let (http::request::Parts { headers, extensions, .. }, body) = request.into_parts();
    let credentials = Credentials::shown(&headers, &extensions);
    let admitted =
        HeaderChecks { any: admit_headers(&handle, &headers), linearizable: admit_linearizable(&handle, &headers) };
    match framing::read(body, handle.limits().receive_bytes_max()) {
        Reading::Complete(request) => respond(handle, credentials, admitted, request, call),
        Reading::Pending(request) => Box::pin(async move {
            match request.await {
                Ok(request) => respond(handle, credentials, admitted, request, call).await,
                Err(refusal) => Ok(refused(grpc_go::translate_status(refusal), call)),
            }
        }),
    }
}

/// What the headers lead to, before the request is read.
struct HeaderChecks {
    any: Result<(), Status>,
    /// As in etcd, this refusal by a learner comes first.
    linearizable: Result<(), Status>,
}

fn respond(
    handle: Arc<MemberHandle>,
    credentials: Credentials,
    admitted: HeaderChecks,
    request: RangeRequest,
    mut call: Call,
) -> ResponseFuture {
    call.hold_request(request.key.len() + request.range_end.len());
    let admitted = if request.serializable { admitted.any } else { admitted.linearizable.and(admitted.any) };
    if let Err(refusal) = admitted.and_then(|()| checks::range(&request).map_err(status)) {
        return Box::pin(std::future::ready(Ok(refused(refusal, call))));
    }
    // Futures above 1 KiB cost more to allocate.
    let request = Box::new(request);
    Box::pin(async move {
        Ok(match prepare(&handle, &credentials, &request, &call).await {
            Ok((ready, admitted)) => {
                call.log_unary(ready.details.as_deref());
                ready.encode(&handle, admitted).respond(call)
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
    let origin = Origin { handle: &handle, credentials, peer: call.peer() };
    let outcome = async {
        let admitted = origin.pass_limits(Some(KvRequest::Range(request))).await?;
        let ready = EncodedResponse::of(open::open(origin, request, &mut Waits::default()).await?)?;
        Ok::<_, Failure>(EncodedResponse { is_part: true, ..ready }.encode(&handle, admitted))
    };
    match outcome.await {
        Ok(encoded) => encoded.respond(call),
        Err(failure) => refused(failure.into(), call),
    }
}

/// A response before it is sent.
struct EncodedResponse {
    /// The response is the field `range_response` of a `RangeStreamResponse`.
    is_part: bool,
    header: ResponseHeader,
    /// The length of the `RangeResponse`.
    len: usize,
    keys: Keys,
    found: Found,
    details: Option<Box<Details>>,
    /// When the read began, after the read index and the permission check.
    began: Instant,
}

async fn prepare(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: &RangeRequest,
    call: &Call,
) -> Result<(EncodedResponse, Admitted), Status> {
    let origin = Origin { handle, credentials, peer: call.peer() };
    let admitted = origin.pass_limits(Some(KvRequest::Range(request))).await?;
    let began = Instant::now();
    let mut in_progress = RangeInProgress { handle, request, began, call, waits: Waits::default() };
    let outcome = open::open(origin, request, &mut in_progress.waits).await.and_then(EncodedResponse::of);
    let (took, waited) = in_progress.finish();
    handle.metrics().requests.observe(Op::Range, outcome.is_ok(), took);
    if took - waited > handle.limits().slow_apply {
        log_slow(handle, call, request, began + waited, took - waited, &outcome);
    }
    let mut ready = outcome?;
    if handle.limits().is_logged(took) {
        ready.details = Some(Box::new(ready.details_of(request)));
    }
    Ok((ready, admitted))
}

fn log_slow(
    handle: &MemberHandle,
    call: &Call,
    request: &RangeRequest,
    began: Instant,
    took: Duration,
    outcome: &Result<EncodedResponse, Failure>,
) {
    handle.metrics().slow_apply.inc();
    let error = outcome.as_ref().err().map(ToString::to_string);
    let response = outcome.as_ref().map(|ready| request_text::of_range(ready.found.size.keys, ready.len));
    lines::apply_took_too_long(&SlowApply {
        took,
        expected: handle.limits().slow_apply,
        prefix: "read-only range ",
        request: &request_text::range(request),
        response: &response.unwrap_or_default(),
        error: error.as_deref(),
        caller: Some(call.caller()),
    });
    let read_index_wait =
        |ready: &EncodedResponse| if request.serializable { Duration::ZERO } else { ready.began.duration_since(began) };
    if let Ok(ready) = outcome
        && let Some(slow) = handle.limits().slow(took, read_index_wait(ready))
    {
        slow.log_range(request, ready.found.size.keys, ready.found.revision);
    }
}

/// The fields after the keys.
fn tail_of(found: Found) -> RangeResponse {
    RangeResponse { more: found.more, count: found.count, ..Default::default() }
}

impl EncodedResponse {
    fn of(opened: Opened) -> Result<EncodedResponse, Failure> {
        let Opened { header, keys, found, began } = opened;
        let len = RangeResponse { header: Some(header), ..tail_of(found) }.encoded_len() + found.size.bytes;
        check_length(len)?;
        Ok(EncodedResponse { is_part: false, header, len, keys, found, details: None, began })
    }

    fn encode(self, handle: &MemberHandle, admitted: Admitted) -> Encoded {
        let range_len = self.len;
        admitted.count_read(|| range_len);
        let len = range_len + if self.is_part { 1 + encoded_len_varint(range_len as u64) } else { 0 };
        let mut head = Vec::with_capacity(PREFIX_BYTES + len - self.found.size.bytes);
        framing::put_prefix(&mut head, len);
        if self.is_part {
            head.push(RESPONSE_TAG);
            encode_varint(range_len as u64, &mut head);
        }
        RangeResponse { header: Some(self.header), ..Default::default() }.encode_raw(&mut head);
        let tail = tail_of(self.found);
        match self.keys {
            Keys::Small(mut message, memory) => {
                let start = HEAD_BYTES_MAX - head.len();
                message[start..HEAD_BYTES_MAX].copy_from_slice(&head);
                tail.encode_raw(&mut message);
                let mut message = Bytes::from(message);
                message.advance(start);
                Encoded::whole(message, memory.map(|memory| *memory))
            }
            Keys::Large(mut batches) => {
                batches.push(tail.encode_to_vec());
                Encoded::in_pieces(handle, head, batches, len, admitted)
            }
        }
    }

    fn details_of(&self, request: &RangeRequest) -> Details {
        Details {
            request_count: 0,
            request_size: request.encoded_len() as i64,
            response_count: self.found.count,
            response_size: self.len as i64,
            content: request_text::range(request),
            key: Some(audit::KeyAccess::new("get", request.key.clone(), request.range_end.clone())),
        }
    }
}
