//! The pipeline: posts one message for each request. It is used while streams are closed, and for remotes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Method, Response, StatusCode};
use prost::Message as _;

use super::Peer;
use crate::wire::{HttpError, HttpRequest, headers};

/// The limit for the response, in addition to the one for opening a connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, thiserror::Error)]
enum PostError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("the peer has no usable URL")]
    NoUrl,
    #[error("{0}")]
    Refused(String),
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    #[error("unexpected http status {0} while posting")]
    Status(StatusCode),
}

/// Runs one of the workers that post messages.
pub(super) async fn run_worker(peer: Arc<Peer>) {
    loop {
        let body = Bytes::from(peer.pipeline.pop().await.encode_to_vec());
        let bytes = body.len() as u64;
        match post(&peer, body).await {
            Ok(()) => {
                peer.record_post(Ok(()));
                peer.shared.observer.sent_bytes(peer.id, bytes);
            }
            Err(error) => {
                peer.record_post(Err(&error));
                peer.report_lost(1);
                if matches!(error, PostError::Removed) {
                    tracing::error!("remote-peer-id" = %format!("{:x}", peer.id), %error, "a peer refuses messages of this member");
                    peer.shared.host.removed_self();
                }
            }
        }
    }
}

async fn post(peer: &Peer, body: Bytes) -> Result<(), PostError> {
    let url = peer.urls().current().ok_or(PostError::NoUrl)?;
    let config = &peer.shared.config;
    let mut headers = headers::sender_headers(&config.identity);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/protobuf"));
    let request = HttpRequest { method: Method::POST, path: "/raft".to_owned(), headers, body };
    // A proposal that arrives twice is applied twice. Raft repeats the other messages itself.
    let response = peer
        .shared
        .http_client
        .request_once(&url, request, RESPONSE_BYTES_MAX, config.dialing.timeout + RESPONSE_TIMEOUT)
        .await;
    let outcome = match response {
        Ok(response) => check_response(peer, &response),
        Err(error) => Err(error.into()),
    };
    if outcome.is_err() {
        peer.urls().mark_failed(&url);
    }
    outcome
}

fn check_response(peer: &Peer, response: &Response<Bytes>) -> Result<(), PostError> {
    match response.status() {
        StatusCode::NO_CONTENT => Ok(()),
        StatusCode::FORBIDDEN => Err(PostError::Removed),
        StatusCode::PRECONDITION_FAILED => {
            let text = String::from_utf8_lossy(response.body()).trim().to_owned();
            let remote_peer_id = format!("{:x}", peer.id);
            match text.as_str() {
                "cluster ID mismatch" => tracing::error!(
                    "remote-peer-id" = %remote_peer_id,
                    "remote-peer-cluster-id" = headers::text(response.headers(), headers::CLUSTER_ID),
                    "local-member-cluster-id" = %format!("{:x}", peer.shared.config.identity.cluster),
                    reason = headers::mismatch_reason(response.headers(), &peer.shared.config.identity),
                    "request sent was ignored due to cluster ID mismatch"
                ),
                _ => tracing::error!(
                    "remote-peer-id" = %remote_peer_id, error = %text, "request sent was ignored by peer"
                ),
            }
            Err(PostError::Refused(text))
        }
        other => Err(PostError::Status(other)),
    }
}
