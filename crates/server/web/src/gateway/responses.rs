//! The responses of a gRPC call as JSON. A large one is converted piece by piece, as the client reads it.

use bytes::{Bytes, BytesMut};
use grpc::call::ResponseBody;
use grpc::framing::{PREFIX_BYTES, Prefix};
use http_body::Body;
use httpserver::ResponseKind;
use memory_budget::{Account, Charge, SMALL_BYTES};
use protojson::table::Message;
use protojson::{Converter, Escape};
use std::future::poll_fn;
use std::pin::Pin;
use tonic::{Code, Status};

/// The number of bytes of a large message that are converted at a time.
const PIECE_BYTES: usize = 24 << 10;

/// The response messages of one call.
pub struct Responses {
    message: &'static Message,
    body: ResponseBody,
    /// The status, if the headers or trailers carried it.
    status: Option<Status>,
    /// The rest of the last frame.
    input: Bytes,
    /// For that frame, if it is large and has no charge of its own.
    memory: Charge,
    /// `Some` within a large message.
    converter: Option<Converter>,
    ended: bool,
}

/// A part of the JSON of one message.
pub struct Piece {
    pub json: Vec<u8>,
    pub is_first: bool,
    /// Of the encoded message, after this piece.
    pub missing_bytes: usize,
}

impl Piece {
    pub fn is_last(&self) -> bool {
        self.missing_bytes == 0
    }
}

impl Responses {
    pub fn new(response: http::Response<ResponseBody>, message: &'static Message, account: &Account) -> Responses {
        let (status, memory) = (Status::from_header_map(response.headers()), account.buffer());
        Responses {
            message,
            body: response.into_body(),
            status,
            input: Bytes::new(),
            memory,
            converter: None,
            ended: false,
        }
    }

    /// Whether a message has begun and not ended. An error can then only break off the response.
    pub fn is_within_message(&self) -> bool {
        self.converter.is_some()
    }

    /// The next piece of JSON; `None` at the end of the call.
    pub async fn next_piece(&mut self, escape: Escape) -> Result<Option<Piece>, Status> {
        let invalid = |error: protojson::WireError| Status::internal(error.to_string());
        let (mut json, is_first) = (Vec::new(), !self.is_within_message());
        if is_first {
            let Some(len) = self.next_len().await? else { return Ok(None) };
            if len <= SMALL_BYTES {
                json.reserve(2 * len);
                protojson::to_json(self.message, &self.take(len).await?, escape, &mut json).map_err(invalid)?;
                return Ok(Some(Piece { json, is_first, missing_bytes: 0 }));
            }
            self.converter = Some(Converter::new(self.message, len, escape, &mut json));
        }
        while let Some(missing) = self.converter.as_ref().map(Converter::missing).filter(|_| json.len() < PIECE_BYTES) {
            let wire = self.take_some(missing.min(PIECE_BYTES)).await?;
            self.converter.iter_mut().try_for_each(|converter| converter.feed(&wire, &mut json)).map_err(invalid)?;
            self.converter.take_if(|converter| converter.missing() == 0);
        }
        Ok(Some(Piece { json, is_first, missing_bytes: self.converter.as_ref().map_or(0, Converter::missing) }))
    }

    /// The next piece of the only message of a unary call, which may still fail after it.
    pub async fn next_of_unary(&mut self) -> Result<Piece, Status> {
        let piece = self.next_piece(Escape::Minimal).await?.ok_or_else(no_response)?;
        if piece.is_last() {
            self.next().await?;
        }
        Ok(piece)
    }

    /// The message of a unary call.
    pub async fn only(&mut self) -> Result<Bytes, Status> {
        let wire = self.next().await?.ok_or_else(no_response)?;
        self.next().await?;
        Ok(wire)
    }

    /// The next message of a stream.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(len) = self.next_len().await? else { return Ok(None) };
        self.take(len).await.map(Some)
    }

    /// Reads the prefix of the next message.
    async fn next_len(&mut self) -> Result<Option<usize>, Status> {
        if !self.fill().await? {
            return Ok(None);
        }
        let prefix = self.take(PREFIX_BYTES).await?;
        Ok(Prefix::parse(&prefix).map(|prefix| prefix.length))
    }

    async fn take(&mut self, len: usize) -> Result<Bytes, Status> {
        if self.input.len() >= len {
            return Ok(self.input.split_to(len));
        }
        let mut bytes = BytesMut::with_capacity(len);
        while bytes.len() < len {
            bytes.extend_from_slice(&self.take_some(len - bytes.len()).await?);
        }
        Ok(bytes.freeze())
    }

    async fn take_some(&mut self, len_max: usize) -> Result<Bytes, Status> {
        if !self.fill().await? {
            return Err(Status::internal("a call has ended within its response"));
        }
        Ok(self.input.split_to(len_max.min(self.input.len())))
    }

    /// Reads until there is input. Returns false after the end of the call.
    async fn fill(&mut self) -> Result<bool, Status> {
        while self.input.is_empty() {
            // An empty slice would keep its frame alive, and with it the memory that the next one may wait for.
            self.input = Bytes::new();
            self.memory.set(0);
            if let Some(status) = self.status.take() {
                self.ended = true;
                return if status.code() == Code::Ok { Ok(false) } else { Err(status) };
            }
            if self.ended {
                return Ok(false);
            }
            self.read_frame().await?;
        }
        Ok(true)
    }

    async fn read_frame(&mut self) -> Result<(), Status> {
        let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context)).await;
        self.ended = !matches!(frame, Some(Ok(_)));
        let status_of = |failure: Box<dyn std::error::Error + Send + Sync>| {
            failure.downcast::<Status>().map_or_else(|other| Status::unknown(other.to_string()), |status| *status)
        };
        match frame.transpose().map_err(status_of)?.map(http_body::Frame::into_data) {
            Some(Ok(data)) => self.input = data,
            Some(Err(frame)) => self.status = frame.trailers_ref().and_then(Status::from_header_map),
            None => {}
        }
        if self.input.len() > PIECE_BYTES && self.body.response_kind() != ResponseKind::Reserved {
            self.memory.set(self.input.len());
        }
        Ok(())
    }
}

fn no_response() -> Status {
    Status::internal("a call has ended without a response")
}
