//! An HTTP/1 connection whose reads and writes are recorded.

use crate::ConnectionState;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Requests of one connection are answered in turn, so nothing more is read from a client that does not read.
pub struct MonitoredStream<S> {
    stream: S,
    peer: Arc<ConnectionState>,
    /// Waits until the client reads.
    reader: Option<Waker>,
}

impl<S> MonitoredStream<S> {
    pub fn new(stream: S, peer: Arc<ConnectionState>) -> MonitoredStream<S> {
        MonitoredStream { stream, peer, reader: None }
    }

    fn record_write(&mut self, written: &Poll<io::Result<usize>>) {
        self.peer.record_write_attempt(written);
        if written.is_ready()
            && let Some(reader) = self.reader.take()
        {
            reader.wake();
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MonitoredStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.peer.is_write_blocked() {
            this.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
        this.peer.record_read();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MonitoredStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(context, bytes);
        this.record_write(&written);
        written
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(context, slices);
        this.record_write(&written);
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    #[tokio::test]
    async fn a_connection_with_an_unread_response_is_not_evictable() {
        let (mut client, server) = tokio::io::duplex(8);
        let peer = ConnectionState::new(None);
        let mut server = MonitoredStream::new(server, peer.clone());
        assert!(peer.is_evictable());
        // The call has ended: `hyper` has its whole response.
        let sending = tokio::spawn(async move { server.write_all(&[0; 20]).await.map(|()| server) });
        while peer.is_evictable() {
            tokio::task::yield_now().await;
        }
        client.read_exact(&mut [0; 20]).await.expect("read");
        let _server = sending.await.expect("no panic").expect("written");
        assert!(peer.is_evictable());
    }

    /// Whether a byte that the client has sent can be read now.
    async fn can_read(server: &mut MonitoredStream<DuplexStream>) -> bool {
        let mut byte = [0];
        let mut reading = std::pin::pin!(server.read(&mut byte));
        futures_util::poll!(&mut reading).is_ready()
    }

    async fn can_write(server: &mut MonitoredStream<DuplexStream>, bytes: &[u8]) -> bool {
        let mut writing = std::pin::pin!(server.write(bytes));
        futures_util::poll!(&mut writing).is_ready()
    }

    #[tokio::test]
    async fn nothing_is_read_while_the_client_does_not_read() {
        let (mut client, server) = tokio::io::duplex(64);
        let mut server = MonitoredStream::new(server, ConnectionState::new(None));
        client.write_all(b"GET / HTTP/1.1").await.expect("sent");
        assert!(can_read(&mut server).await);
        assert!(can_write(&mut server, &[b'a'; 64]).await && can_read(&mut server).await);
        assert!(!can_write(&mut server, b"b").await && !can_read(&mut server).await);
        client.read_exact(&mut [0; 64]).await.expect("read");
        assert!(can_write(&mut server, b"b").await && can_read(&mut server).await);
    }
}
