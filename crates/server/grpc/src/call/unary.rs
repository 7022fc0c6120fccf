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
use bytes::Bytes;
use futures_util::FutureExt;
use http_body::{Body, Frame};
use overload::semaphore::Permit;
use prost::Message;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status};

/// Serves one call with this function of a service.
pub fn serve<M, R, F>(
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
    receive_bytes_max: usize,
    service: impl FnOnce(Request<M>) -> F + Send + 'static,
) -> ResponseFuture
where
    M: Message + Default + 'static,
    R: Message,
    F: Future<Output = Result<Response<R>, Status>> + Send + 'static,
{
    // Takes the request apart, so that the future does not keep unused parts for as long as the call takes. Futures
    // above 1 KiB cost more to allocate.
    let (http::request::Parts { headers, extensions, .. }, body) = request.into_parts();
    let request = move |message| Request::from_parts(MetadataMap::from_headers(headers), extensions, message);
    match framing::read(body, receive_bytes_max) {
        Reading::Complete(message) => {
            // An `async` block would hold the service's future twice.
            Box::pin(service(request(message)).map(|result| Ok(respond(result, call))))
        }
        Reading::Pending(message) => Box::pin(async move {
            let result = match message.await {
                Ok(message) => service(request(message)).await,
                Err(refusal) => Err(grpc_go::translate_status(refusal)),
            };
            Ok(respond(result, call))
        }),
    }
}

fn respond<R: Message>(result: Result<Response<R>, Status>, call: Call) -> http::Response<ResponseBody> {
    respond_framed(result.and_then(framed), call)
}

/// Encodes a response with its prefix. Errs if it is too long to be sent.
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
        Ok(Framed { mut message, extensions }) => {
            call.log_unary(extensions.get::<Details>());
            if let Some(memory) = extensions.get::<Arc<Permit>>() {
                message = memory.clone().attach(message);
            }
            let body = MessageBody { stage: UnaryStage::Message(message), call };
            framing::response(ResponseBody::Message(body))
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
    call: Call,
}

impl Body for MessageBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = self.get_mut();
        match std::mem::replace(&mut this.stage, UnaryStage::Ended) {
            UnaryStage::Message(message) => {
                this.stage = UnaryStage::Trailers;
                this.call.sent(1, (message.len() - PREFIX_BYTES) as u64);
                Poll::Ready(Some(Ok(Frame::data(message))))
            }
            UnaryStage::Trailers => {
                this.call.end(Code::Ok as i32);
                Poll::Ready(Some(Ok(Frame::trailers(framing::success()))))
            }
            UnaryStage::Ended => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.stage, UnaryStage::Ended)
    }
}
