//! Connections between members, with or without TLS.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Instant, Sleep};

use super::dial;
use super::url::PeerUrl;
use crate::config::Dialing;
use tls::{Acceptor, ClientStream, Peek, RejectedConnection, ServerStream};

/// A connection that was accepted at a peer URL.
#[derive(Debug)]
pub enum Socket {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

/// A connection on the current runtime. A write fails if the other end accepts no data for `write_timeout`.
pub(crate) struct Connection {
    inner: Inner,
    write_timeout: Duration,
    /// Set while a write is blocked.
    write_deadline: Option<Pin<Box<Sleep>>>,
}

enum Inner {
    Plain(AsyncSocket),
    Accepted(Box<ServerStream<AsyncSocket>>),
    Dialed(Box<ClientStream<AsyncSocket>>),
}

/// A connection without TLS.
pub(crate) enum AsyncSocket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Socket {
    /// The remote address. `None` for Unix sockets, and if the other end has already disconnected.
    pub(crate) fn remote_ip(&self) -> Option<IpAddr> {
        match self {
            Socket::Tcp(stream) => stream.peer_addr().ok().map(|address| address.ip().to_canonical()),
            Socket::Unix(_) => None,
        }
    }

    /// The remote address for log messages and metrics.
    pub(crate) fn remote_name(&self) -> String {
        match self {
            // IPv4 clients of an IPv6 socket are shown with their IPv4 address.
            Socket::Tcp(stream) => stream
                .peer_addr()
                .map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()).to_string())
                .unwrap_or_default(),
            Socket::Unix(_) => "@".to_owned(),
        }
    }
}

impl AsyncSocket {
    fn tcp(stream: TcpStream, write_timeout: Duration) -> io::Result<AsyncSocket> {
        stream.set_nodelay(true)?;
        // Also limits how long data may wait in the kernel's send buffer. The kernel stores the value as a signed
        // integer.
        let millis = u32::try_from(write_timeout.as_millis()).unwrap_or(u32::MAX).min(i32::MAX as u32);
        sockopt::set_tcp_user_timeout(&stream, millis)?;
        Ok(AsyncSocket::Tcp(stream))
    }

    /// Registers a socket with the current runtime.
    pub fn accept(socket: Socket, write_timeout: Duration) -> io::Result<AsyncSocket> {
        match socket {
            Socket::Tcp(stream) => {
                stream.set_nonblocking(true)?;
                AsyncSocket::tcp(TcpStream::from_std(stream)?, write_timeout)
            }
            Socket::Unix(stream) => {
                stream.set_nonblocking(true)?;
                Ok(AsyncSocket::Unix(UnixStream::from_std(stream)?))
            }
        }
    }
}

impl Peek for AsyncSocket {
    async fn first_byte(&self) -> io::Result<Option<u8>> {
        match self {
            AsyncSocket::Tcp(stream) => stream.first_byte().await,
            AsyncSocket::Unix(stream) => stream.first_byte().await,
        }
    }
}

impl Connection {
    fn new(inner: Inner, write_timeout: Duration) -> Connection {
        Connection { inner, write_timeout, write_deadline: None }
    }

    /// Wraps an accepted connection without TLS.
    pub fn plain(stream: AsyncSocket, write_timeout: Duration) -> Connection {
        Connection::new(Inner::Plain(stream), write_timeout)
    }

    /// Accepts a TLS connection.
    pub async fn secured(
        stream: AsyncSocket,
        acceptor: &Acceptor,
        remote_ip: Option<IpAddr>,
        write_timeout: Duration,
    ) -> Result<Connection, RejectedConnection> {
        let secured = acceptor.accept(stream, remote_ip).await?;
        Ok(Connection::new(Inner::Accepted(Box::new(secured.stream)), write_timeout))
    }
}

/// Opens a connection.
pub(super) async fn connect(url: &PeerUrl, dialing: &Dialing, write_timeout: Duration) -> io::Result<Connection> {
    let connecting = async {
        let plain = if url.unix {
            AsyncSocket::Unix(UnixStream::connect(&url.authority).await?)
        } else {
            AsyncSocket::tcp(dial::tcp(&url.authority, dialing.local_address).await?, write_timeout)?
        };
        let inner = match (url.tls, &dialing.connector) {
            (false, _) => Inner::Plain(plain),
            (true, Some(connector)) => Inner::Dialed(Box::new(connector.connect(url.host(), plain).await?)),
            (true, None) => {
                let reason = format!("{url}: TLS is not set up");
                return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
            }
        };
        Ok(Connection::new(inner, write_timeout))
    };
    match tokio::time::timeout(dialing.timeout, connecting).await {
        Ok(outcome) => outcome,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, format!("dial tcp {}: i/o timeout", url.authority))),
    }
}

macro_rules! either {
    ($of:expr, [$($kind:path),*], $stream:ident => $call:expr) => {
        match $of {
            $($kind(stream) => {
                let $stream = Pin::new(stream);
                $call
            })*
        }
    };
}

macro_rules! plain {
    ($plain:expr, $stream:ident => $call:expr) => {
        either!($plain.get_mut(), [AsyncSocket::Tcp, AsyncSocket::Unix], $stream => $call)
    };
}

macro_rules! inner {
    ($connection:expr, $stream:ident => $call:expr) => {
        either!(&mut $connection.inner, [Inner::Plain, Inner::Accepted, Inner::Dialed], $stream => $call)
    };
}

impl AsyncRead for AsyncSocket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        plain!(self, stream => stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for AsyncSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        plain!(self, stream => stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        plain!(self, stream => stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        plain!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        plain!(self, stream => stream.poll_shutdown(cx))
    }
}

impl Connection {
    /// Returns the result of a write, or an error if it has been blocked for too long.
    fn with_write_timeout<T>(&mut self, outcome: Poll<io::Result<T>>, cx: &mut Context<'_>) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            self.write_deadline = None;
            return outcome;
        }
        let sleep = self
            .write_deadline
            .get_or_insert_with(|| Box::pin(tokio::time::sleep_until(Instant::now() + self.write_timeout)));
        ready!(sleep.as_mut().poll(cx));
        self.write_deadline = None;
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the other end accepts no data")))
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let connection = self.get_mut();
        inner!(connection, stream => stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let connection = self.get_mut();
        let outcome = inner!(connection, stream => stream.poll_write(cx, bytes));
        connection.with_write_timeout(outcome, cx)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let connection = self.get_mut();
        let outcome = inner!(connection, stream => stream.poll_write_vectored(cx, slices));
        connection.with_write_timeout(outcome, cx)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let connection = self.get_mut();
        inner!(connection, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let connection = self.get_mut();
        inner!(connection, stream => stream.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use tokio::io::AsyncWriteExt;

    use super::*;

    fn listen() -> (TcpListener, PeerUrl) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let url = PeerUrl::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        (listener, url)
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
        for (kind, write_timeout) in [("dialed", 7), ("accepted", 11)] {
            let write_timeout = Duration::from_secs(write_timeout);
            let (listener, url) = listen();
            let dialed = connect(&url, &dialing(None), write_timeout).await.unwrap();
            let (accepted, _) = listener.accept().unwrap();
            let (mut connection, _other_end) = match kind {
                "dialed" => (dialed, Err(accepted)),
                _ => (
                    Connection::plain(
                        AsyncSocket::accept(Socket::Tcp(accepted), write_timeout).unwrap(),
                        write_timeout,
                    ),
                    Ok(dialed),
                ),
            };
            let chunk = vec![0; 1 << 20];
            let mut started = Instant::now();
            let error = loop {
                match connection.write(&chunk).await {
                    Ok(_) => started = Instant::now(),
                    Err(error) => break error,
                }
            };
            assert_eq!(error.kind(), io::ErrorKind::TimedOut, "{kind}");
            assert_eq!(started.elapsed().as_secs(), write_timeout.as_secs(), "{kind}");
            let Inner::Plain(AsyncSocket::Tcp(stream)) = &connection.inner else { panic!("a TCP connection") };
            assert_eq!(u128::from(sockopt::tcp_user_timeout(stream).unwrap()), write_timeout.as_millis(), "{kind}");
        }
    }
}
