//! Splits the long frames of a WebSocket client into fragments. The library reserves the announced length of a frame at
//! once, but a connection is charged only for what has arrived.

use std::io::{self, Cursor};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

/// A multiple of four, so that the mask of a frame fits each of its fragments.
pub const FRAGMENT_BYTES: usize = 4 << 10;

pub struct ShortFrames<S> {
    stream: BufReader<S>,
    frame_bytes_max: u64,
    /// What has arrived of the client's next header.
    head: Vec<u8>,
    /// What is left to pass on of the present fragment's header, and of its payload.
    fragment_head: Vec<u8>,
    fragment_bytes: usize,
    /// The header and the length of what follows this fragment in the same frame.
    rest: Option<(FrameHeader, u64)>,
}

impl<S: AsyncRead> ShortFrames<S> {
    pub fn new(stream: S, frame_bytes_max: usize) -> ShortFrames<S> {
        let (stream, frame_bytes_max) = (BufReader::with_capacity(FRAGMENT_BYTES, stream), frame_bytes_max as u64);
        let (head, fragment_head, fragment_bytes, rest) = Default::default();
        ShortFrames { stream, frame_bytes_max, head, fragment_head, fragment_bytes, rest }
    }

    fn begin_fragment(&mut self, header: FrameHeader, bytes: u64) -> io::Result<()> {
        if bytes > self.frame_bytes_max {
            return Err(io::Error::other("the frame is too long"));
        }
        let taken = bytes.min(FRAGMENT_BYTES as u64);
        let first = FrameHeader { is_final: header.is_final && taken == bytes, ..header.clone() };
        self.rest =
            (taken < bytes).then(|| (FrameHeader { opcode: OpCode::Data(Data::Continue), ..header }, bytes - taken));
        self.fragment_bytes = taken as usize;
        first.format(taken, &mut self.fragment_head).map_err(io::Error::other)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ShortFrames<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.fragment_head.is_empty() && this.fragment_bytes == 0 {
            if let Some((header, bytes)) = this.rest.take() {
                this.begin_fragment(header, bytes)?;
                break;
            }
            let arrived = ready!(Pin::new(&mut this.stream).poll_fill_buf(context))?;
            let Some(byte) = arrived.first() else { return Poll::Ready(Ok(())) };
            this.head.push(*byte);
            Pin::new(&mut this.stream).consume(1);
            this.rest = FrameHeader::parse(&mut Cursor::new(&this.head)).map_err(io::Error::other)?;
            if this.rest.is_some() {
                this.head.clear();
            }
        }
        if !this.fragment_head.is_empty() {
            let count = this.fragment_head.len().min(buffer.remaining());
            buffer.put_slice(this.fragment_head.drain(..count).as_slice());
            return Poll::Ready(Ok(()));
        }
        let arrived = ready!(Pin::new(&mut this.stream).poll_fill_buf(context))?;
        let count = arrived.len().min(this.fragment_bytes).min(buffer.remaining());
        buffer.put_slice(&arrived[..count]);
        Pin::new(&mut this.stream).consume(count);
        this.fragment_bytes -= count;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ShortFrames<S> {
    netio::forward_writes!();

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{SinkExt, StreamExt};
    use std::assert_matches;
    use tokio_tungstenite::WebSocketStream;
    use tokio_tungstenite::tungstenite::Message;
    use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

    #[tokio::test]
    async fn messages_arrive_whole_in_short_frames() {
        let text = |bytes: usize| Message::text("é1".repeat(bytes / 3) + &"x".repeat(bytes % 3));
        let sent = [text(0), text(FRAGMENT_BYTES), Message::Pong("p".into()), text(FRAGMENT_BYTES + 1), text(70_000)];
        let (near, far) = tokio::io::duplex(7);
        let mut client = WebSocketStream::from_raw_socket(near, Role::Client, None).await;
        let config = WebSocketConfig::default().max_frame_size(Some(FRAGMENT_BYTES));
        let mut server =
            WebSocketStream::from_raw_socket(ShortFrames::new(far, 70_000), Role::Server, Some(config)).await;
        for message in sent {
            let (sending, received) = tokio::join!(client.send(message.clone()), server.next());
            assert_eq!((sending.ok(), received.and_then(Result::ok)), (Some(()), Some(message)));
        }
        tokio::select! {
            _ = client.send(text(70_001)) => panic!("all of it was read"),
            received = server.next() => assert_matches!(received, Some(Err(_))),
        }
    }
}
