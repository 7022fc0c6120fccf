//! Serves connections of other members, over HTTP/1.1.
//!
//! Differences to etcd: an invalid version in a header is answered with status 400, while etcd's handler panics and the
//! connection ends; connections, request bodies and concurrent snapshots are limited.

mod body;
mod connection_limiter;
mod handlers;
mod raft;
mod response;
mod shared_task;
mod snapshot;
mod snapshot_pieces;

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Weak};

use http::{Method, Request, StatusCode};
use httpserver::PagePolicy;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use netio::{Accepted, Duplex, TimeoutStream};

use crate::peer::StreamKind;
use crate::transport::TransportContext;
use crate::wire::{self, handshakes, pieces, renewals};
pub(crate) use connection_limiter::ConnectionLimiter;
use handlers::mark_as_quorate;
use response::Response;
pub(crate) use shared_task::SharedTask;
use snapshot::SnapshotInput;
pub(crate) use snapshot_pieces::Transfer;

/// The sender of a request, and what handlers need to answer it.
#[derive(Clone)]
struct RequestContext {
    shared: Arc<TransportContext>,
    /// The remote address for metrics and log lines.
    address: Arc<str>,
    connection: Weak<SharedTask>,
}

/// Serves a connection until it ends.
pub(crate) async fn serve(shared: Arc<TransportContext>, socket: Accepted, secured: bool) {
    let remote = socket.remote();
    let address: Arc<str> = match socket {
        Accepted::Tcp(_) => remote.map(|remote| remote.to_string()).unwrap_or_default().into(),
        Accepted::Unix(_) => "@".into(),
    };
    let from = remote.map(|remote| remote.ip());
    let write_timeout = shared.config.dialing.write_timeout;
    let too_many =
        || tracing::warn!("remote-addr" = %address, "rejected connection on peer endpoint: too many connections");
    let failed =
        |error: io::Error| tracing::warn!("remote-addr" = %address, %error, "rejected connection on peer endpoint");
    let socket = match wire::accept(socket, write_timeout) {
        Ok(socket) => socket,
        Err(error) => return failed(error),
    };
    let stream: Box<dyn Duplex> = match shared.config.acceptor.as_ref().filter(|_| secured) {
        None if secured => return,
        None => Box::new(socket),
        // Handshakes have a limit of their own. An incomplete one doesn't count as a connection.
        Some(acceptor) => {
            let acceptor = acceptor.clone();
            match handshakes::run(async move { acceptor.accept(socket, from).await }).await {
                Ok(Ok(secured)) => Box::new(secured.stream),
                Ok(Err(rejected)) => return shared.observer.rejected(&address, &rejected),
                Err(error) => return failed(error),
            }
        }
    };
    let Some(_permit) = connection_limiter::acquire(&shared, from) else { return too_many() };
    let read_timeout = shared.config.dialing.read_timeout;
    let task = Arc::new(SharedTask::new());
    let context = RequestContext { shared, address: address.clone(), connection: Arc::downgrade(&task) };
    let pages = PagePolicy::for_peers();
    let service = service_fn(move |request| {
        let context = context.clone();
        let refusal = pages.refusal(&request, secured);
        async move {
            Ok::<_, Infallible>(match refusal {
                Some(text) => response::text(StatusCode::FORBIDDEN, &text),
                None => route(context, request).await,
            })
        }
    });
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        // Go's server writes them this way.
        .title_case_headers(true)
        // Also the limit for idle connections, because it starts with the end of the previous request.
        .header_read_timeout(read_timeout)
        .serve_connection(TokioIo::new(TimeoutStream::new(stream, None, Some(write_timeout))), service);
    let serving = async move {
        if let Err(error) = serving.await {
            tracing::debug!("remote-addr" = %address, %error, "a connection on the peer endpoint failed");
        }
    };
    task.run(Box::pin(serving)).await;
}

/// Finds the handler by the path, then checks the method.
async fn route(context: RequestContext, request: Request<Incoming>) -> Response {
    let path = request.uri().path().to_owned();
    let method = request.method().clone();
    let get = method == Method::GET;
    let post = method == Method::POST;
    if let Some(rest) = path.strip_prefix("/raft/stream/") {
        return if get { raft::stream(&context, request.headers(), rest) } else { response::method_not_allowed("GET") };
    }
    if let Some(rest) = path.strip_prefix(pieces::PATH_PREFIX).filter(|_| post) {
        return snapshot_pieces::receive(&context, request, rest).await;
    }
    if let Some(id) = path.strip_prefix("/members/promote/") {
        return if post {
            handlers::promote(&context, request.headers(), id).await
        } else {
            response::method_not_allowed("POST")
        };
    }
    let (is_allowed, allowed) = match path.as_str() {
        "/raft"
        | "/raft/snapshot"
        | "/leases"
        | "/leases/internal"
        | renewals::PATH
        | "/quorate/checks"
        | "/quorate/integrity" => (post, "POST"),
        // etcd accepts any method here.
        "/raft/probing" => (true, ""),
        "/members" | "/members/hashkv" | "/version" | "/quorate/facts" | "/quorate/report" => (get, "GET"),
        "/downgrade/enabled" if handlers::supports_downgrade(&context) => (get, "GET"),
        _ => return response::text(StatusCode::NOT_FOUND, "404 page not found"),
    };
    if !is_allowed {
        return response::method_not_allowed(allowed);
    }
    match path.as_str() {
        "/raft" => raft::message(&context, request).await,
        "/raft/snapshot" => {
            let (head, body) = request.into_parts();
            snapshot::receive(&context, &head.headers, SnapshotInput::Body(body)).await
        }
        "/leases" => mark_as_quorate(handlers::lease_renew(&context, request.into_body()).await),
        renewals::PATH => handlers::renew_leases(&context, request).await.unwrap_or_else(|refusal| refusal),
        "/leases/internal" => mark_as_quorate(handlers::lease_time_to_live(&context, request.into_body()).await),
        "/raft/probing" => handlers::probing(request.headers()),
        "/members" => handlers::members(&context),
        "/members/hashkv" => handlers::hash_kv(&context, request).await.unwrap_or_else(|refusal| refusal),
        "/version" => handlers::version(&context),
        "/quorate/checks" | "/quorate/integrity" => handlers::optional_service(&context, request).await,
        "/quorate/facts" => {
            handlers::encoded(context.shared.host.facts(crate::WriteProof::of_query(request.uri().query())).await)
        }
        "/quorate/report" => {
            handlers::encoded(context.shared.host.report(crate::ReportRequest::of_query(request.uri().query())).await)
        }
        _ => handlers::downgrade_enabled(&context).await,
    }
}

/// The kind of stream with this name in the path.
fn stream_kind(name: &str) -> Option<StreamKind> {
    StreamKind::ALL.into_iter().find(|kind| kind.path() == name)
}
