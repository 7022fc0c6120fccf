//! Unary calls with small messages on both sides, which are most of the work. The request is decoded in place, and the
//! response is sent in one piece.

use super::counted::CountedRequest;
use super::grpc_go;
use super::lifecycle::Call;
use super::request_body::RequestBody;
use super::response_body::{ResponseBody, check_length};
use super::slow_log::Details;
use crate::call::{ResponseFuture, refused};
use crate::framing::{self, PREFIX_BYTES, Reading};
use crate::large::Encoded;
use bytes::Bytes;
use futures_util::FutureExt;
use http::HeaderMap;
use http_body::{Body, Frame};
use httpserver::ResponseKind;
use prost::Message;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status};

/// What a service returns.
pub enum Reply<M> {
    Message(Response<M>),
    /// With the details for the log line, if the call was slow.
    Encoded(Box<(Encoded, Option<Details>)>),
}

/// Serves one call with this function of a service.
pub fn serve<M, R, F>(
    request: http::Request<CountedRequest<RequestBody>>,
    mut call: Call,
    receive_bytes_max: usize,
    service: impl FnOnce(Request<M>) -> F + Send + 'static,
) -> ResponseFuture
where
    M: Message + Default + 'static,
    R: Message,
    F: Future<Output = Result<Reply<R>, Status>> + Send + 'static,
{
    // Takes the request apart, so that the future does not keep unused parts for as long as the call takes. Futures
    // above 1 KiB cost more to allocate.
    let (http::request::Parts { headers, extensions, .. }, body) = request.into_parts();
    let request = move |message| Request::from_parts(MetadataMap::from_headers(headers), extensions, message);
    match framing::read::<M, _>(body, receive_bytes_max) {
        Reading::Complete(message) => {
            call.hold_request(message.encoded_len());
            // An `async` block would hold the service's future twice.
            Box::pin(service(request(message)).map(|result| Ok(respond(result, call))))
        }
        Reading::Pending(message) => Box::pin(async move {
            let result = match message.await {
                Ok(message) => {
                    call.hold_request(message.encoded_len());
                    service(request(message)).await
                }
                Err(refusal) => Err(grpc_go::translate_status(refusal)),
            };
            Ok(respond(result, call))
        }),
    }
}

fn respond<R: Message>(result: Result<Reply<R>, Status>, mut call: Call) -> http::Response<ResponseBody> {
    match result {
        Ok(Reply::Message(response)) => respond_framed(framed(response), call),
        Ok(Reply::Encoded(reply)) => {
            call.log_unary(reply.1.as_ref());
            reply.0.respond(call)
        }
        Err(refusal) => refused(refusal, call),
    }
}

/// Encodes a response with its prefix. Fails if it is too long to be sent.
pub fn framed<R: Message>(response: Response<R>) -> Result<Framed, Status> {
    let length = response.get_ref().encoded_len();
    check_length(length)?;
    let message = framing::frame(response.get_ref(), length);
    Ok(Framed { message, extensions: response.into_parts().2 })
}

/// An encoded response, and what its service has attached to it.
pub struct Framed {
    message: Bytes,
    extensions: http::Extensions,
}

pub fn respond_framed(result: Result<Framed, Status>, mut call: Call) -> http::Response<ResponseBody> {
    match result {
        Ok(Framed { message, extensions }) => {
            call.log_unary(extensions.get::<Details>());
            MessageBody::respond(message, ResponseKind::Whole, call)
        }
        Err(refusal) => refused(refusal, call),
    }
}

enum UnaryStage {
    Message(Bytes),
    Trailers,
    Ended,
}

/// The body of a response with one message; ends its call.
pub struct MessageBody {
    stage: UnaryStage,
    pub kind: ResponseKind,
    call: Call,
}

impl MessageBody {
    /// `message` has its prefix.
    pub fn respond(message: Bytes, kind: ResponseKind, call: Call) -> http::Response<ResponseBody> {
        framing::response(ResponseBody::Message(MessageBody { stage: UnaryStage::Message(message), kind, call }))
    }

    /// Ends the call if its message has been taken.
    pub fn take_trailers(&mut self) -> Option<&'static HeaderMap> {
        static SUCCESS: LazyLock<HeaderMap> = LazyLock::new(framing::success);
        let UnaryStage::Trailers = self.stage else { return None };
        self.stage = UnaryStage::Ended;
        self.call.end(Code::Ok as i32);
        Some(&SUCCESS)
    }
}

impl Body for MessageBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        let UnaryStage::Message(message) = &mut this.stage else {
            return Poll::Ready(this.take_trailers().map(|trailers| Ok(Frame::trailers(trailers.clone()))));
        };
        let message = std::mem::take(message);
        this.stage = UnaryStage::Trailers;
        this.call.sent(1, (message.len() - PREFIX_BYTES) as u64);
        Poll::Ready(Some(Ok(Frame::data(message))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.stage, UnaryStage::Ended)
    }
}
