//! The bodies of responses.

use super::audited::AuditedBody;
use super::deadline::DeadlineBody;
use super::streams::StreamBody;
use super::unary::MessageBody;
use crate::large::LargeBody;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use httpserver::{GzipBody, PacedBody, ResponseKind, set_gzip_encoding};
use member::failure::Failure;
use memory_budget::Account;
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

/// The largest message that is sent.
pub const BYTES_MAX: usize = i32::MAX as usize;

pub type BoxError = Box<dyn Error + Send + Sync>;

/// Fails if a message is longer than [`BYTES_MAX`].
pub fn check_length(bytes: usize) -> Result<(), Failure> {
    if bytes > BYTES_MAX { Err(Failure::TooLarge { bytes, max: BYTES_MAX }) } else { Ok(()) }
}

pub enum ResponseBody {
    /// gRPC without a message: the headers carry the status.
    Plain(tonic::body::Body),
    /// One message.
    Message(MessageBody),
    /// Messages that are encoded as they become available.
    Stream(StreamBody),
    /// One message in pieces.
    Large(Box<LargeBody>),
    /// A stream that ends at its deadline.
    WithDeadline(Box<DeadlineBody>),
    /// Another body that waits for its line in the audit log.
    Audited(Box<AuditedBody>),
    /// Compresses the messages of another body.
    GzipBody(Box<GzipBody<ResponseBody>>),
    /// Also holds the call, which stays in progress until the body has been sent.
    Http(PacedBody<axum::body::Body>),
}

impl ResponseBody {
    pub fn plain(body: tonic::body::Body) -> ResponseBody {
        ResponseBody::Plain(body)
    }

    pub fn response_kind(&self) -> ResponseKind {
        match self {
            ResponseBody::Plain(_) => ResponseKind::Whole,
            ResponseBody::Message(body) => body.kind,
            ResponseBody::Large(body) => body.kind,
            ResponseBody::Stream(body) => body.response_kind(),
            ResponseBody::WithDeadline(body) => body.response_kind(),
            ResponseBody::Audited(body) => body.response_kind(),
            // A reservation does not pass on to the compressed bytes.
            ResponseBody::GzipBody(packed) if packed.answer().response_kind() == ResponseKind::Whole => {
                ResponseKind::Whole
            }
            ResponseBody::GzipBody(_) => ResponseKind::Incremental,
            ResponseBody::Http(body) => httpserver::ResponseBody::kind(body),
        }
    }
}

/// Compresses the messages of a response, if it has any.
pub fn pack(mut response: http::Response<ResponseBody>, account: &Account) -> http::Response<ResponseBody> {
    if matches!(response.body(), ResponseBody::Plain(_)) {
        return response;
    }
    set_gzip_encoding(response.headers_mut());
    response.map(|body| ResponseBody::GzipBody(Box::new(GzipBody::new(body, account))))
}

impl httpserver::ResponseBody for ResponseBody {
    fn kind(&self) -> ResponseKind {
        self.response_kind()
    }

    fn take_constant_trailers(&mut self) -> Option<&'static http::HeaderMap> {
        if let ResponseBody::Message(body) = self { body.take_trailers() } else { None }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match self.get_mut() {
            ResponseBody::Plain(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            ResponseBody::Message(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            ResponseBody::Stream(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            ResponseBody::Large(body) => Pin::new(body.as_mut()).poll_frame(context).map_err(Into::into),
            ResponseBody::WithDeadline(body) => Pin::new(body.as_mut()).poll_frame(context),
            ResponseBody::Audited(body) => Pin::new(body.as_mut()).poll_frame(context),
            ResponseBody::GzipBody(body) => Pin::new(body.as_mut()).poll_frame(context),
            ResponseBody::Http(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ResponseBody::Plain(body) => body.is_end_stream(),
            ResponseBody::Message(body) => body.is_end_stream(),
            ResponseBody::Stream(body) => body.is_end_stream(),
            ResponseBody::Large(body) => body.is_end_stream(),
            ResponseBody::WithDeadline(body) => body.is_end_stream(),
            ResponseBody::Audited(body) => body.is_end_stream(),
            ResponseBody::GzipBody(body) => body.is_end_stream(),
            ResponseBody::Http(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Plain(body) => body.size_hint(),
            ResponseBody::Message(body) => body.size_hint(),
            ResponseBody::Stream(body) => body.size_hint(),
            ResponseBody::Large(body) => body.size_hint(),
            ResponseBody::WithDeadline(body) => body.size_hint(),
            ResponseBody::Audited(body) => body.size_hint(),
            ResponseBody::GzipBody(body) => body.size_hint(),
            ResponseBody::Http(body) => body.size_hint(),
        }
    }
}
