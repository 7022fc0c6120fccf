//! The configuration of a client, and the parser of its endpoints.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tonic::Code;

use crate::error::Error;

/// The default of [`Config::max_send_bytes`].
pub const MAX_SEND_BYTES: usize = 2 * 1024 * 1024;
/// The default of [`Config::max_recv_bytes`].
pub const MAX_RECV_BYTES: usize = i32::MAX as usize;

/// A user name and its password. `Debug` doesn't show the password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub user: String,
    pub password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// A failed attempt of a unary call, for logs.
#[derive(Clone, Debug)]
pub struct FailedAttempt<'a> {
    pub method: &'a str,
    pub endpoint: &'a str,
    pub attempt: u32,
    pub code: Code,
    /// `rpc error: code = X desc = ...`
    pub text: String,
}

/// A callback for each failed attempt, including those that are repeated.
pub type AttemptObserver = Arc<dyn Fn(&FailedAttempt<'_>) + Send + Sync>;

/// The configuration of a client. Durations of zero mean the same as in etcd's client library.
#[derive(Clone)]
pub struct Config {
    /// `host:port`, `:port`, `http://host:port`, `https://host:port`, `unix://path` or `unixs://path`.
    pub endpoints: Vec<String>,
    /// The TLS configuration for endpoints with the scheme `https` or `unixs`, or without a scheme. If it is `None`,
    /// the first two use the certificate authorities of the system, and endpoints without a scheme are connected
    /// without TLS.
    pub tls: Option<tls::Connector>,
    /// The timeout for a login and for opening a socket; zero for none. TLS handshake and HTTP/2 preface have 20
    /// seconds after that, as in Go's gRPC library, because a busy server may be slow.
    pub dial_timeout: Duration,
    /// The interval of keep-alive pings, at least ten seconds; zero for none.
    pub keepalive_time: Duration,
    /// The timeout for the response to a keep-alive ping; zero for 20 seconds.
    pub keepalive_timeout: Duration,
    /// Also sends keep-alive pings if there is no call in progress.
    pub keepalive_while_idle: bool,
    pub max_send_bytes: usize,
    pub max_recv_bytes: usize,
    /// The user to log in as.
    pub credentials: Option<Credentials>,
    /// An existing auth token, which takes precedence over the credentials.
    pub token: Option<String>,
    pub observer: Option<AttemptObserver>,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            endpoints: vec!["127.0.0.1:2379".into()],
            tls: None,
            dial_timeout: Duration::from_secs(2),
            keepalive_time: Duration::from_secs(2),
            keepalive_timeout: Duration::from_secs(6),
            keepalive_while_idle: false,
            max_send_bytes: MAX_SEND_BYTES,
            max_recv_bytes: MAX_RECV_BYTES,
            credentials: None,
            token: None,
            observer: None,
        }
    }
}

impl Config {
    /// Looks up the different addresses of an endpoint. A Unix socket has none.
    pub async fn addresses_of(&self, endpoint: &str) -> std::io::Result<Vec<SocketAddr>> {
        let target = target(endpoint, self.tls.is_some()).map_err(std::io::Error::other)?;
        let mut addresses = if target.is_unix { Vec::new() } else { netio::resolve(&target.address).await? };
        addresses.sort();
        addresses.dedup();
        Ok(addresses)
    }
}

/// Creates the TLS configuration of a gRPC client.
pub fn connector(settings: &tls::Settings) -> Result<tls::Connector, tls::SetupError> {
    tls::Connector::new(settings, &[b"h2"])
}

/// The address of an endpoint and how to connect to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// The URI for the gRPC channel.
    pub uri: String,
    /// `host:port`, or the path of a Unix socket.
    pub address: String,
    /// The one to use among the addresses of the host.
    pub chosen: Option<SocketAddr>,
    pub is_unix: bool,
    pub is_tls: bool,
}

/// Parses an endpoint. `by_default` says whether endpoints without a scheme use TLS.
pub(crate) fn target(endpoint: &str, by_default: bool) -> Result<Target, Error> {
    let url = usertext::parse_endpoint(endpoint, by_default).map_err(Error::BadEndpoint)?;
    let (is_tls, scheme) = (url.is_tls(), if url.is_tls() { "https" } else { "http" });
    Ok(match url.socket_path() {
        Some(address) => Target { uri: format!("{scheme}://localhost"), address, chosen: None, is_unix: true, is_tls },
        None => Target {
            uri: format!("{scheme}://{}", url.authority),
            address: url.authority,
            chosen: None,
            is_unix: false,
            is_tls,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_parsed_and_errors_name_them() {
        let uri = |endpoint: &str| target(endpoint, false).map(|target| target.uri);
        assert_eq!(uri("127.0.0.1:2379").unwrap(), "http://127.0.0.1:2379");
        assert_eq!(uri(" http://h:1/ ").unwrap(), "http://h:1");
        assert_eq!(uri("http://%zz").unwrap_err().to_string(), "parse \"http://%zz\": invalid URL escape \"%zz\"");
        assert!(uri("ftp://h:1").is_err());
        assert!(uri("").is_err());
    }

    #[test]
    fn the_scheme_selects_tls_or_else_the_configuration() {
        let secured = |endpoint: &str, by_default| target(endpoint, by_default).unwrap().is_tls;
        assert!(secured("https://h:1", false) && secured("unixs://p", false) && secured("h:1", true));
        assert!(!secured("http://h:1", true) && !secured("unix://p", true) && !secured("h:1", false));
        assert_eq!(target("https://h:1", false).unwrap().uri, "https://h:1");
        assert_eq!(target("unixs:///run/x", false).unwrap().address, "/run/x");
    }
}
