//! Keeps out the web pages of other sites, which can make a browser send requests to any address that it reaches.
//!
//! Such a page has two ways. It can name the server directly, and the browser then reveals the page in `Origin` or
//! `Sec-Fetch-Site`. Or it can point its own host name at the server (DNS rebinding), and the browser then sends that
//! name in `Host`. Only requests of browsers are judged, so other clients may use any `Host`.

use std::net::IpAddr;

use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Request, uri::Authority};

static FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
static FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
static FETCH_DESTINATION: HeaderName = HeaderName::from_static("sec-fetch-dest");

/// The web pages that may use a listener.
#[derive(Clone, Debug)]
pub struct PagePolicy {
    /// `--cors` has `*`.
    allows_all: bool,
    /// As browsers write them.
    origins: Vec<String>,
    /// The host names that no other site controls.
    names: Vec<String>,
    /// What a refusal says if `--cors` doesn't apply to the listener.
    closed_advice: Option<&'static str>,
}

impl PagePolicy {
    /// For a listener that obeys `--cors`. `own` has the server's host names, alone or in URLs.
    pub fn with_cors<'a>(cors: &'a [String], own: impl IntoIterator<Item = &'a str>) -> PagePolicy {
        PagePolicy {
            allows_all: cors.iter().any(|word| word == "*"),
            origins: cors.iter().map(|origin| without_default_port(origin).to_ascii_lowercase()).collect(),
            names: own.into_iter().chain(cors.iter().map(String::as_str)).map(host_name).collect(),
            closed_advice: None,
        }
    }

    /// For a listener that no page may use. People can still open it in a browser under its own names.
    pub fn closed<'a>(own: impl IntoIterator<Item = &'a str>, advice: &'static str) -> PagePolicy {
        PagePolicy { closed_advice: Some(advice), ..PagePolicy::with_cors(&[], own) }
    }

    /// For the port on which members call each other.
    pub fn for_peers() -> PagePolicy {
        PagePolicy::closed(
            [],
            "This port is for members, and --cors doesn't apply to it. To look at it, use its IP address.",
        )
    }

    /// Logs and returns the text for a response with status 403, if the request must be refused. Over TLS, no name can
    /// be rebound, because the certificate would not match.
    pub fn refusal<B>(&self, request: &Request<B>, is_secured: bool) -> Option<String> {
        let headers = request.headers();
        if self.allows_all || !is_from_browser(headers) {
            return None;
        }
        let host = text(headers, &header::HOST).or(request.uri().authority().map(Authority::as_str));
        let host = host.unwrap_or_default();
        let origin = headers.get(header::ORIGIN).map(|origin| String::from_utf8_lossy(origin.as_bytes()));
        let (problem, page) = match origin.as_deref() {
            // The listed page has chosen the host name.
            Some(origin) if self.lists(origin) => return None,
            Some(origin) if !authority(origin).eq_ignore_ascii_case(host) => {
                (format!("The request comes from a web page of another site: {origin}"), with_port(origin))
            }
            None if is_embedded_in_other_site(headers) => {
                ("The request comes from a web page of another site.".to_owned(), None)
            }
            _ if is_secured || self.is_own(host) => return None,
            _ => (
                format!("The browser uses a host name that may belong to another site: {host}"),
                with_port(&format!("http://{host}")),
            ),
        };
        tracing::warn!(origin = origin.as_deref().unwrap_or_default(), host, "rejecting a request from a web page");
        let with_cors = || format!("To allow it, set --cors={}", page.as_deref().unwrap_or("SCHEME://HOST:PORT"));
        Some(format!("{problem}\n\n{}", self.closed_advice.map_or_else(with_cors, str::to_owned)))
    }

    /// Adds the CORS headers, by which a browser shows a response to the page at `origin`.
    pub fn mark(&self, response: &mut HeaderMap, origin: Option<&HeaderValue>) {
        let allowed = match origin {
            _ if self.allows_all => HeaderValue::from_static("*"),
            Some(origin) if origin.to_str().is_ok_and(|origin| self.lists(origin)) => origin.clone(),
            _ => return,
        };
        response
            .insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"));
        response.insert(
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            HeaderValue::from_static("accept, content-type, authorization"),
        );
        response.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
    }

    fn lists(&self, origin: &str) -> bool {
        self.origins.iter().any(|listed| listed == without_default_port(origin))
    }

    /// Browsers don't ask DNS for an address or for `localhost`.
    fn is_own(&self, host: &str) -> bool {
        let name = host_name(host);
        name.parse::<IpAddr>().is_ok()
            || name == "localhost"
            || name.ends_with(".localhost")
            || self.names.contains(&name)
    }
}

/// Removes what marks a browser's request. A proxy that has judged the request does this, because the members know
/// neither the proxy's names nor its `--cors`.
pub fn remove_browser_headers(headers: &mut HeaderMap) {
    for name in [&header::ORIGIN, &FETCH_SITE, &header::ACCEPT_LANGUAGE] {
        headers.remove(name);
    }
}

/// A `GET` to the page's own name over plain HTTP has neither `Origin` nor `Sec-Fetch-Site`. It has `Accept-Language`,
/// which a page can change but not remove. Node.js sends that header too, but with a lone `Sec-Fetch-Mode`, which a page
/// can't add.
fn is_from_browser(headers: &HeaderMap) -> bool {
    let has = |name: &HeaderName| headers.contains_key(name);
    has(&header::ORIGIN) || has(&FETCH_SITE) || (has(&header::ACCEPT_LANGUAGE) && !has(&FETCH_MODE))
}

/// Whether another site loads the URL as an image, a script or a frame. A link that a person follows loads a document.
fn is_embedded_in_other_site(headers: &HeaderMap) -> bool {
    matches!(text(headers, &FETCH_SITE), Some("cross-site" | "same-site"))
        && text(headers, &FETCH_DESTINATION) != Some("document")
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The host and port of a URL, whose scheme may be missing.
fn authority(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    rest.split_once('/').map_or(rest, |(authority, _)| authority)
}

fn host_name(url: &str) -> String {
    gotext::strip_port(authority(url)).trim_end_matches('.').to_ascii_lowercase()
}

/// `--cors` needs a port, while browsers leave out the default one.
fn default_port(origin: &str) -> Option<&'static str> {
    match origin.split_once("://")?.0 {
        "http" => Some(":80"),
        "https" => Some(":443"),
        _ => None,
    }
}

fn without_default_port(origin: &str) -> &str {
    default_port(origin).and_then(|port| origin.strip_suffix(port)).unwrap_or(origin)
}

/// The origin as `--cors` takes it. `None` if it can't be listed, such as the `null` of a local file.
fn with_port(origin: &str) -> Option<String> {
    let port = default_port(origin)?;
    let has_port = gotext::split_host_port(authority(origin)).is_some();
    Some(if has_port { origin.to_owned() } else { format!("{origin}{port}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LANGUAGE: (&str, &str) = ("accept-language", "en");

    fn refusal(cors: &[&str], host: &str, headers: &[(&str, &str)], is_secured: bool) -> Option<String> {
        let cors: Vec<String> = cors.iter().map(|origin| (*origin).to_owned()).collect();
        let request =
            headers.iter().fold(Request::get("/").header("host", host), |all, (name, value)| all.header(*name, *value));
        PagePolicy::with_cors(&cors, ["http://db.example:2379"]).refusal(&request.body(()).unwrap(), is_secured)
    }

    #[test]
    fn a_refusal_names_the_value_of_the_flag_that_ends_it() {
        for (host, headers, value) in [
            ("127.0.0.1:2379", &[("origin", "https://other.example")][..], "https://other.example:443"),
            ("127.0.0.1:2379", &[("origin", "http://127.0.0.1:8080")], "http://127.0.0.1:8080"),
            ("alias.example:2379", &[("origin", "http://[fd00::1]")], "http://[fd00::1]:80"),
            ("other.example:2379", &[("origin", "http://other.example:2379")], "http://other.example:2379"),
            ("other.example:2379", &[LANGUAGE], "http://other.example:2379"),
            ("other.example", &[("sec-fetch-site", "same-origin")], "http://other.example:80"),
            ("localhost.other.example:1", &[LANGUAGE], "http://localhost.other.example:1"),
        ] {
            let text = refusal(&[], host, headers, false).unwrap();
            assert!(text.ends_with(&format!("--cors={value}")), "{text}");
            assert!(refusal(&["http://third.example:80"], host, headers, false).is_some(), "{value}");
            assert_eq!(refusal(&[value], host, headers, false), None);
            assert_eq!(refusal(&["*"], host, headers, false), None);
        }
    }

    #[test]
    fn tls_only_rules_out_rebinding() {
        assert_eq!(refusal(&[], "alias.example:1", &[("origin", "https://alias.example:1")], true), None);
        let image = [("sec-fetch-site", "cross-site"), ("sec-fetch-dest", "image")];
        for headers in [&[("origin", "https://other.example")][..], &[("origin", "null")], &image] {
            assert!(refusal(&[], "db.example:2379", headers, true).is_some(), "{headers:?}");
        }
    }

    #[test]
    fn people_and_other_clients_pass() {
        let link = [LANGUAGE, ("sec-fetch-site", "cross-site"), ("sec-fetch-dest", "document")];
        for host in ["localhost:2379", "a.localhost", "10.0.0.1:2379", "[::1]:2379", "DB.example.:1"] {
            assert_eq!(refusal(&[], host, &link, false), None);
            assert_eq!(refusal(&[], host, &[("origin", &format!("http://{host}"))], false), None);
        }
        let node = [("accept-language", "*"), ("sec-fetch-mode", "cors")];
        let powershell = [("user-agent", "Mozilla/5.0 (Windows NT 10.0) PowerShell/7.4")];
        for headers in [&[][..], &node, &powershell] {
            assert_eq!(refusal(&[], "any.example:2379", headers, false), None);
        }
    }
}
