//! Checks the origins of browser requests (`--cors`) and the names in the `Host` header (`--host-whitelist`).

use axum::body::Body;
use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Version, header};

use super::{Secured, TEXT, plain_text, with_type};
use telemetry::logging;

/// The origins that get CORS headers.
pub struct Origins {
    /// Empty: all origins.
    only: Vec<String>,
}

impl Origins {
    pub fn new(words: &[String]) -> Origins {
        let any = words.is_empty() || words.iter().any(|word| word == "*");
        Origins { only: if any { Vec::new() } else { words.to_vec() } }
    }

    /// Refuses a request from a page of another origin if it may change something or opens a WebSocket. CORS only hides
    /// the response from such a page; the browser still sends the request, and does not restrict WebSockets at all.
    pub(super) fn refuse(&self, request: &Request) -> Option<Response<Body>> {
        let is_look = matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);
        let is_harmless = is_look && !request.headers().contains_key(header::UPGRADE);
        let origin = request.headers().get(header::ORIGIN).filter(|_| !self.only.is_empty() && !is_harmless)?;
        if self.lists(origin) || is_same_origin(origin, request) {
            return None;
        }
        let origin = String::from_utf8_lossy(origin.as_bytes());
        logging::warn("rejecting a request from a page of another origin", &[("origin", origin.as_ref().into())]);
        let text = format!("Requests of this kind are refused from pages of {origin}\n\nAllow the origin with --cors");
        Some(plain_text(StatusCode::FORBIDDEN, &text))
    }

    fn lists(&self, origin: &HeaderValue) -> bool {
        self.only.iter().any(|known| known.as_bytes() == origin.as_bytes())
    }

    /// Adds the CORS headers to a response.
    pub fn mark<B>(&self, response: &mut Response<B>, origin: Option<&HeaderValue>) {
        let headers = response.headers_mut();
        if self.only.is_empty() {
            return allow(headers, HeaderValue::from_static("*"));
        }
        if let Some(origin) = origin.filter(|origin| self.lists(origin)) {
            allow(headers, origin.clone());
        }
    }
}

/// Reports whether the page was loaded from this server.
fn is_same_origin(origin: &HeaderValue, request: &Request) -> bool {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    let host = host.or(request.uri().authority().map(Authority::as_str));
    let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    origin.is_some_and(|(_, authority)| host == Some(authority))
}

fn allow(headers: &mut HeaderMap, origin: HeaderValue) {
    let fixed: [(HeaderName, &'static str); 2] = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "POST, GET, OPTIONS, PUT, DELETE"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, "accept, content-type, authorization"),
    ];
    for (name, value) in fixed {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
}

/// Refuses an HTTP/1.1 request without exactly one `Host` header, as Go's servers do.
pub fn refuse_without_host<B>(request: &axum::http::Request<B>) -> Option<Response<Body>> {
    let why = match request.headers().get_all(header::HOST).iter().count() {
        1 => return None,
        0 if request.version() < Version::HTTP_11 => return None,
        0 => "missing required Host header",
        _ => "too many Host headers",
    };
    Some(with_type(StatusCode::BAD_REQUEST, TEXT, format!("400 Bad Request: {why}")))
}

/// The host names that requests without TLS may use.
pub(super) struct Hosts {
    /// Empty: all names.
    only: Vec<String>,
}

impl Hosts {
    pub(super) fn new(words: &[String]) -> Hosts {
        let any = words.is_empty() || words.iter().any(|word| word == "*");
        Hosts { only: if any { Vec::new() } else { words.to_vec() } }
    }

    /// Refuses a request for another host name.
    pub(super) fn refuse(&self, request: &Request) -> Option<Response<Body>> {
        if self.only.is_empty() || request.extensions().get::<Secured>().is_some() {
            return None;
        }
        let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let host = host.or(request.uri().host()).unwrap_or_default();
        let name = gotext::strip_port(host);
        if self.only.iter().any(|known| known == name) {
            return None;
        }
        logging::warn("rejecting HTTP request to prevent DNS rebinding attacks", &[("host", name.into())]);
        let text = format!(
            "The server does not answer to the name in the Host header: {name}\n\n\
             Use TLS, or allow the name with --host-whitelist={name}"
        );
        Some(plain_text(StatusCode::MISDIRECTED_REQUEST, &text))
    }
}
