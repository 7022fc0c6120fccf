//! An HTTP/1.1 client for other members.

use std::error::Error as _;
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
use netio::TimeoutStream;
use proto::quoratepb::link_facts::Cause;
use tls::RefusedCertificate;
use tokio::time::Instant;

use super::connection::DialError;
use super::pool::{Connection, Demand, Loan, Pool, Priority};
use super::url::PeerUrl;
use crate::config::Dialing;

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
    #[error(transparent)]
    Dial(#[from] DialError),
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
            HttpError::Dial(error) if error.cause().kind() == io::ErrorKind::ConnectionRefused => {
                (None, Cause::Refused)
            }
            HttpError::Dial(error) => (Some(error.cause()), Cause::Unknown),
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

/// Whether the connection was closed before the request was sent, or before the head of a response was complete.
fn has_no_response(error: &hyper::Error) -> bool {
    error.is_canceled() || error.is_incomplete_message()
}

fn io_error_of(error: &hyper::Error) -> Option<&io::Error> {
    // A failure before the request was written is wrapped once more.
    std::iter::successors(error.source(), |cause| (*cause).source()).find_map(|cause| cause.downcast_ref())
}

/// Sends requests. Clones share their connections.
#[derive(Clone)]
pub(crate) struct HttpClient {
    pool: Arc<Pool>,
    demand: Demand,
}

impl HttpClient {
    pub fn new(dialing: Dialing) -> HttpClient {
        HttpClient { pool: Arc::new(Pool::new(dialing)), demand: Demand::default() }
    }

    /// Makes the current runtime run the connections, whichever thread sends a request.
    pub fn bind_to_runtime(&self) {
        self.pool.bind_to_runtime();
    }

    pub fn with_priority(&self, priority: Priority) -> HttpClient {
        HttpClient { pool: self.pool.clone(), demand: Demand { priority, ..self.demand } }
    }

    /// A clone that uses only connections which were opened since this time.
    pub fn with_connections_since(&self, since: Instant) -> HttpClient {
        HttpClient { pool: self.pool.clone(), demand: Demand { opened_since: Some(since), ..self.demand } }
    }

    /// Sends a request and reads the response of at most `max` bytes, all within `timeout`.
    pub async fn request(
        &self,
        url: &PeerUrl,
        request: HttpRequest,
        max: usize,
        timeout: Duration,
    ) -> Result<Response<Bytes>, HttpError> {
        let response = self.request_without_timeout(url, request, max, has_no_response);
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
        let (mut loan, sender, response) = self.send_pooled(url, request, may_repeat).await?;
        let (head, body) = response.into_parts();
        let body = read_body(body, max).await?;
        loan.connection = Some(Connection::Used(sender));
        Ok(Response::from_parts(head, body))
    }

    /// Sends a request whose response may have any size. Its connection is not used again.
    pub async fn request_large(&self, url: &PeerUrl, request: HttpRequest) -> Result<Response<Incoming>, HttpError> {
        let (_, _, response) = self.send_pooled(url, request, has_no_response).await?;
        Ok(response)
    }

    /// Sends the request again if the other end has closed a connection of the pool at that moment.
    async fn send_pooled(
        &self,
        url: &PeerUrl,
        request: HttpRequest,
        may_repeat: fn(&hyper::Error) -> bool,
    ) -> Result<(Loan, SendRequest<RequestBody>, Response<Incoming>), HttpError> {
        let mut demand = self.demand;
        loop {
            let asked_at = Instant::now();
            let mut loan = self.pool.borrow(url, demand).await?;
            let is_fresh = loan.began >= asked_at && matches!(loan.connection, Some(Connection::New(_)));
            match self.send(url, &mut loan, request.clone()).await {
                Ok((sender, response)) => return Ok((loan, sender, response)),
                // All other old connections may be closed too.
                Err(HttpError::Http(error)) if !is_fresh && (error.is_closed() || may_repeat(&error)) => {
                    demand.opened_since = Some(Instant::now());
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Takes the connection out of the loan, so that it is closed if the caller gives up.
    async fn send(
        &self,
        url: &PeerUrl,
        loan: &mut Loan,
        request: HttpRequest,
    ) -> Result<(SendRequest<RequestBody>, Response<Incoming>), HttpError> {
        let body = Full::new(request.body).map_err(|never| match never {}).boxed_unsync();
        let request = build_request(url, request.method, &request.path, request.headers, body)?;
        match loan.connection.take().expect("invariant: a loan is used once") {
            Connection::Used(mut sender) => {
                // A connection is ready only a moment after its last response was read.
                sender.ready().await?;
                let response = sender.send_request(request).await?;
                Ok((sender, response))
            }
            Connection::New(stream) => {
                let outcome = self.send_first(stream, request).await;
                loan.record_first_response(outcome.as_ref().ok().map(|(_, response)| response.headers()));
                Ok(outcome?)
            }
        }
    }

    /// Opens a connection for [`Self::request_streaming`], outside the pool.
    pub async fn connect(&self, url: &PeerUrl, write_timeout: Duration) -> Result<TimeoutStream, HttpError> {
        Ok(self.pool.open_own(url, write_timeout).await?)
    }

    /// Sends a request on a connection of its own. The bodies of the request and the response may be endless.
    pub async fn request_streaming(
        &self,
        connection: TimeoutStream,
        url: &PeerUrl,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: RequestBody,
    ) -> Result<Response<Incoming>, HttpError> {
        let (_, response) = self.send_first(connection, build_request(url, method, path, headers, body)?).await?;
        Ok(response)
    }

    /// Begins HTTP on a connection. It is closed when the sender and the response were dropped.
    ///
    /// Boxed, so that HTTP is not compiled again in each crate that awaits a request.
    fn send_first(
        &self,
        stream: TimeoutStream,
        request: Request<RequestBody>,
    ) -> BoxFuture<'_, hyper::Result<(SendRequest<RequestBody>, Response<Incoming>)>> {
        Box::pin(async move {
            let (mut sender, connection) =
                http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await?;
            // The request comes first, so that it gets the error if the connection has failed already.
            let response = sender.send_request(request);
            self.pool.spawn(async move { drop(connection.await) });
            Ok((sender, response.await?))
        })
    }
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

    use nonpoison::Mutex;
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
