//! The HTTP endpoints: health, version, metrics, the JSON gateway and the v2 API. gRPC shares the port, but its
//! requests do not reach this module.
//!
//! Client listeners serve everything, metrics listeners only health and metrics.

mod checks;
mod debug;
pub mod gateway;
pub mod gzip;
mod health;
mod http_sd;
mod log_level;
mod origin;
pub mod v2;

pub use origin::{page_policy, refuse_without_host};

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri, header};

pub use self::debug::{DebugPages, PROFILES, profile_page};
use self::gateway::Gateway;
pub use self::http_sd::HttpSd;
pub use self::log_level::LogLevelPage;
use self::v2::V2;
use self::v2::path::{self, RequestPath};
use access::table;
use activity::Recorder;
use autopilot::readiness::Verdict;
use config::Config;
use grpc::leader::UnreachableLeader;
use httpserver::{ConnectionState, PagePolicy};
use member::failure::Failure;
use member::handle::on_reader_thread;
use telemetry::metrics::{self, Metrics};

/// Tells members with `--join` which cluster and member this address belongs to. They may have no login in this
/// cluster.
pub const IDENTITY_PATH: &str = "/quorate/identity";

pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What the HTTP endpoints need from the member.
pub trait Status: Send + Sync + 'static {
    fn has_leader(&self) -> bool;
    /// The active alarms, each with the ID of its member.
    fn alarms(&self) -> Vec<(u64, Alarm)>;
    fn is_learner(&self) -> bool;
    /// Reads one key as root, locally or through the leader. Gives up after the request timeout.
    fn probe(&self, read: Read) -> Pending<'_, Result<(), Failure>>;
    /// Fails with the cause if calls that only the leader answers can't reach it.
    fn check_forwarding(&self) -> Pending<'_, Result<(), UnreachableLeader>> {
        Box::pin(async { Ok(()) })
    }
    fn can_stop(&self) -> Pending<'_, Verdict> {
        Box::pin(async { Verdict::Unsafe("this is not a member".to_owned()) })
    }
    /// Whether authentication was asked for, and is still off.
    fn awaits_authentication(&self) -> bool {
        false
    }
    /// Why this member commits no writes, or is in conflict with the others, with a name for the check.
    fn why_unhealthy(&self) -> Option<(&'static str, String)> {
        None
    }
    /// Why clients should use other members although this one works. A restart would not help, so only `/readyz` fails.
    fn why_unready(&self) -> Option<(&'static str, String)> {
        None
    }
    /// The response to [`IDENTITY_PATH`], as JSON.
    fn identity(&self) -> String {
        "{}".to_owned()
    }
    /// The response to `/version`.
    fn versions(&self) -> Versions;
    /// Computes those values of the metrics page that take too long for a client thread.
    fn refresh_metrics(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {})
    }
    fn metrics_page(&self) -> String;
}

/// The consistency of a test read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    Serializable,
    Linearizable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alarm {
    NoSpace,
    Corrupt,
    Unknown,
}

impl Alarm {
    /// The name in health reports and in `?exclude=`.
    pub fn name(self) -> &'static str {
        match self {
            Alarm::NoSpace => "NOSPACE",
            Alarm::Corrupt => "CORRUPT",
            Alarm::Unknown => "UNKNOWN",
        }
    }
}

/// The versions that `/version` reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versions {
    /// For example `3.7.5`.
    pub server: String,
    /// For example `3.7.0`; `None` until the cluster has decided it.
    pub cluster: Option<String>,
    /// For example `3.7.0`; `None` if it is unknown.
    pub storage: Option<String>,
    /// Releases before 3.6 have no storage version.
    pub shows_storage: bool,
}

/// The listener that accepted a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Listener {
    Client,
    Metrics,
}

/// Marks a request that came over TLS. DNS rebinding can't produce one, because the certificate would not match.
#[derive(Clone, Copy, Debug)]
pub struct Secured;

/// Marks a response that ends by itself, even if its length is not known.
#[derive(Clone, Copy, Debug)]
pub struct Finite;

/// The connection of a request.
pub fn peer_of(extensions: &http::Extensions) -> Arc<ConnectionState> {
    extensions.get().cloned().unwrap_or_else(|| ConnectionState::new(None))
}

/// The state that all requests share.
struct Context {
    listener: Listener,
    status: Arc<dyn Status>,
    metrics: Arc<Metrics>,
    pages: PagePolicy,
    hosts: origin::Hosts,
    apis: Apis,
}

/// What client listeners serve in addition to the fixed pages.
#[derive(Clone, Default)]
pub struct Apis {
    /// `None` without a member, as in tests.
    pub recorder: Option<Arc<Recorder>>,
    /// `None` if it is disabled.
    pub gateway: Option<Gateway>,
    /// `None` unless it is enabled.
    pub v2: Option<V2>,
    /// `None` without a member, as in tests.
    pub debug: Option<DebugPages>,
    /// Like `debug`.
    pub log_level: Option<LogLevelPage>,
    /// Like `gateway`.
    pub http_sd: Option<HttpSd>,
}

/// The router for client URLs.
pub fn client_router(status: Arc<dyn Status>, metrics: Arc<Metrics>, config: &Config, apis: Apis) -> Router {
    let (pages, hosts) = (page_policy(config), origin::Hosts::new(&config.host_whitelist));
    router(Context { listener: Listener::Client, status, metrics, pages, hosts, apis })
}

/// The router for metrics URLs, without CORS headers and `--host-whitelist`.
pub fn metrics_router(status: Arc<dyn Status>, metrics: Arc<Metrics>, config: &Config) -> Router {
    let (pages, hosts) = (page_policy(config), origin::Hosts::new(&[]));
    router(Context { listener: Listener::Metrics, status, metrics, pages, hosts, apis: Apis::default() })
}

fn router(context: Context) -> Router {
    Router::new().fallback(serve).with_state(Arc::new(context))
}

async fn serve(State(context): State<Arc<Context>>, request: Request) -> Response<Body> {
    let refusal = context.hosts.refuse(&request).or_else(|| origin::refuse_page(&context.pages, &request));
    if context.listener != Listener::Client {
        return match refusal {
            Some(refusal) => refusal,
            None => route(&context, request.method(), request.uri(), request.headers()).await,
        };
    }
    let origin = request.headers().get(header::ORIGIN).cloned();
    let mut response = match refusal {
        Some(refusal) => refusal,
        None if request.method() == Method::OPTIONS => Response::new(Body::empty()),
        None => serve_client_request(&context, request).await,
    };
    context.pages.mark(response.headers_mut(), origin.as_ref());
    response
}

async fn serve_client_request(context: &Context, request: Request) -> Response<Body> {
    let Apis { recorder, gateway, v2, debug, log_level, http_sd } = &context.apis;
    if let Some(http_sd) = http_sd.as_ref().filter(|_| request.uri().path() == http_sd::PATH) {
        return v2::observe(recorder.as_ref(), request, |request| http_sd.serve(request)).await;
    }
    if let Some(gateway) = gateway.as_ref().filter(|_| Gateway::covers(request.uri().path())) {
        return gateway.serve(request).await;
    }
    if let Some(log_level) = log_level.as_ref().filter(|_| request.uri().path() == log_level::PATH) {
        return v2::observe(recorder.as_ref(), request, |request| log_level.serve(request)).await;
    }
    if let Some(v2) = v2.as_ref().filter(|_| V2::covers(request.uri())) {
        return v2::observe(recorder.as_ref(), request, |request| v2.serve(request)).await;
    }
    if let Some(debug) = debug.as_ref().filter(|_| DebugPages::covers(request.uri().path())) {
        return debug.serve(request).await;
    }
    route(context, request.method(), request.uri(), request.headers()).await
}

async fn route(context: &Context, method: &Method, uri: &Uri, headers: &HeaderMap) -> Response<Body> {
    let path = match path::classify(uri) {
        RequestPath::Clean(path) => path,
        RequestPath::Unclean(cleaned) => return path::redirect(&cleaned, method, uri),
        RequestPath::Malformed => return with_type(StatusCode::BAD_REQUEST, TEXT, "400 Bad Request"),
        RequestPath::NotText => return not_found(),
    };
    let path = path.as_str();
    if !table::is_open(path) {
        return not_found();
    }
    let (health, metrics, version) = match context.listener {
        Listener::Client => (true, true, true),
        Listener::Metrics => (true, true, false),
    };
    match path {
        "/version" if version => get_only(method, || versions(context)),
        IDENTITY_PATH if version => {
            get_only(method, || with_type(StatusCode::OK, "application/json", context.status.identity()))
        }
        "/metrics" if metrics => metrics_page(context, headers).await,
        "/health" if health && method == Method::GET => health::health(context, uri).await,
        "/can-stop" if health && method == Method::GET => health::can_stop(context).await,
        "/health" | "/can-stop" if health => method_not_allowed(),
        _ if health => match checks::find(path) {
            Some(_) if method != Method::GET => method_not_allowed(),
            Some(set) => checks::run(context, set, uri).await,
            None => not_found(),
        },
        _ => not_found(),
    }
}

fn get_only(method: &Method, response: impl FnOnce() -> Response<Body>) -> Response<Body> {
    if method == Method::GET { response() } else { method_not_allowed() }
}

fn versions(context: &Context) -> Response<Body> {
    let versions = context.status.versions();
    let cluster = versions.cluster.as_deref().unwrap_or("not_decided");
    let mut body = format!("{{\"etcdserver\":\"{}\",\"etcdcluster\":\"{cluster}\"", versions.server);
    if versions.shows_storage {
        let storage = versions.storage.as_deref().unwrap_or("unknown");
        body.push_str(&format!(",\"storage\":\"{storage}\""));
    }
    body.push('}');
    with_type(StatusCode::OK, "application/json", body)
}

async fn metrics_page(context: &Context, headers: &HeaderMap) -> Response<Body> {
    let _in_flight = context.metrics.page_requests.begin();
    context.status.refresh_metrics().await;
    // Without spare capacity, which a client that does not read would hold too.
    let page = Bytes::from(context.status.metrics_page().into_bytes().into_boxed_slice());
    let compressed = if gzip::is_accepted(headers) {
        let page = page.clone();
        // Compression would block the other calls of this thread for too long.
        on_reader_thread(move || gzip::compress(&page).ok()).await.ok().flatten()
    } else {
        None
    };
    let Some(compressed) = compressed else { return with_type(StatusCode::OK, metrics::CONTENT_TYPE, page) };
    let mut response = with_type(StatusCode::OK, metrics::CONTENT_TYPE, compressed);
    response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response
}

const TEXT: &str = "text/plain; charset=utf-8";

pub fn with_type(status: StatusCode, content_type: &'static str, body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// An error page in the format of Go's `http.Error`. The header keeps browsers from guessing another content type.
pub fn plain_text(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = with_type(status, TEXT, format!("{text}\n"));
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

fn no_content() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

fn redirect(status: StatusCode, location: &str) -> Response<Body> {
    // As text, a header may have only ASCII, but a query may have any characters.
    let response = Response::builder().status(status).header(header::LOCATION, location.as_bytes());
    response.body(Body::empty()).unwrap_or_else(|_invalid_location| not_found())
}

fn not_found() -> Response<Body> {
    plain_text(StatusCode::NOT_FOUND, "404 page not found")
}

fn method_not_allowed() -> Response<Body> {
    method_not_allowed_but("GET")
}

pub fn method_not_allowed_but(allowed: &'static str) -> Response<Body> {
    let mut response = plain_text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
    response
}

/// All values of a query parameter, in order.
fn parameters(uri: &Uri, name: &str) -> Vec<String> {
    let Ok(Query(pairs)) = Query::<Vec<(String, String)>>::try_from_uri(uri) else { return Vec::new() };
    pairs.into_iter().filter(|(key, _)| key == name).map(|(_, value)| value).collect()
}

#[cfg(test)]
mod tests;
