//! HTTP/1 requests to members, each over its own connection.

use bytes::Bytes;
use gotext::Url;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
pub use netio::http1::Fault;
use netio::http1::{Destination, Dialer, Timeouts, read_body, send_once};
use tls::Connector;

use crate::https_proxy;

/// The largest response body that is accepted.
const BODY_BYTES_MAX: usize = 1 << 30;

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
    let destination = Destination::of_url(url)?;
    let proxy_policy = https_proxy::policy_for(&destination);
    send_once(Dialer { connector: tls.cloned(), proxy_policy, timeouts: Timeouts::default() }, destination, request)
        .await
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
    read_body(response, BODY_BYTES_MAX).await
}
