//! Look-ups in the headers of a request.

use http::{HeaderMap, HeaderName, HeaderValue};

/// Like [`HeaderMap::get`]. A call has few headers, and comparing their names costs less than hashing a long one.
#[inline]
pub fn find_header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a HeaderValue> {
    headers.iter().find_map(|(present, value)| (present == name).then_some(value))
}
