//! Sends a request to an endpoint and follows redirects.

use std::cell::OnceCell;
use std::time::Duration;

use bytes::Bytes;
use client::http1::{Fault, body, send};
use gotext::Url;
use http::{Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use tokio::time::{Instant, timeout, timeout_at};

use crate::client::request::Request;

const REDIRECTS_MAX: u32 = 10;

/// A response with any status.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: StatusCode,
    /// The current index of the cluster at the time of the response; 0 if it is missing.
    pub index: u64,
    pub body: Bytes,
}

/// The settings for requests to endpoints.
pub struct Transport {
    pub tls: tls::Settings,
    connector: OnceCell<tls::Connector>,
    /// The value of the `Authorization` header.
    pub authorization: Option<String>,
    /// The timeout for the response header; zero means none.
    pub header_timeout: Duration,
    /// Whether to print each request to standard error.
    pub debug: bool,
}

impl Transport {
    pub fn new(tls: tls::Settings, header_timeout: Duration, debug: bool) -> Transport {
        Transport { tls, connector: OnceCell::new(), authorization: None, header_timeout, debug }
    }

    /// The TLS configuration. The first call reads its files.
    pub fn connector(&self) -> Result<&tls::Connector, Fault> {
        if let Some(connector) = self.connector.get() {
            return Ok(connector);
        }
        let connector = tls::Connector::new(&self.tls, &[b"http/1.1"]).map_err(Fault::unsent)?;
        Ok(self.connector.get_or_init(|| connector))
    }

    /// Sends a request and follows redirects. `None` if the deadline has passed.
    pub async fn send(
        &self,
        endpoint: &Url,
        request: &Request,
        deadline: Option<Instant>,
    ) -> Option<Result<HttpResponse, Fault>> {
        let prefix = if endpoint.socket_path().is_some() { "" } else { &endpoint.path };
        let (mut endpoint, mut target) = (endpoint.clone(), request.target(prefix));
        for _ in 0..=REDIRECTS_MAX {
            let exchange = self.exchange(&endpoint, &target, request);
            let exchanged = match deadline {
                Some(deadline) => timeout_at(deadline, exchange).await.ok()?,
                None => exchange.await,
            };
            let (response, location) = match exchanged {
                Ok(exchanged) => exchanged,
                Err(fault) => return Some(Err(fault)),
            };
            let Some(location) = location else { return Some(Ok(response)) };
            match parse_location(&location) {
                Ok(next) => (endpoint, target) = next,
                Err(fault) => return Some(Err(fault)),
            }
        }
        Some(Err(Fault::maybe_sent("client: too many redirects")))
    }

    /// Returns the response, and the location if it is a redirect.
    async fn exchange(
        &self,
        endpoint: &Url,
        target: &str,
        request: &Request,
    ) -> Result<(HttpResponse, Option<String>), Fault> {
        if self.debug && !request.is_anonymous {
            let data =
                if request.body.is_empty() { String::new() } else { format!(" -d {}", gotext::quote(&request.body)) };
            cli::errln!(
                "cURL Command: curl -X {} {}://{}{target}{data}",
                request.method,
                endpoint.scheme,
                endpoint.authority
            );
        }
        let sending = self.send_once(endpoint, target, request);
        let response = if request.is_long_poll || self.header_timeout.is_zero() {
            sending.await?
        } else {
            let slow = |_| Fault::maybe_sent(format!("client: endpoint {endpoint} exceeded header timeout"));
            timeout(self.header_timeout, sending).await.map_err(slow)??
        };
        let text = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
        let status = response.status();
        let location = status.is_redirection().then(|| text("location").unwrap_or_default());
        let index = text("x-etcd-index").and_then(|index| index.parse().ok()).unwrap_or(0);
        Ok((HttpResponse { status, index, body: body(response.into_body()).await? }, location))
    }

    async fn send_once(&self, endpoint: &Url, target: &str, request: &Request) -> Result<Response<Incoming>, Fault> {
        if !matches!(endpoint.scheme.as_str(), "http" | "https" | "unix" | "unixs") {
            let scheme = gotext::quote(&endpoint.scheme);
            return Err(Fault::unsent(format!("unsupported protocol scheme {scheme}")));
        }
        let host = if endpoint.socket_path().is_some() { "localhost" } else { &endpoint.authority };
        let mut built =
            http::Request::builder().method(&request.method).uri(target).header(header::HOST, host.as_bytes());
        if let Some(kind) = request.content_type {
            built = built.header(header::CONTENT_TYPE, kind);
        }
        if let Some(authorization) = self.authorization.as_ref().filter(|_| !request.is_anonymous) {
            built = built.header(header::AUTHORIZATION, authorization);
        }
        let built = built.body(Full::from(request.body.clone())).map_err(Fault::unsent)?;
        let connector = if endpoint.is_tls() { Some(self.connector()?) } else { None };
        send(endpoint, connector, built).await
    }

    /// The response body of `/health`.
    pub async fn health(&self, endpoint: &str) -> Result<Bytes, String> {
        let plain_error = |text: String| format!("Get \"{endpoint}/health\": {text}");
        let url = Url::parse_any(endpoint).map_err(plain_error)?;
        let request = Request { is_anonymous: true, ..Request::get("/health") };
        let response = self.send(&url, &request, None).await;
        match response {
            Some(Ok(response)) => Ok(response.body),
            Some(Err(fault)) => Err(plain_error(fault.text)),
            None => Err(plain_error("no response".into())),
        }
    }
}

/// Parses the location of a redirect into an endpoint and a request target.
fn parse_location(location: &str) -> Result<(Url, String), Fault> {
    let bad = |why: &str| Err(Fault::maybe_sent(why));
    if location.is_empty() {
        return bad("location header not set");
    }
    let Ok(url) = Url::parse_any(location) else { return bad(&format!("location header not valid URL: {location}")) };
    let Some((_, rest)) = location.split_once("://") else {
        return bad(&format!("unsupported protocol scheme {}", gotext::quote(&url.scheme)));
    };
    let target = rest.find('/').map_or("/", |at| &rest[at..]);
    Ok((Url { path: String::new(), ..url }, target.to_owned()))
}
