//! Keeps foreign pages out: checks of the host name and of the origin, and the headers that restrict browsers.

use axum::body::Body;
use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use config::{ConsoleConfig, host_name};
use serde_json::json;
use std::net::IpAddr;
use telemetry::logging;
use web::{method_not_allowed_but, plain_text, with_type};

/// A foreign page can send this header only if a CORS preflight permits it, and the console permits none.
const CONSOLE_HEADER: &str = "x-quorate-console";

/// Trusted types without a policy disable every function of the browser that turns a string into markup.
const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", CONTENT_POLICY),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    // Without this, nginx holds the events of a watch back until its buffer is full.
    ("x-accel-buffering", "no"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// Adds the headers that every response has.
pub fn mark(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
}

/// The hosts that a request may name. A foreign page that has rebound its name to this server's address still sends
/// that name. Ports don't matter, because tunnels change them.
pub struct Hosts {
    names: Vec<String>,
    addresses: Vec<IpAddr>,
    /// A listener is bound to all addresses. An address can't be rebound, so each is accepted.
    any_address: bool,
    /// The hosts of `--console-allowed-hosts`.
    configured: Vec<String>,
}

impl Hosts {
    pub fn new(config: &ConsoleConfig) -> Hosts {
        let listened = config.urls.iter().map(|url| match url.socket_path() {
            Some(_) => "localhost".to_owned(),
            None => host_name(&url.authority),
        });
        let mut names: Vec<String> = listened.collect();
        let parsed = |names: &[String]| names.iter().filter_map(|name| name.parse().ok()).collect::<Vec<IpAddr>>();
        let any_address = names.iter().any(String::is_empty) || parsed(&names).iter().any(IpAddr::is_unspecified);
        if any_address || names.iter().any(|name| name == "localhost") || parsed(&names).iter().any(IpAddr::is_loopback)
        {
            names.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
        }
        names.extend_from_slice(&config.allowed_hosts);
        Hosts { addresses: parsed(&names), names, any_address, configured: config.allowed_hosts.clone() }
    }

    fn allows(&self, name: &str) -> bool {
        match name.parse::<IpAddr>() {
            Ok(address) => self.any_address || self.addresses.contains(&address),
            Err(_) => !name.is_empty() && self.names.iter().any(|known| known == name),
        }
    }

    pub fn refuse(&self, request: &Request) -> Option<Response<Body>> {
        let name = host_name(authority(request));
        if self.allows(&name) {
            return None;
        }
        logging::warn("rejecting a request to the console for another host", &[("host", name.as_str().into())]);
        let text = format!(
            "The console does not answer to the name in the Host header: {name}\n\n\
             If the name is yours, allow it with --console-allowed-hosts."
        );
        Some(plain_text(StatusCode::MISDIRECTED_REQUEST, &text))
    }
}

fn authority(request: &Request) -> &str {
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    host.or(request.uri().authority().map(Authority::as_str)).unwrap_or_default()
}

/// Refuses a call that a page of the console would not send.
pub fn refuse_call(request: &Request, hosts: &Hosts) -> Option<Response<Body>> {
    let why = if request.headers().contains_key(header::UPGRADE) {
        "the console has no WebSockets"
    } else if request.method() != Method::POST {
        return Some(method_not_allowed_but("POST"));
    } else if is_foreign(request, hosts) {
        "the console refuses requests from pages of other origins; behind a proxy, allow the name with --console-allowed-hosts"
    } else if !request.headers().contains_key(CONSOLE_HEADER) {
        "requests to the console need the header X-Quorate-Console"
    } else {
        return None;
    };
    let error = json!({ "code": tonic::Code::PermissionDenied as i32, "message": why });
    Some(with_type(StatusCode::FORBIDDEN, "application/json", error.to_string()))
}

/// `Sec-Fetch-Site` stays right behind a proxy that changes `Host`, but browsers send it only to `https` URLs and to
/// their own machine. Elsewhere `Origin` must name the `Host`, or a configured host if a proxy has replaced that or
/// dropped its port. A page at another port of such a host still can't send [`CONSOLE_HEADER`].
fn is_foreign(request: &Request, hosts: &Hosts) -> bool {
    if let Some(site) = request.headers().get("sec-fetch-site") {
        return site != "same-origin";
    }
    let host = authority(request);
    let is_own = |page: &str| {
        let name = host_name(page);
        let without_port = page.rsplit_once(':').map(|(before, _)| before);
        [Some(page), without_port].into_iter().flatten().any(|named| named.eq_ignore_ascii_case(host))
            || hosts.configured.contains(&name)
    };
    request.headers().get(header::ORIGIN).is_some_and(|origin| {
        let origin = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
        origin.is_none_or(|(_, page)| !is_own(page))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowed_hosts_follow_from_the_listen_urls() {
        let asked =
            ["localhost:1", "127.0.0.1", "[::1]:2", "10.0.0.1:3", "[fd00::1]", "DB.example.:4", "x.example", ""];
        for (url, allowed) in [
            ("http://127.0.0.1:2383", "localhost:1 127.0.0.1 [::1]:2 DB.example.:4"),
            ("http://localhost:2383", "localhost:1 127.0.0.1 [::1]:2 DB.example.:4"),
            ("unix:///run/console", "localhost:1 127.0.0.1 [::1]:2 DB.example.:4"),
            ("https://10.0.0.1:2383", "10.0.0.1:3 DB.example.:4"),
            ("http://[fd00:0::1]:2383", "[fd00::1] DB.example.:4"),
            ("http://0.0.0.0:2383", "localhost:1 127.0.0.1 [::1]:2 10.0.0.1:3 [fd00::1] DB.example.:4"),
        ] {
            let urls = vec![usertext::parse_url(url).expect("a URL")];
            let allowed_hosts = vec!["db.example".into()];
            let hosts = Hosts::new(&ConsoleConfig { urls, write: false, allowed_hosts, common_flags: Vec::new() });
            let passed: Vec<&str> = asked.into_iter().filter(|host| hosts.allows(&host_name(host))).collect();
            assert_eq!(passed.join(" "), allowed, "{url}");
        }
    }
}
