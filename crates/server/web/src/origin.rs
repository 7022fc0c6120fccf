//! Checks the origins of browser requests (`--cors`) and the names in the `Host` header (`--host-whitelist`).

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Response, StatusCode, Version, header};
use config::{Config, Url};
use httpserver::PagePolicy;

use super::{Secured, TEXT, plain_text, with_type};
use telemetry::logging;

/// The web pages that may use the client and metrics URLs.
pub fn page_policy(config: &Config) -> PagePolicy {
    let advertised = config.advertise_client_urls.iter().chain(&config.initial_advertise_peer_urls).map(Url::host);
    let listed = config.host_whitelist.iter().chain(&config.console.allowed_hosts).map(String::as_str);
    PagePolicy::with_cors(&config.cors, advertised.chain(listed))
}

/// Refuses a request from a web page of another site.
pub(super) fn refuse_page(pages: &PagePolicy, request: &Request) -> Option<Response<Body>> {
    let text = pages.refusal(request, request.extensions().get::<Secured>().is_some())?;
    Some(plain_text(StatusCode::FORBIDDEN, &text))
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
