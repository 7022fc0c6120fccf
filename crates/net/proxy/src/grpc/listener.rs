//! Listeners and connections of the proxy.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderValue, Request};
use http_body_util::BodyExt;
use httpserver::{
    ActiveCall, CallParts, ConnectionLimiter, ConnectionOptions, ConnectionState, IncomingBody, MonitoredStream,
    PacedBody, Protocol, Rewind, Service, Slot,
};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use memory_budget::Ledger;
use netio::Stream;
use tls::Acceptor;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use super::service::Proxy;
use proto::calls::Method;

/// The delay after a failed accept, which is usually due to a lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long transfers may take to finish when the process stops: a member's default.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(7);
/// The timeout for the first bytes of a connection, which show its protocol.
const DETECTION_TIMEOUT: Duration = Duration::from_mins(5);

/// A socket that accepts client connections.
pub struct Listener {
    pub socket: Socket,
    /// `None` for connections without TLS.
    pub tls: Option<Acceptor>,
}

/// A socket that listens.
pub enum Socket {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Socket {
    /// The next connection, and its remote address if it has one.
    async fn accept(&self) -> std::io::Result<(Stream, Option<SocketAddr>)> {
        match self {
            Socket::Tcp(listener) => {
                let (stream, remote) = listener.accept().await?;
                Ok((Stream::Tcp(stream), Some(netio::canonical(remote))))
            }
            Socket::Unix(listener) => Ok((Stream::Unix(listener.accept().await?.0), None)),
        }
    }
}

impl Listener {
    /// The next connection within the limit. `drained_at` is when the listener's queue was last empty.
    async fn next(
        &self,
        limiter: &Arc<ConnectionLimiter>,
        ledger: &Arc<Ledger>,
        drained_at: &mut Instant,
    ) -> (Stream, Arc<ConnectionState>, Slot) {
        loop {
            match limiter.next(self.socket.accept(), drained_at).await {
                Ok((stream, remote)) => {
                    let peer = ConnectionState::in_ledger(remote, ledger);
                    if !limiter.refuses(&peer, *drained_at) {
                        let slot = limiter.admit(&peer).await;
                        return (stream, peer, slot);
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }
}

/// Accepts connections until `stop` is set, then waits up to [`SHUTDOWN_TIMEOUT`] for calls in progress.
pub async fn accept(
    listener: Listener,
    limiter: &Arc<ConnectionLimiter>,
    proxy: Arc<Proxy>,
    options: ConnectionOptions,
    mut stop: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    let mut drained_at = Instant::now();
    loop {
        let (stream, peer, slot) = tokio::select! {
            next = listener.next(limiter, &proxy.ledger, &mut drained_at) => next,
            _ = stop.wait_for(|stop| *stop) => break,
        };
        while connections.try_join_next().is_some() {}
        let proxy = proxy.clone();
        let acceptor = listener.tls.clone();
        let stop = stop.clone();
        let account = peer.account.clone();
        // Boxed, since an ended task stays in the set until the next connection comes.
        account.set_task(connections.spawn(Box::pin(async move {
            let _slot = slot;
            let grace_period = async {
                drop(stop.clone().wait_for(|stop| *stop).await);
                peer.grace_period(SHUTDOWN_TIMEOUT).await;
            };
            tokio::select! {
                () = connection(stream, peer.clone(), acceptor, proxy, options, stop.clone()) => {}
                () = grace_period => {}
            }
        })));
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

async fn connection(
    stream: Stream,
    peer: Arc<ConnectionState>,
    acceptor: Option<Acceptor>,
    proxy: Arc<Proxy>,
    options: ConnectionOptions,
    stop: watch::Receiver<bool>,
) {
    let remote = peer.remote;
    if matches!(&stream, Stream::Tcp(stream) if stream.set_nodelay(true).is_err()) {
        return;
    }
    let Some(acceptor) = acceptor else { return http(stream, false, peer, proxy, options, stop).await };
    let meter = tls::HandshakeMeter::default();
    let handshake = acceptor.accept_metered(stream, remote.map(|remote| remote.ip()), &meter);
    // The ledger reports a lack of memory.
    let Ok(accepted) = peer.account.charge_handshake(|| meter.held_bytes(), handshake).await else { return };
    match accepted {
        Ok(secured) => http(secured.stream, true, peer, proxy, options, stop).await,
        Err(rejected) if rejected.quiet => {}
        Err(rejected) => {
            let remote = remote.map(|remote| remote.to_string()).unwrap_or_default();
            tracing::warn!(
                "remote-addr" = remote,
                "server-name" = rejected.server_name,
                error = rejected.error,
                "rejected connection"
            );
        }
    }
}

async fn http<S>(
    stream: S,
    is_secured: bool,
    peer: Arc<ConnectionState>,
    proxy: Arc<Proxy>,
    options: ConnectionOptions,
    mut stop: watch::Receiver<bool>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let detected = tokio::select! {
        detected = tokio::time::timeout(DETECTION_TIMEOUT, Rewind::detect_protocol(stream)) => detected,
        _ = stop.wait_for(|stop| *stop) => return,
        () = peer.evicted() => return,
    };
    let ended = match detected {
        Ok(Ok((Protocol::Http2, stream))) => {
            http2(stream, is_secured, &peer, proxy, options, stop).await.map_err(|e| e.to_string())
        }
        Ok(Ok((Protocol::Other, stream))) => {
            http1(MonitoredStream::new(stream, peer.clone()), is_secured, peer, proxy, stop)
                .await
                .map_err(|e| e.to_string())
        }
        Ok(Err(error)) => Err(error.to_string()),
        Err(_elapsed) => Ok(()),
    };
    if let Err(error) = ended {
        tracing::debug!(error, "connection ended");
    }
}

async fn http2<S>(
    stream: S,
    is_secured: bool,
    peer: &Arc<ConnectionState>,
    proxy: Arc<Proxy>,
    options: ConnectionOptions,
    mut stop: watch::Receiver<bool>,
) -> std::io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let stop = async { drop(stop.wait_for(|stop| *stop).await) };
    httpserver::serve(stream, options, peer, stop, Http2Service { proxy, peer: peer.clone(), is_secured }).await
}

/// Serves the calls of an HTTP/2 connection.
struct Http2Service {
    proxy: Arc<Proxy>,
    peer: Arc<ConnectionState>,
    is_secured: bool,
}

impl Service for Http2Service {
    type Body = PacedBody<Body>;
    type Response = Pin<Box<dyn Future<Output = Result<http::Response<PacedBody<Body>>, Infallible>> + Send>>;
    type Guard = ActiveCall;

    fn may_wait(&self, path: &str) -> bool {
        Method::of_path(path).is_none_or(|method| method.row().may_delay && !method.row().may_block)
    }

    fn call(&self, mut request: Request<IncomingBody>, authority: Option<HeaderValue>) -> CallParts<Http2Service> {
        if let Some(authority) = authority {
            request.headers_mut().entry(HOST).or_insert(authority);
        }
        let (proxy, is_secured) = (self.proxy.clone(), self.is_secured);
        let account = self.peer.account.clone();
        let call = self.peer.start_call();
        let response = async move {
            Ok(proxy.handle(request.map(canceled), &account, is_secured).await.map(|body| PacedBody::new(body, call)))
        };
        CallParts { response: Box::pin(response), deadline: None, guard: self.peer.start_call() }
    }
}

/// The body of a request. An error means that the client has canceled the call.
fn canceled<B>(body: B) -> Body
where
    B: http_body::Body<Data = Bytes, Error: std::error::Error> + Send + 'static,
{
    Body::new(body.map_err(|error| Status::cancelled(error.to_string())))
}

async fn http1<S>(
    stream: S,
    is_secured: bool,
    peer: Arc<ConnectionState>,
    proxy: Arc<Proxy>,
    mut stop: watch::Receiver<bool>,
) -> Result<(), hyper::Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).title_case_headers(true);
    let service = service_fn(|request: Request<Incoming>| {
        let proxy = proxy.clone();
        let active_call = peer.start_call();
        let account = peer.account.clone();
        let request = request.map(canceled);
        async move {
            Ok::<_, Infallible>(
                proxy.handle(request, &account, is_secured).await.map(|body| PacedBody::new(body, active_call)),
            )
        }
    });
    let mut serving = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        ended = serving.as_mut() => return ended,
        _ = stop.wait_for(|stop| *stop) => serving.as_mut().graceful_shutdown(),
        () = peer.evicted() => serving.as_mut().graceful_shutdown(),
    }
    // If this takes too long, [`accept`] aborts the connection.
    serving.await
}
