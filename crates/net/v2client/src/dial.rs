//! Connections for requests: direct or through a proxy, with or without TLS.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::Uri;
use hyper_util::rt::TokioIo;
use netio::{Duplex, OutboundProxy, ProxyPolicy, ProxyProtocol, TimeoutStream, join_host_port};
use tower::Service;

use crate::http_client::Timeouts;

/// Why a connection failed. The text is that of Go's library if it has one.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct DialError(pub String);

impl From<netio::DialError> for DialError {
    fn from(error: netio::DialError) -> DialError {
        DialError(error.to_string())
    }
}

/// Opens connections for the HTTP client. Cheap to clone.
#[derive(Clone)]
pub struct HttpConnector(pub Arc<Dialer>);

pub struct Dialer {
    pub connector: tls::Connector,
    pub proxy_policy: ProxyPolicy,
    pub timeouts: Timeouts,
}

/// The parts of a URL that determine the connection.
pub struct Destination {
    pub tls: bool,
    pub unix: bool,
    /// For a Unix socket, its whole path, which may contain a colon and a port.
    pub host: String,
    pub port: u16,
}

impl Destination {
    pub fn parse(uri: &Uri) -> Result<Destination, DialError> {
        let (tls, unix) = match uri.scheme_str() {
            Some("http") => (false, false),
            Some("https") => (true, false),
            Some("unix") => (false, true),
            Some("unixs") => (true, true),
            other => return Err(DialError(format!("unsupported protocol scheme {:?}", other.unwrap_or_default()))),
        };
        let authority = uri.authority().map(http::uri::Authority::as_str).unwrap_or_default();
        let host = if unix { authority } else { uri.host().unwrap_or_default().trim_matches(['[', ']']) }.to_owned();
        if host.is_empty() {
            return Err(DialError("http: no Host in request URL".to_owned()));
        }
        Ok(Destination { tls, unix, host, port: uri.port_u16().unwrap_or(if tls { 443 } else { 80 }) })
    }

    /// `host:port` with brackets around IPv6 addresses, or the path of a Unix socket.
    fn authority(&self) -> String {
        if self.unix { self.host.clone() } else { join_host_port(&self.host, self.port) }
    }
}

impl Service<Uri> for HttpConnector {
    type Response = TokioIo<TimeoutStream>;
    type Error = DialError;
    type Future = Pin<Box<dyn Future<Output = Result<TokioIo<TimeoutStream>, DialError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let dialer = self.0.clone();
        Box::pin(async move { dialer.connect_in_time(&Destination::parse(&uri)?).await.map(TokioIo::new) })
    }
}

impl Dialer {
    /// Opens a connection, including proxy and TLS, within the timeout.
    async fn connect_in_time(&self, destination: &Destination) -> Result<TimeoutStream, DialError> {
        match self.timeouts.dial {
            Some(time) => tokio::time::timeout(time, self.connect(destination))
                .await
                .unwrap_or_else(|_| Err(DialError(format!("dial tcp {}: i/o timeout", destination.authority())))),
            None => self.connect(destination).await,
        }
    }

    async fn connect(&self, destination: &Destination) -> Result<TimeoutStream, DialError> {
        let proxy = if destination.unix {
            None
        } else {
            self.proxy_policy.proxy_for(destination.tls, &destination.host, destination.port).map_err(DialError)?
        };
        let (io, to_proxy): (Box<dyn Duplex>, bool) = match proxy {
            None if destination.unix => (Box::new(netio::connect_unix(&destination.host).await?) as _, false),
            None => (connect_tcp(&destination.host, destination.port).await?, false),
            Some(proxy) => {
                let proxy_error = |why: DialError| DialError(format!("proxyconnect tcp: {why}"));
                let io = self.connect_to_proxy(proxy).await.map_err(proxy_error)?;
                if destination.tls || proxy.protocol == ProxyProtocol::Socks5 {
                    let tunnel = proxy.tunnel(io, &destination.host, destination.port).await;
                    (tunnel.map_err(|why| proxy_error(why.into()))?, false)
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
    async fn connect_to_proxy(&self, proxy: &OutboundProxy) -> Result<Box<dyn Duplex>, DialError> {
        let io = proxy.connect().await?;
        if proxy.protocol == ProxyProtocol::Https { self.tls_handshake(&proxy.host, io).await } else { Ok(io) }
    }

    async fn tls_handshake(&self, host: &str, io: Box<dyn Duplex>) -> Result<Box<dyn Duplex>, DialError> {
        let secured = self.connector.connect(host, io).await.map_err(|why| DialError(why.to_string()))?;
        Ok(Box::new(secured))
    }
}

async fn connect_tcp(host: &str, port: u16) -> Result<Box<dyn Duplex>, DialError> {
    Ok(Box::new(netio::connect_tcp(&join_host_port(host, port), None).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_sockets_include_a_port() {
        let destination = |url: &str| Destination::parse(&url.parse().unwrap()).unwrap().authority();
        assert_eq!((destination("unix://m1"), destination("unix://m1:0")), ("m1".to_owned(), "m1:0".to_owned()));
        assert_eq!(
            (destination("http://m1"), destination("https://[::1]")),
            ("m1:80".to_owned(), "[::1]:443".to_owned())
        );
    }
}
