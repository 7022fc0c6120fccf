//! HTTP/1.1 heads: those of requests encoded, those of responses parsed.

use bytes::Bytes;
use http::StatusCode;

use crate::wire::headers::REQUESTS_AHEAD;
use crate::wire::http_client::{HttpError, HttpRequest};
use crate::wire::url::PeerUrl;

/// Requests that are sent together, whatever the other end announces.
const REQUESTS_AHEAD_MAX: usize = 128;
const HEADERS_MAX: usize = 64;

pub(super) enum BodyLength {
    Known(usize),
    Chunked,
}

pub(super) struct ResponseHead {
    pub status: StatusCode,
    pub body: BodyLength,
    /// Whether the connection stays open after the response.
    pub keep_alive: bool,
    pub requests_ahead: usize,
}

impl ResponseHead {
    /// Parses the head at the start of `bytes`. Also returns its length. `None` if it is incomplete.
    pub fn parse(bytes: &[u8]) -> Result<Option<(ResponseHead, usize)>, HttpError> {
        let malformed = || HttpError::Malformed("the head is invalid");
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut parsed = httparse::Response::new(&mut headers);
        let len = match parsed.parse(bytes).map_err(|_| malformed())? {
            httparse::Status::Complete(len) => len,
            httparse::Status::Partial => return Ok(None),
        };
        let status = parsed.code.and_then(|code| StatusCode::from_u16(code).ok()).ok_or_else(malformed)?;
        let has_no_body =
            status.is_informational() || [StatusCode::NO_CONTENT, StatusCode::NOT_MODIFIED].contains(&status);
        let mut body = has_no_body.then_some(BodyLength::Known(0));
        let (mut keep_alive, mut requests_ahead) = (parsed.version == Some(1), 1);
        for header in parsed.headers.iter() {
            let value = std::str::from_utf8(header.value).unwrap_or_default().trim();
            if header.name.eq_ignore_ascii_case(REQUESTS_AHEAD.as_str()) {
                requests_ahead = value.parse().map_or(1, |count: usize| count.clamp(1, REQUESTS_AHEAD_MAX));
            } else if header.name.eq_ignore_ascii_case("connection") {
                keep_alive &= !value.eq_ignore_ascii_case("close");
            } else if header.name.eq_ignore_ascii_case("transfer-encoding") && value.eq_ignore_ascii_case("chunked") {
                body.get_or_insert(BodyLength::Chunked);
            } else if header.name.eq_ignore_ascii_case("content-length") {
                let len = value.parse().map_err(|_| malformed())?;
                body.get_or_insert(BodyLength::Known(len));
            }
        }
        // Without a length the body would extend to the end of the connection. No member sends such responses here.
        let body = body.ok_or(HttpError::Malformed("the body has no length"))?;
        Ok(Some((ResponseHead { status, body, keep_alive, requests_ahead }, len)))
    }
}

/// Encodes a request with its body.
pub(super) fn encode_request(url: &PeerUrl, request: &HttpRequest) -> Bytes {
    let HttpRequest { method, path, headers, body } = request;
    let mut encoded = format!("{method} {} HTTP/1.1\r\nHost: {}\r\n", url.target(path), url.host()).into_bytes();
    for (name, value) in headers {
        encoded.extend_from_slice(name.as_str().as_bytes());
        encoded.extend_from_slice(b": ");
        encoded.extend_from_slice(value.as_bytes());
        encoded.extend_from_slice(b"\r\n");
    }
    encoded.extend_from_slice(format!("Content-Length: {}\r\n\r\n", body.len()).as_bytes());
    encoded.extend_from_slice(body);
    encoded.into()
}
