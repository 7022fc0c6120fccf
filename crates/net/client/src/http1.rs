//! HTTP/1 requests to members, each over its own connection. Errors have the text of Go's `net/http`.

use bytes::Bytes;
use gotext::Url;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use netio::{DialError, Duplex};
use tls::Connector;

use crate::client::BoxFuture;

/// The largest response body that is accepted.
const BODY_BYTES_MAX: usize = 1 << 30;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub text: String,
    /// Whether the server may have received the request.
    pub sent: bool,
    /// Whether it is a network error, not a protocol error.
    pub of_network: bool,
}

impl Fault {
    /// A request that was not sent.
    pub fn unsent(text: impl ToString) -> Fault {
        Fault { text: text.to_string(), sent: false, of_network: false }
    }

    /// A request that the server received.
    pub fn answered(text: impl ToString) -> Fault {
        Fault { text: text.to_string(), sent: true, of_network: false }
    }
}

/// Creates the TLS configuration for HTTP/1. Returns `None` if neither the caller (`is_wanted`) nor the scheme of an
/// endpoint asks for TLS.
pub fn connector(
    settings: &tls::Settings,
    is_wanted: bool,
    endpoints: &[String],
) -> Result<Option<Connector>, tls::SetupError> {
    let is_secured = |endpoint: &String| usertext::parse_endpoint(endpoint, false).is_ok_and(|url| url.is_tls());
    let is_wanted = is_wanted || endpoints.iter().any(is_secured);
    is_wanted.then(|| Connector::new(settings, &[b"http/1.1"])).transpose()
}

/// Sends a request to the host of `url`, with TLS if the scheme requires it, and waits for the head of the response.
/// The URI of the request must be a path without a host.
pub async fn send(
    url: &Url,
    tls: Option<&Connector>,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, Fault> {
    boxed_exchange(url, tls, request).await
}

/// Boxed, so that TLS and HTTP are not compiled again in each crate that awaits a request.
fn boxed_exchange<'a>(
    url: &'a Url,
    tls: Option<&'a Connector>,
    request: Request<Full<Bytes>>,
) -> BoxFuture<'a, Result<Response<Incoming>, Fault>> {
    Box::pin(exchange(url, tls, request))
}

async fn exchange(
    url: &Url,
    tls: Option<&Connector>,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, Fault> {
    let plain = dial(url).await.map_err(|error| Fault { text: error.to_string(), sent: false, of_network: true })?;
    let stream = match tls.filter(|_| url.is_tls()) {
        Some(connector) => {
            let host = if url.socket_path().is_some() { "localhost" } else { &url.authority };
            let secured = connector.connect(host, plain).await;
            Box::new(secured.map_err(|error| Fault::unsent(error.to_string()))?)
        }
        None => plain,
    };
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| broken(&error))?;
    // The task ends with the response, or with the runtime.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(|error| broken(&error))
}

/// Gets `path` from an endpoint. An endpoint without a scheme uses TLS if `tls` is set.
pub async fn page(endpoint: &str, path: &str, tls: Option<&Connector>) -> Result<Response<Bytes>, Fault> {
    let url = usertext::parse_endpoint(endpoint, tls.is_some()).map_err(Fault::unsent)?;
    let host = if url.socket_path().is_some() { "localhost" } else { &url.authority };
    let request =
        Request::get(path).header(http::header::HOST, host.as_bytes()).body(Full::default()).map_err(Fault::unsent)?;
    let (head, response) = send(&url, tls, request).await?.into_parts();
    Ok(Response::from_parts(head, body(response).await?))
}

/// Reads the complete body of a response.
pub async fn body(response: Incoming) -> Result<Bytes, Fault> {
    let body = Limited::new(response, BODY_BYTES_MAX).collect().await.map_err(|error| {
        match error.downcast_ref::<hyper::Error>() {
            Some(error) => broken(error),
            None => Fault { of_network: false, text: "the answer is too long".to_owned(), sent: true },
        }
    })?;
    Ok(body.to_bytes())
}

async fn dial(url: &Url) -> Result<Box<dyn Duplex>, DialError> {
    if let Some(path) = url.socket_path() {
        return Ok(Box::new(netio::connect_unix(&path).await?));
    }
    let address = crate::dial::with_port(&url.authority, url.is_tls());
    if url.is_tls() {
        return crate::https_proxy::connect(&address).await;
    }
    Ok(Box::new(netio::connect_tcp(&address, None).await?))
}

fn broken(error: &hyper::Error) -> Fault {
    let source = std::error::Error::source(error).and_then(|source| source.downcast_ref::<std::io::Error>());
    let text = match source {
        Some(source) => tls::error_text(source),
        None if error.is_incomplete_message() || error.is_closed() || error.is_canceled() => "EOF".to_owned(),
        None => error.to_string(),
    };
    Fault { of_network: text.starts_with("read: "), text, sent: true }
}
