//! The `/v2/members` and `/v2/machines` endpoints.

#![allow(clippy::result_large_err, reason = "a refusal is a response, made once a request")]

use axum::body::Body;
use axum::http::{HeaderMap, Method, Response, StatusCode, header, request};
use node::member_id;
use proto::errors::ClientError;
use proto::raftpb::ConfChangeType;
use serde::{Deserialize, Serialize};
use state::members::{self, ChangeContext};

use super::super::{TEXT, plain_text, with_type};
use super::{V2, members_call, refuse_method, response};
use access::table;
use grpc::cluster;
use member::failure::Failure;

/// Far larger than any list of URLs.
const BODY_MAX: usize = 1 << 20;

#[derive(Serialize)]
struct MemberObject {
    id: String,
    name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    client_urls: Vec<String>,
}

#[derive(Serialize)]
struct MemberList {
    members: Vec<MemberObject>,
}

#[derive(Deserialize)]
struct PeerUrls {
    #[serde(rename = "peerURLs", default)]
    peer_urls: Option<Vec<String>>,
}

impl From<&members::Member> for MemberObject {
    fn from(member: &members::Member) -> MemberObject {
        MemberObject {
            id: format!("{:x}", member.id),
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
        }
    }
}

type Outcome = Result<Response<Body>, Response<Body>>;

impl V2 {
    /// The client URLs of all members.
    pub(super) async fn machines(&self, parts: &request::Parts) -> Response<Body> {
        if let Some(refusal) = refuse_method(&parts.method, "GET,HEAD") {
            return refusal;
        }
        if !self.is_authorized_by_v3(&table::V2_MACHINES, parts).await {
            return response::insufficient_credentials();
        }
        let members = self.handle.view().members().clone();
        let mut urls: Vec<String> = members.iter().flat_map(|member| member.client_urls.clone()).collect();
        urls.sort();
        with_type(StatusCode::OK, TEXT, urls.join(", "))
    }

    /// Serves a request for all members, or for the one with this ID.
    pub(super) async fn members(&self, id: &str, parts: request::Parts, body: Body) -> Response<Body> {
        if let Some(refusal) = refuse_method(&parts.method, "GET,POST,DELETE,PUT") {
            return refusal;
        }
        let changes = parts.method != Method::GET;
        let is_authorized = self.is_authorized_by_v3(members_call(&parts.method), &parts).await;
        if !is_authorized || (changes && !self.is_v2_root(&parts).await) {
            return response::insufficient_credentials();
        }
        let outcome = match parts.method {
            Method::GET => Ok(self.show_members(id)),
            Method::POST => self.add_member(&parts.headers, body).await,
            Method::PUT => self.update_member(id, &parts.headers, body).await,
            _ => self.remove_member(id).await,
        };
        response::with_cluster_id(outcome.unwrap_or_else(|refusal| refusal), self.handle.cluster_id())
    }

    fn show_members(&self, id: &str) -> Response<Body> {
        let members = self.handle.view().members().clone();
        let body = match id {
            "" => {
                let mut sorted: Vec<&members::Member> = members.iter().collect();
                sorted.sort_by_key(|member| member.id);
                response::go_json(&MemberList { members: sorted.into_iter().map(MemberObject::from).collect() })
            }
            "leader" => match members.get(self.handle.status().get().leader) {
                Some(leader) => response::go_json(&MemberObject::from(leader)),
                None => return response::message(StatusCode::SERVICE_UNAVAILABLE, "During election"),
            },
            _ => return response::message(StatusCode::NOT_FOUND, "Not found"),
        };
        response::json(StatusCode::OK, body + "\n")
    }

    async fn add_member(&self, headers: &HeaderMap, body: Body) -> Outcome {
        let peer_urls = urls(headers, body).await?;
        let id = member_id(&peer_urls, "", Some(runtime::clock::unix_secs()));
        let member = members::Member { id, peer_urls, ..Default::default() };
        let context = ChangeContext { member: member.clone(), is_promote: false };
        self.change(ConfChangeType::ConfChangeAddNode, id, Some(context), &format!("{id:x}")).await?;
        Ok(response::json(StatusCode::CREATED, response::go_json(&MemberObject::from(&member)) + "\n"))
    }

    async fn update_member(&self, text: &str, headers: &HeaderMap, body: Body) -> Outcome {
        let id = id_of(text)?;
        let peer_urls = urls(headers, body).await?;
        cluster::wait_until_linearizable(&self.handle).await.map_err(|_| internal())?;
        let is_learner = self.handle.view().members().is_learner(id);
        if self.handle.view().members().is_removed(id) {
            return Err(internal());
        }
        let member = members::Member { id, peer_urls, is_learner, ..Default::default() };
        let context = ChangeContext { member, is_promote: false };
        self.change(ConfChangeType::ConfChangeUpdateNode, id, Some(context), text).await?;
        Ok(crate::no_content())
    }

    async fn remove_member(&self, text: &str) -> Outcome {
        let id = id_of(text)?;
        self.change(ConfChangeType::ConfChangeRemoveNode, id, None, text).await?;
        Ok(crate::no_content())
    }

    /// Proposes a membership change and waits for at most the request timeout.
    async fn change(
        &self,
        kind: ConfChangeType,
        id: u64,
        context: Option<ChangeContext>,
        text: &str,
    ) -> Result<(), Response<Body>> {
        let change = cluster::change(&self.handle, kind, id, context);
        let changed = tokio::time::timeout(self.handle.limits().request_timeout, change).await;
        let Ok(changed) = changed else { return Err(internal()) };
        changed.map(|_| ()).map_err(|failure| match failure {
            Failure::Client(ClientError::PeerURLExist) => {
                response::message(StatusCode::CONFLICT, "membership: peerURL exists")
            }
            Failure::Client(ClientError::MemberExist) => {
                response::message(StatusCode::CONFLICT, "membership: ID exists")
            }
            Failure::Client(ClientError::MemberNotFound) if self.handle.view().members().is_removed(id) => {
                response::message(StatusCode::GONE, &format!("Member permanently removed: {text}"))
            }
            Failure::Client(ClientError::MemberNotFound) => no_such_member(text),
            _ => internal(),
        })
    }
}

fn internal() -> Response<Body> {
    response::message(StatusCode::INTERNAL_SERVER_ERROR, "Internal Server Error")
}

fn no_such_member(id: &str) -> Response<Body> {
    response::message(StatusCode::NOT_FOUND, &format!("No such member: {id}"))
}

fn id_of(text: &str) -> Result<u64, Response<Body>> {
    if text.is_empty() {
        return Err(plain_text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed"));
    }
    let is_hex = text.bytes().all(|c| c.is_ascii_hexdigit());
    let id = if is_hex { u64::from_str_radix(text, 16).ok() } else { None };
    id.ok_or_else(|| no_such_member(text))
}

/// The peer URLs in a body, sorted.
async fn urls(headers: &HeaderMap, body: Body) -> Result<Vec<String>, Response<Body>> {
    let sent = headers.get(header::CONTENT_TYPE).map(|value| state::v2::text(value.as_bytes())).unwrap_or_default();
    let kind = sent.split(';').next().unwrap_or_default();
    if kind != "application/json" {
        let text = format!("Bad Content-Type {kind}, accept application/json");
        return Err(response::message(StatusCode::UNSUPPORTED_MEDIA_TYPE, &text));
    }
    let bad = |why: String| response::message(StatusCode::BAD_REQUEST, &why);
    let body = axum::body::to_bytes(body, BODY_MAX).await.map_err(|why| bad(why.to_string()))?;
    let parsed_body: PeerUrls = serde_json::from_slice(&body).map_err(|why| bad(why.to_string()))?;
    let urls = parsed_body.peer_urls.unwrap_or_default();
    if urls.is_empty() {
        return Err(bad("no valid URLs given".to_owned()));
    }
    let parsed: Result<Vec<String>, String> =
        urls.iter().map(|url| Ok(usertext::parse_url(url)?.to_string())).collect();
    let mut parsed = parsed.map_err(bad)?;
    parsed.sort();
    Ok(parsed)
}
