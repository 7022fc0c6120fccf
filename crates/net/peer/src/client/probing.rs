//! Requests for `/raft/probing`, which show what a link carries. Only the member's own response counts: a proxy in front
//! of it also responds if the request has never arrived.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{HeaderMap, Method, Response};
use http_body_util::BodyExt;

use super::{PeerClient, RequestError, expect_ok, parse_url, quote, to_request_error};
use crate::wire::{HttpError, HttpRequest, padding, time};

const PATH: &str = "/raft/probing";
/// Fills a packet even on a network with jumbo frames.
const LARGE_RESPONSE_BYTES: usize = 16 << 10;
/// More than the line of JSON with which a response begins.
const LINE_BYTES_MAX: usize = 512;

impl PeerClient {
    /// Returns the time by the clock of the member at `url`.
    pub async fn time(&self, url: &str, timeout: Duration) -> Result<SystemTime, RequestError> {
        read_time(url, self.get(url, PATH, Bytes::new(), HeaderMap::new(), timeout).await?)
    }

    /// Succeeds if the member answers a request that fills several packets. A member of Quorate makes its response as large.
    pub async fn send_large(&self, url: &str, timeout: Duration) -> Result<(), RequestError> {
        let headers = padding::request_headers(LARGE_RESPONSE_BYTES);
        read_time(url, self.get(url, PATH, Bytes::new(), headers, timeout).await?).map(drop)
    }

    /// Asks the member for a response of this size, on a new connection. That is how raft's entries travel. Returns false
    /// if the response is complete but small, as from etcd and from releases up to 0.4.0.
    ///
    /// Fails if the response is cut off, or if nothing arrives for `silence_max`. A slow link may take any time.
    pub async fn receive_padded(&self, url: &str, bytes: usize, silence_max: Duration) -> Result<bool, RequestError> {
        let (target, bytes) = (parse_url(url)?, bytes.min(padding::RESPONSE_BYTES_MAX));
        let silent = |_| HttpError::TimedOut(silence_max);
        let receive = async {
            let (headers, path) = (padding::request_headers(bytes), PATH.to_owned());
            let client = self.http_client.with_connections_since(tokio::time::Instant::now());
            let request =
                client.request_large(&target, HttpRequest { method: Method::GET, path, headers, body: Bytes::new() });
            // The lookup and the handshake come first.
            let (head, mut body) = tokio::time::timeout(2 * silence_max, request).await.map_err(silent)??.into_parts();
            let (mut beginning, mut received) = (Vec::<u8>::new(), 0);
            while received <= bytes
                && let Some(frame) = tokio::time::timeout(silence_max, body.frame()).await.map_err(silent)?
            {
                let Ok(chunk) = frame?.into_data() else { continue };
                beginning.extend(chunk.iter().take(LINE_BYTES_MAX - beginning.len()));
                received += chunk.len();
            }
            Ok((Response::from_parts(head, Bytes::from(beginning)), received))
        };
        let (response, received) = receive.await.map_err(|error| to_request_error(url, error))?;
        read_time(url, response)?;
        // A proxy may end the response properly although its own connection to the member was cut.
        if (LINE_BYTES_MAX..=bytes).contains(&received) {
            return Err(to_request_error(url, HttpError::Truncated));
        }
        Ok(received > bytes)
    }
}

/// Fails unless the response is a member's.
fn read_time(url: &str, response: Response<Bytes>) -> Result<SystemTime, RequestError> {
    let body = expect_ok(url, response)?.into_body();
    let health: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let malformed = || RequestError::Malformed { url: url.to_owned(), reason: quote(&body) };
    health["Now"].as_str().and_then(time::parse).ok_or_else(malformed)
}
