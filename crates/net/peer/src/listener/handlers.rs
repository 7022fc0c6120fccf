//! Handlers for all requests except raft messages and snapshots.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use hyper::body::Incoming;
use prost::Message;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use state::Version;
use tokio::time::{Instant, timeout_at};

use super::RequestContext;
use super::body::{self, BodyError};
use super::raft::with_cluster_id;
use super::response::{self, Response};
use crate::host::{HashKvError, LeaseError, PromoteError};
use crate::wire::{headers, json, padding, renewals, time};

/// The largest request body.
const BODY_BYTES_MAX: usize = 64 << 10;
/// How long a batch waits for its first renewal, and then for the others. The renewal of a lease that has just expired
/// waits for its revocation, and must not delay the rest.
const FIRST_RENEWAL_WAIT: Duration = Duration::from_secs(1);
const OTHER_RENEWALS_WAIT: Duration = Duration::from_millis(200);
const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
const PROTOBUF: &str = "application/protobuf";

/// `/raft/probing`
pub(super) fn probing(request: &HeaderMap) -> Response {
    let body = format!("{{\"OK\":true,\"Now\":\"{}\"}}\n", time::format(SystemTime::now()));
    let response = match padding::response_chunks(request) {
        Some(padding) => response::chunks(TEXT, [body.into()].into_iter().chain(padding)),
        None => response::ok(TEXT, body.into()),
    };
    match request.get(headers::PADDING) {
        Some(padding) => response::with_header(response, headers::PADDING, padding.clone()),
        None => response,
    }
}

/// `/members`
pub(super) fn members(context: &RequestContext) -> Response {
    with_cluster_id(&context.shared, response::ok(JSON, json::members(&context.shared.host.members())))
}

/// `/version`
pub(super) fn version(context: &RequestContext) -> Response {
    response::ok(JSON, json::versions(&context.shared.host.versions()))
}

/// `/quorate/facts` and `/quorate/report`
pub(super) fn encoded(message: Option<Bytes>) -> Response {
    match message {
        Some(message) => response::ok(PROTOBUF, message),
        None => response::text(StatusCode::SERVICE_UNAVAILABLE, "the member is starting or stopping"),
    }
}

/// `/quorate/checks` and `/quorate/integrity`. If the host has no such service, the status is that of a member of etcd.
pub(super) async fn optional_service(context: &RequestContext, request: Request<Incoming>) -> Response {
    let is_for_checks = request.uri().path() == "/quorate/checks";
    let body = match body::read(&context.shared, request.into_body(), 4 * BODY_BYTES_MAX).await {
        Ok(body) => body,
        Err(error) => return response::text(StatusCode::BAD_REQUEST, &error.to_string()),
    };
    let host = &context.shared.host;
    let (reply, content_type) =
        if is_for_checks { (host.service_checks(body), JSON) } else { (host.integrity(body), PROTOBUF) };
    let Some(reply) = reply else {
        return response::text(StatusCode::NOT_FOUND, "404 page not found");
    };
    match reply.await {
        Some(message) => response::ok(content_type, message),
        None => response::text(StatusCode::SERVICE_UNAVAILABLE, "the request is invalid, or the member is stopping"),
    }
}

/// Whether this member has `/downgrade/enabled`. A member that reports version 3.4 doesn't.
pub(super) fn supports_downgrade(context: &RequestContext) -> bool {
    context.shared.config.identity.version >= Version::V3_5
}

/// `/downgrade/enabled`
pub(super) async fn downgrade_enabled(context: &RequestContext) -> Response {
    let response = match context.shared.host.downgrade_enabled().await {
        Ok(enabled) => response::ok("text/plain", Bytes::from_static(if enabled { b"true" } else { b"false" })),
        Err(error) => response::text(StatusCode::INTERNAL_SERVER_ERROR, error.text()),
    };
    with_cluster_id(&context.shared, response)
}

/// `/members/promote/ID`
pub(super) async fn promote(context: &RequestContext, request: &HeaderMap, text: &str) -> Response {
    with_cluster_id(&context.shared, try_promote(context, request, text).await)
}

async fn try_promote(context: &RequestContext, request: &HeaderMap, text: &str) -> Response {
    let Ok(id) = text.parse::<u64>() else {
        return response::text(StatusCode::NOT_FOUND, &format!("member {text} not found in cluster"));
    };
    let token = request.get(AUTHORIZATION).and_then(|token| token.to_str().ok()).map(str::to_owned);
    match context.shared.host.promote(id, token).await {
        Ok(members) => response::ok(JSON, json::members(&members)),
        Err(error) => {
            tracing::warn!("member-id" = format!("{id:x}"), error = %error, "failed to promote a member");
            let status = match error {
                PromoteError::NotFound => StatusCode::NOT_FOUND,
                PromoteError::NotLearner | PromoteError::NotReady => StatusCode::PRECONDITION_FAILED,
                PromoteError::TimedOut => StatusCode::REQUEST_TIMEOUT,
                PromoteError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
            };
            response::text(status, &error.to_string())
        }
    }
}

async fn read_body(context: &RequestContext, body: Incoming) -> Result<Bytes, Response> {
    body::read(&context.shared, body, BODY_BYTES_MAX).await.map_err(|error| {
        let error_response = match error {
            BodyError::TooLarge => response::text(StatusCode::PAYLOAD_TOO_LARGE, "http: request body too large"),
            BodyError::Truncated | BodyError::TimedOut | BodyError::TooManyBodies => {
                response::text(StatusCode::BAD_REQUEST, "error reading body")
            }
        };
        response::with_close(error_response)
    })
}

fn decode<M: Message + Default>(body: Bytes) -> Result<M, Response> {
    M::decode(body).map_err(|_| response::text(StatusCode::BAD_REQUEST, "error unmarshalling request"))
}

/// Shows the sender of a lease request that this member does not run etcd.
pub(super) fn mark_as_quorate(outcome: Result<Response, Response>) -> Response {
    response::with_header(
        outcome.unwrap_or_else(|error_response| error_response),
        headers::REQUESTS_AHEAD,
        HeaderValue::from_static("1"),
    )
}

/// `other_status` is for the errors without a status of their own. It differs between etcd's two routes.
fn lease_refusal(error: &LeaseError, other_status: StatusCode) -> Response {
    let status = match error {
        LeaseError::NotFound => StatusCode::NOT_FOUND,
        LeaseError::TimedOut => StatusCode::REQUEST_TIMEOUT,
        LeaseError::NotPrimary | LeaseError::Failed(_) => other_status,
    };
    response::text(status, &error.to_string())
}

/// `/leases`
pub(super) async fn lease_renew(context: &RequestContext, body: Incoming) -> Result<Response, Response> {
    let LeaseKeepAliveRequest { id } = decode(read_body(context, body).await?)?;
    let outcome = context.shared.host.lease_renew(id).await;
    let ttl = outcome.map_err(|error| lease_refusal(&error, StatusCode::BAD_REQUEST))?;
    let response = LeaseKeepAliveResponse { header: None, id, ttl };
    Ok(response::ok(PROTOBUF, response.encode_to_vec().into()))
}

/// `/quorate/leases`
pub(super) async fn renew_leases(context: &RequestContext, request: Request<Incoming>) -> Result<Response, Response> {
    let ids = renewals::decode(&read_body(context, request.into_body()).await?)
        .ok_or_else(|| response::text(StatusCode::BAD_REQUEST, "error unmarshalling request"))?;
    let mut numbers = vec![renewals::ASK_ALONE; ids.len()];
    let mut pending = FuturesUnordered::new();
    for (index, id) in ids.into_iter().enumerate() {
        pending.push(context.shared.host.lease_renew(id).map(move |outcome| (index, outcome)));
    }
    let mut deadline = Instant::now() + FIRST_RENEWAL_WAIT;
    while let Ok(Some((index, outcome))) = timeout_at(deadline, pending.next()).await {
        numbers[index] = match outcome {
            Ok(ttl) => ttl,
            Err(LeaseError::NotFound) => renewals::NOT_FOUND,
            Err(LeaseError::NotPrimary) => renewals::NOT_PRIMARY,
            Err(LeaseError::TimedOut | LeaseError::Failed(_)) => renewals::ASK_ALONE,
        };
        deadline = deadline.min(Instant::now() + OTHER_RENEWALS_WAIT);
    }
    Ok(response::ok("application/octet-stream", renewals::encode(numbers)))
}

/// `/leases/internal`
pub(super) async fn lease_time_to_live(context: &RequestContext, body: Incoming) -> Result<Response, Response> {
    let request: LeaseInternalRequest = decode(read_body(context, body).await?)?;
    let Some(request) = request.lease_time_to_live_request else {
        return Err(response::text(StatusCode::BAD_REQUEST, "error unmarshalling request"));
    };
    let outcome = context.shared.host.lease_time_to_live(request).await;
    let time_to_live = outcome.map_err(|error| lease_refusal(&error, StatusCode::INTERNAL_SERVER_ERROR))?;
    let response = LeaseInternalResponse { lease_time_to_live_response: Some(time_to_live) };
    Ok(response::ok(PROTOBUF, response.encode_to_vec().into()))
}

/// `/members/hashkv`
pub(super) async fn hash_kv(context: &RequestContext, request: Request<Incoming>) -> Result<Response, Response> {
    let cluster_id = headers::text(request.headers(), headers::CLUSTER_ID);
    if !cluster_id.is_empty() && cluster_id != format!("{:x}", context.shared.config.identity.cluster) {
        return Err(response::text(StatusCode::PRECONDITION_FAILED, &HashKvError::ClusterMismatch.to_string()));
    }
    let malformed = |_| response::text(StatusCode::BAD_REQUEST, "error unmarshalling request");
    let revision = json::read_revision(&read_body(context, request.into_body()).await?).map_err(malformed)?;
    let hash = context.shared.host.hash_kv(revision).await.map_err(|error| {
        tracing::warn!("requested-revision" = revision, error = %error, "failed to get hashKV");
        let status = match error {
            HashKvError::Compacted | HashKvError::FutureRevision => StatusCode::BAD_REQUEST,
            HashKvError::ClusterMismatch => StatusCode::PRECONDITION_FAILED,
            HashKvError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        response::text(status, &error.to_string())
    })?;
    Ok(with_cluster_id(&context.shared, response::ok(JSON, json::hash_kv(&hash))))
}
