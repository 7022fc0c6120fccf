//! Reads the messages of a stream. Each has a buffer of its own that grows as it arrives, so a stream holds neither
//! room for bytes that were only announced, nor the memory of its largest message.

use bytes::Bytes;
use futures_util::{Stream, stream};
use http::HeaderMap;
use http_body_util::BodyExt;
use httpserver::framing::{PREFIX_BYTES, Prefix};
use memory_budget::{Account, IncomingRequest};
use prost::Message;
use tonic::body::Body;
use tonic::{Code, Status};

use super::call::{check_uncompressed, exhausted, malformed_request};

pub struct Messages {
    body: Body,
    bytes_max: usize,
    /// The rest of the last frame.
    unread: Bytes,
    /// The beginning of a message, with its prefix.
    partial: Vec<u8>,
}

impl Messages {
    pub fn new(body: Body, bytes_max: usize) -> Messages {
        Messages { body, bytes_max, unread: Bytes::new(), partial: Vec::new() }
    }

    /// The next message without its prefix; `None` at the end. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            let message = self.take()?;
            if message.is_some() || !self.read_frame().await? {
                return Ok(message);
            }
        }
    }

    /// Like [`Messages::next`], and charges the message while it is incomplete.
    async fn next_request(&mut self, account: &Account) -> Result<Option<Bytes>, Status> {
        let mut memory = IncomingRequest::new(account);
        loop {
            if let Some(message) = self.take()? {
                return Ok(Some(message));
            }
            // The length shows the progress, which the capacity does only when it doubles.
            memory.set_bytes(self.partial.len()).map_err(exhausted)?;
            // Between requests a client may be silent for long.
            let has_more = if self.partial.is_empty() {
                self.read_frame().await
            } else {
                memory.wait_for(self.read_frame()).await.map_err(exhausted)?
            };
            if !has_more? {
                return Ok(None);
            }
        }
    }

    /// `None` if another frame is needed.
    fn take(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            let prefix = Prefix::parse(&self.partial);
            if let Some(prefix) = prefix {
                check_uncompressed(prefix)?;
                prefix.check_length(self.bytes_max).map_err(Status::resource_exhausted)?;
            }
            let missing = prefix.map_or(PREFIX_BYTES, Prefix::end) - self.partial.len();
            if missing == 0 {
                return Ok(Some(Bytes::from(std::mem::take(&mut self.partial)).slice(PREFIX_BYTES..)));
            }
            if self.unread.is_empty() {
                return Ok(None);
            }
            let part = self.unread.split_to(missing.min(self.unread.len()));
            if self.partial.spare_capacity_mut().len() < part.len() {
                self.partial.reserve_exact(self.partial.len().clamp(part.len(), missing));
            }
            self.partial.extend_from_slice(&part);
        }
    }

    /// Returns false at the end.
    async fn read_frame(&mut self) -> Result<bool, Status> {
        match self.body.frame().await.transpose()?.map(http_body::Frame::into_data) {
            Some(Ok(data)) => self.unread = data,
            Some(Err(frame)) => frame.trailers_ref().map_or(Ok(()), check_status)?,
            None if self.partial.is_empty() => return Ok(false),
            None => return Err(Status::internal("unexpected EOF")),
        }
        Ok(true)
    }
}

/// The requests of a client's stream, up to the first error.
pub fn requests<Q: Message + Default>(
    body: Body,
    bytes_max: usize,
    account: &Account,
) -> impl Stream<Item = Result<Q, Status>> + use<Q> {
    stream::try_unfold((Messages::new(body, bytes_max), account.clone()), |(mut messages, account)| async move {
        let Some(message) = messages.next_request(&account).await? else { return Ok(None) };
        // From a slice, so that a key which is kept doesn't keep the whole message.
        Ok(Some((Q::decode(&message[..]).map_err(malformed_request)?, (messages, account))))
    })
}

/// Fails if headers or trailers contain the status of a failure.
pub fn check_status(headers: &HeaderMap) -> Result<(), Status> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(status),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{FutureExt, StreamExt};
    use http_body::Frame;
    use http_body_util::{Full, StreamBody};
    use httpserver::framing::length_prefixed;
    use memory_budget::{CallerId, Ledger};

    /// A body that stays open after these bytes.
    fn open_body(bytes: &[u8], frame_bytes: usize) -> Body {
        let frames = Vec::from_iter(
            bytes.chunks(frame_bytes).map(|part| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(part)))),
        );
        Body::new(StreamBody::new(stream::iter(frames).chain(stream::pending())))
    }

    #[tokio::test]
    async fn messages_arrive_in_frames_of_any_size_and_leave_no_buffer() {
        let sent = [vec![1; 3], vec![], vec![2; 300]];
        let bytes = sent.each_ref().map(|message| length_prefixed(message)).concat();
        for frame_bytes in [1, 4, 5, 6, 100, 1000] {
            let mut messages = Messages::new(open_body(&bytes, frame_bytes), 300);
            for message in &sent {
                assert_eq!(messages.next().await.expect("valid").expect("a message"), message);
                assert_eq!(messages.partial.capacity(), 0);
            }
        }
    }

    #[tokio::test]
    async fn a_bad_message_is_an_error() {
        let cases = [
            (&b"\0\0\0\0\x03abc"[..], Code::ResourceExhausted),
            (b"\x01\0\0\0\x01a", Code::Internal),
            (b"\0\0\0\0\x02a", Code::Internal),
        ];
        for (bytes, code) in cases {
            let read = Messages::new(Body::new(Full::new(Bytes::from(bytes))), 2).next().await;
            assert_eq!(read.expect_err("invalid").code(), code);
        }
    }

    #[tokio::test]
    async fn an_unfinished_request_is_charged_for_what_has_arrived() {
        let ledger = Ledger::new(None);
        let body = open_body(&length_prefixed(&vec![0; 1 << 20])[..48 << 10], 16 << 10);
        let mut requests = Box::pin(requests::<()>(body, 1 << 20, &ledger.open(CallerId::Local)));
        assert!(requests.next().now_or_never().is_none());
        assert_eq!(ledger.used_bytes(), 48 << 10);
    }
}
