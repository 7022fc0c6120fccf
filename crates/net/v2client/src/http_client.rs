//! An HTTP/1.1 client, which reuses its connections.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{HeaderValue, PROXY_AUTHORIZATION};
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use netio::{ProxyPolicy, ProxyProtocol};

use crate::dial::{Destination, DialError, Dialer, HttpConnector};

/// The maximum number of idle connections to a host, as in etcd's proxy.
const IDLE_MAX: usize = 128;
/// Shorter than the time after which servers close idle connections.
const IDLE_AGE_MAX: Duration = Duration::from_secs(60);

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

/// Why there is no response.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct HttpError {
    text: String,
    /// Whether the request was not sent, because there was no connection.
    pub not_sent: bool,
}

impl HttpClient {
    pub fn new(connector: tls::Connector, proxy_policy: ProxyPolicy, timeouts: Timeouts) -> HttpClient {
        let dialer = Arc::new(Dialer { connector, proxy_policy, timeouts });
        let client = Client::builder(TokioExecutor::new())
            .http1_title_case_headers(true)
            .pool_max_idle_per_host(IDLE_MAX)
            .pool_idle_timeout(IDLE_AGE_MAX)
            .pool_timer(TokioTimer::new())
            .build(HttpConnector(dialer.clone()));
        HttpClient { client, dialer }
    }

    /// Sends a request to its URL. The caller must read the body of the response.
    pub async fn send(&self, mut request: Request<Full<Bytes>>) -> Result<Response<Incoming>, HttpError> {
        if let Some(value) = self.proxy_authorization(request.uri()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, value);
        }
        self.start(request).await.map_err(|error| {
            let not_sent = error.is_connect();
            HttpError { text: innermost_text(&error), not_sent }
        })
    }

    /// Not a part of the future of [`Self::send`], with which each calling crate would compile the HTTP client again.
    fn start(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        self.client.request(request)
    }

    /// Sends a request and reads the whole response, with a body of at most `max` bytes, within `time`.
    pub async fn fetch(
        &self,
        request: Request<Full<Bytes>>,
        max: usize,
        time: Duration,
    ) -> Result<Response<Bytes>, HttpError> {
        let response = async {
            let (head, body) = self.send(request).await?.into_parts();
            let body = Limited::new(body, max).collect().await;
            let body = body.map_err(|error| HttpError { text: innermost_text(error.as_ref()), not_sent: false })?;
            Ok(Response::from_parts(head, body.to_bytes()))
        };
        let timed_out = |_| Err(HttpError { text: format!("no response within {time:?}"), not_sent: false });
        tokio::time::timeout(time, response).await.unwrap_or_else(timed_out)
    }

    /// The credentials for a proxy that forwards individual requests. Tunnels are authorized when they are opened.
    fn proxy_authorization(&self, uri: &Uri) -> Option<HeaderValue> {
        let destination = Destination::parse(uri).ok().filter(|destination| !destination.tls && !destination.unix)?;
        let proxy = self.dialer.proxy_policy.proxy_for(false, &destination.host, destination.port).ok()??;
        if proxy.protocol == ProxyProtocol::Socks5 {
            return None;
        }
        HeaderValue::from_str(&proxy.authorization()?).ok()
    }
}

/// The text of the innermost error. Those around it are generic texts of the HTTP library.
fn innermost_text(error: &(dyn Error + 'static)) -> String {
    let mut inner = error;
    while !inner.is::<DialError>()
        && let Some(source) = inner.source()
    {
        inner = source;
    }
    inner.to_string()
}
