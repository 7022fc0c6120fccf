//! The responses of a gRPC call as JSON.

use bytes::{Buf, Bytes, BytesMut};
use grpc::call::ResponseBody;
use grpc::framing::PREFIX_BYTES;
use http_body::Body;
use member::handle::on_reader_thread;
use protojson::Escape;
use protojson::table::Message;
use std::future::poll_fn;
use std::pin::Pin;
use tonic::{Code, Status};

/// Larger messages are converted on a reader thread.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// The response messages of one call.
pub struct Responses {
    pub message: &'static Message,
    body: ResponseBody,
    /// The status, if the headers or trailers carried it.
    status: Option<Status>,
    /// Data that was read and not taken yet.
    pub buffer: BytesMut,
    ended: bool,
}

impl Responses {
    pub fn new(response: http::Response<ResponseBody>, message: &'static Message) -> Responses {
        let status = Status::from_header_map(response.headers());
        Responses { message, body: response.into_body(), status, buffer: BytesMut::new(), ended: false }
    }

    /// The next message of a stream as JSON. An error ends the stream.
    pub async fn next_json(&mut self) -> Option<Result<Vec<u8>, Status>> {
        match self.next().await {
            Ok(None) => None,
            Ok(Some(wire)) => Some(to_json(self.message, wire, Escape::Html).await),
            Err(status) => Some(Err(status)),
        }
    }

    /// The message of a unary call as JSON.
    pub async fn only_json(&mut self) -> Result<Vec<u8>, Status> {
        to_json(self.message, self.only().await?, Escape::Minimal).await
    }

    /// The message of a unary call.
    pub async fn only(&mut self) -> Result<Bytes, Status> {
        let Some(wire) = self.next().await? else {
            return Err(Status::internal("a call has ended without a response"));
        };
        // A call may still fail after its message.
        self.next().await?;
        Ok(wire)
    }

    /// If the next message is longer than `bytes`, removes its prefix from the buffer and returns its length.
    pub async fn begin_longer_than(&mut self, bytes: usize) -> Result<Option<usize>, Status> {
        while self.next_len().is_none() && self.read_more().await? {}
        Ok(self.next_len().filter(|len| *len > bytes).inspect(|_| self.buffer.advance(PREFIX_BYTES)))
    }

    /// The next message of a stream.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(len) = self.next_len().filter(|len| self.buffer.len() >= PREFIX_BYTES + len) {
                self.buffer.advance(PREFIX_BYTES);
                return Ok(Some(self.buffer.split_to(len).freeze()));
            }
            if !self.read_more().await? {
                return Ok(None);
            }
        }
    }

    /// Reads one frame. Returns false after the end of the call.
    pub async fn read_more(&mut self) -> Result<bool, Status> {
        if let Some(status) = self.status.take() {
            self.ended = true;
            return if status.code() == Code::Ok { Ok(false) } else { Err(status) };
        }
        if self.ended {
            return Ok(false);
        }
        match poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await {
            None => self.ended = true,
            Some(Err(failure)) => {
                self.ended = true;
                return Err(failure
                    .downcast::<Status>()
                    .map_or_else(|other| Status::unknown(other.to_string()), |s| *s));
            }
            Some(Ok(frame)) => match frame.into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => self.status = frame.trailers_ref().and_then(Status::from_header_map),
            },
        }
        Ok(true)
    }

    /// The length of the next message, if its prefix has arrived.
    fn next_len(&self) -> Option<usize> {
        let [_, length @ ..] = *self.buffer.first_chunk::<PREFIX_BYTES>()?;
        Some(u32::from_be_bytes(length) as usize)
    }
}

pub async fn to_json(message: &'static Message, wire: Bytes, escape: Escape) -> Result<Vec<u8>, Status> {
    let is_large = wire.len() > INLINE_BYTES_MAX;
    let write = move || {
        let mut json = Vec::with_capacity(wire.len() * 2);
        protojson::to_json(message, &wire, escape, &mut json).map(|()| json)
    };
    let json = if is_large { on_reader_thread(write).await? } else { write() };
    json.map_err(|error| Status::internal(error.to_string()))
}
