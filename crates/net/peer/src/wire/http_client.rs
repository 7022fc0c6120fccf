//! An HTTP/1.1 client for other members. It reuses connections for a short time.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::Body;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::HOST;
use hyper::{HeaderMap, Method, Request, Response};
use hyper_util::rt::TokioIo;
use nonpoison::Mutex;
use proto::quoratepb::link_facts::Cause;
use tls::RefusedCertificate;
use tokio::time::Instant;

use super::connection::connect;
use super::url::PeerUrl;
use crate::config::Dialing;

/// The most idle connections to one address. Only requests about leases use this many at a time.
pub(crate) const IDLE_CONNECTIONS_MAX: usize = 200;
/// Shorter than the 5 s after which the other end closes an idle connection, and longer than the 4 s between probes.
const IDLE_TIMEOUT: Duration = Duration::from_millis(4800);

pub(crate) type RequestBody = UnsyncBoxBody<Bytes, io::Error>;

#[derive(Clone, Debug)]
pub(crate) struct HttpRequest {
    pub method: Method,
    pub path: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// The reason why a request has no response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HttpError {
    #[error("{0}")]
    Connect(io::Error),
    #[error("{}", io_error_of(.0).map_or_else(|| .0.to_string(), tls::error_text))]
    Http(#[from] hyper::Error),
    #[error("invalid request: {0}")]
    Request(#[from] http::Error),
    #[error("no response within {0:?}")]
    TimedOut(Duration),
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    #[error("the response is incomplete")]
    Truncated,
}

impl HttpError {
    pub fn cause(&self) -> Cause {
        let (failure, otherwise) = match self {
            HttpError::Connect(failure) if failure.kind() == io::ErrorKind::ConnectionRefused => (None, Cause::Refused),
            HttpError::Connect(failure) => (Some(failure), Cause::Unknown),
            // With TLS 1.3, the server's verdict arrives after the handshake.
            HttpError::Http(error) => (io_error_of(error), Cause::Closed),
            _ => (None, Cause::Unknown),
        };
        match failure.and_then(RefusedCertificate::of) {
            Some(RefusedCertificate::Own) => Cause::OwnCertificate,
            Some(RefusedCertificate::Other) => Cause::OtherCertificate,
            None => otherwise,
        }
    }
}

fn io_error_of(error: &hyper::Error) -> Option<&io::Error> {
    std::error::Error::source(error)?.downcast_ref()
}

/// Sends requests, and reuses connections.
#[derive(Clone)]
pub(crate) struct HttpClient {
    dialing: Arc<Dialing>,
    idle: Arc<Mutex<HashMap<String, Vec<IdleConnection>>>>,
}

struct IdleConnection {
    sender: SendRequest<RequestBody>,
    since: Instant,
}

impl HttpClient {
    pub fn new(dialing: Dialing) -> HttpClient {
        HttpClient { dialing: Arc::new(dialing), idle: Arc::default() }
    }

    /// Sends a request and reads the response of at most `max` bytes, all within `timeout`.
    pub async fn request(
        &self,
        url: &PeerUrl,
        request: HttpRequest,
        max: usize,
        timeout: Duration,
    ) -> Result<Response<Bytes>, HttpError> {
        let may_repeat = |error: &hyper::Error| error.is_canceled() || error.is_incomplete_message();
        let response = self.request_without_timeout(url, request, max, may_repeat);
        tokio::time::timeout(timeout, response).await.map_err(|_| HttpError::TimedOut(timeout))?
    }

    /// Like [`Self::request`], but it repeats no request that the other end may have got.
    pub async fn request_once(
        &self,
        url: &PeerUrl,
        request: HttpRequest,
        max: usize,
        timeout: Duration,
    ) -> Result<Response<Bytes>, HttpError> {
        let response = self.request_without_timeout(url, request, max, hyper::Error::is_canceled);
        tokio::time::timeout(timeout, response).await.map_err(|_| HttpError::TimedOut(timeout))?
    }

    async fn request_without_timeout(
        &self,
        url: &PeerUrl,
        request: HttpRequest,
        max: usize,
        may_repeat: fn(&hyper::Error) -> bool,
    ) -> Result<Response<Bytes>, HttpError> {
        // A connection is ready only a moment after its last response was read.
        if let Some(mut sender) = self.take_idle(url)
            && sender.ready().await.is_ok()
        {
            match self.request_on(url, sender, request.clone(), max).await {
                // The other end closed the idle connection at that moment.
                Err(HttpError::Http(error)) if may_repeat(&error) => {}
                outcome => return outcome,
            }
        }
        let sender = self.connect(url, self.dialing.write_timeout).await?;
        self.request_on(url, sender, request, max).await
    }

    async fn request_on(
        &self,
        url: &PeerUrl,
        mut sender: SendRequest<RequestBody>,
        request: HttpRequest,
        max: usize,
    ) -> Result<Response<Bytes>, HttpError> {
        let body = Full::new(request.body).map_err(|never| match never {}).boxed_unsync();
        let request = build_request(url, request.method, &request.path, request.headers, body)?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = read_body(body, max).await?;
        self.keep_idle(url, sender);
        Ok(Response::from_parts(head, body))
    }

    /// Sends a request on a new connection. The bodies of the request and the response may be endless.
    pub async fn request_streaming(
        &self,
        url: &PeerUrl,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: RequestBody,
        write_timeout: Duration,
    ) -> Result<Response<Incoming>, HttpError> {
        let mut sender = self.connect(url, write_timeout).await?;
        Ok(sender.send_request(build_request(url, method, path, headers, body)?).await?)
    }

    /// Opens a connection. It is closed when the sender and the response were dropped.
    ///
    /// Boxed, so that the state of a TLS handshake is not a part of every request, and so that TLS and HTTP are not
    /// compiled again in each crate that awaits a request.
    fn connect<'a>(
        &'a self,
        url: &'a PeerUrl,
        write_timeout: Duration,
    ) -> BoxFuture<'a, Result<SendRequest<RequestBody>, HttpError>> {
        Box::pin(async move {
            let connection = connect(url, &self.dialing, write_timeout).await.map_err(HttpError::Connect)?;
            let (sender, connection) =
                http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(connection)).await?;
            tokio::spawn(async move {
                // The request returns the error.
                let _ended = connection.await;
            });
            Ok(sender)
        })
    }

    fn take_idle(&self, url: &PeerUrl) -> Option<SendRequest<RequestBody>> {
        let mut idle = self.idle.lock();
        let kept = idle.get_mut(&pool_key(url))?;
        while let Some(IdleConnection { sender, since }) = kept.pop() {
            if since.elapsed() < IDLE_TIMEOUT && !sender.is_closed() {
                return Some(sender);
            }
        }
        idle.remove(&pool_key(url));
        None
    }

    fn keep_idle(&self, url: &PeerUrl, sender: SendRequest<RequestBody>) {
        if sender.is_closed() {
            return;
        }
        let mut idle = self.idle.lock();
        let kept = idle.entry(pool_key(url)).or_default();
        kept.retain(|idle| idle.since.elapsed() < IDLE_TIMEOUT);
        if kept.len() < IDLE_CONNECTIONS_MAX {
            kept.push(IdleConnection { sender, since: Instant::now() });
        }
    }
}

/// Identifies connections that can be used for the same requests.
fn pool_key(url: &PeerUrl) -> String {
    format!("{}{}", if url.tls { "tls " } else { "" }, url.authority)
}

fn build_request(
    url: &PeerUrl,
    method: Method,
    path: &str,
    headers: HeaderMap,
    body: RequestBody,
) -> Result<Request<RequestBody>, http::Error> {
    let mut request =
        Request::builder().method(method).uri(url.target(path)).header(HOST, url.host().as_bytes()).body(body)?;
    request.headers_mut().extend(headers);
    Ok(request)
}

/// Reads a body of at most `max` bytes.
pub(crate) async fn read_body(body: Incoming, max: usize) -> Result<Bytes, HttpError> {
    if body.size_hint().lower() > max as u64 {
        return Err(HttpError::TooLarge(max));
    }
    match Limited::new(body, max).collect().await {
        Ok(whole) => Ok(whole.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(HttpError::TooLarge(max)),
        Err(_) => Err(HttpError::Truncated),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Responds to every request, and counts the connections.
    async fn respond_to_all(listener: TcpListener, connections: Arc<Mutex<usize>>) {
        listener.set_nonblocking(true).unwrap();
        let listener = tokio::net::TcpListener::from_std(listener).unwrap();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            *connections.lock() += 1;
            tokio::spawn(async move {
                let mut head = [0; 1024];
                while stream.read(&mut head).await.is_ok_and(|read| read > 0) {
                    stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
                }
            });
        }
    }

    #[tokio::test]
    async fn a_connection_is_reused_for_the_next_probe() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let url = PeerUrl::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let connections = Arc::new(Mutex::new(0));
        tokio::spawn(respond_to_all(listener, connections.clone()));
        let client = HttpClient::new(Dialing::new(Duration::from_secs(1)));
        let request =
            HttpRequest { method: Method::GET, path: "/".into(), headers: HeaderMap::new(), body: Bytes::new() };
        for (pause_secs, expected) in [(0, 1), (4, 1), (4, 1), (5, 2)] {
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(pause_secs)).await;
            tokio::time::resume();
            client.request(&url, request.clone(), 0, Duration::from_mins(1)).await.unwrap();
            assert_eq!(*connections.lock(), expected, "after {pause_secs} s");
        }
    }
}
