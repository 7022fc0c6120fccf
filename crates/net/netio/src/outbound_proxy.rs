//! Decides whether a request uses a proxy. Environment variables are read by the rules of Go's library.

use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::no_proxy::NoProxy;

/// The address of a proxy, with optional credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct OutboundProxy {
    pub protocol: ProxyProtocol,
    pub host: String,
    pub port: u16,
    pub(crate) user: Option<(String, String)>,
}

/// The protocol between this process and a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyProtocol {
    Http,
    /// HTTP over TLS.
    Https,
    Socks5,
}

/// An invalid address of a proxy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid proxy address {}: {why}", gotext::quote(.address))]
pub struct InvalidProxy {
    address: String,
    why: String,
}

/// Which proxy requests use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProxyPolicy {
    Direct,
    /// All requests use this proxy.
    Always(OutboundProxy),
    /// The environment variables of the process decide.
    FromEnvironment(Box<ProxyEnvironment>),
}

/// `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, each also in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyEnvironment {
    http: Option<OutboundProxy>,
    https: Option<OutboundProxy>,
    no_proxy: NoProxy,
    /// Whether a web server has started this process as a CGI program. `HTTP_PROXY` may then come from a header of its
    /// client.
    is_cgi: bool,
}

/// Omits the credentials.
impl fmt::Display for OutboundProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.protocol {
            ProxyProtocol::Http => "http",
            ProxyProtocol::Https => "https",
            ProxyProtocol::Socks5 => "socks5",
        };
        write!(f, "{scheme}://{}", crate::join_host_port(&self.host, self.port))
    }
}

impl fmt::Debug for OutboundProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl OutboundProxy {
    /// Parses `[scheme://][user[:password]@]host[:port]`. The default scheme is `http`.
    pub fn parse(address: &str) -> Result<OutboundProxy, InvalidProxy> {
        // The error is logged. All that precedes an `@` may be part of a password.
        let shown = address.rsplit_once('@').map_or(address.to_owned(), |(_, host)| format!("...@{host}"));
        let bad = |why: &str| InvalidProxy { address: shown.clone(), why: why.to_owned() };
        let (scheme, rest) = address.trim().split_once("://").unwrap_or(("http", address.trim()));
        let (protocol, port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (ProxyProtocol::Http, 80),
            "https" => (ProxyProtocol::Https, 443),
            "socks5" | "socks5h" => (ProxyProtocol::Socks5, 1080),
            _ => return Err(bad("the scheme must be http, https or socks5")),
        };
        let authority = rest.split(['/', '?', '#']).next().unwrap_or(rest);
        let (user, host_and_port) = match authority.rsplit_once('@') {
            Some((user, host_and_port)) => (Some(credentials(user)), host_and_port),
            None => (None, authority),
        };
        let host_and_port: http::uri::Authority =
            host_and_port.parse().map_err(|_| bad("the host is missing or invalid"))?;
        let port =
            match host_and_port.as_str().strip_prefix(host_and_port.host()).and_then(|rest| rest.strip_prefix(':')) {
                Some(port) => port.parse().map_err(|_| bad("the port must be a number up to 65535"))?,
                None => port,
            };
        let host = gotext::strip_port(host_and_port.as_str()).to_owned();
        if host.is_empty() {
            return Err(bad("the host is missing"));
        }
        Ok(OutboundProxy { protocol, host, port, user })
    }

    /// The URL for an HTTP library. It has the credentials, so it must not be logged.
    pub fn secret_url(&self) -> String {
        let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let user = self.user.as_ref().map(|(name, password)| format!("{}:{}@", encoded(name), encoded(password)));
        // As in Go, the proxy resolves the names.
        let url = self.to_string().replacen("socks5:", "socks5h:", 1);
        url.replacen("://", &format!("://{}", user.unwrap_or_default()), 1)
    }

    /// The value of the header `Proxy-Authorization`, if there are credentials.
    pub fn authorization(&self) -> Option<String> {
        let (name, password) = self.user.as_ref()?;
        Some(format!("Basic {}", BASE64_STANDARD.encode(format!("{name}:{password}"))))
    }
}

fn credentials(text: &str) -> (String, String) {
    let decoded = |part: &str| percent_decode_str(part).decode_utf8_lossy().into_owned();
    let (name, password) = text.split_once(':').unwrap_or((text, ""));
    (decoded(name), decoded(password))
}

impl ProxyPolicy {
    /// The proxy for a request to a host; `None` for a direct connection.
    pub fn proxy_for(&self, tls: bool, host: &str, port: u16) -> Result<Option<&OutboundProxy>, String> {
        match self {
            ProxyPolicy::Direct => Ok(None),
            ProxyPolicy::Always(proxy) => Ok(Some(proxy)),
            ProxyPolicy::FromEnvironment(environment) => environment.proxy_for(tls, host, port),
        }
    }
}

impl ProxyEnvironment {
    /// Reads the environment variables of this process.
    pub fn from_process() -> ProxyEnvironment {
        ProxyEnvironment::from_variables(|name| std::env::var(name).ok())
    }

    /// Reads the variables with the given function. Like Go, ignores invalid proxies.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> ProxyEnvironment {
        let non_empty = |name: &str| variable(name).filter(|value| !value.is_empty());
        let either = |name: &str| non_empty(name).or_else(|| non_empty(&name.to_ascii_lowercase()));
        let proxy = |name: &str| {
            let proxy = OutboundProxy::parse(&either(name)?);
            proxy
                .inspect_err(|why| tracing::warn!(error = %why, "ignored the invalid environment variable {name}"))
                .ok()
        };
        ProxyEnvironment {
            http: proxy("HTTP_PROXY"),
            https: proxy("HTTPS_PROXY"),
            no_proxy: NoProxy::parse(&either("NO_PROXY").unwrap_or_default()),
            is_cgi: non_empty("REQUEST_METHOD").is_some(),
        }
    }

    /// The proxy that `HTTPS_PROXY` names, unless the host is reached directly.
    pub fn https_proxy_for(&self, host: &str, port: u16) -> Option<&OutboundProxy> {
        self.https.as_ref().filter(|_| !self.no_proxy.matches(host, port))
    }

    fn proxy_for(&self, tls: bool, host: &str, port: u16) -> Result<Option<&OutboundProxy>, String> {
        let configured = if tls { &self.https } else { &self.http };
        let Some(proxy) = configured else { return Ok(None) };
        if !tls && self.is_cgi {
            return Err(
                "HTTP_PROXY is refused if REQUEST_METHOD is set, because a web server's client may have set it"
                    .to_owned(),
            );
        }
        Ok((!self.no_proxy.matches(host, port)).then_some(proxy))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_are_read_with_and_without_a_scheme() {
        for (text, shown) in [
            ("127.0.0.1:8888", "http://127.0.0.1:8888"),
            ("proxy.corp", "http://proxy.corp:80"),
            ("http://192.168.59.241:8888/", "http://192.168.59.241:8888"),
            ("HTTPS://[::1]", "https://[::1]:443"),
            ("socks5://me:secret@proxy:1", "socks5://proxy:1"),
        ] {
            assert_eq!(OutboundProxy::parse(text).unwrap().to_string(), shown);
        }
        let with_user = OutboundProxy::parse("http://me:a%40b@proxy:1").unwrap();
        assert_eq!(with_user.user, Some(("me".to_owned(), "a@b".to_owned())));
        assert_eq!(with_user.authorization().unwrap(), "Basic bWU6YUBi");
        assert!(!format!("{with_user:?}").contains("a@b"));
        for text in ["", "http://", "ftp://x", "http://bad url", "http://x:99999", "http://x:", ":80"] {
            assert!(OutboundProxy::parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn an_error_does_not_show_the_password() {
        for text in ["ftp://me:secret@proxy", "http://me:secret/1@proxy", "me:secret#@1@proxy"] {
            let error = OutboundProxy::parse(text).unwrap_err().to_string();
            assert!(error.starts_with(r#"invalid proxy address "...@proxy": "#), "{error}");
        }
    }

    fn environment(variables: &[(&str, &str)]) -> ProxyEnvironment {
        ProxyEnvironment::from_variables(|name| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn the_scheme_determines_the_variable() {
        let both = environment(&[("http_proxy", "a:1"), ("HTTPS_PROXY", "b:2"), ("https_proxy", "c:3")]);
        let to = |environment: &ProxyEnvironment, tls, host| {
            environment.proxy_for(tls, host, 443).map(|proxy| proxy.map(ToString::to_string))
        };
        assert_eq!(to(&both, false, "x.example"), Ok(Some("http://a:1".to_owned())));
        assert_eq!(to(&both, true, "x.example"), Ok(Some("http://b:2".to_owned())));
        assert_eq!(to(&both, true, "localhost"), Ok(None));
        assert_eq!(to(&both, true, "127.9.9.9"), Ok(None));
        assert_eq!(to(&environment(&[("HTTPS_PROXY", "ftp://b")]), true, "x.example"), Ok(None));
        let cgi = environment(&[("HTTP_PROXY", "a:1"), ("HTTPS_PROXY", "b:2"), ("REQUEST_METHOD", "GET")]);
        assert!(to(&cgi, false, "x.example").is_err());
        assert!(to(&cgi, true, "x.example").is_ok());
    }
}
