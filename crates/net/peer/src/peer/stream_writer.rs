//! Outgoing streams: the endless body of the response to a peer's GET request.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame};
use proto::peer::Program;
use proto::raftpb::Message;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::{Direction, Peer, StreamKind};
use crate::codec::{AppendEncoder, OutputBuffer, encode_link_heartbeat, encode_message};
use crate::config::LINK_HEARTBEAT_INTERVAL;
use crate::listener::SharedTask;

/// The body of the response. It ends when another connection replaces it or when the peer is removed.
pub(crate) struct StreamWriter {
    peer: Arc<Peer>,
    kind: StreamKind,
    generation: u64,
    encoder: AppendEncoder,
    out: OutputBuffer,
    heartbeat_timer: Interval,
}

impl StreamWriter {
    pub(super) fn attach(
        peer: Arc<Peer>,
        kind: StreamKind,
        connection: Weak<SharedTask>,
        program: Program,
    ) -> StreamWriter {
        let mut queue = peer.stream_queue(kind);
        let (generation, lost) = queue.attach(connection, program);
        peer.report_stream(kind, Some(program));
        drop(queue);
        let (local_member_id, remote_peer_id) = peer.ids();
        tracing::info!(from = local_member_id, to = remote_peer_id, "stream-type" = kind.name(), "set message encoder");
        if let Some(lost) = lost {
            log_link!(warn, peer, "stream-writer-type": kind, "closed TCP streaming connection with remote peer");
            peer.report_lost(lost);
        }
        peer.record_stream(Direction::Outgoing, kind, true, &"");
        log_link!(info, peer, "stream-writer-type": kind, "established TCP streaming connection with remote peer");
        let mut heartbeat_timer = interval_at(Instant::now() + LINK_HEARTBEAT_INTERVAL, LINK_HEARTBEAT_INTERVAL);
        heartbeat_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        StreamWriter {
            peer,
            kind,
            generation,
            encoder: AppendEncoder::default(),
            out: OutputBuffer::default(),
            heartbeat_timer,
        }
    }

    /// Encodes a batch for a single write.
    fn encode(&mut self, batch: Vec<Message>) {
        let mut bytes = 0;
        for message in batch {
            bytes += match self.kind {
                StreamKind::Append => self.encoder.encode(message, &mut self.out),
                StreamKind::Message => encode_message(message, &mut self.out),
            };
        }
        self.finish(bytes);
    }

    fn encode_heartbeat(&mut self) {
        let bytes = match self.kind {
            StreamKind::Append => AppendEncoder::encode_link_heartbeat(&mut self.out),
            StreamKind::Message => encode_link_heartbeat(&mut self.out),
        };
        self.finish(bytes);
    }

    fn finish(&mut self, bytes: u64) {
        self.out.finish();
        self.peer.shared.observer.sent_bytes(self.peer.id, bytes);
    }
}

impl Body for StreamWriter {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let stream = self.get_mut();
        loop {
            if let Some(part) = stream.out.next_part() {
                return Poll::Ready(Some(Ok(Frame::data(part))));
            }
            let batch = stream.peer.stream_queue(stream.kind).poll_batch(stream.generation, cx);
            match batch {
                Poll::Ready(Some(batch)) => stream.encode(batch),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => {
                    ready!(stream.heartbeat_timer.poll_tick(cx));
                    stream.encode_heartbeat();
                }
            }
        }
    }
}

impl Drop for StreamWriter {
    fn drop(&mut self) {
        let mut queue = self.peer.stream_queue(self.kind);
        let lost = queue.detach(self.generation).inspect(|_| self.peer.report_stream(self.kind, None));
        drop(queue);
        // The last write may have been lost too, so the peer is reported as unreachable even if the queue was empty.
        if let Some(lost) = lost {
            self.peer.report_lost(lost);
            tracing::warn!(
                "stream-writer-type" = self.kind.name(),
                "local-member-id" = %self.peer.local_id(),
                "remote-peer-id" = %format!("{:x}", self.peer.id),
                "lost TCP streaming connection with remote peer"
            );
            self.peer.record_stream(Direction::Outgoing, self.kind, false, &"the peer closed the stream");
        }
    }
}
