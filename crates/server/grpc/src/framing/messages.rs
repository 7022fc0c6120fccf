//! The messages of a call that streams its requests.

use super::headers::codec;
use super::replayed::Replayed;
use super::{BoxError, Prefix};
use bytes::{Buf, Bytes, BytesMut};
use http_body::{Body, Frame};
use prost::Message;
use std::future::poll_fn;
use std::pin::Pin;
use tonic::codec::{Codec, Streaming};
use tonic::{Code, Status};

/// Decodes each message in place, without a copy.
pub struct Messages<M, B: Body> {
    /// `None` after tonic has taken over, or at the end of the body.
    body: Option<B>,
    /// Bytes that have arrived but were not decoded yet. They start at a message boundary.
    rest: Bytes,
    bytes_max: usize,
    /// tonic's decoder, which takes over at the first message that can't be decoded here, to produce the right error.
    tonic: Option<Box<Streaming<M>>>,
}

enum Decoded<M> {
    Message(M),
    Incomplete,
    Undecodable,
}

impl<M, B> Messages<M, B>
where
    M: Message + Default + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError> + Send + Unpin> + Send + Unpin + 'static,
{
    /// Refuses messages longer than `bytes_max`.
    pub fn new(body: B, bytes_max: usize) -> Messages<M, B> {
        Messages { body: Some(body), rest: Bytes::new(), bytes_max, tonic: None }
    }

    /// The next message; `None` after the client has sent its last. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<M>, Status> {
        while self.body.is_some() {
            match decode_first(&mut self.rest, self.bytes_max) {
                Decoded::Message(message) => return Ok(Some(message)),
                Decoded::Incomplete => self.read_frame().await?,
                Decoded::Undecodable => {
                    let rest = std::mem::take(&mut self.rest);
                    self.hand_over_to_tonic(rest);
                }
            }
        }
        match &mut self.tonic {
            Some(tonic) => tonic.message().await,
            None => Ok(None),
        }
    }

    async fn read_frame(&mut self) -> Result<(), Status> {
        let Some(body) = &mut self.body else { return Ok(()) };
        match poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await {
            Some(Ok(frame)) => {
                if let Ok(data) = frame.into_data() {
                    self.rest = join(std::mem::take(&mut self.rest), data);
                }
            }
            Some(Err(failure)) => {
                self.body = None;
                return stream_error(failure.into());
            }
            None => {
                self.body = None;
                if !self.rest.is_empty() {
                    return Err(Status::internal("unexpected EOF"));
                }
            }
        }
        Ok(())
    }

    fn hand_over_to_tonic(&mut self, rest: Bytes) {
        if let Some(body) = self.body.take() {
            let body = Replayed::new(Some(Ok(Frame::data(rest))), body);
            let messages = Streaming::new_request(codec::<M>().decoder(), body, None, Some(self.bytes_max));
            self.tonic = Some(Box::new(messages));
        }
    }
}

/// A broken HTTP/2 stream cancels the call, since no client waits for it any more. If a request through the JSON
/// gateway breaks off, the client may still wait for responses to earlier messages.
fn stream_error(failure: BoxError) -> Result<(), Status> {
    if failure.is::<httpserver::Cancelled>() {
        return Err(Status::cancelled("context canceled"));
    }
    let status = Status::from_error(failure);
    if status.code() == Code::Cancelled { Ok(()) } else { Err(status) }
}

fn decode_first<M: Message + Default>(rest: &mut Bytes, bytes_max: usize) -> Decoded<M> {
    let Some(prefix) = Prefix::parse(rest) else { return Decoded::Incomplete };
    if !prefix.is_plain(bytes_max) {
        return Decoded::Undecodable;
    }
    let Some(message) = prefix.message(rest) else { return Decoded::Incomplete };
    match M::decode(message) {
        Ok(message) => {
            rest.advance(prefix.end());
            if rest.is_empty() {
                // An empty slice would keep the whole buffer alive.
                *rest = Bytes::new();
            }
            Decoded::Message(message)
        }
        Err(_) => Decoded::Undecodable,
    }
}

/// Appends `data` to `rest`, without copying `rest` again if it was joined before.
fn join(rest: Bytes, data: Bytes) -> Bytes {
    if rest.is_empty() {
        return data;
    }
    let mut all = BytesMut::from(rest);
    all.extend_from_slice(&data);
    all.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::StreamBody;
    use proto::etcdserverpb::WatchRequest;
    use proto::etcdserverpb::{WatchCreateRequest, watch_request::RequestUnion};

    const BYTES_MAX: usize = 1000;

    fn frame(request: &WatchRequest) -> bytes::Bytes {
        super::super::frame(request, prost::Message::encoded_len(request))
    }

    fn request(key_bytes: usize) -> WatchRequest {
        let create = WatchCreateRequest { key: vec![7; key_bytes].into(), ..Default::default() };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    }

    /// Reads a body that arrives in parts of `size` bytes: all its messages, and how it ends.
    async fn read(bytes: &[u8], size: usize) -> (Vec<WatchRequest>, Result<(), (Code, String)>) {
        let parts: Vec<_> =
            bytes.chunks(size).map(|part| Ok::<_, BoxError>(Frame::data(part.to_vec().into()))).collect();
        let mut messages = Messages::new(StreamBody::new(futures_util::stream::iter(parts)), BYTES_MAX);
        let mut all = Vec::new();
        loop {
            match messages.next().await {
                Ok(Some(message)) => all.push(message),
                Ok(None) => return (all, Ok(())),
                Err(status) => return (all, Err((status.code(), status.message().to_owned()))),
            }
        }
    }

    #[tokio::test]
    async fn messages_decode_regardless_of_how_the_body_is_split() {
        let sent: Vec<_> = [0, 1, 300, 5, 900].map(request).into();
        let bytes: Vec<u8> = sent.iter().flat_map(frame).collect();
        for size in [1, 3, 5, 6, 100, 310, bytes.len()] {
            assert_eq!(read(&bytes, size).await, (sent.clone(), Ok(())), "in parts of {size}");
        }
    }

    #[tokio::test]
    async fn an_error_follows_the_valid_messages_before_it() {
        let right = frame(&request(3));
        let compressed = [1, 0, 0, 0, 1, 0];
        let garbage = [0, 0, 0, 0, 1, 0xff];
        let long = frame(&request(BYTES_MAX));
        for (wrong, code, text) in [
            (&compressed[..], Code::Internal, "compressed"),
            (&garbage, Code::Internal, "decode"),
            (&long, Code::OutOfRange, "too large"),
            (&right[..right.len() - 1], Code::Internal, "unexpected EOF"),
            (&right[..2], Code::Internal, "unexpected EOF"),
        ] {
            let bytes = [&right[..], wrong].concat();
            for size in [1, 7, bytes.len()] {
                let (read, end) = read(&bytes, size).await;
                assert_eq!(read, [request(3)], "{text} in parts of {size}");
                let (actual, why) = end.expect_err(text);
                assert!(actual == code && why.contains(text), "{text} in parts of {size}: {actual:?} {why}");
            }
        }
    }
}
