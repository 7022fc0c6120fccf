//! One stream: a request and its response.

use bytes::Bytes;
use http::HeaderMap;
use std::collections::VecDeque;
use std::time::Instant;

/// How much request data is discarded after the response is complete, before the stream is reset. Some clients lose the
/// response if it is reset immediately.
pub(crate) const DISCARDED_BYTES_MAX: u64 = 64 << 10;

/// A part of a response after its head.
#[derive(Debug)]
pub(crate) enum Part {
    Data(Bytes),
    /// Sends nothing, but waits like data.
    Turn,
    /// The last part.
    End(Option<HeaderMap>),
}

#[derive(Debug)]
pub(crate) struct Stream {
    /// The send window relative to the initial size: window updates minus sent bytes. A new initial size therefore
    /// needs no update of each stream.
    pub window_offset: i64,
    /// The receive window.
    pub receive_window: u32,
    /// Consumed by the caller and not announced yet.
    pub unannounced: u32,
    /// The announced content length minus the bytes received.
    pub length_left: Option<u64>,
    /// The size of the head, which counts towards the connection's memory limit.
    pub bytes: usize,
    /// Parts that wait for a window or for room in the output. An end is always last.
    pub queue: VecDeque<Part>,
    /// The number of the event that announced the request.
    pub request_event: u64,
    /// It is in the connection's list of streams that can send.
    pub is_scheduled: bool,
    pub has_responded: bool,
    pub opened_at: Instant,
    /// The client has not finished its request.
    pub is_remote_open: bool,
    pub response: ResponseState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseState {
    /// The caller may send more.
    Open,
    /// Complete, but not all of it has been written.
    Queued,
    /// Written; the rest of the request is discarded, up to this many bytes.
    Written { discards: u64 },
}

impl Stream {
    pub fn is_complete(&self) -> bool {
        !self.is_remote_open && matches!(self.response, ResponseState::Written { .. })
    }
}
