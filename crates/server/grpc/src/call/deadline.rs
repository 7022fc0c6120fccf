//! Deadlines that clients set with `grpc-timeout`. A call that has not finished by then ends with `DeadlineExceeded`,
//! whatever it waits for.

use super::response_body::{BoxError, ResponseBody};
use crate::call::ResponseFuture;
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use httpserver::ResponseKind;
use httpserver::framing::{GRPC_TIMEOUT, parse_timeout};
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;

/// The deadline of a call; the status if the header is malformed.
pub type Deadline = Result<Option<Instant>, Status>;

/// Reads the deadline from the headers. Fails if the value is malformed or the deadline has passed.
pub fn of(headers: &HeaderMap) -> Deadline {
    let Some(value) = httpserver::find_header(headers, &GRPC_TIMEOUT) else { return Ok(None) };
    let text = String::from_utf8_lossy(value.as_bytes());
    let timeout = parse_timeout(&text).map_err(|why| Status::internal(format!("malformed grpc-timeout: {why}")))?;
    if timeout.is_zero() {
        return Err(exceeded());
    }
    // A timeout beyond the range of the clock is no deadline.
    Ok(Instant::now().checked_add(timeout))
}

fn exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// Ends a call at its deadline. `streams` says whether the response may continue after its first message.
pub fn enforce(response: ResponseFuture, deadline: Option<Instant>, streams: bool) -> ResponseFuture {
    match deadline {
        Some(deadline) => Box::pin(WithDeadline { response, deadline, streams, sleep: None }),
        None => response,
    }
}

/// A call with a deadline. Most calls finish at once, so the timer is created only when one has to wait.
struct WithDeadline {
    response: ResponseFuture,
    deadline: Instant,
    streams: bool,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl Future for WithDeadline {
    type Output = <ResponseFuture as Future>::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let call = self.get_mut();
        if let Poll::Ready(response) = call.response.as_mut().poll(context) {
            let limit = |body| if call.streams { with_deadline(body, call.deadline) } else { body };
            return Poll::Ready(response.map(|response| response.map(limit)));
        }
        let sleep = call.sleep.get_or_insert_with(|| Box::pin(sleep_until(call.deadline)));
        ready!(sleep.as_mut().poll(context));
        Poll::Ready(Ok(exceeded().into_http::<tonic::body::Body>().map(ResponseBody::plain)))
    }
}

fn with_deadline(body: ResponseBody, deadline: Instant) -> ResponseBody {
    match body {
        // The body is complete already.
        body @ ResponseBody::Plain(_) => body,
        body => ResponseBody::WithDeadline(Box::new(DeadlineBody {
            body: Some(body),
            sleep: Box::pin(sleep_until(deadline)),
        })),
    }
}

/// The body of a streaming response with a deadline.
pub struct DeadlineBody {
    /// `None` after the deadline has ended the stream.
    body: Option<ResponseBody>,
    sleep: Pin<Box<Sleep>>,
}

impl DeadlineBody {
    /// See [`ResponseBody::response_kind`].
    pub fn response_kind(&self) -> ResponseKind {
        self.body.as_ref().map_or(ResponseKind::Whole, ResponseBody::response_kind)
    }
}

impl Body for DeadlineBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        if this.sleep.as_mut().poll(context).is_pending() {
            return Pin::new(body).poll_frame(context);
        }
        this.body = None;
        let mut trailers = HeaderMap::new();
        let written = exceeded().add_header(&mut trailers);
        Poll::Ready(Some(written.map(|()| Frame::trailers(trailers)).map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
