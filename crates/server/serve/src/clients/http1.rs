//! HTTP/1.1 listeners for processes that are not members. One thread serves all connections.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use telemetry::logging;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use v2client::ResponseBody;

use super::listen::{self, Admitted, Listener, ListenerTls};
pub use httpserver::PagePolicy;
use httpserver::{ConnectionState, MonitoredStream, remove_browser_headers};
use memory_budget::{Account, CallerId, Ledger, Loss};
use netio::Accepted;
use sockets::listen::Listening;

/// Time for requests in progress when the process stops.
const GRACE_PERIOD: Duration = Duration::from_millis(500);
/// The memory of a listener's TLS handshakes, beyond what an ordinary one needs.
const HANDSHAKES_BUDGET_BYTES: u64 = 32 << 20;

/// Answers the requests of a listener.
pub trait Http1Service: Send + Sync + 'static {
    /// The web pages whose requests reach [`Http1Service::handle`].
    fn pages(&self) -> &PagePolicy;

    /// Answers a request; `remote` is `None` for a Unix socket.
    fn handle(
        &self,
        request: Request<Incoming>,
        remote: Option<IpAddr>,
    ) -> impl Future<Output = Response<ResponseBody>> + Send;
}

/// Accepts connections until `stop` is set, then waits up to [`GRACE_PERIOD`] for requests in progress.
pub async fn accept<S: Http1Service>(
    listener: Listening,
    tls: ListenerTls,
    service: Arc<S>,
    permits: Arc<Semaphore>,
    mut stop: watch::Receiver<bool>,
) {
    let tls = tls.for_http1();
    let ledger = Ledger::new(Some(HANDSHAKES_BUDGET_BYTES));
    let mut reclaiming = std::pin::pin!(ledger.reclaim(|Loss { caller, is_first, .. }| {
        if is_first {
            logging::warn(Loss::WARNING, &[("caller-name", caller.to_string().into())]);
        }
    }));
    let mut connections = JoinSet::new();
    loop {
        let next = async {
            let permit = permits.clone().acquire_owned().await.ok();
            (permit, listener.next().await)
        };
        tokio::select! {
            (permit, socket) = next => {
                let (tls, service, stop) = (tls.clone(), service.clone(), stop.clone());
                let account = ledger.open(CallerId::of_address(socket.remote()));
                connections.spawn(async move {
                    connection(socket, &account, &tls, service, stop).await;
                    drop(permit);
                });
            }
            Some(_) = connections.join_next() => {}
            () = &mut reclaiming => break,
            () = listen::stopped(&mut stop) => break,
        }
    }
    drop(listener);
    let all = async { while connections.join_next().await.is_some() {} };
    // Watches end with the process.
    tokio::time::timeout(GRACE_PERIOD, all).await.unwrap_or_default();
}

async fn connection<S: Http1Service>(
    socket: Accepted,
    account: &Account,
    tls: &ListenerTls,
    service: Arc<S>,
    mut stop: watch::Receiver<bool>,
) {
    let remote = socket.remote();
    let Ok(stream) = socket.connect() else { return };
    let meter = tls::HandshakeMeter::default();
    let handshake = listen::admit(stream, tls, Listener::Http, remote, None, &meter);
    let admitted = tokio::select! {
        admitted = account.charge_handshake(|| meter.held_bytes(), handshake) => admitted,
        () = listen::stopped(&mut stop) => return,
    };
    // The ledger reports a lack of memory.
    let Ok(Some(Admitted { stream, secured, .. })) = admitted else { return };
    let remote = remote.map(|remote| remote.ip());
    let answer = |request| {
        let service = service.clone();
        async move { Ok::<_, Infallible>(respond(service.as_ref(), request, remote, secured).await) }
    };
    let mut builder = http1::Builder::new();
    builder.title_case_headers(true).timer(TokioTimer::new()).header_read_timeout(listen::HEAD_TIMEOUT);
    let stream = MonitoredStream::new(stream, ConnectionState::new(None));
    let mut served = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service_fn(answer)));
    let outcome = tokio::select! {
        outcome = served.as_mut() => outcome,
        () = listen::stopped(&mut stop) => {
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    if let Err(failure) = outcome {
        logging::debug("connection ended", &[("error", failure.to_string().into())]);
    }
}

async fn respond(
    service: &impl Http1Service,
    mut request: Request<Incoming>,
    remote: Option<IpAddr>,
    is_secured: bool,
) -> Response<ResponseBody> {
    if let Some(text) = service.pages().refusal(&request, is_secured) {
        return v2client::response(StatusCode::FORBIDDEN, "text/plain; charset=utf-8", text + "\n");
    }
    let origin = request.headers().get(hyper::header::ORIGIN).cloned();
    remove_browser_headers(request.headers_mut());
    let mut response = service.handle(request, remote).await;
    service.pages().mark(response.headers_mut(), origin.as_ref());
    response
}
