//! Reads the single message of a unary call.

use super::replayed::{First, Replayed};
use super::{BoxError, PREFIX_BYTES, Prefix};
use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use http_body::{Body, Frame};
use prost::Message;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use tonic::Status;
use tonic::codec::{DecodeBuf, Decoder, Streaming};

/// The single message of a call: complete at once if it arrived together with the headers, as small ones do.
pub enum Reading<M> {
    Complete(M),
    /// Boxed, because this future is large and rarely needed.
    Pending(Pin<Box<dyn Future<Output = Result<M, Status>> + Send>>),
}

impl<M> Reading<M> {
    pub async fn message(self) -> Result<M, Status> {
        match self {
            Reading::Complete(message) => Ok(message),
            Reading::Pending(message) => message.await,
        }
    }
}

/// Reads the single message of a call. If it arrived in one frame, it is decoded in place; tonic handles everything
/// else, and produces the errors.
pub fn read<M, B>(mut body: B, bytes_max: usize) -> Reading<M>
where
    M: Message + Default + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError> + Send + Unpin> + Send + Unpin + 'static,
{
    // If nothing is there yet, the body is polled again below.
    let first = match Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(first) => Some(first),
        Poll::Pending => None,
    };
    let whole = first.as_ref().and_then(|first| whole_message(first, &body, bytes_max));
    if let Some(message) = whole.and_then(|message| M::decode(message).ok()) {
        return Reading::Complete(message);
    }
    Reading::Pending(Box::pin(read_encoded(first, body, bytes_max).map(|message| decode(message?))))
}

/// Decodes a request. Fails as tonic does.
pub fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::internal(error.to_string()))
}

/// Reads the single message of a call without decoding it, so that all calls share this code. `first` is the first
/// frame, if it was read already.
pub async fn read_encoded<B>(first: Option<First<B::Error>>, mut body: B, bytes_max: usize) -> Result<Bytes, Status>
where
    B: Body<Data = Bytes, Error: Into<BoxError> + Send + Unpin> + Send + Unpin + 'static,
{
    let first = match first {
        Some(first) => first,
        None => poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await,
    };
    let first = complete(first, &mut body, bytes_max).await;
    if let Some(message) = whole_message(&first, &body, bytes_max) {
        return Ok(message);
    }
    let mut messages = Streaming::new_request(Encoded, Replayed::new(first, body), None, Some(bytes_max));
    let message = messages.message().await?.ok_or_else(|| Status::internal("Missing request message."))?;
    // Reads to the end, so that the stream is not reset.
    messages.trailers().await?;
    Ok(message)
}

/// Adds frames to the first until it has a whole message. tonic would allocate all that the prefix announces, although
/// only what has arrived is charged.
async fn complete<B: Body<Data = Bytes> + Unpin>(
    first: First<B::Error>,
    body: &mut B,
    bytes_max: usize,
) -> First<B::Error> {
    let end_of = |data: &[u8]| match Prefix::parse(data) {
        Some(prefix) if prefix.is_plain(bytes_max) => prefix.end(),
        Some(_) => 0,
        None => PREFIX_BYTES,
    };
    let data = first.iter().flatten().find_map(Frame::data_ref).filter(|data| data.len() < end_of(data));
    let Some(mut message) = data.map(|data| data.to_vec()) else { return first };
    drop(first);
    while message.len() < end_of(&message) {
        let data = match poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await {
            Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
            Some(Err(failure)) => return Some(Err(failure)),
            None => break,
        };
        if message.capacity() - message.len() < data.len() {
            message.reserve_exact((end_of(&message) - message.len()).min(message.len()).max(data.len()));
        }
        message.extend_from_slice(&data);
    }
    Some(Ok(Frame::data(message.into())))
}

/// Leaves messages encoded.
struct Encoded;

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}

/// The message, if the first frame is all of the request.
fn whole_message<B: Body>(first: &First<B::Error>, body: &B, bytes_max: usize) -> Option<Bytes> {
    let Some(Ok(frame)) = first.as_ref().filter(|_| body.is_end_stream()) else { return None };
    single_message(frame.data_ref()?, bytes_max)
}

/// The message, if `data` is exactly one uncompressed message within the limit.
fn single_message(data: &Bytes, bytes_max: usize) -> Option<Bytes> {
    let prefix = Prefix::parse(data).filter(|prefix| prefix.is_plain(bytes_max) && prefix.end() == data.len())?;
    prefix.message(data)
}
