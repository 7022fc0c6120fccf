//! Makes requests for `/raft/probing`, and their responses, large enough to show whether a link loses large messages.
//!
//! A request is padded in its headers, because a server may respond before it has read a body. A response is padded in its
//! body, because HTTP proxies allow only small headers there. etcd ignores all this, and sends its usual response.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::headers;

/// Together they fill a jumbo frame, and stay within the default limits of nginx (8 KiB each) and HAProxy (15 KiB in all).
const FILLERS: [&str; 3] = ["x-quorate-filler-1", "x-quorate-filler-2", "x-quorate-filler-3"];
const FILLER: &[u8] = &[b'x'; 4000];
/// The number of blanks that the response should have after its line of JSON.
const RESPONSE_BYTES: HeaderName = HeaderName::from_static("x-quorate-response-padding");
pub(crate) const RESPONSE_BYTES_MAX: usize = 32 << 20;
static BLANKS: [u8; 16 << 10] = [b' '; 16 << 10];

/// The headers of a large request that asks for this much padding in the response.
pub(crate) fn request_headers(response_bytes: usize) -> HeaderMap {
    let filler = HeaderValue::from_bytes(FILLER).expect("letters are a valid value");
    let fillers = FILLERS.map(|name| (HeaderName::from_static(name), filler.clone()));
    fillers.into_iter().chain([(RESPONSE_BYTES, response_bytes.into())]).collect()
}

/// The padding that a request asks for, in chunks that take no memory. `None` if it asks for none.
pub(crate) fn response_chunks(request: &HeaderMap) -> Option<impl Iterator<Item = Bytes> + use<>> {
    let bytes = headers::text(request, RESPONSE_BYTES).parse::<usize>().ok()?.min(RESPONSE_BYTES_MAX);
    let chunk = move |offset: usize| Bytes::from_static(&BLANKS[..BLANKS.len().min(bytes - offset)]);
    Some((0..bytes).step_by(BLANKS.len()).map(chunk))
}
