//! The sources of a gRPC request body.

use crate::framing::IncomingBody;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

type BoxError = Box<dyn Error + Send + Sync>;

/// The body of a request. One type for both sources, so that each service is compiled once.
pub enum RequestBody {
    /// From a connection.
    Wire(IncomingBody),
    /// From the JSON gateway of this process.
    Gateway(axum::body::Body),
}

impl RequestBody {
    pub fn is_from_gateway(&self) -> bool {
        matches!(self, RequestBody::Gateway(_))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match self.get_mut() {
            RequestBody::Wire(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            RequestBody::Gateway(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            RequestBody::Wire(body) => body.is_end_stream(),
            RequestBody::Gateway(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            RequestBody::Wire(body) => body.size_hint(),
            RequestBody::Gateway(body) => body.size_hint(),
        }
    }
}
