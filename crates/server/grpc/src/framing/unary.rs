//! Reads the single message of a unary call.

use super::BoxError;
use super::headers::{Prefix, codec};
use super::replayed::{First, Replayed};
use bytes::Bytes;
use http_body::Body;
use prost::Message;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use tonic::Status;
use tonic::codec::{Codec, Streaming};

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
    let decode = move |first: &First<B::Error>, body: &B| {
        let Some(Ok(frame)) = first.as_ref().filter(|_| body.is_end_stream()) else { return None };
        M::decode(single_message(frame.data_ref()?, bytes_max)?).ok()
    };
    // If nothing is there yet, the body is polled again below.
    let first = match Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(first) => Some(first),
        Poll::Pending => None,
    };
    if let Some(message) = first.as_ref().and_then(|first| decode(first, &body)) {
        return Reading::Complete(message);
    }
    Reading::Pending(Box::pin(async move {
        let first = match first {
            Some(first) => first,
            None => poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await,
        };
        if let Some(message) = decode(&first, &body) {
            return Ok(message);
        }
        let mut messages =
            Streaming::new_request(codec::<M>().decoder(), Replayed::new(first, body), None, Some(bytes_max));
        let message = messages.message().await?.ok_or_else(|| Status::internal("Missing request message."))?;
        // Reads to the end, so that the stream is not reset.
        messages.trailers().await?;
        Ok(message)
    }))
}

/// The message, if `data` is exactly one uncompressed message within the limit.
fn single_message(data: &Bytes, bytes_max: usize) -> Option<Bytes> {
    let prefix = Prefix::of(data).filter(|prefix| prefix.is_plain(bytes_max) && prefix.end() == data.len())?;
    prefix.message(data)
}
