//! One call of an HTTP/2 connection: its response, from the request to the last byte.

use crate::request_body::BodyChannel;
use crate::serve::{CallParts, ResponseBody, Service};
use crate::{ConnectionState, LargeResponsePermit, ResponseKind};
use bytes::Bytes;
use http::HeaderValue;
use http::header::CONTENT_LENGTH;
use http_body::{Body, Frame};
use http2::{Connection, ErrorCode};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// How long after its deadline a call may still try to complete its response.
const SEND_GRACE: Duration = Duration::from_millis(500);
/// The most unsent data of a call before it stops producing. Lets a stream queue several small messages.
const AHEAD_BYTES_MAX: usize = 4 << 10;
/// The memory overhead of a queued part.
const PART_BYTES: usize = 256;

pub(crate) struct Call<S: Service> {
    pub stream: u32,
    stage: CallStage<S>,
    deadline: Option<Instant>,
    /// Ends a call whose client does not read. Created only when a response has to wait.
    timeout: Option<Pin<Box<Sleep>>>,
    /// Dropped when the call ends.
    _guard: S::Guard,
    pub request: Option<Arc<BodyChannel>>,
}

enum CallStage<S: Service> {
    Responding(S::Response),
    Sending(Sending<S::Body>),
    /// All of the response was produced, and the client has not read enough of it yet.
    Unread,
    Ended,
}

struct Sending<B> {
    body: B,
    kind: ResponseKind,
    has_begun: bool,
    /// Data that waits for the client. At most [`AHEAD_BYTES_MAX`], and then one more part.
    ahead_bytes: usize,
    /// Resolves when the next part may be produced.
    waiting: Option<Pin<Box<dyn Future<Output = Option<LargeResponsePermit>> + Send>>>,
    permit: Option<LargeResponsePermit>,
}

impl<S: Service> Call<S> {
    pub fn new(stream: u32, parts: CallParts<S>, request: Option<Arc<BodyChannel>>) -> Call<S> {
        let CallParts { response, deadline, guard } = parts;
        Call { stream, stage: CallStage::Responding(response), deadline, timeout: None, _guard: guard, request }
    }

    /// The client has read everything so far.
    pub fn drained(&mut self) {
        match &mut self.stage {
            CallStage::Sending(sending) => sending.ahead_bytes = 0,
            CallStage::Unread => self.stage = CallStage::Ended,
            CallStage::Responding(_) | CallStage::Ended => {}
        }
        self.timeout = None;
    }

    /// Sends what is ready. Resolves when the response is complete, or can't be completed.
    pub fn poll(
        &mut self,
        connection: &mut Connection,
        peer: &Arc<ConnectionState>,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        if let CallStage::Responding(response) = &mut self.stage {
            let Ok(response) = ready!(Pin::new(response).poll(context));
            let (mut head, body) = response.into_parts();
            let is_empty = body.is_end_stream();
            if !is_empty && let Some(bytes) = body.size_hint().exact() {
                head.headers.entry(CONTENT_LENGTH).or_insert_with(|| HeaderValue::from(bytes));
            }
            connection.send_head(self.stream, head.status, &head.headers, is_empty);
            if is_empty {
                return Poll::Ready(());
            }
            let kind = body.kind();
            let (waiting, permit) = (None, None);
            self.stage = CallStage::Sending(Sending { body, kind, has_begun: false, ahead_bytes: 0, waiting, permit });
        }
        if let CallStage::Sending(sending) = &mut self.stage
            && let Progress::Complete { is_sent } = ready!(sending.poll(self.stream, connection, peer, context))
        {
            self.stage = if is_sent { CallStage::Ended } else { CallStage::Unread };
        }
        if let CallStage::Ended = self.stage {
            return Poll::Ready(());
        }
        let Some(deadline) = self.deadline.and_then(|deadline| deadline.checked_add(SEND_GRACE)) else {
            return Poll::Pending;
        };
        ready!(self.timeout.get_or_insert_with(|| Box::pin(sleep_until(deadline))).as_mut().poll(context));
        connection.reset(self.stream, ErrorCode::CANCEL);
        Poll::Ready(())
    }
}

/// Why a response stopped producing data.
enum Progress {
    /// More follows after the client has read the queued data.
    Ahead,
    /// Nothing follows. `is_sent` is false if a part still waits for the client.
    Complete { is_sent: bool },
}

impl<B: ResponseBody> Sending<B> {
    /// Produces and sends data until more than [`AHEAD_BYTES_MAX`] is queued.
    fn poll(
        &mut self,
        stream: u32,
        connection: &mut Connection,
        peer: &Arc<ConnectionState>,
        context: &mut Context<'_>,
    ) -> Poll<Progress> {
        while self.ahead_bytes <= AHEAD_BYTES_MAX {
            if self.kind != ResponseKind::Buffered {
                ready!(self.poll_permit(peer, context));
            }
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
            self.permit = None;
            let is_sent = match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => {
                    self.send(stream, data, connection, peer);
                    continue;
                }
                Some(Ok(Err(frame))) => match frame.into_trailers() {
                    Ok(trailers) => connection.send_end(stream, Some(trailers)),
                    Err(_unknown) => continue,
                },
                // A reset is the only way to tell the client that the response is incomplete.
                Some(Err(_)) => {
                    connection.reset(stream, ErrorCode::INTERNAL_ERROR);
                    true
                }
                None => connection.send_end(stream, None),
            };
            return Poll::Ready(Progress::Complete { is_sent });
        }
        Poll::Ready(Progress::Ahead)
    }

    fn send(&mut self, stream: u32, data: Bytes, connection: &mut Connection, peer: &ConnectionState) {
        let bytes = data.len();
        if bytes == 0 {
            return;
        }
        self.has_begun = true;
        if !connection.send_data(stream, data) {
            self.ahead_bytes += PART_BYTES + bytes;
            peer.backlog.add(stream, bytes);
        }
    }

    /// Resolves when the next part may be produced.
    fn poll_permit(&mut self, peer: &Arc<ConnectionState>, context: &mut Context<'_>) -> Poll<()> {
        let is_read = self.kind == ResponseKind::Paged;
        if self.permit.is_some() {
            return Poll::Ready(());
        }
        if self.waiting.is_none() {
            self.permit = if is_read { peer.backlog.try_acquire_read() } else { None };
            if self.permit.is_some() || !is_read && (self.has_begun || !peer.backlog.is_full()) {
                return Poll::Ready(());
            }
        }
        let waiting = self.waiting.get_or_insert_with(|| {
            let (peer, has_begun) = (peer.clone(), self.has_begun);
            Box::pin(async move {
                if is_read {
                    return Some(peer.backlog.acquire_read_for(has_begun).await);
                }
                peer.backlog.wait_for_space().await;
                None
            })
        });
        self.permit = ready!(waiting.as_mut().poll(context));
        self.waiting = None;
        Poll::Ready(())
    }
}
