//! Accepts connections on one thread and assigns them in turn to the client threads, each of which serves its own on a
//! current-thread runtime.

use super::{half_closed, reclaim};
use crate::clients::Routes;
use crate::clients::routes::Http2Service;
use access::connection::ConnInfo;
use httpserver::{ConnectionLimiter, ConnectionState, MonitoredStream, Protocol, Rewind, Slot};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use member::active_calls::ActiveCalls;
use member::context::MemberContext;
use memory_budget::Ledger;
use netio::{Accepted, Stream};
use proto::quoratepb::episode::Kind;
use sockets::listen::{ConnectionLimits, Listening};
use sockets::security::TlsListener;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use telemetry::logging::{self, lines};
use telemetry::metrics::{ClientEpisodes, Metrics};
use tls::{HandshakeMeter, Peek};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Time in which an HTTP/1 connection must close if its slot is needed. A response in progress extends it.
const HTTP1_CLOSE_TIMEOUT: Duration = Duration::from_millis(200);
/// Time for the head of an HTTP/1 request.
pub const HEAD_TIMEOUT: Duration = Duration::from_mins(5);
/// The memory of all connections to the metrics listeners.
const METRICS_BUDGET_BYTES: u64 = 32 << 20;

/// The kind of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listener {
    /// gRPC and HTTP.
    Client,
    /// gRPC only.
    Grpc,
    /// HTTP only.
    Http,
    Metrics,
    Console,
}

/// The TLS settings of a listener.
#[derive(Clone)]
pub enum ListenerTls {
    Plain,
    Secured(TlsListener),
    /// Both; the first byte of a connection decides.
    Either(TlsListener),
}

impl ListenerTls {
    /// The same settings for a listener that speaks only HTTP/1.1.
    pub fn for_http1(self) -> ListenerTls {
        let alone =
            |listener_tls: TlsListener| TlsListener { acceptor: listener_tls.acceptor.for_http1(), ..listener_tls };
        match self {
            ListenerTls::Plain => ListenerTls::Plain,
            ListenerTls::Secured(listener_tls) => ListenerTls::Secured(alone(listener_tls)),
            ListenerTls::Either(listener_tls) => ListenerTls::Either(alone(listener_tls)),
        }
    }
}

/// A connection that is assigned to a client thread.
pub struct Assigned {
    listener: Listener,
    tls: ListenerTls,
    socket: Accepted,
    peer: Arc<ConnectionState>,
    slot: Slot,
}

/// The routes for each kind of listener.
#[derive(Clone)]
pub struct ListenerRoutes {
    pub client: Routes,
    pub http: Routes,
    pub metrics: Routes,
    pub console: Routes,
    pub active_calls: ActiveCalls,
}

impl ListenerRoutes {
    fn of_listener(&self, listener: Listener) -> Routes {
        match listener {
            Listener::Client | Listener::Grpc => self.client.clone(),
            Listener::Http => self.http.clone(),
            Listener::Metrics => self.metrics.clone(),
            Listener::Console => self.console.clone(),
        }
    }
}

/// Settings of connections.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionSettings {
    pub streams_max: u32,
    pub ping_interval: Option<Duration>,
    pub ping_timeout: Duration,
    /// The minimum interval of a client's pings; zero for any.
    pub client_ping_interval_min: Duration,
    /// Time for writes and transfers in progress when the process stops.
    pub timeout: Duration,
}

impl ConnectionSettings {
    fn http2_options(&self, client_ping_interval_min: Duration) -> httpserver::ConnectionOptions {
        let ConnectionSettings { streams_max, ping_interval, ping_timeout, .. } = *self;
        httpserver::ConnectionOptions { streams_max, ping_interval, ping_timeout, client_ping_interval_min }
    }
}

/// Assigns connections to the client threads in turn.
#[derive(Clone)]
pub struct Dispatcher {
    threads: Vec<mpsc::UnboundedSender<Assigned>>,
    turn: Arc<AtomicUsize>,
    clients: Pool,
    /// A separate pool, so that clients and metric scrapers can't displace each other.
    metrics: Pool,
    counters: Arc<Metrics>,
}

/// The descriptors and the memory that some listeners share.
#[derive(Clone)]
struct Pool {
    limiter: Arc<ConnectionLimiter>,
    ledger: Arc<Ledger>,
}

impl Dispatcher {
    pub fn new(
        threads: Vec<mpsc::UnboundedSender<Assigned>>,
        limits: &ConnectionLimits,
        shared: &MemberContext,
    ) -> Dispatcher {
        let report = reclaim::report_excess(shared.metrics().clone(), shared.overload().shortages.clone());
        let limiter = ConnectionLimiter::new(
            limits.clients,
            Some((limits.files, Box::new(os::process::open_files))),
            report.clone(),
        );
        let clients = Pool { limiter, ledger: shared.overload().ledger.clone() };
        let limiter = ConnectionLimiter::new(limits.metrics, None, report);
        let metrics = Pool { limiter, ledger: Ledger::new(Some(METRICS_BUDGET_BYTES)) };
        Dispatcher { threads, turn: Arc::default(), clients, metrics, counters: shared.metrics().clone() }
    }

    /// Starts the tasks that take memory and connections back from clients.
    pub fn start_reclaiming(&self, shared: &MemberContext) {
        tokio::spawn(reclaim::enforce(self.clients.limiter.clone(), shared.rules().clone()));
        let ledger = self.clients.ledger.clone();
        tokio::spawn(async move { ledger.release_free_memory().await });
        for pool in [&self.clients, &self.metrics] {
            let shortages = shared.overload().shortages.clone();
            tokio::spawn(reclaim::run(pool.ledger.clone(), shared.metrics().clone(), shortages));
        }
    }

    /// Waits for a connection that is not a client's. If file descriptors are scarce, client connections are closed for
    /// it.
    pub async fn next_other(&self, listener: &Listening) -> Accepted {
        let socket = listener.next().await;
        self.clients.limiter.admit_other().await;
        socket
    }

    /// `drained_at` is when the listener's queue was last empty.
    async fn next(
        &self,
        kind: Listener,
        listener: &Listening,
        drained_at: &mut Instant,
    ) -> (Accepted, Arc<ConnectionState>, Slot) {
        let pool = if kind == Listener::Metrics { &self.metrics } else { &self.clients };
        loop {
            let socket = pool.limiter.next(listener.next(), drained_at).await;
            if kind == Listener::Metrics {
                self.clients.limiter.admit_other().await;
            }
            let peer = ConnectionState::in_ledger(socket.remote(), &pool.ledger);
            if !pool.limiter.refuses(&peer, *drained_at) {
                let slot = pool.limiter.admit(&peer).await;
                return (socket, peer, slot);
            }
            self.counters.overload_closed_connections.add(1);
        }
    }

    /// Accepts connections of one listener until `stop` is set.
    pub async fn accept(self, kind: Listener, tls: ListenerTls, listener: Listening, mut stop: watch::Receiver<bool>) {
        let mut drained_at = Instant::now();
        loop {
            let (socket, peer, slot) = tokio::select! {
                next = self.next(kind, &listener, &mut drained_at) => next,
                () = stopped(&mut stop) => return,
            };
            let handle = self.turn.fetch_add(1, Ordering::Relaxed) % self.threads.len();
            if self.threads[handle].send(Assigned { listener: kind, tls: tls.clone(), socket, peer, slot }).is_err() {
                return;
            }
        }
    }
}

/// Resolves once `stop` is set or its sender is gone.
pub async fn stopped(stop: &mut watch::Receiver<bool>) {
    drop(stop.wait_for(|stop| *stop).await);
}

/// Serves the connections of this thread until `stop` is set and they have ended or used up their grace period.
pub async fn serve(
    mut connections: mpsc::UnboundedReceiver<Assigned>,
    routes: ListenerRoutes,
    settings: ConnectionSettings,
    metrics: Arc<Metrics>,
    mut stop: watch::Receiver<bool>,
) {
    let mut tasks = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            assigned = connections.recv() => match assigned {
                Some(assigned) => {
                    let listener_routes = routes.of_listener(assigned.listener);
                    let (active_calls, peer) = (routes.active_calls.clone(), assigned.peer.clone());
                    let served = connection(assigned, listener_routes, active_calls, settings, metrics.clone(), stop.clone());
                    peer.account.set_task(tasks.spawn(served));
                }
                None => break,
            },
            () = stopped(&mut stop) => break,
            Some(_) = tasks.join_next() => {}
        }
    }
    while tasks.join_next().await.is_some() {}
}

/// A connection after its handshake.
pub struct Admitted {
    pub stream: Stream,
    pub conn: ConnInfo,
    pub secured: bool,
    /// The client has agreed to HTTP/2 in the TLS handshake.
    pub has_chosen_http2: bool,
}

/// Performs the TLS handshake if the listener requires one; `None` if it failed, which is logged. `episodes` learn
/// of clients that fail for a certificate.
pub async fn admit(
    stream: Stream,
    tls: &ListenerTls,
    listener: Listener,
    remote: Option<SocketAddr>,
    episodes: Option<&ClientEpisodes>,
    meter: &HandshakeMeter,
) -> Option<Admitted> {
    let listener_tls = match tls {
        ListenerTls::Plain => None,
        ListenerTls::Secured(listener_tls) => Some(listener_tls),
        ListenerTls::Either(listener_tls) => {
            let first = tokio::time::timeout(HEAD_TIMEOUT, stream.first_byte()).await.ok()?.ok()??;
            (first == tls::HANDSHAKE_RECORD).then_some(listener_tls)
        }
    };
    let Some(listener_tls) = listener_tls else {
        return Some(Admitted { stream, conn: ConnInfo::default(), secured: false, has_chosen_http2: false });
    };
    match listener_tls.acceptor.accept_metered(stream, remote.map(|remote| remote.ip()), meter).await {
        Ok(tls::TlsConnection { stream, certificate }) => {
            let name = certificate.filter(|_| listener_tls.names_callers).map(|c| Arc::from(c.common_name()));
            let conn = ConnInfo { common_name: name.filter(|name: &Arc<str>| !name.is_empty()) };
            let has_chosen_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
            Some(Admitted { stream: Stream::Tls(Box::new(stream)), conn, secured: true, has_chosen_http2 })
        }
        Err(rejected) => {
            let remote = remote.map_or_else(|| "@".to_owned(), |remote| remote.to_string());
            log_rejected(listener, &remote, &rejected);
            let is_of_client = matches!(listener, Listener::Client | Listener::Grpc | Listener::Http);
            if let Some(episodes) = episodes.filter(|_| is_of_client && rejected.is_for_certificate()) {
                episodes.note(Kind::RefusedHandshake, |episode| episode.detail = describe(&remote, &rejected).into());
            }
            None
        }
    }
}

fn describe(remote: &str, rejected: &tls::RejectedConnection) -> String {
    // Anybody can send a certificate, with a name of any length.
    let name = rejected.certificate.as_ref().map(|names| format!(" as \"{:.64}\"", names.common_name));
    format!("from {remote}{}: {:.200}", name.unwrap_or_default(), rejected.error)
}

fn log_rejected(listener: Listener, remote: &str, rejected: &tls::RejectedConnection) {
    let endpoint = match listener {
        Listener::Metrics => "metrics",
        Listener::Console => "console",
        Listener::Client | Listener::Grpc | Listener::Http => "client",
    };
    lines::rejected_connection(endpoint, remote, rejected);
}

async fn connection(
    assigned: Assigned,
    routes: Routes,
    active_calls: ActiveCalls,
    settings: ConnectionSettings,
    metrics: Arc<Metrics>,
    stop: watch::Receiver<bool>,
) {
    let Assigned { socket, listener, tls, peer, slot: _slot } = assigned;
    let remote = peer.remote;
    let stream = match socket.connect() {
        Ok(stream) => stream,
        Err(failure) => {
            logging::debug("connection lost before it was served", &[("error", failure.to_string().into())]);
            return;
        }
    };
    let mut stopping = stop.clone();
    let meter = HandshakeMeter::default();
    // Boxed, so that the connection does not keep this memory.
    let handshake = Box::pin(admit(stream, &tls, listener, remote, Some(&metrics.episodes), &meter));
    let admitted = tokio::select! {
        admitted = peer.account.charge_handshake(|| meter.held_bytes(), handshake) => admitted,
        () = stopped(&mut stopping) => return,
        () = peer.evicted() => return,
    };
    // The ledger reports a lack of memory.
    let Ok(Some(Admitted { stream, conn, secured, has_chosen_http2 })) = admitted else { return };
    let routes = routes.of_connection(peer.clone(), conn, secured && listener != Listener::Grpc);
    // Behind TLS etcd uses Go's HTTP server, which does not limit pings, except for listeners that serve only gRPC.
    let ping_min =
        if secured && listener != Listener::Grpc { Duration::ZERO } else { settings.client_ping_interval_min };
    let served = async {
        let mut stopping = stop.clone();
        let greeted = tokio::select! {
            greeted = tokio::time::timeout(HEAD_TIMEOUT, Rewind::detect_protocol(stream)) => greeted,
            // There was no request yet.
            () = stopped(&mut stopping) => return Ok(()),
            () = peer.evicted() => return Ok(()),
        };
        let ended = match greeted {
            Ok(Ok((protocol, stream))) if protocol == Protocol::Http2 || has_chosen_http2 => {
                let (service, mut stop) = (Http2Service::new(routes, active_calls), stop.clone());
                let options = settings.http2_options(ping_min);
                let served = httpserver::serve(stream, options, &peer, stopped(&mut stop), service);
                served.await.map_err(Into::into)
            }
            // This listener does not speak HTTP/1.
            Ok(Ok(_)) if listener == Listener::Grpc => Ok(()),
            Ok(Ok((_, stream))) => {
                let _call = active_calls.begin();
                let stream = MonitoredStream::new(stream, peer.clone());
                http1(stream, routes, &peer, &mut stop.clone()).await.map_err(Into::into)
            }
            Ok(Err(failure)) => Err(failure.into()),
            // The client has sent nothing.
            Err(_) => Ok(()),
        };
        // An upgraded connection, such as a WebSocket, keeps its slot until it ends.
        peer.upgrade_ended().await;
        ended
    };
    let outcome: Result<(), BoxError> = tokio::select! {
        outcome = served => outcome,
        () = async {
            stopped(&mut stop.clone()).await;
            peer.grace_period(settings.timeout).await;
        } => return,
    };
    if let Err(failure) = outcome {
        logging::debug("connection ended", &[("error", failure.to_string().into())]);
    }
}

/// Serves an HTTP/1 connection. When asked to stop, it ends after the request in progress.
async fn http1<S>(
    stream: S,
    routes: Routes,
    peer: &Arc<ConnectionState>,
    stop: &mut watch::Receiver<bool>,
) -> Result<(), hyper::Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (stream, routes) = half_closed::keep_half_open(stream, routes, peer.clone());
    let mut builder = http1::Builder::new();
    // Title case, as Go's servers write headers: some clients compare them.
    builder.title_case_headers(true).timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    let mut served = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), routes).with_upgrades());
    tokio::select! {
        outcome = served.as_mut() => return outcome,
        () = stopped(stop) => served.as_mut().graceful_shutdown(),
        () = peer.evicted() => {
            served.as_mut().graceful_shutdown();
            loop {
                match tokio::time::timeout(HTTP1_CLOSE_TIMEOUT, served.as_mut()).await {
                    Ok(outcome) => return outcome,
                    // An incomplete request head must not delay it.
                    Err(_elapsed) if peer.is_evictable() => return Ok(()),
                    // A request that had arrived gets its response, however slowly the client reads it.
                    Err(_elapsed) => {}
                }
            }
        }
    }
    served.await
}
