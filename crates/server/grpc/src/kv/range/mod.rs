//! The Range call. The response is encoded straight from the store's records: a small one at once, a large one in
//! pieces, from one view, as the client reads it. The message length precedes the keys, so it is computed from the key
//! index.

mod batches;
mod body;
mod open;

pub use self::batches::Delivery;
pub use self::body::RangeBody;

use self::open::{Keys, Opened};
use super::abandoned::{RangeInProgress, Waits};
use super::throttle::{Admitted, Origin};
use crate::call::admission::{admit_headers, admit_range};
use crate::call::counted::CountedRequest;
use crate::call::grpc_go;
use crate::call::lifecycle::Call;
use crate::call::request_body::RequestBody;
use crate::call::response_body::{ResponseBody, check_length};
use crate::call::slow_log::Details;
use crate::call::{ResponseFuture, refused};
use crate::framing::{self, Reading};
use access::Credentials;
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use member::monitor::request_text;
use overload::request::KvRequest;
use prost::Message;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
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
    let admitted = admit_headers(&handle, &headers).map(|()| delivery(&body));
    match framing::read(body, handle.shared.settings.limits.receive_bytes_max()) {
        Reading::Complete(request) => respond(handle, credentials, admitted, request, call),
        Reading::Pending(request) => Box::pin(async move {
            match request.await {
                Ok(request) => respond(handle, credentials, admitted, request, call).await,
                Err(refusal) => Ok(refused(grpc_go::translate_status(refusal), call)),
            }
        }),
    }
}

/// A client that compresses its request gets a compressed response.
pub fn delivery(request: &CountedRequest<RequestBody>) -> Delivery {
    if request.is_compressed() { Delivery::Whole } else { Delivery::InPieces }
}

/// `admitted` is what the headers lead to. The request is checked for learners first.
fn respond(
    handle: Arc<MemberHandle>,
    credentials: Credentials,
    admitted: Result<Delivery, Status>,
    request: RangeRequest,
    mut call: Call,
) -> ResponseFuture {
    Box::pin(async move {
        let admitted = admit_range(&handle, request.serializable).and(admitted);
        let outcome = match admitted.and_then(|delivery| checks::range(&request).map(|()| delivery).map_err(status)) {
            Ok(delivery) => prepare(&handle, &credentials, &request, delivery, &call).await,
            Err(refusal) => Err(refusal),
        };
        Ok(match outcome {
            Ok((ready, admitted)) => {
                call.log_unary(ready.details.as_ref());
                framing::response(ResponseBody::Range(Box::new(RangeBody::new(ready, admitted, handle, call))))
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
    delivery: Delivery,
    call: Call,
) -> http::Response<ResponseBody> {
    let origin = Origin { handle: &handle, credentials, peer: call.peer() };
    let outcome = async {
        let admitted = origin.pass_limits(Some(KvRequest::Range(request))).await?;
        let ready = EncodedResponse::of(open::open(origin, request, delivery, &mut Waits::default()).await?)?;
        Ok::<_, Failure>((EncodedResponse { is_part: true, ..ready }, admitted))
    };
    match outcome.await {
        Ok((ready, admitted)) => {
            framing::response(ResponseBody::Range(Box::new(RangeBody::new(ready, admitted, handle, call))))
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
    keys: Keys,
    details: Option<Details>,
    /// When the read began, after the read index and the permission check.
    began: Instant,
}

async fn prepare(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: &RangeRequest,
    delivery: Delivery,
    call: &Call,
) -> Result<(EncodedResponse, Admitted), Status> {
    let origin = Origin { handle, credentials, peer: call.peer() };
    let admitted = origin.pass_limits(Some(KvRequest::Range(request))).await?;
    let began = Instant::now();
    let mut in_progress = RangeInProgress { handle, request, began, call, waits: Waits::default() };
    let outcome = open::open(origin, request, delivery, &mut in_progress.waits).await.and_then(EncodedResponse::of);
    let (took, waited) = in_progress.finish();
    handle.shared.metrics.requests.observe(Op::Range, outcome.is_ok(), took);
    if took - waited > handle.shared.settings.limits.slow_apply {
        log_slow(handle, call, request, began + waited, took - waited, &outcome);
    }
    let mut ready = outcome?;
    if handle.shared.settings.limits.is_logged(took) {
        ready.details = Some(ready.details_of(request));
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
    handle.shared.metrics.slow_apply.inc();
    let error = outcome.as_ref().err().map(ToString::to_string);
    let response = outcome.as_ref().map(|ready| request_text::of_range(ready.keys.range().len(), ready.message_len()));
    lines::apply_took_too_long(&SlowApply {
        took,
        expected: handle.shared.settings.limits.slow_apply,
        prefix: "read-only range ",
        request: &request_text::range(request),
        response: &response.unwrap_or_default(),
        error: error.as_deref(),
        caller: Some(call.caller()),
    });
    let read_index_wait =
        |ready: &EncodedResponse| if request.serializable { Duration::ZERO } else { ready.began.duration_since(began) };
    if let Ok(ready) = outcome
        && let Some(slow) = handle.shared.settings.limits.slow(took, read_index_wait(ready))
    {
        let range = ready.keys.range();
        slow.log_range(request, range.len(), range.revision());
    }
}

impl EncodedResponse {
    fn of(opened: Opened) -> Result<EncodedResponse, Failure> {
        let Opened { header, keys, began } = opened;
        let head = RangeResponse { header: Some(header), ..Default::default() };
        let tail = RangeResponse { more: keys.range().more(), count: keys.range().count(), ..Default::default() };
        let ready = EncodedResponse { is_part: false, head, tail, keys, details: None, began };
        check_length(ready.message_len())?;
        Ok(ready)
    }

    fn message_len(&self) -> usize {
        self.head.encoded_len() + self.keys.range().encoded_len() + self.tail.encoded_len()
    }

    fn details_of(&self, request: &RangeRequest) -> Details {
        Details {
            request_count: 0,
            request_size: request.encoded_len() as i64,
            response_count: self.keys.range().count(),
            response_size: self.message_len() as i64,
            content: request_text::range(request),
            key: Some(audit::KeyAccess::new("get", request.key.clone(), request.range_end.clone())),
        }
    }
}
