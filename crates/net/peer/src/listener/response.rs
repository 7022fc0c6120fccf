//! Responses in the format of Go's HTTP server.

use std::convert::Infallible;

use bytes::Bytes;
use http::header::{ALLOW, CONNECTION, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderName, StatusCode};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full, StreamBody};

use crate::peer::StreamWriter;

pub(super) type Body = UnsyncBoxBody<Bytes, Infallible>;
pub(super) type Response = http::Response<Body>;

fn with_body(status: StatusCode, body: Body) -> Response {
    let mut response = http::Response::new(body);
    *response.status_mut() = status;
    response
}

/// A text with a line break, mostly an error.
pub(super) fn text(status: StatusCode, text: &str) -> Response {
    let mut response = with_body(status, Full::new(Bytes::from(format!("{text}\n"))).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// The path exists, but only for another method.
pub(super) fn method_not_allowed(allowed: &'static str) -> Response {
    with_header(text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed"), ALLOW, HeaderValue::from_static(allowed))
}

pub(super) fn no_content() -> Response {
    with_body(StatusCode::NO_CONTENT, Empty::new().boxed_unsync())
}

pub(super) fn ok(content_type: &'static str, body: Bytes) -> Response {
    with_header(
        with_body(StatusCode::OK, Full::new(body).boxed_unsync()),
        CONTENT_TYPE,
        HeaderValue::from_static(content_type),
    )
}

/// Like [`ok`], for a body that need not be in memory as a whole.
pub(super) fn chunks(content_type: &'static str, chunks: impl Iterator<Item = Bytes> + Send + 'static) -> Response {
    let frames = futures_util::stream::iter(chunks.map(|chunk| Ok(Frame::data(chunk))));
    let response = with_body(StatusCode::OK, StreamBody::new(frames).boxed_unsync());
    with_header(response, CONTENT_TYPE, HeaderValue::from_static(content_type))
}

/// A response whose body is an open stream.
pub(super) fn stream(stream: StreamWriter) -> Response {
    with_body(StatusCode::OK, stream.boxed_unsync())
}

pub(super) fn with_header(mut response: Response, name: HeaderName, value: HeaderValue) -> Response {
    response.headers_mut().insert(name, value);
    response
}

/// Closes the connection after the response.
pub(super) fn with_close(response: Response) -> Response {
    with_header(response, CONNECTION, HeaderValue::from_static("close"))
}
