//! The HTTP/1.1 client. [`HttpClient`] reuses its connections, and [`send_once`] opens one for a single request.
//!
//! Requests between members don't use it: the crate `peer` decides itself which of them may be repeated.

mod dialer;
mod fault;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{HeaderValue, PROXY_AUTHORIZATION};
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};

use self::dialer::HttpConnector;
pub use self::dialer::{Destination, Dialer};
pub use self::fault::Fault;
use crate::{ProxyPolicy, ProxyProtocol};

/// The maximum number of idle connections to a host, as in etcd's proxy.
const IDLE_MAX: usize = 128;
/// Shorter than the time after which servers close idle connections.
const IDLE_AGE_MAX: Duration = Duration::from_mins(1);

/// The timeouts of a connection; `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timeouts {
    /// The timeout for establishing the connection.
    pub dial: Option<Duration>,
    /// The timeout for receiving data.
    pub read: Option<Duration>,
    /// The timeout for sending data.
    pub write: Option<Duration>,
}

/// Sends requests. Cheap to clone; clones share their connections. Each connection belongs to the runtime that opened
/// it.
#[derive(Clone)]
pub struct HttpClient {
    client: Client<HttpConnector, Full<Bytes>>,
    dialer: Arc<Dialer>,
}

impl HttpClient {
    pub fn new(connector: tls::Connector, proxy_policy: ProxyPolicy, timeouts: Timeouts) -> HttpClient {
        let dialer = Arc::new(Dialer { connector: Some(connector), proxy_policy, timeouts });
        let client = Client::builder(TokioExecutor::new())
            .http1_title_case_headers(true)
            .pool_max_idle_per_host(IDLE_MAX)
            .pool_idle_timeout(IDLE_AGE_MAX)
            .pool_timer(TokioTimer::new())
            .build(HttpConnector(dialer.clone()));
        HttpClient { client, dialer }
    }

    /// Sends a request to its URL. The caller must read the body of the response.
    pub async fn send(&self, mut request: Request<Full<Bytes>>) -> Result<Response<Incoming>, Fault> {
        if let Some(value) = self.proxy_authorization(request.uri()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, value);
        }
        self.start(request).await.map_err(|error| Fault::of_pool(&error))
    }

    /// Kept outside the async [`Self::send`], so that the calling crates don't each compile hyper's client again.
    fn start(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        self.client.request(request)
    }

    /// Sends a request and reads the whole response, with a body of at most `max` bytes, within `time`.
    pub async fn fetch(
        &self,
        request: Request<Full<Bytes>>,
        max: usize,
        time: Duration,
    ) -> Result<Response<Bytes>, Fault> {
        let response = async {
            let (head, body) = self.send(request).await?.into_parts();
            Ok(Response::from_parts(head, read_body(body, max).await?))
        };
        let timed_out = |_| Err(Fault::maybe_sent(format!("no response within {time:?}")));
        tokio::time::timeout(time, response).await.unwrap_or_else(timed_out)
    }

    /// The credentials for a proxy that forwards individual requests. Tunnels are authorized when they are opened.
    fn proxy_authorization(&self, uri: &Uri) -> Option<HeaderValue> {
        let destination =
            Destination::of_uri(uri).ok().filter(|destination| !destination.tls && destination.socket.is_none())?;
        let proxy = self.dialer.proxy_policy.proxy_for(false, &destination.host, destination.port).ok()??;
        if proxy.protocol == ProxyProtocol::Socks5 {
            return None;
        }
        HeaderValue::from_str(&proxy.authorization()?).ok()
    }
}

/// Sends a request over a new connection, and waits for the head of the response. The URI of the request must be a path
/// without a host.
///
/// Boxed, so that TLS and HTTP are not compiled again in each crate that awaits a request.
pub fn send_once(
    dialer: Dialer,
    destination: Destination,
    request: Request<Full<Bytes>>,
) -> BoxFuture<'static, Result<Response<Incoming>, Fault>> {
    Box::pin(async move {
        let stream = TokioIo::new(dialer.connect_in_time(&destination).await?);
        let handshake = hyper::client::conn::http1::handshake(stream).await;
        let (mut sender, connection) = handshake.map_err(|error| Fault::broken(&error))?;
        // The task ends with the response, or with the runtime.
        tokio::spawn(connection);
        sender.send_request(request).await.map_err(|error| Fault::broken(&error))
    })
}

/// Reads the whole body of a response, which may have at most `max` bytes.
pub async fn read_body(body: Incoming, max: usize) -> Result<Bytes, Fault> {
    match Limited::new(body, max).collect().await {
        Ok(whole) => Ok(whole.to_bytes()),
        Err(error) => {
            Err(error.downcast_ref().map_or_else(|| Fault::maybe_sent("the answer is too long"), Fault::broken))
        }
    }
}
