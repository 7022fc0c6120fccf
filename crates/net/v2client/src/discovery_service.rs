//! A public discovery service, in front of a cluster that serves the v2 API. Its paths are those of
//! `discovery.etcd.io`.
//!
//! `/new?size=N` creates a token. Requests below `/TOKEN` are forwarded to the keys below `/_etcd/registry/TOKEN`.
//! Clients of this service have no access to other keys.

use std::net::IpAddr;
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use bytes::Bytes;
use http::header;
use http::uri::PathAndQuery;
use http::{Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Body;
use netio::http1::{HttpClient, Timeouts};
use percent_encoding::percent_decode_str;

use crate::reverse_proxy::{ResponseBody, ReverseProxy};

const REGISTRY: &str = "/v2/keys/_etcd/registry";
/// The size of a cluster if the request has none.
const SIZE_DEFAULT: i64 = 3;
/// The number of hexadecimal digits in a token.
const TOKEN_LENGTH: usize = 32;
/// The maximum length of a registration's name.
const NAME_BYTES_MAX: usize = 128;
const FORM_BYTES_MAX: usize = 4096;
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for the service's own requests to the cluster.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member gets no requests after it did not respond.
const FAILURE_WAIT: Duration = Duration::from_secs(1);

/// Handles requests for tokens and their keys. Cheap to clone.
#[derive(Clone)]
pub struct DiscoveryService {
    proxy: ReverseProxy,
    /// The URL of the service in responses; `None` means the URL that the request was sent to.
    advertise_url: Option<String>,
    /// The scheme of the listener: `http` or `https`.
    scheme: &'static str,
    /// How long a token and its registrations exist; `None` means forever.
    token_ttl: Option<Duration>,
}

/// The resource that a path refers to.
#[derive(Debug, PartialEq, Eq)]
enum Resource {
    NewToken,
    Health,
    Robots,
    Index,
    /// The path of a key below the registry, and the methods that it supports.
    Key(String, &'static [Method]),
    NotFound,
}

impl DiscoveryService {
    /// `endpoints` are client URLs of the cluster that stores the tokens.
    pub fn new(
        endpoints: &[String],
        connector: tls::Connector,
        advertise_url: Option<String>,
        is_secured: bool,
        token_ttl: Option<Duration>,
    ) -> DiscoveryService {
        let timeouts = Timeouts { dial: Some(DIAL_TIMEOUT), ..Timeouts::default() };
        let proxy = ReverseProxy::new(HttpClient::new(connector, crate::ProxyPolicy::Direct, timeouts), FAILURE_WAIT);
        proxy.set_endpoints(endpoints);
        let advertise_url = advertise_url.map(|url| url.trim_end_matches('/').to_owned());
        DiscoveryService { proxy, advertise_url, scheme: if is_secured { "https" } else { "http" }, token_ttl }
    }

    /// Handles a request from the address `remote`.
    pub async fn handle<B>(&self, request: Request<B>, remote: Option<IpAddr>) -> Response<ResponseBody>
    where
        B: Body<Data = Bytes> + Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        match resource(request.uri().path()) {
            Resource::NewToken => self.new_token(request).await,
            Resource::Health => self.health().await,
            Resource::Robots => text_response(StatusCode::OK, "User-agent: *\nDisallow: /\n"),
            Resource::Index => text_response(
                StatusCode::OK,
                "A discovery service for new etcd clusters.\n\nGET /new?size=3 returns a URL; start each of the three \
                 members with it as --discovery.\n",
            ),
            Resource::Key(path, methods) if methods.contains(request.method()) => {
                self.key(&path, request, remote).await
            }
            Resource::Key(..) => text_response(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n"),
            Resource::NotFound => text_response(StatusCode::NOT_FOUND, "404 page not found\n"),
        }
    }

    async fn key<B>(&self, path: &str, request: Request<B>, remote: Option<IpAddr>) -> Response<ResponseBody>
    where
        B: Body<Data = Bytes> + Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let (mut head, body) = request.into_parts();
        let query = head.uri.query().map_or_else(String::new, |query| format!("?{query}"));
        let Ok(target) = PathAndQuery::try_from(format!("{REGISTRY}{path}{query}")) else {
            return text_response(StatusCode::BAD_REQUEST, "bad request\n");
        };
        head.uri = Uri::from(target);
        // The header names this service, not a member.
        head.headers.remove(header::HOST);
        self.proxy.forward(Request::from_parts(head, body), remote).await
    }

    async fn new_token<B>(&self, request: Request<B>) -> Response<ResponseBody>
    where
        B: Body<Data = Bytes> + Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let (head, body) = request.into_parts();
        let form = match Limited::new(body, FORM_BYTES_MAX).collect().await {
            Ok(body) => String::from_utf8_lossy(&body.to_bytes()).into_owned(),
            Err(_) => return text_response(StatusCode::BAD_REQUEST, "http: request body too large\n"),
        };
        let size_text = parameter(&form, "size").or_else(|| parameter(head.uri.query().unwrap_or_default(), "size"));
        let size = match size_text.filter(|size| !size.is_empty()) {
            None => SIZE_DEFAULT,
            Some(size_text) => match gotext::parse_int(&size_text, 10) {
                Ok(size) if size > 0 => size,
                Ok(_) => return text_response(StatusCode::BAD_REQUEST, "a cluster has at least one member\n"),
                Err(why) => {
                    return text_response(
                        StatusCode::BAD_REQUEST,
                        &format!("{}\n", why.strconv_text("Atoi", &size_text)),
                    );
                }
            },
        };
        let token = match self.create_token(size).await {
            Ok(token) => token,
            Err(why) => {
                tracing::warn!(error = why, "failed to create a discovery token");
                return text_response(StatusCode::BAD_REQUEST, "Unable to generate token\n");
            }
        };
        tracing::info!(token, size, "created a discovery token");
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
        let base = self.advertise_url.clone().unwrap_or_else(|| format!("{}://{host}", self.scheme));
        text_response(StatusCode::OK, &format!("{base}/{token}"))
    }

    /// Creates a random token. Its directory is created first, because the time to live belongs to the directory.
    async fn create_token(&self, size: i64) -> Result<String, String> {
        let random = aws_lc_rs::rand::generate::<[u8; TOKEN_LENGTH / 2]>(&SystemRandom::new());
        let random = random.map_err(|_| "the system gives no random numbers")?.expose();
        let token = data_encoding::HEXLOWER.encode(&random);
        if let Some(ttl) = self.token_ttl {
            let form = format!("dir=true&ttl={}", ttl.as_secs().max(1));
            self.put(&format!("/{token}?prevExist=false"), form).await?;
        }
        self.put(&format!("/{token}/_config/size?prevExist=false"), format!("value={size}")).await?;
        Ok(token)
    }

    async fn put(&self, path: &str, form: String) -> Result<(), String> {
        let request = Request::put(format!("{REGISTRY}{path}"))
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(Full::<Bytes>::from(form));
        let response = self.call(request.map_err(|why| why.to_string())?).await?;
        if response.status().is_success() { Ok(()) } else { Err(error_text(&response)) }
    }

    /// Reports whether the cluster that stores the tokens has a leader and serves the v2 API.
    async fn health(&self) -> Response<ResponseBody> {
        let checked = async {
            let request = Request::get(format!("{REGISTRY}?quorum=true")).body(Full::<Bytes>::default());
            let response = self.call(request.map_err(|why| why.to_string())?).await?;
            // The registry doesn't exist before the first token.
            let is_empty =
                response.status() == StatusCode::NOT_FOUND && response.headers().contains_key("X-Etcd-Index");
            if response.status().is_success() || is_empty { Ok(()) } else { Err(error_text(&response)) }
        };
        match checked.await {
            Ok(()) => text_response(StatusCode::OK, "OK"),
            Err(why) => {
                tracing::warn!(error = why, "the cluster that stores the discovery tokens is not healthy");
                text_response(StatusCode::SERVICE_UNAVAILABLE, "the cluster that stores the tokens does not respond\n")
            }
        }
    }

    async fn call(&self, request: Request<Full<Bytes>>) -> Result<Response<String>, String> {
        let response_read = async {
            let (head, body) = self.proxy.forward(request, None).await.into_parts();
            let body = Limited::new(body, FORM_BYTES_MAX << 8).collect().await.map_err(|why| why.to_string())?;
            Ok(Response::from_parts(head, String::from_utf8_lossy(&body.to_bytes()).into_owned()))
        };
        tokio::time::timeout(REQUEST_TIMEOUT, response_read)
            .await
            .map_err(|_| format!("no response within {REQUEST_TIMEOUT:?}"))?
    }
}

fn error_text(response: &Response<String>) -> String {
    format!("status {}: {}", response.status(), response.body().trim())
}

/// Parses a path. The name of a registration must be a single segment.
fn resource(path: &str) -> Resource {
    const READ_WRITE: &[Method] = &[Method::GET, Method::PUT];
    match path {
        "/" => return Resource::Index,
        "/new" => return Resource::NewToken,
        "/health" => return Resource::Health,
        "/robots.txt" => return Resource::Robots,
        _ => {}
    }
    let path = path.strip_prefix('/').unwrap_or_default();
    let (token, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    let is_token = token.len() == TOKEN_LENGTH && token.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    match rest {
        _ if !is_token => Resource::NotFound,
        "" | "/" => Resource::Key(format!("/{token}"), READ_WRITE),
        "/_config/size" => Resource::Key(format!("/{token}{rest}"), &[Method::GET]),
        _ if is_name(&rest[1..]) => {
            Resource::Key(format!("/{token}{rest}"), &[Method::GET, Method::PUT, Method::DELETE])
        }
        _ => Resource::NotFound,
    }
}

/// Whether this is a valid name for a registration. No server may interpret it as a path to another directory.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~');
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) && !name.starts_with(['.', '_'])
}

/// The first value of a parameter in a query or a form.
fn parameter(text: &str, name: &str) -> Option<String> {
    let mut pairs = text.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let (_, value) = pairs.find(|(key, _)| *key == name)?;
    Some(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
}

fn text_response(status: StatusCode, text: &str) -> Response<ResponseBody> {
    crate::response(status, "text/plain; charset=utf-8", text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tokens_lead_to_keys() {
        let token = "0123456789abcdef0123456789abcdef";
        let key = |path: &str| match resource(&path.replace("T", token)) {
            Resource::Key(key, methods) => Some((key.replace(token, "T"), methods.len())),
            _ => None,
        };
        assert_eq!(key("/T"), Some(("/T".to_owned(), 2)));
        assert_eq!(key("/T/"), Some(("/T".to_owned(), 2)));
        assert_eq!(key("/T/1f"), Some(("/T/1f".to_owned(), 3)));
        assert_eq!(key("/T/_config/size"), Some(("/T/_config/size".to_owned(), 1)));
        for path in [
            "/x",
            "/Tx",
            "/0123456789ABCDEF0123456789abcdef",
            "//T",
            "/T//",
            "/T/a/b",
            "/T/..",
            "/T/%2e%2e",
            "/T/a%2fb",
            "/T/_config",
            "/T/_config/size/",
            "/new/",
        ] {
            assert_eq!(key(path), None, "{path}");
        }
    }

    #[test]
    fn parameters_are_decoded() {
        assert_eq!(parameter("a=b&size=%35&size=6", "size").as_deref(), Some("5"));
        assert_eq!(parameter("size", "size").as_deref(), Some(""));
        assert_eq!(parameter("sizes=1", "size"), None);
    }
}
