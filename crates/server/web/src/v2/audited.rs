//! Observes calls of plain HTTP for `top` and the audit log: the v2 API and changes of the log level. The [`Observed`]
//! travels in the extensions of the request, so that handlers can add what only they find out.

use super::path::{self, RequestPath};
use super::{KEYS, MEMBERS, ROLES, USERS, below, response};
use access::Credentials;
use access::connection::ConnInfo;
use activity::audit_log::Unwritable;
use activity::describe::{Body as Shown, Description};
use activity::{Ending, Observed, Origin, Recorder};
use audit::{KeyAccess, Kind, Outcome};
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{Method, Response, StatusCode, header, request};
use bytes::Bytes;
use futures_util::TryStreamExt;
use httpserver::ConnectionState;
use proto::etcdserverpb::V2Request;
use serde_json::json;
use state::v2::{ErrorCode, KEYS_PREFIX, V2Error};
use std::sync::Arc;
use std::time::Instant;

/// Serves a request with `serve`, and delays the response until its line is written.
pub async fn observe<F: Future<Output = Response<Body>>>(
    recorder: Option<&Arc<Recorder>>,
    mut request: Request,
    serve: impl FnOnce(Request) -> F,
) -> Response<Body> {
    let Some(recorder) = recorder.filter(|recorder| recorder.is_wanted(Instant::now())) else {
        return serve(request).await;
    };
    let (method, description) = describe(&request);
    let observed = Observed::begin(recorder, origin_of(&request), method, description.request.kind);
    request.extensions_mut().insert(observed.clone());
    let mut unlogged = Unlogged(Some(&observed));
    let response = match observed.admit(description) {
        Ok(()) => serve(request).await,
        Err(refusal) => response::refusal(&error_of(refusal)),
    };
    unlogged.0 = None;
    let response = response.map(|body| counted(body, &observed));
    observed.count_call(response.status().as_u16() >= 400, true);
    let Some(receipt) = observed.log(&ending_of(&response)) else { return response };
    receipt.wait().await.map_or_else(|error| response::refusal(&error_of(error)), |()| response)
}

/// Counts the bytes of a response: at once, or as they are produced.
fn counted(body: Body, observed: &Arc<Observed>) -> Body {
    if let Some(bytes) = body.size_hint().exact() {
        observed.count_sent(bytes);
        return body;
    }
    let observed = observed.clone();
    Body::from_stream(body.into_data_stream().inspect_ok(move |piece| observed.count_sent(piece.len() as u64)))
}

/// Reports a user whose password was accepted.
pub(super) fn set_user(parts: &request::Parts, name: &str) {
    parts.extensions.get::<Arc<Observed>>().into_iter().for_each(|observed| observed.set_user(name));
}

/// Reports the parameters of a request for a key. Fails if it must not be executed.
pub(super) fn admit_key(parts: &request::Parts, request: &V2Request) -> Result<(), V2Error> {
    let Some(observed) = parts.extensions.get::<Arc<Observed>>() else { return Ok(()) };
    let key = request.path.strip_prefix(KEYS_PREFIX).unwrap_or_default();
    let mut description = of_key(&parts.method, key, request.wait);
    if request.recursive {
        // Everything below the directory; `0` follows `/`.
        let directory = key.trim_end_matches('/');
        let op = description.request.keys[0].op;
        description.request.keys.push(KeyAccess::new(
            op,
            format!("{directory}/").into(),
            format!("{directory}0").into(),
        ));
    }
    description.received_bytes = key.len() + request.val.len();
    description.body = (!request.val.is_empty()).then(|| Shown::Json(json!({"value": request.val}).to_string()));
    description.is_body_private = true;
    description.request.login = login_of(&parts.headers);
    observed.admit(description).map_err(error_of)
}

/// A call whose line has not been logged yet. If this is dropped, the caller has given up, and the line says so.
struct Unlogged<'a>(Option<&'a Observed>);

impl Drop for Unlogged<'_> {
    fn drop(&mut self) {
        if let Some(observed) = self.0 {
            observed.log(&Ending::new(Outcome::Failed, "Canceled"));
        }
    }
}

fn origin_of(request: &Request) -> Origin {
    let extensions = request.extensions();
    let has_password = request.headers().contains_key(header::AUTHORIZATION) && login_of(request.headers()).is_some();
    Origin {
        interface: "http",
        credentials: if has_password {
            Credentials::default()
        } else {
            Credentials::presented(request.headers(), extensions)
        },
        certificate: extensions.get::<ConnInfo>().and_then(|conn| conn.common_name.clone()),
        address: extensions.get::<Arc<ConnectionState>>().and_then(|peer| peer.remote),
    }
}

fn login_of(headers: &axum::http::HeaderMap) -> Option<String> {
    super::auth::basic_credentials(headers).map(|(name, _password)| name)
}

/// The name of the call and what its path says. Query and body are never shown: they may hold values and passwords.
fn describe(request: &Request) -> (&'static str, Description) {
    let path = match path::classify(request.uri()) {
        RequestPath::Clean(path) => path,
        RequestPath::Unclean(_) | RequestPath::Malformed | RequestPath::NotText => request.uri().path().to_owned(),
    };
    let (method, (root, rest)) = (request.method(), below(&path).unwrap_or((&path, "")));
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    let of_path = |kind| {
        let shown = json!({"method": method.as_str(), "path": &path[..path.floor_char_boundary(1024)]});
        Description { body: Some(Shown::Json(shown.to_string())), ..Description::of_kind(kind) }
    };
    let (name, mut description) = match root {
        KEYS => ("V2Keys", of_key(method, rest, false)),
        MEMBERS => ("V2Members", of_path(if is_read { Kind::Status } else { Kind::Member })),
        USERS | ROLES => ("V2Auth", of_path(if is_read { Kind::Read } else { Kind::Auth })),
        "/v2/auth/enable" => ("V2Auth", of_path(if is_read { Kind::Status } else { Kind::Auth })),
        crate::log_level::PATH => ("LogLevel", of_path(Kind::Maintenance)),
        crate::http_sd::PATH => ("ServiceList", crate::http_sd::describe(request.uri())),
        _ => ("V2Other", of_path(Kind::Status)),
    };
    description.request.login = login_of(request.headers());
    (name, description)
}

fn of_key(method: &Method, key: &str, waits: bool) -> Description {
    let (kind, op) = match *method {
        Method::GET if waits => (Kind::Watch, "watch"),
        Method::GET | Method::HEAD => (Kind::Read, "get"),
        Method::DELETE => (Kind::Write, "delete"),
        _ => (Kind::Write, "put"),
    };
    let mut description = Description::of_kind(kind);
    description.request.keys.push(KeyAccess::new(op, Bytes::copy_from_slice(key.as_bytes()), Bytes::new()));
    description
}

fn ending_of(response: &Response<Body>) -> Ending {
    let outcome = match response.status() {
        status if status.is_success() => Outcome::Ok,
        StatusCode::UNAUTHORIZED => Outcome::Denied,
        _ => Outcome::Failed,
    };
    Ending::new(outcome, response.status().as_str().to_owned())
}

fn error_of(error: Unwritable) -> V2Error {
    V2Error { code: ErrorCode::RaftInternal, cause: error.to_string(), index: 0 }
}
