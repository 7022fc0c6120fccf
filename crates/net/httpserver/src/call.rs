//! One call of an HTTP/2 connection: its response, from the request to the last byte.

use crate::ResponseKind;
use crate::request_body::BodyChannel;
use crate::serve::{CallParts, ResponseBody, Service};
use bytes::Bytes;
use http::HeaderValue;
use http::header::CONTENT_LENGTH;
use http_body::{Body, Frame};
use http2::{Connection, ErrorCode};
use memory_budget::Account;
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
    /// `None` unless something waits for the client.
    pub unread: Option<Unread>,
    /// The bytes of `unread` that the connection has charged.
    pub charged_bytes: usize,
}

/// What waits for the client: at most [`AHEAD_BYTES_MAX`], and then one more part.
#[derive(Clone, Copy)]
pub(crate) struct Unread {
    pub since: Instant,
    /// Without the data that has a charge of its own.
    pub bytes: usize,
    /// Nothing more is produced until the client has read this.
    is_full: bool,
}

impl Unread {
    fn add(unread: &mut Option<Unread>, bytes: usize, is_last: bool) {
        let unread = unread.get_or_insert_with(|| Unread { since: Instant::now(), bytes: 0, is_full: false });
        unread.bytes += PART_BYTES + bytes;
        unread.is_full |= is_last || unread.bytes > AHEAD_BYTES_MAX;
    }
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
}

impl<S: Service> Call<S> {
    pub fn new(stream: u32, parts: CallParts<S>, request: Option<Arc<BodyChannel>>) -> Call<S> {
        let CallParts { response, deadline, guard } = parts;
        let stage = CallStage::Responding(response);
        Call { stream, stage, deadline, timeout: None, _guard: guard, request, unread: None, charged_bytes: 0 }
    }

    /// The client has read everything so far.
    pub fn drained(&mut self) {
        if let CallStage::Unread = self.stage {
            self.stage = CallStage::Ended;
        }
        (self.unread, self.timeout) = (None, None);
    }

    /// Sends what is ready. Resolves when the response is complete, or can't be completed.
    pub fn poll(&mut self, connection: &mut Connection, account: &Account, context: &mut Context<'_>) -> Poll<()> {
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
            self.stage = CallStage::Sending(Sending { kind: body.kind(), body });
        }
        if let CallStage::Sending(sending) = &mut self.stage
            && let Progress::Complete { is_sent } =
                ready!(sending.poll(self.stream, &mut self.unread, connection, account, context))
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
        unread: &mut Option<Unread>,
        connection: &mut Connection,
        account: &Account,
        context: &mut Context<'_>,
    ) -> Poll<Progress> {
        while !unread.is_some_and(|unread| unread.is_full) {
            if self.kind == ResponseKind::Incremental && !account.has_room() && !connection.await_turn(stream) {
                Unread::add(unread, 0, true);
                break;
            }
            if let Some(trailers) = self.body.take_constant_trailers() {
                return Poll::Ready(Progress::Complete { is_sent: connection.send_end(stream, Some(trailers)) });
            }
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
            let is_sent = match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => {
                    self.send(stream, data, unread, connection);
                    continue;
                }
                Some(Ok(Err(frame))) => match frame.into_trailers() {
                    Ok(trailers) => connection.send_end(stream, Some(&trailers)),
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

    fn send(&mut self, stream: u32, data: Bytes, unread: &mut Option<Unread>, connection: &mut Connection) {
        let bytes = data.len();
        if bytes > 0 && !connection.send_data(stream, data) {
            let is_reserved = self.kind == ResponseKind::Reserved && bytes > AHEAD_BYTES_MAX;
            Unread::add(unread, if is_reserved { 0 } else { bytes }, is_reserved);
        }
    }
}
