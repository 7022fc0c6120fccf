//! Receives the only message of a member's response as a whole. Its length is known before it takes memory.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use client::{Client, Connection, Failure};
use futures_util::{StreamExt, stream};
use http_body::Frame;
use http_body_util::{BodyExt, BodyStream, StreamBody};
use httpserver::framing::{PREFIX_BYTES, Prefix};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use super::call::with_deadline;
use super::messages::check_status;
use super::upstream::client_status;

pub struct WholeResponse {
    response: http::Response<Body>,
    received: BytesMut,
    deadline: Option<Instant>,
    /// A broken connection is reported to the client.
    source: (Arc<Client>, Connection),
    /// The length of the message.
    pub len: usize,
}

/// Why a response has no whole message.
pub struct ResponseError {
    /// For clients.
    pub status: Status,
    /// Whether the response has ended early, so that another attempt may succeed.
    pub is_cut_off: bool,
}

impl From<Status> for ResponseError {
    fn from(status: Status) -> ResponseError {
        ResponseError { status, is_cut_off: false }
    }
}

impl From<ResponseError> for Status {
    fn from(error: ResponseError) -> Status {
        error.status
    }
}

impl WholeResponse {
    /// Reads up to the prefix. Fails if the call has failed, or the message is larger than `bytes_max`.
    pub async fn begin(
        response: http::Response<Body>,
        source: (Arc<Client>, Connection),
        deadline: Option<Instant>,
        bytes_max: usize,
    ) -> Result<WholeResponse, ResponseError> {
        check_status(response.headers())?;
        let mut whole = WholeResponse { response, received: BytesMut::new(), deadline, source, len: 0 };
        loop {
            if let Some(prefix) = Prefix::parse(&whole.received) {
                prefix.check_length(bytes_max).map_err(Status::resource_exhausted)?;
                return Ok(WholeResponse { len: prefix.length, ..whole });
            }
            if !whole.read_frame().await? {
                return Err(Status::internal("the member sent no response").into());
            }
        }
    }

    /// The message without its prefix.
    pub async fn finish(mut self) -> Result<Bytes, ResponseError> {
        self.received.reserve((PREFIX_BYTES + self.len).saturating_sub(self.received.len()));
        while self.read_frame().await? {}
        // A reset without an error code looks like a normal end, and the first part of a list is a valid list too.
        if self.received.len() < PREFIX_BYTES + self.len {
            let status = Status::unavailable("error reading from server: unexpected EOF");
            return Err(ResponseError { status, is_cut_off: true });
        }
        Ok(self.received.split_off(PREFIX_BYTES).freeze())
    }

    /// Gives up, and returns the response as if nothing had been read, together with its source.
    pub fn into_unread(self) -> (http::Response<Body>, Arc<Client>, Connection) {
        let received = stream::iter([Ok(Frame::data(self.received.freeze()))]);
        let response = self.response.map(|rest| Body::new(StreamBody::new(received.chain(BodyStream::new(rest)))));
        let (client, connection) = self.source;
        (response, client, connection)
    }

    /// Returns false at the end.
    async fn read_frame(&mut self) -> Result<bool, ResponseError> {
        let Some(frame) = with_deadline(self.deadline, self.response.body_mut().frame()).await? else {
            return Ok(false);
        };
        let (client, connection) = &self.source;
        let report = |status: Status| {
            let (failure, known) = client.report_failure(connection, &status);
            ResponseError { status: client_status(&known, &status), is_cut_off: failure != Failure::Refused }
        };
        match frame.map_err(report)?.into_data() {
            Ok(data) => self.received.put(data),
            Err(frame) => frame.trailers_ref().map_or(Ok(()), check_status)?,
        }
        Ok(true)
    }
}
