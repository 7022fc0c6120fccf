//! Requests to other members outside of streams: for joining, for checks of versions and data, and for calls that only
//! the leader can execute.

mod leases;
mod members;
mod probing;

pub use members::{Unanswered, ask_member};

use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, InvalidHeaderValue};
use http::{HeaderMap, Method, Response, StatusCode};
use prost::Message;
use proto::etcdserverpb::Member;
use proto::quoratepb::link_facts::Cause;
use proto::quoratepb::{IntegrityRequest, IntegrityResponse, MemberReport};
use state::Version;

use crate::config::{Dialing, Identity};
use crate::host::{HashKv, HashKvError, PromoteError};
use crate::wire::{HttpClient, HttpError, HttpRequest, PeerUrl, Priority, headers, json};

/// The largest accepted response. Member lists, and leases with their keys, are much smaller.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The longest quotation of a response in an error.
const QUOTED_BYTES_MAX: usize = 512;

/// Sends requests to other members. Clones share their connections. A running member has one client, that of its
/// [`crate::Transport`].
#[derive(Clone)]
pub struct PeerClient {
    http_client: HttpClient,
    lease_routes: leases::Routes,
}

/// The member list that another member reports.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberList {
    pub cluster: u64,
    /// Sorted by ID.
    pub members: Vec<Member>,
}

/// The versions that another member reports at `/version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerVersions {
    pub server: Version,
    /// `None` if it is undecided.
    pub cluster: Option<Version>,
}

/// A request without a valid response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RequestError {
    #[error("{0}")]
    BadUrl(String),
    /// The connection failed, or ended before the response was complete.
    #[error("{url}: {reason}")]
    Unreachable { url: String, reason: String, cause: Cause },
    #[error("{url}: no response within {timeout:?}")]
    TimedOut { url: String, timeout: Duration },
    /// The status is unexpected.
    #[error("{url}: answered {status}: {body}")]
    Status { url: String, status: u16, body: String },
    #[error("{url}: invalid response: {reason}")]
    Malformed { url: String, reason: String },
}

/// An error of a call that the other member can refuse.
#[derive(Debug, thiserror::Error)]
pub enum CallError<E: std::error::Error> {
    /// The other member has refused the call.
    #[error("{0}")]
    Refused(E),
    #[error(transparent)]
    Failed(#[from] RequestError),
}

impl PeerClient {
    /// A client with connections of its own. They belong to the runtimes that send the requests.
    pub fn new(dialing: Dialing) -> PeerClient {
        PeerClient::with(HttpClient::new(dialing))
    }

    pub(crate) fn with(http_client: HttpClient) -> PeerClient {
        PeerClient { http_client, lease_routes: leases::Routes::default() }
    }

    /// A clone that uses only connections which are at most this old now. An old connection keeps working even if a new one
    /// would fail, for example after a certificate or a name has changed.
    pub fn with_recent_connections(&self, age_max: Duration) -> PeerClient {
        let http_client = self.http_client.with_connections_since(tokio::time::Instant::now() - age_max);
        PeerClient { http_client, lease_routes: self.lease_routes.clone() }
    }

    fn with_priority(&self, priority: Priority) -> PeerClient {
        PeerClient { http_client: self.http_client.with_priority(priority), lease_routes: self.lease_routes.clone() }
    }

    /// Returns the member list and the cluster ID of the member at `url`.
    pub async fn members(&self, url: &str, timeout: Duration) -> Result<MemberList, RequestError> {
        let response = expect_ok(url, self.get(url, "/members", Bytes::new(), HeaderMap::new(), timeout).await?)?;
        let malformed = |reason: String| RequestError::Malformed { url: url.to_owned(), reason };
        let cluster = headers::read_id(response.headers(), headers::CLUSTER_ID);
        let cluster = cluster.ok_or_else(|| malformed("it has no X-Etcd-Cluster-ID".to_owned()))?;
        Ok(MemberList { cluster, members: json::read_members(response.body()).map_err(malformed)? })
    }

    /// Like [`PeerClient::members`], once the member has applied all that is committed now. It must belong to `cluster`,
    /// and have version 3.5 or later.
    pub async fn current_members(
        &self,
        url: &str,
        cluster: u64,
        timeout: Duration,
    ) -> Result<Vec<Member>, RequestError> {
        // The one request between members for which etcd too makes a linearizable read.
        expect_ok(url, self.get(url, "/downgrade/enabled", Bytes::new(), HeaderMap::new(), timeout).await?)?;
        let list = self.members(url, timeout).await?;
        if list.cluster != cluster {
            return Err(RequestError::Malformed { url: url.to_owned(), reason: "it is of another cluster".to_owned() });
        }
        Ok(list.members)
    }

    /// Returns whether the member at `url` counts `id` as removed. etcd tells that only by how it refuses a stream. The
    /// request names no receiver, so it opens none.
    pub(crate) async fn has_removed(
        &self,
        url: &str,
        own: &Identity,
        id: u64,
        timeout: Duration,
    ) -> Result<bool, RequestError> {
        let mut headers = headers::sender_headers(own);
        headers.remove(headers::PEER_URLS);
        let response = self.get(url, &format!("/raft/stream/message/{id:x}"), Bytes::new(), headers, timeout).await?;
        match response.status() {
            StatusCode::GONE => Ok(true),
            StatusCode::NOT_FOUND => Ok(false),
            status => {
                Err(RequestError::Status { url: url.to_owned(), status: status.as_u16(), body: quote(response.body()) })
            }
        }
    }

    /// Returns the versions of the member at `url`.
    pub async fn version(&self, url: &str, timeout: Duration) -> Result<PeerVersions, RequestError> {
        let response = expect_ok(url, self.get(url, "/version", Bytes::new(), HeaderMap::new(), timeout).await?)?;
        let malformed = |reason| RequestError::Malformed { url: url.to_owned(), reason };
        let (server, cluster) = json::read_versions(response.body()).map_err(malformed)?;
        Ok(PeerVersions { server, cluster })
    }

    /// Returns the encoded `MemberFacts` of the member at `url`. Members of etcd answer with the status 404.
    pub async fn facts(&self, url: &str, proof: crate::WriteProof, timeout: Duration) -> Result<Bytes, RequestError> {
        let path = format!("/quorate/facts{}", proof.query());
        let response = self.get(url, &path, Bytes::new(), HeaderMap::new(), timeout).await?;
        Ok(expect_ok(url, response)?.into_body())
    }

    /// Returns the report of the member at `url` ([`crate::Host::report`]); `None` if it runs etcd.
    pub async fn report(
        &self,
        url: &str,
        request: crate::ReportRequest,
        timeout: Duration,
    ) -> Result<Option<MemberReport>, RequestError> {
        let path = format!("/quorate/report{}", request.query());
        let response = self.get(url, &path, Bytes::new(), HeaderMap::new(), timeout).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        decode(url, expect_ok(url, response)?).map(Some)
    }

    /// Returns the response of [`crate::Host::service_checks`] at `url`; `None` if that member runs no checks.
    pub async fn service_checks(
        &self,
        url: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Option<Bytes>, RequestError> {
        self.post_if_known(url, "/quorate/checks", body, timeout).await
    }

    /// Returns the response of [`crate::Host::integrity`] at `url`; `None` if it runs etcd.
    pub async fn integrity(
        &self,
        url: &str,
        request: &IntegrityRequest,
        timeout: Duration,
    ) -> Result<Option<IntegrityResponse>, RequestError> {
        let body = self.post_if_known(url, "/quorate/integrity", request.encode_to_vec().into(), timeout).await?;
        body.map(|body| decode(url, Response::new(body))).transpose()
    }

    async fn post_if_known(
        &self,
        url: &str,
        path: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Option<Bytes>, RequestError> {
        let response = self.request(url, Method::POST, path, body, HeaderMap::new(), timeout).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        Ok(Some(expect_ok(url, response)?.into_body()))
    }

    /// Returns whether a downgrade is in progress, according to the member at `url`. Always false for members of
    /// version 3.4, which have no downgrades.
    pub async fn downgrade_enabled(&self, url: &str, timeout: Duration) -> Result<bool, RequestError> {
        let response = self.get(url, "/downgrade/enabled", Bytes::new(), HeaderMap::new(), timeout).await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(false);
        }
        match &expect_ok(url, response)?.body()[..] {
            b"true" => Ok(true),
            b"false" => Ok(false),
            other => Err(RequestError::Malformed { url: url.to_owned(), reason: quote(other) }),
        }
    }

    /// Returns the hash of the keys at a revision of the member at `url`, which must belong to `cluster`.
    pub async fn hash_kv(
        &self,
        url: &str,
        cluster: u64,
        revision: i64,
        timeout: Duration,
    ) -> Result<HashKv, CallError<HashKvError>> {
        let mut headers = HeaderMap::new();
        headers.insert(headers::CLUSTER_ID, headers::id(cluster));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let response = self.get(url, "/members/hashkv", json::revision(revision), headers, timeout).await?;
        check_refusal(&response, [HashKvError::Compacted, HashKvError::FutureRevision, HashKvError::ClusterMismatch])?;
        let malformed = |reason| RequestError::Malformed { url: url.to_owned(), reason };
        Ok(json::read_hash_kv(expect_ok(url, response)?.body()).map_err(malformed)?)
    }

    /// Promotes a learner through the leader at `url`. `token` is the caller's auth token.
    pub async fn promote(
        &self,
        url: &str,
        id: u64,
        token: Option<&str>,
        timeout: Duration,
    ) -> Result<Vec<Member>, CallError<PromoteError>> {
        let mut headers = HeaderMap::new();
        if let Some(token) = token {
            headers.insert(AUTHORIZATION, header_value(url, token)?);
        }
        let response =
            self.request(url, Method::POST, &format!("/members/promote/{id}"), Bytes::new(), headers, timeout).await?;
        check_refusal(&response, [PromoteError::NotFound, PromoteError::NotLearner, PromoteError::NotReady])?;
        if response.status() == StatusCode::REQUEST_TIMEOUT {
            return Err(CallError::Refused(PromoteError::TimedOut));
        }
        let malformed = |reason| RequestError::Malformed { url: url.to_owned(), reason };
        Ok(json::read_members(expect_ok(url, response)?.body()).map_err(malformed)?)
    }

    async fn get(
        &self,
        url: &str,
        path: &str,
        body: Bytes,
        headers: HeaderMap,
        timeout: Duration,
    ) -> Result<Response<Bytes>, RequestError> {
        self.request(url, Method::GET, path, body, headers, timeout).await
    }

    async fn request(
        &self,
        url: &str,
        method: Method,
        path: &str,
        body: Bytes,
        headers: HeaderMap,
        timeout: Duration,
    ) -> Result<Response<Bytes>, RequestError> {
        let request = HttpRequest { method, path: path.to_owned(), headers, body };
        let response = self.http_client.request(&parse_url(url)?, request, RESPONSE_BYTES_MAX, timeout).await;
        response.map_err(|error| to_request_error(url, error))
    }
}

fn parse_url(url: &str) -> Result<PeerUrl, RequestError> {
    PeerUrl::parse(url).map_err(|error| RequestError::BadUrl(error.to_string()))
}

fn to_request_error(url: &str, error: HttpError) -> RequestError {
    match error {
        HttpError::TimedOut(timeout) => RequestError::TimedOut { url: url.to_owned(), timeout },
        other => RequestError::Unreachable { url: url.to_owned(), reason: other.to_string(), cause: other.cause() },
    }
}

/// Returns an error if the response is one of these refusals, which are identified by their text.
fn check_refusal<E: std::error::Error>(
    response: &Response<Bytes>,
    refusals: impl IntoIterator<Item = E>,
) -> Result<(), CallError<E>> {
    let text = String::from_utf8_lossy(response.body());
    let mut refusals = refusals.into_iter().filter(|refusal| refusal.to_string() == text.trim());
    match refusals.next() {
        Some(refusal) if !response.status().is_success() => Err(CallError::Refused(refusal)),
        _ => Ok(()),
    }
}

fn expect_ok(url: &str, response: Response<Bytes>) -> Result<Response<Bytes>, RequestError> {
    if response.status() == StatusCode::OK {
        return Ok(response);
    }
    Err(RequestError::Status { url: url.to_owned(), status: response.status().as_u16(), body: quote(response.body()) })
}

fn decode<M: Message + Default>(url: &str, response: Response<Bytes>) -> Result<M, RequestError> {
    let malformed =
        |error: prost::DecodeError| RequestError::Malformed { url: url.to_owned(), reason: error.to_string() };
    M::decode(response.into_body()).map_err(malformed)
}

fn header_value(url: &str, value: &str) -> Result<HeaderValue, RequestError> {
    let invalid = |error: InvalidHeaderValue| RequestError::BadUrl(format!("{url}: {error}"));
    HeaderValue::from_str(value).map_err(invalid)
}

fn quote(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(QUOTED_BYTES_MAX)]).trim().to_owned()
}
