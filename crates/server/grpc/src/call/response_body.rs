//! The bodies of responses.

use super::audited::AuditedBody;
use super::deadline::DeadlineBody;
use super::streams::StreamBody;
use super::unary::MessageBody;
use crate::kv::range::RangeBody;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use httpserver::{ActiveCall, GzipBody, ResponseKind, set_gzip_encoding};
use member::failure::Failure;
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

/// The largest message that is sent.
pub const BYTES_MAX: usize = i32::MAX as usize;

pub type BoxError = Box<dyn Error + Send + Sync>;

/// Errs if a message is longer than [`BYTES_MAX`].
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
    Range(Box<RangeBody>),
    /// A stream that ends at its deadline.
    WithDeadline(Box<DeadlineBody>),
    /// Another body that waits for its line in the audit log.
    Audited(Box<AuditedBody>),
    /// Compresses the messages of another body.
    GzipBody(Box<GzipBody<ResponseBody>>),
    /// Also holds the call, which stays in progress until the body has been sent.
    Http(axum::body::Body, ActiveCall),
}

impl ResponseBody {
    pub fn plain(body: tonic::body::Body) -> ResponseBody {
        ResponseBody::Plain(body)
    }

    /// Lease renewals are small and never wait, so they count as buffered.
    pub(super) fn response_kind(&self) -> ResponseKind {
        match self {
            ResponseBody::Range(body) if body.has_pieces() => ResponseKind::Paged,
            ResponseBody::Stream(body) => body.response_kind(),
            ResponseBody::WithDeadline(body) => body.response_kind(),
            ResponseBody::Audited(body) => body.response_kind(),
            ResponseBody::GzipBody(packed) => packed.answer().response_kind(),
            _ => ResponseKind::Buffered,
        }
    }
}

/// Compresses the messages of a response, if it has any.
pub fn pack(mut response: http::Response<ResponseBody>) -> http::Response<ResponseBody> {
    if matches!(response.body(), ResponseBody::Plain(_)) {
        return response;
    }
    set_gzip_encoding(response.headers_mut());
    response.map(|body| ResponseBody::GzipBody(Box::new(GzipBody::new(body))))
}

impl httpserver::ResponseBody for ResponseBody {
    fn kind(&self) -> ResponseKind {
        self.response_kind()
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
            ResponseBody::Range(body) => Pin::new(body.as_mut()).poll_frame(context).map_err(Into::into),
            ResponseBody::WithDeadline(body) => Pin::new(body.as_mut()).poll_frame(context),
            ResponseBody::Audited(body) => Pin::new(body.as_mut()).poll_frame(context),
            ResponseBody::GzipBody(body) => Pin::new(body.as_mut()).poll_frame(context),
            ResponseBody::Http(body, _) => Pin::new(body).poll_frame(context).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            ResponseBody::Plain(body) => body.is_end_stream(),
            ResponseBody::Message(body) => body.is_end_stream(),
            ResponseBody::Stream(body) => body.is_end_stream(),
            ResponseBody::Range(body) => body.is_end_stream(),
            ResponseBody::WithDeadline(body) => body.is_end_stream(),
            ResponseBody::Audited(body) => body.is_end_stream(),
            ResponseBody::GzipBody(body) => body.is_end_stream(),
            ResponseBody::Http(body, _) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Plain(body) => body.size_hint(),
            ResponseBody::Message(body) => body.size_hint(),
            ResponseBody::Stream(body) => body.size_hint(),
            ResponseBody::Range(body) => body.size_hint(),
            ResponseBody::WithDeadline(body) => body.size_hint(),
            ResponseBody::Audited(body) => body.size_hint(),
            ResponseBody::GzipBody(body) => body.size_hint(),
            ResponseBody::Http(body, _) => body.size_hint(),
        }
    }
}
