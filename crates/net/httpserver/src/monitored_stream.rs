//! An HTTP/1 connection, or a WebSocket, whose reads and writes are recorded and charged to its account.

use crate::ConnectionState;
use memory_budget::{Charge, Claim, Exhausted, IncomingRequest, SMALL_BYTES, Stall};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// A client makes progress whenever it has taken this much.
const PROGRESS_BYTES: usize = 128 << 10;
/// `hyper` doubles its buffer after each read that fills it, up to 400 kB, and keeps that while the client is silent.
const READ_BYTES_MAX: usize = 30 << 10;

/// Requests of one connection are answered in turn, so nothing more is read from a client that does not read.
pub struct MonitoredStream<S> {
    stream: S,
    peer: Arc<ConnectionState>,
    /// Waits until the client reads.
    reader: Option<Waker>,
    /// What has arrived after the last request: a head, or a message of a WebSocket. A call charges its own body.
    head: IncomingRequest,
    head_bytes: usize,
    /// The reader's buffer never shrinks. If a large head has grown it, an idle client holds that memory, and may lose it.
    grown_buffer: Charge,
    idle: Option<Stall>,
    /// The number of that request.
    last_request: u64,
    /// The most bytes that the writer has tried and failed to write since its last flush.
    unwritten: Charge,
    /// With the bytes that were written since it began.
    stall: Option<(Stall, usize)>,
}

impl<S> MonitoredStream<S> {
    pub fn new(stream: S, peer: Arc<ConnectionState>) -> MonitoredStream<S> {
        let (head, unwritten) = (IncomingRequest::new(&peer.account), peer.account.buffer());
        let grown_buffer = peer.account.buffer();
        MonitoredStream {
            stream,
            peer,
            reader: None,
            head,
            head_bytes: 0,
            grown_buffer,
            idle: None,
            last_request: 0,
            unwritten,
            stall: None,
        }
    }

    fn record_write(
        &mut self,
        written: Poll<io::Result<usize>>,
        offered: usize,
        context: &Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let was_blocked = self.peer.is_write_blocked();
        self.peer.record_write_attempt(&written);
        let Poll::Ready(written) = written else {
            self.unwritten.set(offered.max(self.unwritten.bytes()));
            return self.poll_claimed(context).map(Err);
        };
        if was_blocked {
            // The body of the response waits too (`PacedBody`).
            context.waker().wake_by_ref();
            self.reader.take().into_iter().for_each(Waker::wake);
        }
        if let Some((stall, bytes)) = &mut self.stall {
            *bytes += written.as_ref().unwrap_or(&0);
            if *bytes >= PROGRESS_BYTES {
                stall.restart(Instant::now());
                *bytes = 0;
            }
        }
        Poll::Ready(written)
    }

    /// Call this while the client is awaited. Resolves if the connection has to end.
    fn poll_claimed(&mut self, context: &Context<'_>) -> Poll<io::Error> {
        let (stall, _) = self.stall.get_or_insert_with(|| (self.peer.account.stall(Instant::now()), 0));
        if ready!(stall.poll_claim(context)) == Claim::Own {
            return Poll::Pending;
        }
        self.peer.account.note_loss(1);
        Poll::Ready(io::Error::other(Exhausted))
    }

    /// Call this while the client sends nothing. Resolves if the connection has to end.
    fn poll_idle(&mut self, context: &Context<'_>) -> Poll<io::Error> {
        if self.grown_buffer.bytes() == 0 || !self.peer.is_evictable() {
            self.idle = None;
            return Poll::Pending;
        }
        let idle = self.idle.get_or_insert_with(|| self.peer.account.stall(Instant::now()));
        idle.poll_claim(context).map(|_| io::Error::other(Exhausted))
    }

    fn forget_last_request(&mut self) -> io::Result<()> {
        if self.last_request != self.peer.requests() {
            if self.head_bytes > SMALL_BYTES {
                self.grown_buffer.set(self.head_bytes.max(self.grown_buffer.bytes()));
            }
            self.idle = None;
            (self.last_request, self.head_bytes) = (self.peer.requests(), 0);
            self.head.complete();
            self.head.set_bytes(0).map_err(io::Error::other)?;
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MonitoredStream<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.forget_last_request()?;
        if this.peer.is_write_blocked() {
            this.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        if Pin::new(&mut (&mut this.stream).take(READ_BYTES_MAX as u64)).poll_read(context, buffer)?.is_pending() {
            let is_stalled = this.head_bytes > SMALL_BYTES;
            return if is_stalled {
                this.head.poll_claimed(context).map(|why| Err(io::Error::other(why)))
            } else {
                this.poll_idle(context).map(Err)
            };
        }
        this.peer.record_read();
        if this.peer.awaits_request() {
            this.head_bytes += buffer.filled().len() - before;
            this.head.set_bytes(this.head_bytes).map_err(io::Error::other)?;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MonitoredStream<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(context, bytes);
        this.record_write(written, bytes.len(), context)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(context, slices);
        this.record_write(written, slices.iter().map(|slice| slice.len()).sum(), context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let Poll::Ready(flushed) = Pin::new(&mut this.stream).poll_flush(context) else {
            return this.poll_claimed(context).map(Err);
        };
        this.stall = None;
        this.unwritten.set(0);
        Poll::Ready(flushed)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, DuplexStream};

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
