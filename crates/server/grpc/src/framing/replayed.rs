//! A body whose first frame was read ahead and is delivered again.

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::pin::Pin;
use std::task::{Context, Poll};

/// The result of the first read.
pub type First<E> = Option<Result<Frame<Bytes>, E>>;

/// See the module documentation.
pub struct Replayed<B: Body> {
    /// `None` after it was delivered.
    first: Option<First<B::Error>>,
    rest: B,
}

impl<B: Body> Replayed<B> {
    pub fn new(first: First<B::Error>, rest: B) -> Replayed<B> {
        Replayed { first: Some(first), rest }
    }
}

impl<B: Body<Data = Bytes, Error: Unpin> + Unpin> Body for Replayed<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<First<B::Error>> {
        let this = self.get_mut();
        match this.first.take() {
            Some(first) => Poll::Ready(first),
            None => Pin::new(&mut this.rest).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
