//! Calls that stream responses, and requests too if the client wishes. Responses that are ready together are sent
//! together.

use super::admission::wants_leader;
use super::audited::StreamTap;
use super::counted::CountedRequest;
use super::grpc_go;
use super::lifecycle::Call;
use super::request_body::RequestBody;
use super::response_body::{ResponseBody, check_length};
use crate::call::{ResponseFuture, code_of, refused};
use crate::framing::{self, Messages, PREFIX_BYTES};
use crate::large::Pieces;
use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use http::HeaderMap;
use http_body::{Body, Frame};
use httpserver::ResponseKind;
use member::handle::MemberHandle;
use prost::Message;
use proto::calls::Method;
use proto::errors::ClientError;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use telemetry::metrics::{Direction, StreamApi};
use tokio_stream::Stream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status};

/// A part of this size is sent even if more responses are ready.
const PART_BYTES: usize = 32 << 10;

/// The requests of one call.
pub struct Requests<M> {
    messages: Messages<M, CountedRequest<RequestBody>>,
    handle: Arc<MemberHandle>,
    api: StreamApi,
    /// The service reports each request to it, before the response.
    pub tap: StreamTap,
}

impl<M: Message + Default + 'static> Requests<M> {
    /// The next request; `None` after the client has sent its last. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<M>, Status> {
        self.messages.next().await.map_err(|status| {
            // A client that cancels its stream is not a failure.
            if status.code() != Code::Cancelled {
                self.handle.metrics().stream_failures.count(self.api, Direction::Receive);
            }
            grpc_go::translate_stream(status)
        })
    }
}

/// Serves a call that also streams its requests. `open` accepts or refuses it; for `write` see [`respond`].
pub fn serve<M: Message + Default + 'static, T: 'static>(
    handle: Arc<MemberHandle>,
    api: StreamApi,
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
    open: impl FnOnce(Arc<MemberHandle>, Request<Requests<M>>) -> Result<ResponseStream<T>, Status>,
    write: impl FnMut(T, &mut Vec<u8>) -> Option<Rest> + Send + 'static,
) -> ResponseFuture {
    let (http::request::Parts { headers, extensions, .. }, body) = request.into_parts();
    let messages = Messages::new(body, handle.limits().receive_bytes_max());
    let requests = Requests { messages, handle: handle.clone(), api, tap: StreamTap::of(&call) };
    let outcome = open(handle, Request::from_parts(MetadataMap::from_headers(headers), extensions, requests));
    Box::pin(ready(Ok(respond(outcome, write, call))))
}

/// Resolves when a stream must end early, with the reason. It is polled with every message; `FuturesUnordered` polls a
/// condition only after that condition was woken.
pub struct Termination(FuturesUnordered<Pin<Box<dyn Future<Output = ClientError> + Send>>>);

impl Termination {
    /// Ends the stream when the process stops and, if the metadata ask for it, when the cluster has no leader.
    pub fn of(handle: &Arc<MemberHandle>, metadata: &MetadataMap) -> Termination {
        let conditions = FuturesUnordered::new();
        let stopped_handle = handle.clone();
        conditions.push(Box::pin(async move {
            stopped_handle.stopped().await;
            ClientError::Stopped
        }) as Pin<Box<dyn Future<Output = ClientError> + Send>>);
        if wants_leader(metadata) {
            let handle = handle.clone();
            conditions.push(Box::pin(async move {
                handle.leaderless().await;
                ClientError::NoLeader
            }));
        }
        Termination(conditions)
    }

    /// For a watch that requires a leader: also ends the stream if events no longer reach this member, so that the
    /// client can switch to another.
    pub fn or_when_left_behind(self, handle: &Arc<MemberHandle>, metadata: &MetadataMap) -> Termination {
        if wants_leader(metadata) {
            let status = handle.status().clone();
            self.0.push(Box::pin(async move {
                status.left_behind().await;
                ClientError::NoLeader
            }));
        }
        self
    }

    /// See [`Termination`].
    pub async fn reason(&mut self) -> ClientError {
        self.0.next().await.unwrap_or(ClientError::Stopped)
    }
}

/// The responses of a stream.
pub type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The end of a message that is sent in pieces.
pub struct Rest {
    pub len: usize,
    pub pieces: Pieces,
}

/// Writes a whole response, for [`respond`].
pub fn write_whole(response: impl Message, out: &mut Vec<u8>) -> Option<Rest> {
    framing::put(out, &response);
    None
}

/// Answers a call that was accepted or refused. `write` appends one response with its prefix to the buffer, or only the
/// beginning of one.
pub fn respond<T: 'static>(
    outcome: Result<ResponseStream<T>, Status>,
    write: impl FnMut(T, &mut Vec<u8>) -> Option<Rest> + Send + 'static,
    mut call: Call,
) -> http::Response<ResponseBody> {
    match outcome {
        Ok(responses) => {
            call.log_unary(None);
            let responses = Box::new(Encoder { responses, write });
            framing::response(ResponseBody::Stream(StreamBody {
                responses,
                call,
                stage: StreamStage::Open,
                was_pending: false,
            }))
        }
        Err(refusal) => refused(refusal, call),
    }
}

/// Responses that are encoded when the transport asks for them.
trait EncodeResponses: Send {
    /// Appends the next response to `out`.
    fn poll_write(&mut self, context: &mut Context<'_>, out: &mut Vec<u8>) -> Poll<Option<Result<Written, Status>>>;
}

/// The length of a response, and what is missing of it.
type Written = (usize, Option<Pieces>);

struct Encoder<T, W> {
    responses: ResponseStream<T>,
    write: W,
}

impl<T, W: FnMut(T, &mut Vec<u8>) -> Option<Rest> + Send> EncodeResponses for Encoder<T, W> {
    fn poll_write(&mut self, context: &mut Context<'_>, out: &mut Vec<u8>) -> Poll<Option<Result<Written, Status>>> {
        let response = match std::task::ready!(self.responses.as_mut().poll_next(context)) {
            Some(Ok(response)) => response,
            end => return Poll::Ready(end.map(|end| end.map(|_| (0, None)))),
        };
        let begin = out.len();
        let rest = (self.write)(response, out);
        let length = out.len() - begin - PREFIX_BYTES + rest.as_ref().map_or(0, |rest| rest.len);
        let written = (length, rest.map(|rest| rest.pieces));
        Poll::Ready(Some(
            check_length(length).inspect_err(|_| out.truncate(begin)).map(|()| written).map_err(Status::from),
        ))
    }
}

enum StreamStage {
    Open,
    /// Within a message.
    InPieces(Pieces),
    /// All responses were sent; this becomes the trailers.
    Ending(Result<(), Status>),
    Ended,
}

/// The body of a response; ends its call.
pub struct StreamBody {
    responses: Box<dyn EncodeResponses>,
    call: Call,
    stage: StreamStage,
    /// The last poll of the responses was pending.
    was_pending: bool,
}

impl StreamBody {
    /// See [`ResponseBody::response_kind`].
    pub fn response_kind(&self) -> ResponseKind {
        match self.call.method() {
            Method::RangeStream => ResponseKind::Reserved,
            // Renewals are small, and never wait for memory.
            Method::LeaseKeepAlive => ResponseKind::Whole,
            _ => ResponseKind::Incremental,
        }
    }

    /// The responses that are ready; empty only at the end of the stream. A response that had to be waited for is sent
    /// at once, because usually no other is ready and another poll costs as much as the response. Later ones are sent
    /// together.
    fn poll_part(&mut self, context: &mut Context<'_>) -> Poll<Vec<u8>> {
        let mut part = Vec::new();
        loop {
            match self.responses.poll_write(context, &mut part) {
                Poll::Ready(Some(Ok((length, rest)))) => {
                    self.call.sent(1, length as u64);
                    if let Some(pieces) = rest {
                        self.stage = StreamStage::InPieces(pieces);
                        return Poll::Ready(part);
                    }
                }
                Poll::Ready(end) => {
                    self.stage = StreamStage::Ending(end.map_or(Ok(()), |end| end.map(drop)));
                    return Poll::Ready(part);
                }
                Poll::Pending => {
                    self.was_pending = true;
                    return if part.is_empty() { Poll::Pending } else { Poll::Ready(part) };
                }
            }
            if std::mem::take(&mut self.was_pending) || part.len() >= PART_BYTES {
                return Poll::Ready(part);
            }
        }
    }

    fn end(&mut self, end: Result<(), Status>) -> Result<HeaderMap, Status> {
        let Err(status) = end else {
            self.call.end(Code::Ok as i32);
            return Ok(framing::success());
        };
        self.call.end(code_of(&status));
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers).map(|()| trailers)
    }
}

impl Body for StreamBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let StreamStage::InPieces(pieces) = &mut self.stage {
            match std::task::ready!(pieces.poll_next_unpin(context)) {
                Some(Ok(piece)) => return Poll::Ready(Some(Ok(Frame::data(piece)))),
                Some(Err(failure)) => {
                    // No trailers can follow a part of a message.
                    let failure = Status::from(failure);
                    self.stage = StreamStage::Ended;
                    self.call.end(code_of(&failure));
                    return Poll::Ready(Some(Err(failure)));
                }
                None => self.stage = StreamStage::Open,
            }
        }
        if matches!(self.stage, StreamStage::Open) {
            let part = std::task::ready!(self.poll_part(context));
            if !part.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(part.into()))));
            }
        }
        match std::mem::replace(&mut self.stage, StreamStage::Ended) {
            StreamStage::Ending(end) => Poll::Ready(Some(self.end(end).map(Frame::trailers))),
            _ => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.stage, StreamStage::Ended)
    }
}
