//! The body of a request, which counts its messages and bytes as they pass.

use super::audited::RequestTap;
use super::exhausted;
use super::lifecycle::{Call, CallContext, UNCHARGED_BYTES_MAX};
use super::message_counter::MessageCounter;
use super::response_body::BoxError;
use bytes::{Buf, Bytes};
use http_body::{Body, Frame, SizeHint};
use httpserver::{ConnectionState, DecodeError, MessageDecoder};
use memory_budget::{Exhausted, IncomingRequest};
use proto::calls::{Flow, Method};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::{Code, Status};

/// The body of a request, which counts messages as they are read. An incomplete message is charged.
pub struct CountedRequest<B> {
    body: B,
    context: Arc<CallContext>,
    method: Method,
    counter: MessageCounter,
    peer: Arc<ConnectionState>,
    /// `None` until something has to be charged or awaited.
    incoming: Option<Box<IncomingRequest>>,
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
            peer: call.peer().clone(),
            incoming: None,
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

    fn incoming(&mut self) -> &mut IncomingRequest {
        self.incoming.get_or_insert_with(|| Box::new(IncomingRequest::new(&self.peer.account)))
    }

    /// Charges the memory of an incomplete message, of the tap's copy, and of `unpacked_bytes` of messages that were
    /// just decompressed.
    fn charge(&mut self, unpacked_bytes: usize) -> Result<(), Exhausted> {
        let partial = self.counter.partial_len();
        let bytes = partial.unwrap_or(0) + unpacked_bytes + self.tap.as_ref().map_or(0, |tap| tap.held_bytes());
        if self.incoming.is_none() && bytes <= UNCHARGED_BYTES_MAX {
            return Ok(());
        }
        if partial.is_none() {
            self.incoming().complete();
        }
        self.incoming().set_bytes(bytes)
    }

    /// Called when no more data is available. Resolves if the incomplete request must be dropped.
    fn poll_claimed(&mut self, context: &Context<'_>) -> Poll<Exhausted> {
        if let Err(lack) = self.charge(0) {
            return Poll::Ready(lack);
        }
        match self.counter.partial_len() {
            // A stream may be silent for long, even before its first request.
            None => Poll::Pending,
            Some(0) if self.method.flow() == Flow::BidiStream => Poll::Pending,
            Some(_) => self.incoming().poll_claimed(context),
        }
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
    }
}

impl<B: Body<Data = Bytes, Error = BoxError> + Unpin> Body for CountedRequest<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        loop {
            let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
                return self.poll_claimed(context).map(|lack| Some(Err(exhausted(lack).into())));
            };
            if let Some(data) = frame_data(&frame) {
                self.count(data.chunk());
            }
            let frame = if let Some(unpacker) = &mut self.unpacker { decompress(unpacker, frame) } else { frame };
            let unpacked = frame_data(&frame).filter(|_| self.unpacker.is_some());
            if let Err(lack) = self.charge(unpacked.map_or(0, Bytes::len)) {
                return Poll::Ready(Some(Err(exhausted(lack).into())));
            }
            match unpacked {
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
