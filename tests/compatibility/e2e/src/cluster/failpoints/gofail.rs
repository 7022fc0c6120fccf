//! A client for the HTTP API of gofail.

use crate::BoxError;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The failpoints of one process.
#[derive(Clone, Debug)]
pub struct Failpoints {
    pub address: String,
}

impl Failpoints {
    pub fn at(port: u16) -> Failpoints {
        Failpoints { address: format!("127.0.0.1:{port}") }
    }

    /// Returns the status and the body.
    pub async fn call(&self, method: &str, path: &str, body: &str) -> Result<(u16, String), BoxError> {
        let mut stream = TcpStream::connect(&self.address).await?;
        let head =
            format!("{method} {path} HTTP/1.1\r\nHost: {}\r\nContent-Length: {}\r\n\r\n", self.address, body.len());
        stream.write_all(format!("{head}{body}").as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        let (head, body) = answer.split_once("\r\n\r\n").ok_or_else(|| format!("no response: {answer:?}"))?;
        let status = head.split(' ').nth(1).ok_or("no status")?.parse()?;
        Ok((status, body.to_owned()))
    }

    /// Sets a failpoint. Returns an error if the server refuses it.
    pub async fn set(&self, name: &str, terms: &str) -> Result<(), BoxError> {
        match self.call("PUT", &format!("/{name}"), terms).await? {
            (204, _) => Ok(()),
            (status, body) => Err(format!("PUT /{name} {terms}: {status} {body}").into()),
        }
    }

    pub async fn unset(&self, name: &str) -> Result<(), BoxError> {
        match self.call("DELETE", &format!("/{name}"), "").await? {
            (204, _) => Ok(()),
            (status, body) => Err(format!("DELETE /{name}: {status} {body}").into()),
        }
    }

    /// How many times the failpoint was triggered.
    pub async fn count(&self, name: &str) -> Result<u64, BoxError> {
        match self.call("GET", &format!("/{name}/count"), "").await? {
            (200, body) => Ok(body.parse()?),
            (status, body) => Err(format!("GET /{name}/count: {status} {body}").into()),
        }
    }
}
