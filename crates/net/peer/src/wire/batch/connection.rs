//! A connection on which several requests can be sent before the first response.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use hyper::Response;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::http1::{BodyLength, ResponseHead};
use crate::wire::connection::Connection;
use crate::wire::http_client::HttpError;

/// The largest head of a response.
const HEAD_BYTES_MAX: usize = 16 << 10;

pub(super) struct PipelinedConnection {
    connection: Connection,
    /// Bytes that were received and not parsed yet.
    received: BytesMut,
    requests_ahead: usize,
}

impl PipelinedConnection {
    pub fn new(connection: Connection) -> PipelinedConnection {
        PipelinedConnection { connection, received: BytesMut::new(), requests_ahead: 1 }
    }

    /// The number of requests that the other end accepts before its first response. It is 1 until the other end
    /// announces more.
    pub fn requests_ahead(&self) -> usize {
        self.requests_ahead
    }

    /// Whether no received bytes are left to parse.
    pub fn is_buffer_empty(&self) -> bool {
        self.received.is_empty()
    }

    /// Sends encoded requests in one write.
    pub async fn write_requests(&mut self, requests: impl Iterator<Item = &Bytes>) -> io::Result<()> {
        let mut joined = BytesMut::new();
        requests.for_each(|request| joined.extend_from_slice(request));
        self.connection.write_all(&joined).await
    }

    /// Reads the next response, with a body of at most `max` bytes. Also returns whether the connection stays open.
    pub async fn read_response(&mut self, max: usize) -> Result<(Response<Bytes>, bool), HttpError> {
        loop {
            let head = self.read_head().await?;
            if head.status.is_informational() {
                continue;
            }
            self.requests_ahead = head.requests_ahead;
            let body = match head.body {
                BodyLength::Known(len) if len > max => return Err(HttpError::TooLarge(max)),
                BodyLength::Known(len) => self.read_exact(len).await?,
                BodyLength::Chunked => self.read_chunks(max).await?,
            };
            let mut response = Response::new(body);
            *response.status_mut() = head.status;
            return Ok((response, head.keep_alive));
        }
    }

    async fn receive(&mut self) -> Result<(), HttpError> {
        match self.connection.read_buf(&mut self.received).await {
            Ok(1..) => Ok(()),
            Ok(0) | Err(_) => Err(HttpError::Truncated),
        }
    }

    async fn read_head(&mut self) -> Result<ResponseHead, HttpError> {
        loop {
            if let Some((head, len)) = ResponseHead::parse(&self.received)? {
                self.received.advance(len);
                return Ok(head);
            }
            if self.received.len() > HEAD_BYTES_MAX {
                return Err(HttpError::Malformed("the head is too long"));
            }
            self.receive().await?;
        }
    }

    async fn read_exact(&mut self, len: usize) -> Result<Bytes, HttpError> {
        while self.received.len() < len {
            self.receive().await?;
        }
        Ok(self.received.split_to(len).freeze())
    }

    async fn read_chunks(&mut self, max: usize) -> Result<Bytes, HttpError> {
        let mut body = BytesMut::new();
        loop {
            let (line_len, size) = loop {
                match httparse::parse_chunk_size(&self.received) {
                    Ok(httparse::Status::Complete(parsed)) => break parsed,
                    Ok(httparse::Status::Partial) if self.received.len() <= HEAD_BYTES_MAX => self.receive().await?,
                    Ok(httparse::Status::Partial) | Err(_) => {
                        return Err(HttpError::Malformed("a chunk has no valid size"));
                    }
                }
            };
            self.received.advance(line_len);
            let size = usize::try_from(size).unwrap_or(usize::MAX);
            if size > max.saturating_sub(body.len()) {
                return Err(HttpError::TooLarge(max));
            }
            if size == 0 {
                // Trailer fields and an empty line follow the last chunk.
                while self.skip_line().await? > 0 {}
                return Ok(body.freeze());
            }
            body.extend_from_slice(&self.read_exact(size).await?);
            if self.skip_line().await? > 0 {
                return Err(HttpError::Malformed("a chunk is longer than its size"));
            }
        }
    }

    /// Skips a line and returns its length without the line break.
    async fn skip_line(&mut self) -> Result<usize, HttpError> {
        loop {
            if let Some(len) = self.received.windows(2).position(|pair| pair == b"\r\n") {
                self.received.advance(len + 2);
                return Ok(len);
            }
            if self.received.len() > HEAD_BYTES_MAX {
                return Err(HttpError::Malformed("a line is too long"));
            }
            self.receive().await?;
        }
    }
}
