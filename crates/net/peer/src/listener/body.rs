//! Reads request bodies with limits for size and time.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::{Instant, timeout, timeout_at};

use crate::config::REQUEST_TIMEOUT;
use crate::transport::TransportContext;

/// The reason why a body was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BodyError {
    #[error("the body is too large")]
    TooLarge,
    #[error("too many bodies are being read")]
    TooManyBodies,
    #[error("the body is incomplete")]
    Truncated,
    #[error("timed out while reading the body")]
    TimedOut,
}

/// Returns the next chunk of a body, or `None` at its end.
pub(super) async fn next_chunk(body: &mut Incoming, read_timeout: Duration) -> Result<Option<Bytes>, BodyError> {
    loop {
        match timeout(read_timeout, body.frame()).await {
            Err(_) => return Err(BodyError::TimedOut),
            Ok(None) => return Ok(None),
            Ok(Some(Err(_))) => return Err(BodyError::Truncated),
            // Trailers are ignored.
            Ok(Some(Ok(frame))) => match frame.into_data() {
                Ok(chunk) => return Ok(Some(chunk)),
                Err(_) => continue,
            },
        }
    }
}

/// The share of one body in the limit for all bodies.
struct ReservedBytes<'a>(&'a AtomicUsize, usize);

impl ReservedBytes<'_> {
    fn add(&mut self, bytes: usize, max: usize) -> Result<(), BodyError> {
        let before = self.0.fetch_add(bytes, Ordering::Relaxed);
        self.1 += bytes;
        if before + bytes > max { Err(BodyError::TooManyBodies) } else { Ok(()) }
    }
}

impl Drop for ReservedBytes<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// Reads a whole body of at most `max` bytes.
pub(super) async fn read(shared: &TransportContext, mut body: Incoming, max: usize) -> Result<Bytes, BodyError> {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let mut reserved = ReservedBytes(&shared.bodies_bytes, 0);
    let mut collected = BytesMut::new();
    let read_timeout = shared.config.dialing.read_timeout;
    while let Some(chunk) =
        timeout_at(deadline, next_chunk(&mut body, read_timeout)).await.unwrap_or(Err(BodyError::TimedOut))?
    {
        if collected.len() + chunk.len() > max {
            return Err(BodyError::TooLarge);
        }
        reserved.add(chunk.len(), shared.config.limits.bodies_bytes_max)?;
        collected.extend_from_slice(&chunk);
    }
    Ok(collected.freeze())
}
