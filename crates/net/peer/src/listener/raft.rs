//! Handlers for raft streams and single raft messages.

use http::{HeaderMap, Request, StatusCode};
use hyper::body::Incoming;
use proto::raftpb::{Message, MessageType};

use super::response::{self, Response};
use super::{RequestContext, body, stream_kind};
use crate::codec::{InvalidMessage, decode, validate};
use crate::config::MIN_CLUSTER_VERSION;
use crate::observer::Sender;
use crate::transport::{TransportContext, deliver};
use crate::wire::headers;

/// Checks that the sender has a compatible version and belongs to this cluster.
pub(super) fn check_compatibility(shared: &TransportContext, request: &HeaderMap) -> Result<(), Response> {
    let identity = &shared.config.identity;
    let version = |name| headers::read_version(request, name).map(|version| version.minor_line());
    let (Some(server), Some(minimum)) = (version(headers::SERVER_VERSION), version(headers::MIN_CLUSTER)) else {
        return Err(response::text(
            StatusCode::BAD_REQUEST,
            "a version in the request is not of the form major.minor.patch",
        ));
    };
    let log_incompatible = |message: &str| {
        let from = headers::read_id(request, headers::SERVER_FROM).unwrap_or_default();
        tracing::warn!(
            "local-member-id" = %format_args!("{:x}", identity.member),
            "local-member-cluster-id" = %format_args!("{:x}", identity.cluster),
            "local-member-server-version" = %identity.version,
            "local-member-server-minimum-cluster-version" = %MIN_CLUSTER_VERSION,
            "remote-peer-server-name" = headers::text(request, headers::SERVER_FROM),
            "remote-peer-server-version" = headers::text(request, headers::SERVER_VERSION),
            "remote-peer-server-minimum-cluster-version" = headers::text(request, headers::MIN_CLUSTER),
            "remote-peer-cluster-id" = headers::text(request, headers::CLUSTER_ID),
            "remote-peer-id" = %format_args!("{from:x}"),
            reason = headers::mismatch_reason(request, identity),
            "{message}"
        );
    };
    if server < MIN_CLUSTER_VERSION || minimum > identity.version.minor_line() {
        log_incompatible("failed version compatibility check");
        // The log message of releases up to 3.7.1.
        log_incompatible("request version incompatibility");
        return Err(response::text(StatusCode::PRECONDITION_FAILED, "incompatible version"));
    }
    if headers::text(request, headers::CLUSTER_ID) != format!("{:x}", identity.cluster) {
        log_incompatible("request cluster ID mismatch");
        return Err(response::text(StatusCode::PRECONDITION_FAILED, "cluster ID mismatch"));
    }
    Ok(())
}

/// Adds the sender with the URLs that it reports, if it is in no member list.
pub(super) fn add_sender(context: &RequestContext, request: &HeaderMap) {
    let urls = headers::text(request, headers::PEER_URLS);
    if let Some(from) = headers::read_id(request, headers::SERVER_FROM).filter(|_| !urls.is_empty()) {
        let urls: Vec<String> = urls.split(',').map(str::to_owned).collect();
        context.shared.add_remote(from, &urls);
    }
}

/// Adds the cluster ID, which most responses contain.
pub(super) fn with_cluster_id(shared: &TransportContext, response: Response) -> Response {
    response::with_header(response, headers::CLUSTER_ID, headers::id(shared.config.identity.cluster))
}

/// Handles `GET /raft/stream/…`. `rest` is the end of the path.
pub(super) fn stream(context: &RequestContext, request: &HeaderMap, rest: &str) -> Response {
    let shared = &context.shared;
    if let Some(request) = headers::StreamRequest::read(request) {
        let is_or_was_member = shared.member(request.from).is_some() || shared.host.is_removed(request.from);
        if request.cluster_id != shared.config.identity.cluster || !is_or_was_member {
            shared.host.report_unknown_caller(request);
        }
    }
    let response = open_stream(context, request, rest).unwrap_or_else(|error_response| error_response);
    let response =
        response::with_header(response, headers::SERVER_VERSION, headers::version(shared.config.identity.version));
    with_cluster_id(shared, response)
}

fn open_stream(context: &RequestContext, request: &HeaderMap, rest: &str) -> Result<Response, Response> {
    let shared = &context.shared;
    check_compatibility(shared, request)?;
    let refuse = |status, text| Err(response::text(status, text));
    let (local_member_id, cluster_id) =
        (format!("{:x}", shared.config.identity.member), format!("{:x}", shared.config.identity.cluster));
    let (name, id) = rest.rsplit_once('/').unwrap_or_default();
    let Some(kind) = stream_kind(name) else { return refuse(StatusCode::NOT_FOUND, "invalid path") };
    let Some(from) = headers::parse_id(id) else { return refuse(StatusCode::NOT_FOUND, "invalid from") };
    if shared.host.is_removed(from) {
        tracing::warn!(
            "local-member-id" = local_member_id,
            "remote-peer-id-stream-handler" = local_member_id,
            "remote-peer-id-from" = %format_args!("{from:x}"),
            "remote-peer-id" = %format_args!("{from:x}"),
            "stream-type" = kind.name(),
            "rejected stream from remote peer because it was removed"
        );
        return refuse(StatusCode::GONE, "removed member");
    }
    let Some(peer) = shared.member(from) else {
        add_sender(context, request);
        tracing::warn!(
            "local-member-id" = local_member_id,
            "remote-peer-id-stream-handler" = local_member_id,
            "remote-peer-id-from" = %format_args!("{from:x}"),
            "cluster-id" = cluster_id,
            "remote-peer-id" = %format_args!("{from:x}"),
            "failed to find remote peer in cluster"
        );
        return refuse(StatusCode::NOT_FOUND, "error sender not found");
    };
    let to = headers::text(request, headers::RAFT_TO);
    if to != local_member_id {
        tracing::warn!(
            "local-member-id" = local_member_id,
            "remote-peer-id-stream-handler" = local_member_id,
            "remote-peer-id-header" = to,
            "remote-peer-id-from" = %format_args!("{from:x}"),
            "cluster-id" = cluster_id,
            "ignored streaming request; ID mismatch"
        );
        return refuse(StatusCode::PRECONDITION_FAILED, "to field mismatch");
    }
    shared.host.shortcuts(from, headers::text(request, headers::SHORTCUTS) == "1");
    peer.report_seen(request);
    let response = response::stream(peer.open_stream(kind, context.connection.clone(), headers::program(request)));
    Ok(response::with_header(response, headers::BOUND_PROPOSALS, 1.into()))
}

/// Handles `POST /raft`.
pub(super) async fn message(context: &RequestContext, request: Request<Incoming>) -> Response {
    let (head, body) = request.into_parts();
    let response = try_receive(context, &head.headers, body).await.unwrap_or_else(|error_response| error_response);
    with_cluster_id(&context.shared, response)
}

async fn try_receive(context: &RequestContext, request: &HeaderMap, body: Incoming) -> Result<Response, Response> {
    let shared = &context.shared;
    check_compatibility(shared, request)?;
    add_sender(context, request);
    // A new member opens no stream until it has entries, which must be ones that it can apply.
    if let Some(peer) = headers::read_id(request, headers::SERVER_FROM).and_then(|from| shared.member(from)) {
        peer.report_seen(request);
    }
    let failed = |text: &str| {
        shared.observer.received_failure(Sender::Address(&context.address));
        response::text(StatusCode::BAD_REQUEST, text)
    };
    let body = body::read(shared, body, shared.config.limits.body_bytes_max).await.map_err(|error| {
        let local_member_id = format!("{:x}", shared.config.identity.member);
        tracing::warn!(
            "local-member-id" = local_member_id, "remote-addr" = %context.address, %error, "failed to read Raft message"
        );
        response::with_close(failed("error reading raft message"))
    })?;
    let bytes = body.len() as u64;
    let message = decode(body).map_err(|error| {
        let local_member_id = format!("{:x}", shared.config.identity.member);
        tracing::warn!(
            "local-member-id" = local_member_id,
            "remote-addr" = %context.address,
            %error,
            "failed to unmarshal Raft message"
        );
        failed("error unmarshalling raft message")
    })?;
    shared.observer.received_bytes(message.from, bytes);
    deliver_message(context, message, headers::read_id(request, headers::SERVER_FROM))
}

/// Passes a message to the member.
fn deliver_message(context: &RequestContext, message: Message, sender: Option<u64>) -> Result<Response, Response> {
    let shared = &context.shared;
    // Like in etcd, an error here closes the connection.
    let refused =
        || response::with_close(response::text(StatusCode::INTERNAL_SERVER_ERROR, "error processing raft message"));
    let from = message.from;
    if shared.host.is_removed(from) || sender.is_some_and(|sender| shared.host.is_removed(sender)) {
        tracing::warn!(
            "local-member-id" = %format_args!("{:x}", shared.config.identity.member),
            "removed-member-id" = %format_args!("{from:x}"),
            "rejected Raft message from removed member"
        );
        return Err(refused());
    }
    let message = match validate(message, shared.config.identity.member, sender) {
        Ok(message) => message,
        Err(error) => {
            shared.observer.received_failure(Sender::Address(&context.address));
            tracing::warn!("remote-peer-id" = %format!("{from:x}"), %error, "refused a Raft message");
            return match error {
                // etcd accepts and ignores these.
                InvalidMessage::Type(_) | InvalidMessage::Gap => Ok(response::no_content()),
                InvalidMessage::To(_)
                | InvalidMessage::From(_)
                | InvalidMessage::Returned
                | InvalidMessage::Snapshot => Err(refused()),
            };
        }
    };
    let is_proposal = message.msg_type == MessageType::MsgProp as i32;
    let (messages, proposals) = if is_proposal { (Vec::new(), vec![message]) } else { (vec![message], Vec::new()) };
    match deliver(shared, from, messages, proposals) {
        0 => Ok(response::no_content()),
        _ => Err(refused()),
    }
}
