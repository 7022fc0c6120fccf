//! Receives the only message of a member's response as a whole. Its length is known before it takes memory.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use client::{Client, Connection};
use http_body_util::BodyExt;
use httpserver::framing::{PREFIX_BYTES, Prefix};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use super::call::with_deadline;
use super::messages::check_status;
use super::upstream::client_status;

pub struct WholeResponse {
    body: Body,
    received: BytesMut,
    deadline: Option<Instant>,
    /// A broken connection is reported to the client.
    source: (Arc<Client>, Connection),
    /// The length of the message.
    pub len: usize,
}

impl WholeResponse {
    /// Reads up to the prefix. Fails if the call has failed, or the message is larger than `bytes_max`.
    pub async fn begin(
        response: http::Response<Body>,
        source: (Arc<Client>, Connection),
        deadline: Option<Instant>,
        bytes_max: usize,
    ) -> Result<WholeResponse, Status> {
        check_status(response.headers())?;
        let mut whole =
            WholeResponse { body: response.into_body(), received: BytesMut::new(), deadline, source, len: 0 };
        loop {
            if let Some(prefix) = Prefix::parse(&whole.received) {
                prefix.check_length(bytes_max).map_err(Status::resource_exhausted)?;
                return Ok(WholeResponse { len: prefix.length, ..whole });
            }
            if !whole.read_frame().await? {
                return Err(Status::internal("the member sent no response"));
            }
        }
    }

    /// The message without its prefix.
    pub async fn finish(mut self) -> Result<Bytes, Status> {
        self.received.reserve((PREFIX_BYTES + self.len).saturating_sub(self.received.len()));
        while self.read_frame().await? {}
        Ok(self.received.split_off(PREFIX_BYTES).freeze())
    }

    /// Returns false at the end.
    async fn read_frame(&mut self) -> Result<bool, Status> {
        let Some(frame) = with_deadline(self.deadline, self.body.frame()).await? else { return Ok(false) };
        let (client, connection) = &self.source;
        let broken = |status: Status| client_status(&client.report_failure(connection, &status).1, &status);
        match frame.map_err(broken)?.into_data() {
            Ok(data) => self.received.put(data),
            Err(frame) => frame.trailers_ref().map_or(Ok(()), check_status)?,
        }
        Ok(true)
    }
}
