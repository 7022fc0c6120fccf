//! The v2 API over HTTP (`--enable-v2`): keys, watches, members, statistics, users and roles.
//!
//! Reads use the published views, changes are entries in the raft log, and the applier feeds the watchers. Two
//! authorizations apply: the access table while v3 authentication is on, and the v2 users and roles, which the store
//! keeps under `/2` (`auth`).

mod audited;
mod auth;
mod bodies;
mod form;
mod keys;
mod members;
mod params;
pub(super) mod path;
mod response;
mod stats;
mod watch;

#[cfg(test)]
mod tests;

use proto::calls::Privilege;
use runtime::clock::unix_nanos;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Method, Response, StatusCode, Uri, request};
use proto::errors::ClientError;

pub(super) use self::audited::observe;
use self::path::RequestPath;
use super::{method_not_allowed_but, not_found, peer_of};
use access::Credentials;
use access::table::{self, Call};
use member::handle::MemberHandle;
use member::monitor::v2_stats::V2Stats;
use memory_budget::IncomingRequest;

const KEYS: &str = "/v2/keys";
const MEMBERS: &str = "/v2/members";
const USERS: &str = "/v2/auth/users";
const ROLES: &str = "/v2/auth/roles";

/// The v2 API, as served by one client thread.
#[derive(Clone)]
pub struct V2 {
    handle: MemberHandle,
    stats: Arc<V2Stats>,
}

impl V2 {
    pub fn new(handle: &MemberHandle, stats: Arc<V2Stats>) -> V2 {
        V2 { handle: handle.clone(), stats }
    }

    /// Reports whether this API handles a path: everything below `/v2/`, and paths that must be cleaned first.
    pub fn covers(uri: &Uri) -> bool {
        match path::classify(uri) {
            RequestPath::Clean(path) => path.starts_with("/v2/"),
            RequestPath::Unclean(_) => true,
            RequestPath::Malformed | RequestPath::NotText => uri.path().starts_with("/v2/"),
        }
    }

    /// Serves a request for which [`covers`](Self::covers) is true.
    pub async fn serve(&self, request: Request) -> Response<Body> {
        let path = match path::classify(request.uri()) {
            RequestPath::Clean(path) => path,
            RequestPath::Unclean(cleaned) => return path::redirect(&cleaned, request.method(), request.uri()),
            RequestPath::Malformed => return response::bad_request(),
            RequestPath::NotText => return response::refusal(&params::path_is_not_text()),
        };
        let (parts, body) = request.into_parts();
        let account = &peer_of(&parts.extensions).account;
        let mut incoming = IncomingRequest::new(account);
        let body = bodies::read(&parts.method, body, &mut incoming).await.ok();
        let Some(body) = body.filter(|_| self.handle.rules().exceeded_connections(account).is_none()) else {
            return self.refuse();
        };
        match path.as_str() {
            "/v2/machines" => self.machines(&parts).await,
            "/v2/stats/self" | "/v2/stats/store" | "/v2/stats/leader" => self.stats(&path, &parts).await,
            "/v2/auth/enable" => self.auth_enable(&parts).await,
            KEYS => self.keys("", parts, body).await,
            MEMBERS => self.members("", parts, body).await,
            USERS => self.auth_users("", parts, body).await,
            ROLES => self.auth_roles("", parts, body).await,
            path => match below(path) {
                Some((KEYS, rest)) => self.keys(rest, parts, body).await,
                Some((MEMBERS, rest)) => self.members(rest.trim_start_matches('/'), parts, body).await,
                Some((USERS, rest)) => self.auth_users(rest, parts, body).await,
                Some((ROLES, rest)) => self.auth_roles(rest, parts, body).await,
                _ => not_found(),
            },
        }
    }

    fn refuse(&self) -> Response<Body> {
        self.handle.metrics().overload_refused.inc();
        too_many_requests()
    }

    /// Reports whether v3 authentication permits this call.
    async fn is_authorized_by_v3(&self, call: &Call, parts: &request::Parts) -> bool {
        is_authorized(&self.handle, call, parts).await
    }
}

/// Reports whether v3 authentication permits a call. The caller may identify itself by basic credentials, a token or a
/// client certificate.
pub async fn is_authorized(handle: &MemberHandle, call: &Call, parts: &request::Parts) -> bool {
    call.privilege == Privilege::Open || authorized_user(handle, call.privilege, parts).await.is_some()
}

fn login_of<'a>(parts: &request::Parts, name: &'a str, password: &'a str) -> access::Login<'a> {
    access::Login { name, password, address: crate::peer_of(&parts.extensions).remote.map(|remote| remote.ip()) }
}

/// The name of such a caller, which is empty while authentication is off. `None` if it lacks the privilege.
pub async fn authorized_user(handle: &MemberHandle, privilege: Privilege, parts: &request::Parts) -> Option<String> {
    access::required::authentication_on(handle, peer_of(&parts.extensions).remote).await.ok()?;
    if !handle.guard().is_enabled() {
        return Some(String::new());
    }
    if let Some((name, password)) = auth::basic_credentials(&parts.headers) {
        let checked = Credentials::require_with_password(handle, privilege, login_of(parts, &name, &password)).await;
        // The password was right, even if the user lacks the privilege.
        if matches!(checked, Ok(()) | Err(ClientError::PermissionDenied)) {
            audited::set_user(parts, &name);
        }
        return checked.is_ok().then_some(name);
    }
    let caller = Credentials::shown(&parts.headers, &parts.extensions).require(handle, privilege).await;
    caller.ok().map(|caller| caller.username)
}

fn too_many_requests() -> Response<Body> {
    response::message(StatusCode::TOO_MANY_REQUESTS, ClientError::RequestTooManyRequests.text())
}

/// Splits a path below one of the roots. The rest begins with `/`.
fn below(path: &str) -> Option<(&'static str, &str)> {
    [KEYS, MEMBERS, USERS, ROLES].into_iter().find_map(|root| {
        let rest = path.strip_prefix(root)?;
        rest.starts_with('/').then_some((root, rest))
    })
}

/// Refuses a method that is not allowed.
fn refuse_method(method: &Method, allowed: &'static str) -> Option<Response<Body>> {
    let is_allowed = allowed.split(',').any(|known| known == method.as_str());
    (!is_allowed).then(|| method_not_allowed_but(allowed))
}

fn members_call(method: &Method) -> &'static Call {
    if *method == Method::GET { &table::V2_MEMBERS_READ } else { &table::V2_MEMBERS }
}
