//! Opens a connection: socket, TLS handshake, HTTP/2 preface.
//!
//! A connection is established once the server has sent its preface. That detects load balancers that have no server
//! and close accepted connections, and servers that reject the client's certificate, which in TLS 1.3 happens after the
//! client's handshake.

use std::error::Error as StdError;
use std::io;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use netio::Duplex;
use tls::{Connector, HandshakeError};
use tonic::transport::{Channel, Endpoint};

use crate::config::Target;
use crate::https_proxy;
use crate::monitored_stream::{ConnectionStatus, StreamMonitor};

/// The timeout from the open socket to the server's preface, as in Go's gRPC library.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(20);

/// Connects to one endpoint.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub endpoint: Endpoint,
    pub target: Target,
    pub connector: Option<Connector>,
    /// The timeout for opening the socket.
    pub connect_timeout: Option<Duration>,
    /// Whether to ignore `HTTPS_PROXY`.
    pub is_direct: bool,
}

/// Why a connection attempt failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    /// The socket could not be opened, or the TLS handshake failed.
    #[error("{0}")]
    Connect(#[source] Box<dyn StdError + Send + Sync>),
    /// The server accepted the connection but sent no preface.
    #[error("error reading server preface: {0}")]
    NoPreface(String),
}

impl Dialer {
    /// Connects, and returns the channel and the status of its connection.
    pub async fn connect(&self) -> Result<(Channel, ConnectionStatus), DialError> {
        let (monitor, mut status) = StreamMonitor::new();
        let dialer = self.clone();
        let mut monitor = Some(monitor);
        // If a call finds the connection closed, the channel opens another one. That is not monitored, since the pool
        // replaces the channel.
        let sockets = tower::service_fn(move |_| {
            let dialer = dialer.clone();
            let monitor = monitor.take();
            async move {
                let stream = tokio::time::timeout(PREFACE_TIMEOUT, dialer.open()).await??;
                Ok::<_, Box<dyn StdError + Send + Sync>>(TokioIo::new(match monitor {
                    Some(monitor) => monitor.wrap(stream),
                    None => stream,
                }))
            }
        });
        let connected = async {
            let channel = self.endpoint.connect_with_connector(sockets).await;
            let channel = channel.map_err(|error| DialError::Connect(error.into()))?;
            status.wait_for_preface().await.map_err(DialError::NoPreface)?;
            Ok(channel)
        };
        let slow = |_| DialError::NoPreface("context deadline exceeded".to_owned());
        let channel = tokio::time::timeout(PREFACE_TIMEOUT, connected).await.map_err(slow)??;
        Ok((channel, status))
    }

    async fn open(&self) -> Result<Box<dyn Duplex>, Box<dyn StdError + Send + Sync>> {
        let connector = self.connector.as_ref().filter(|_| self.target.is_tls);
        let opening = self.socket();
        let plain = match self.connect_timeout {
            Some(limit) => tokio::time::timeout(limit, opening).await.map_err(io::Error::from)?,
            None => opening.await,
        };
        let plain = plain.map_err(|error| error.cause)?;
        Ok(match connector {
            Some(connector) => {
                let host = if self.target.is_unix { "localhost" } else { &self.target.address };
                Box::new(connector.connect(host, plain).await?)
            }
            None => plain,
        })
    }

    async fn socket(&self) -> Result<Box<dyn Duplex>, netio::DialError> {
        if let Some(address) = self.target.chosen {
            return Ok(Box::new(netio::connect_tcp(&address.to_string(), None).await?));
        }
        if self.target.is_unix {
            return Ok(Box::new(netio::connect_unix(&self.target.address).await?));
        }
        let address = with_port(&self.target.address, self.target.is_tls);
        if self.is_direct {
            return Ok(Box::new(netio::connect_tcp(&address, None).await?));
        }
        https_proxy::connect(&address).await
    }
}

/// Adds the default port to the authority of a URL that has none.
pub(crate) fn with_port(authority: &str, is_tls: bool) -> String {
    let has_port = gotext::split_host_port(authority).is_some_and(|(_, port)| !port.is_empty());
    let default_port = if is_tls { 443 } else { 80 };
    if has_port { authority.to_owned() } else { format!("{}:{default_port}", authority.trim_end_matches(':')) }
}

/// Returns the TLS error if the handshake failed.
pub(crate) fn handshake_failure(failure: &io::Error) -> Option<&HandshakeError> {
    failure.get_ref().and_then(|inner| inner.downcast_ref())
}
