//! The heads and trailers of requests.

use crate::hpack::Field;
use http::header::{CONNECTION, CONTENT_LENGTH, TE, TRANSFER_ENCODING, UPGRADE};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method};

/// HTTP/1-only headers for which the `http` crate has no constants.
static KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
static PROXY_CONNECTION: HeaderName = HeaderName::from_static("proxy-connection");
/// The overhead of a field in the size of a header list (RFC 9113, section 10.5.1).
const FIELD_OVERHEAD_BYTES: usize = 32;

/// The head of a request.
#[derive(Clone, Debug)]
pub struct Head {
    pub method: Method,
    pub path: PathAndQuery,
    /// As the client sent it: any text is accepted.
    pub authority: Option<HeaderValue>,
    pub headers: HeaderMap,
}

/// Collects the fields of a header block.
#[derive(Clone, Default)]
pub(crate) struct HeadBuilder {
    method: Option<Method>,
    path: Option<PathAndQuery>,
    authority: Option<HeaderValue>,
    has_scheme: bool,
    headers: HeaderMap,
    bytes_max: usize,
    pub bytes: usize,
    is_malformed: bool,
}

/// Why the head of a request is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeadError {
    Malformed,
    TooLarge,
}

impl HeadBuilder {
    pub fn new(bytes_max: usize) -> HeadBuilder {
        HeadBuilder { bytes_max, ..HeadBuilder::default() }
    }

    pub fn add(&mut self, field: &Field, length: usize) {
        self.bytes += length + FIELD_OVERHEAD_BYTES;
        if self.bytes > self.bytes_max {
            return;
        }
        let is_new = match field {
            Field::Method(method) => self.method.replace(method.clone()).is_none(),
            Field::Path(path) => self.path.replace(path.clone()).is_none(),
            Field::Authority(authority) => self.authority.replace(authority.clone()).is_none(),
            Field::Scheme => !std::mem::replace(&mut self.has_scheme, true),
            Field::Header(name, value) => {
                self.is_malformed |= is_forbidden(name, value);
                // A map holds 32,768 headers, which is more than the size limit allows.
                self.headers.append(name, value.clone());
                return;
            }
            Field::Malformed(_) => false,
        };
        // Pseudo-headers come first, and each at most once.
        self.is_malformed |= !is_new || !self.headers.is_empty();
    }

    pub fn request(self) -> Result<Head, HeadError> {
        if self.bytes > self.bytes_max {
            return Err(HeadError::TooLarge);
        }
        let (Some(method), Some(path), true, false) = (self.method, self.path, self.has_scheme, self.is_malformed)
        else {
            return Err(HeadError::Malformed);
        };
        Ok(Head { method, path, authority: self.authority, headers: self.headers })
    }

    pub fn trailers(self) -> Result<HeaderMap, HeadError> {
        let has_pseudo = self.method.is_some() || self.path.is_some() || self.authority.is_some() || self.has_scheme;
        match () {
            () if self.bytes > self.bytes_max => Err(HeadError::TooLarge),
            () if self.is_malformed || has_pseudo => Err(HeadError::Malformed),
            () => Ok(self.headers),
        }
    }
}

/// Headers that describe an HTTP/1 connection make a request malformed (RFC 9113, section 8.2.2).
fn is_forbidden(name: &HeaderName, value: &HeaderValue) -> bool {
    match name {
        name if *name == TE => !value.as_bytes().eq_ignore_ascii_case(b"trailers"),
        name => [&CONNECTION, &TRANSFER_ENCODING, &UPGRADE, &KEEP_ALIVE, &PROXY_CONNECTION].contains(&name),
    }
}

/// The announced content length; `None` without the header. Fails if it is not a number.
pub(crate) fn content_length(headers: &HeaderMap) -> Result<Option<u64>, HeadError> {
    let Some(value) = headers.get(CONTENT_LENGTH) else { return Ok(None) };
    let digits = Some(value.as_bytes()).filter(|digits| digits.iter().all(u8::is_ascii_digit));
    let digits = digits.and_then(|digits| std::str::from_utf8(digits).ok());
    digits.and_then(|digits| digits.parse().ok()).map(Some).ok_or(HeadError::Malformed)
}
