//! The body of a request, which counts its messages and bytes as they pass.

use super::audited::RequestTap;
use super::lifecycle::{Call, CallContext};
use super::message_counter::MessageCounter;
use super::partial_requests::PartialRequest;
use super::response_body::BoxError;
use bytes::{Buf, Bytes};
use http_body::{Body, Frame, SizeHint};
use httpserver::{DecodeError, MessageDecoder};
use proto::calls::Method;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::{Code, Status};

/// The body of a request, which counts messages as they are read. An incomplete message is registered as a
/// [`PartialRequest`], which may be evicted.
pub struct CountedRequest<B> {
    body: B,
    context: Arc<CallContext>,
    method: Method,
    counter: MessageCounter,
    partial: Option<PartialRequest>,
    /// `Some` if the client may compress messages.
    unpacker: Option<Box<MessageDecoder>>,
    /// `Some` until the message of an observed call is complete.
    tap: Option<Box<RequestTap>>,
}

impl<B> CountedRequest<B> {
    pub fn new(body: B, call: &Call, unpacker: Option<MessageDecoder>) -> CountedRequest<B> {
        let (context, method, unpacker) = (call.context().clone(), call.method(), unpacker.map(Box::new));
        CountedRequest {
            body,
            context,
            method,
            counter: MessageCounter::default(),
            partial: None,
            unpacker,
            tap: RequestTap::of(call),
        }
    }

    /// Shows a frame to the tap, which may replace it with a refusal.
    fn tapped(&mut self, frame: Option<Result<Frame<Bytes>, BoxError>>) -> Option<Result<Frame<Bytes>, BoxError>> {
        if let Some(data) = frame_data(&frame)
            && let Some(tap) = self.tap.take()
        {
            match tap.take(data) {
                Ok(tap) => self.tap = tap,
                Err(refusal) => return Some(Err(refusal.into())),
            }
        }
        frame
    }

    /// Whether the client has announced compression, and so gets a compressed response.
    pub fn is_compressed(&self) -> bool {
        self.unpacker.is_some()
    }

    /// Called when no more data is available. Resolves if the incomplete request must be dropped.
    fn poll_evicted(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        if self.partial.is_none() {
            self.partial = self.counter.partial_len().map(|bytes| self.context.partial_requests.begin(bytes));
        }
        self.partial.as_ref().map_or(Poll::Pending, |partial| partial.poll_evicted(context))
    }

    fn count(&mut self, data: &[u8]) {
        let (messages, bytes) = self.counter.count(data);
        for _ in 0..messages {
            self.context.metrics.grpc.received(self.method);
        }
        // Compressed messages count with their uncompressed length, after unpacking.
        if self.unpacker.is_none() {
            self.context.metrics.client_received_bytes.add(bytes);
        }
        if let Some(partial) = &self.partial {
            match self.counter.partial_len() {
                Some(bytes) => partial.set_received(bytes),
                None => self.partial = None,
            }
        }
    }
}

impl<B: Body<Data = Bytes, Error = BoxError> + Unpin> Body for CountedRequest<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        loop {
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
                return self.poll_evicted(context).map(|status| Some(Err(status.into())));
            };
            if let Some(data) = frame_data(&frame) {
                self.count(data.chunk());
            }
            let Some(unpacker) = &mut self.unpacker else { return Poll::Ready(self.tapped(frame)) };
            let frame = decompress(unpacker, frame);
            match frame_data(&frame) {
                // An incomplete message: read on.
                Some(data) if data.is_empty() => continue,
                Some(messages) => {
                    self.context.metrics.client_received_bytes.add(MessageCounter::default().count(messages).1)
                }
                None => {}
            }
            return Poll::Ready(self.tapped(frame));
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The status for a compressed message that was refused.
pub fn compression_error(refusal: DecodeError) -> Status {
    Status::new(Code::from(refusal.code), refusal.text)
}

fn frame_data(frame: &Option<Result<Frame<Bytes>, BoxError>>) -> Option<&Bytes> {
    frame.as_ref()?.as_ref().ok()?.data_ref()
}

fn decompress(
    unpacker: &mut MessageDecoder,
    frame: Option<Result<Frame<Bytes>, BoxError>>,
) -> Option<Result<Frame<Bytes>, BoxError>> {
    let refuse = |refusal| Some(Err(compression_error(refusal).into()));
    match frame {
        Some(Ok(frame)) => match frame.into_data() {
            Ok(data) => unpacker.take(&data).map_or_else(refuse, |data| Some(Ok(Frame::data(data)))),
            Err(trailers) => Some(Ok(trailers)),
        },
        None => unpacker.end().err().and_then(refuse),
        failed => failed,
    }
}
