//! HTTP/1.1 requests on a connection that stays open. The client of `testkit` has no TLS.

use super::expectation::Tally;
use crate::BoxError;
use crate::grpc::{self, Socket};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

const BUFFER_BYTES: usize = 64 << 10;

pub struct Request<'a> {
    pub verb: &'a str,
    pub path: &'a str,
    pub token: Option<&'a str>,
    pub content_type: &'a str,
    pub body: &'a str,
}

pub struct Client {
    url: String,
    /// `None` before the first request, and after a response that was not read to its end.
    connection: Option<Connection>,
}

struct Connection(BufReader<Box<dyn Socket>>);

impl Client {
    pub fn new(url: String) -> Client {
        Client { url, connection: None }
    }

    /// Sends a request, which must succeed, and adds the body of the response to the tally.
    pub async fn send(&mut self, request: &Request<'_>, tally: &mut Tally<'_>) -> Result<(), BoxError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection(BufReader::with_capacity(BUFFER_BYTES, grpc::dial(&self.url, b"http/1.1").await?)),
        };
        let Request { verb, path, token, content_type, body } = request;
        let authorization = token.map_or(String::new(), |token| format!("Authorization: {token}\r\n"));
        let content = format!("Content-Type: {content_type}\r\nContent-Length: {}\r\n", body.len());
        let text = format!("{verb} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{authorization}{content}\r\n{body}");
        connection.0.write_all(text.as_bytes()).await?;
        connection.0.flush().await?;
        let status = connection.line().await?;
        connection.read_response(tally).await?;
        if !status.starts_with("HTTP/1.1 2") {
            return Err(format!("{status}: {}", tally.text).into());
        }
        self.connection = (!tally.is_endless).then_some(connection);
        Ok(())
    }
}

impl Connection {
    /// Reads what follows the status line.
    async fn read_response(&mut self, tally: &mut Tally<'_>) -> Result<(), BoxError> {
        let (mut length, mut is_chunked) = (0, false);
        while let Some((name, value)) = self.line().await?.to_ascii_lowercase().split_once(": ") {
            is_chunked |= name == "transfer-encoding";
            if name == "content-length" {
                length = value.parse()?;
            }
        }
        let mut body = Vec::new();
        if is_chunked {
            while tally.wants_more() && self.append_chunk(&mut body).await? {
                // Each message of a stream is a line.
                if tally.is_endless && body.ends_with(b"\n") {
                    tally.add_text(&std::mem::take(&mut body))?;
                }
            }
        } else {
            self.append(length, &mut body).await?;
        }
        if body.is_empty() { Ok(()) } else { tally.add_text(&body) }
    }

    /// Returns false after the last chunk.
    async fn append_chunk(&mut self, body: &mut Vec<u8>) -> Result<bool, BoxError> {
        let length = usize::from_str_radix(&self.line().await?, 16)?;
        self.append(length, body).await?;
        // Trailers may come between the last chunk and its empty line.
        while !self.line().await?.is_empty() {}
        Ok(length > 0)
    }

    async fn append(&mut self, length: usize, body: &mut Vec<u8>) -> Result<(), BoxError> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).await?;
        body.append(&mut bytes);
        Ok(())
    }

    async fn line(&mut self) -> Result<String, BoxError> {
        let mut line = String::new();
        if self.0.read_line(&mut line).await? == 0 {
            return Err("the server has closed the connection".into());
        }
        Ok(line.trim_end().to_owned())
    }
}
