//! Connections for requests: direct or through a proxy, with or without TLS.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use gotext::Url;
use http::Uri;
use hyper_util::rt::TokioIo;
use tower::Service;

use super::{Fault, Timeouts};
use crate::{DialError, Duplex, OutboundProxy, ProxyPolicy, ProxyProtocol, TimeoutStream, join_host_port};

/// How connections are opened.
pub struct Dialer {
    /// Without one, destinations with TLS are refused.
    pub connector: Option<tls::Connector>,
    pub proxy_policy: ProxyPolicy,
    pub timeouts: Timeouts,
}

/// The parts of a URL that determine the connection.
pub struct Destination {
    pub tls: bool,
    /// The path of a Unix socket. The host is then only the name for TLS.
    pub socket: Option<String>,
    pub host: String,
    pub port: u16,
}

impl Destination {
    /// The destination of an endpoint. The certificate of a Unix socket must be for `localhost`.
    pub fn of_url(url: &Url) -> Result<Destination, Fault> {
        let (tls, socket) = (url.is_tls(), url.socket_path());
        if socket.is_some() {
            return Ok(Destination { tls, socket, host: "localhost".to_owned(), port: default_port(tls) });
        }
        let port = match url.port().filter(|port| !port.is_empty()) {
            Some(port) => {
                port.parse().map_err(|_| Fault::unreachable(format!("dial tcp: address {port}: invalid port")))?
            }
            None => default_port(tls),
        };
        Ok(Destination { tls, socket, host: gotext::strip_port(&url.authority).to_owned(), port })
    }

    /// The destination of a request. The path of a Unix socket is the whole authority, which may contain a port.
    pub(super) fn of_uri(uri: &Uri) -> Result<Destination, Fault> {
        let (tls, unix) = match uri.scheme_str() {
            Some("http") => (false, false),
            Some("https") => (true, false),
            Some("unix") => (false, true),
            Some("unixs") => (true, true),
            other => return Err(Fault::unsent(format!("unsupported protocol scheme {:?}", other.unwrap_or_default()))),
        };
        let authority = uri.authority().map(http::uri::Authority::as_str).unwrap_or_default();
        let host = if unix { authority } else { uri.host().unwrap_or_default().trim_matches(['[', ']']) }.to_owned();
        if host.is_empty() {
            return Err(Fault::unsent("http: no Host in request URL"));
        }
        let socket = unix.then(|| host.clone());
        Ok(Destination { tls, socket, host, port: uri.port_u16().unwrap_or(default_port(tls)) })
    }

    /// `host:port` with brackets around IPv6 addresses, or the path of a Unix socket.
    fn authority(&self) -> String {
        self.socket.clone().unwrap_or_else(|| join_host_port(&self.host, self.port))
    }
}

fn default_port(tls: bool) -> u16 {
    if tls { 443 } else { 80 }
}

/// Opens connections for the pool. Cheap to clone.
#[derive(Clone)]
pub(super) struct HttpConnector(pub Arc<Dialer>);

impl Service<Uri> for HttpConnector {
    type Response = TokioIo<TimeoutStream>;
    type Error = Fault;
    type Future = Pin<Box<dyn Future<Output = Result<TokioIo<TimeoutStream>, Fault>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Fault>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let dialer = self.0.clone();
        Box::pin(async move { dialer.connect_in_time(&Destination::of_uri(&uri)?).await.map(TokioIo::new) })
    }
}

impl Dialer {
    /// Opens a connection, including proxy and TLS, within the timeout.
    pub(super) async fn connect_in_time(&self, destination: &Destination) -> Result<TimeoutStream, Fault> {
        match self.timeouts.dial {
            Some(time) => tokio::time::timeout(time, self.connect(destination)).await.unwrap_or_else(|_| {
                Err(Fault::unreachable(format!("dial tcp {}: i/o timeout", destination.authority())))
            }),
            None => self.connect(destination).await,
        }
    }

    async fn connect(&self, destination: &Destination) -> Result<TimeoutStream, Fault> {
        let proxy = match destination.socket {
            Some(_) => None,
            None => self
                .proxy_policy
                .proxy_for(destination.tls, &destination.host, destination.port)
                .map_err(Fault::unsent)?,
        };
        let (io, to_proxy) = match proxy {
            None => (connect_directly(destination).await.map_err(Fault::unreachable)?, false),
            Some(proxy) => {
                let io = self.connect_to_proxy(proxy).await.map_err(proxy_error)?;
                if destination.tls || proxy.protocol == ProxyProtocol::Socks5 {
                    let tunnel = proxy.tunnel(io, &destination.host, destination.port).await;
                    (tunnel.map_err(proxy_error)?, false)
                } else {
                    (io, true)
                }
            }
        };
        let io = if destination.tls { self.tls_handshake(&destination.host, io).await? } else { io };
        let mut stream = TimeoutStream::new(io, self.timeouts.read, self.timeouts.write);
        stream.to_proxy = to_proxy;
        Ok(stream)
    }

    /// Opens a connection to the proxy itself.
    async fn connect_to_proxy(&self, proxy: &OutboundProxy) -> Result<Box<dyn Duplex>, Fault> {
        let io = proxy.connect().await.map_err(Fault::unreachable)?;
        if proxy.protocol == ProxyProtocol::Https { self.tls_handshake(&proxy.host, io).await } else { Ok(io) }
    }

    async fn tls_handshake(&self, host: &str, io: Box<dyn Duplex>) -> Result<Box<dyn Duplex>, Fault> {
        let connector = self.connector.as_ref().ok_or_else(|| Fault::unsent(format!("{host}: TLS is not set up")))?;
        Ok(Box::new(connector.connect(host, io).await.map_err(Fault::unsent)?))
    }
}

async fn connect_directly(destination: &Destination) -> Result<Box<dyn Duplex>, DialError> {
    Ok(match &destination.socket {
        Some(path) => Box::new(crate::connect_unix(path).await?),
        None => Box::new(crate::connect_tcp(&destination.authority(), None).await?),
    })
}

fn proxy_error(why: impl std::fmt::Display) -> Fault {
    Fault::unreachable(format!("proxyconnect tcp: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_sockets_include_a_port() {
        let destination = |url: &str| Destination::of_uri(&url.parse().unwrap()).unwrap().authority();
        assert_eq!((destination("unix://m1"), destination("unix://m1:0")), ("m1".to_owned(), "m1:0".to_owned()));
        assert_eq!(
            (destination("http://m1"), destination("https://[::1]")),
            ("m1:80".to_owned(), "[::1]:443".to_owned())
        );
    }

    #[test]
    fn endpoints_get_the_port_of_their_scheme() {
        let destination = |url| Destination::of_url(&Url::parse_any(url).unwrap()).map(|found| found.authority());
        for (url, authority) in [
            ("http://m1", "m1:80"),
            ("https://[::1]", "[::1]:443"),
            ("http://m1:", "m1:80"),
            ("unix:///a/b:1", "/a/b:1"),
        ] {
            assert_eq!(destination(url).unwrap(), authority);
        }
        assert_eq!(destination("http://m1:99999").unwrap_err().text, "dial tcp: address 99999: invalid port");
    }
}
