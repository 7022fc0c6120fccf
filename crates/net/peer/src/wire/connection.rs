//! Connections between members, with or without TLS.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use netio::{Accepted, Duplex, Stream, TimeoutStream};
use tokio::time::timeout;

use super::handshakes;
use super::url::PeerUrl;
use crate::config::{Dialing, HANDSHAKE_TIMEOUT};

/// Registers an accepted connection with the current runtime.
pub(crate) fn accept(socket: Accepted, write_timeout: Duration) -> io::Result<Stream> {
    limit_unsent_time(socket.connect()?, write_timeout)
}

/// Why a connection was not opened. All requests that have waited for it get the same error.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum DialError {
    #[error("{0}")]
    Connect(Arc<io::Error>),
    #[error("{0}")]
    Handshake(Arc<io::Error>),
}

impl DialError {
    pub fn cause(&self) -> &io::Error {
        let (DialError::Connect(cause) | DialError::Handshake(cause)) = self;
        cause
    }
}

/// Opens a connection, so far without TLS. [`secure`] must follow.
pub(super) async fn dial(url: &PeerUrl, dialing: &Dialing, write_timeout: Duration) -> Result<Stream, DialError> {
    let connecting = async {
        let opened = if url.unix {
            netio::connect_unix(&url.authority).await.map(Stream::Unix)
        } else {
            netio::connect_tcp(&url.authority, dialing.local_address).await.map(Stream::Tcp)
        };
        limit_unsent_time(opened.map_err(|error| error.cause)?, write_timeout)
    };
    let timed_out =
        |_| Err(io::Error::new(io::ErrorKind::TimedOut, format!("dial tcp {}: i/o timeout", url.authority)));
    timeout(dialing.timeout, connecting)
        .await
        .unwrap_or_else(timed_out)
        .map_err(|error| DialError::Connect(error.into()))
}

/// Performs the handshake if the URL demands TLS. A later write fails if the other end accepts no data for `write_timeout`.
pub(super) async fn secure(
    plain: Stream,
    url: &PeerUrl,
    dialing: &Dialing,
    write_timeout: Duration,
) -> Result<TimeoutStream, DialError> {
    let stream: Box<dyn Duplex> = match url.tls {
        true => handshake(plain, url, dialing).await.map_err(|error| DialError::Handshake(error.into()))?,
        false => Box::new(plain),
    };
    Ok(TimeoutStream::new(stream, None, Some(write_timeout)))
}

async fn handshake(plain: Stream, url: &PeerUrl, dialing: &Dialing) -> io::Result<Box<dyn Duplex>> {
    let not_set_up = || io::Error::new(io::ErrorKind::Unsupported, format!("{url}: TLS is not set up"));
    let (connector, host) = (dialing.connector.clone().ok_or_else(not_set_up)?, url.host().to_owned());
    let handshake = async move { timeout(HANDSHAKE_TIMEOUT, connector.connect_revocable(&host, plain)).await };
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "net/http: TLS handshake timeout");
    Ok(Box::new(handshakes::run(handshake).await?.map_err(timed_out)??))
}

/// Limits how long data may wait in the kernel's send buffer.
fn limit_unsent_time(stream: Stream, timeout: Duration) -> io::Result<Stream> {
    if let Stream::Tcp(tcp) = &stream {
        os::tcp::limit_unsent_time(tcp, timeout)?;
    }
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use tokio::io::AsyncWriteExt;
    use tokio::time::Instant;

    use super::*;

    fn listen() -> (TcpListener, PeerUrl) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let url = PeerUrl::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        (listener, url)
    }

    async fn connect(url: &PeerUrl, dialing: &Dialing, write_timeout: Duration) -> io::Result<TimeoutStream> {
        let connection = async { secure(dial(url, dialing, write_timeout).await?, url, dialing, write_timeout).await };
        connection.await.map_err(|error| error.cause().kind().into())
    }

    fn dialing(local: Option<&str>) -> Dialing {
        Dialing { local_address: local.map(|local| local.parse().unwrap()), ..Dialing::new(Duration::from_secs(1)) }
    }

    #[tokio::test]
    async fn connections_use_the_local_address() {
        let (listener, url) = listen();
        let source = async |local| {
            let connection = connect(&url, &dialing(local), Duration::from_secs(5)).await?;
            let (_, from) = listener.accept()?;
            drop(connection);
            io::Result::Ok(from.ip().to_string())
        };
        assert_eq!(source(None).await.unwrap(), "127.0.0.1");
        assert_eq!(source(Some("127.0.0.9")).await.unwrap(), "127.0.0.9");
        let other_family = source(Some("::1")).await.unwrap_err();
        assert_eq!(other_family.kind(), io::ErrorKind::AddrNotAvailable);
    }

    /// The paused clock only advances while all tasks wait, so the test measures exactly the timeout.
    #[tokio::test(start_paused = true)]
    async fn a_stalled_write_times_out() {
        let write_timeout = Duration::from_secs(7);
        let (listener, url) = listen();
        let mut connection = connect(&url, &dialing(None), write_timeout).await.unwrap();
        let (other_end, _) = listener.accept().unwrap();
        let chunk = vec![0; 1 << 20];
        let mut started = Instant::now();
        let error = loop {
            match connection.write(&chunk).await {
                Ok(_) => started = Instant::now(),
                Err(error) => break error,
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(started.elapsed().as_secs(), write_timeout.as_secs());
        other_end.set_nonblocking(true).unwrap();
        let Ok(Stream::Tcp(accepted)) = accept(Accepted::Tcp(other_end), write_timeout) else { panic!("not TCP") };
        assert_eq!(socket2::SockRef::from(&accepted).tcp_user_timeout().unwrap(), Some(write_timeout));
    }
}
