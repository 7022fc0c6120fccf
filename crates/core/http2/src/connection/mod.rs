//! The state machine of a connection.
//!
//! [`receive`] handles the client's frames, [`send`] the caller's responses. Invariants:
//!
//! - Streams are opened in the order of their numbers. A number up to `last_stream` without an entry in `streams` is
//!   closed.
//! - Header blocks are decoded and encoded in the order of their frames, also those of streams that are gone, because
//!   they change the compression tables.
//! - Each received byte of DATA frames is announced again as window exactly once: by the caller's [`Connection::release`],
//!   or here if the caller never sees it.

mod budget;
mod pings;
mod probes;
mod receive;
mod send;

use self::budget::Budget;
use self::pings::PingPolicy;
use self::probes::Probes;
use self::receive::PartialBlock;
use crate::frame::{self, kind};
use crate::head::HeadBuilder;
use crate::hpack::{Decoder, Encoder, RepeatedBlocks};
use crate::stream::{Part, ResponseState, Stream};
use crate::{ConnectionError, ErrorCode, Head, Output};
use bytes::{BufMut, Bytes, BytesMut};
use fnv::FnvHashMap;
use http::HeaderMap;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The window size before any SETTINGS frame.
const WINDOW_BYTES: u32 = 65_535;
/// The memory overhead of an open stream, without its head.
const STREAM_BYTES: usize = 1 << 10;
/// The output accepts no response data beyond this size, so that control frames are not delayed.
const OUTPUT_BYTES_MAX: usize = 128 << 10;
/// The limit for replies to control frames that the client has not read.
const REPLY_BYTES_MAX: usize = 64 << 10;
/// How many locally reset streams are remembered, because frames for them may still be in flight.
const RESET_STREAMS_MAX: usize = 256;
/// The payload of the ping that finds out when the client has read the first GOAWAY frame.
const SHUTDOWN_PING: [u8; 8] = *b"shutdown";

#[derive(Clone, Debug)]
pub struct Config {
    /// The announced limit of concurrent streams; `None` for no limit.
    pub streams_max: Option<u32>,
    /// The memory limit for open streams, without request data and responses.
    pub streams_bytes_max: usize,
    /// The limit of unread request data, for each stream and for the connection.
    pub window_bytes: u32,
    /// The maximum size of a header block.
    pub header_bytes_max: usize,
    /// The minimum interval of the client's pings; zero for no limit.
    pub ping_interval_min: Duration,
    /// Copy long response parts too, for a transport without vectored writes.
    pub copies_all: bool,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            streams_max: None,
            streams_bytes_max: 32 << 20,
            window_bytes: 1 << 20,
            header_bytes_max: 1 << 20,
            ping_interval_min: Duration::ZERO,
            copies_all: false,
        }
    }
}

/// A new request.
#[derive(Debug)]
pub struct Request {
    pub stream: u32,
    pub head: Head,
    /// Data that arrived together with the head. The caller releases it like that of [`Event::Data`].
    pub body: Bytes,
    /// The request is complete.
    pub is_complete: bool,
}

/// An event that the caller must handle.
#[derive(Debug)]
pub enum Event {
    Request(Box<Request>),
    /// The head of this request is larger than allowed. The caller responds to it.
    OversizedRequest {
        stream: u32,
    },
    /// More of a request. The caller calls [`Connection::release`] when it has used the data, or does not need it.
    Data {
        stream: u32,
        data: Bytes,
        is_complete: bool,
    },
    /// The trailers of a request, which is complete.
    Trailers {
        stream: u32,
        trailers: HeaderMap,
    },
    /// The stream was reset: the client cancelled the request or violated the protocol.
    Reset {
        stream: u32,
        code: ErrorCode,
    },
    /// All response data of this stream is in the output, after [`Connection::send_data`] had returned false. The stream may be
    /// complete.
    Drained {
        stream: u32,
    },
}

/// The progress of the shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    No,
    /// The client was asked to send no more requests, but may not know yet.
    Announced,
    /// Streams after `last_stream` are ignored.
    Final {
        last_stream: u32,
    },
}

pub struct Connection {
    config: Config,
    /// How much of the preface has arrived.
    preface_bytes: usize,
    decoder: Decoder,
    repeated_blocks: RepeatedBlocks<HeadBuilder>,
    encoder: Encoder,
    partial: Option<PartialBlock>,
    streams: FnvHashMap<u32, Stream>,
    streams_bytes: usize,
    /// The newest stream of the client.
    last_stream: u32,
    /// The newest streams that this side has reset.
    reset_streams: VecDeque<u32>,
    /// The client's settings.
    initial_window: i64,
    frame_bytes_max: usize,
    /// The connection's send window.
    window: i64,
    /// The connection's receive window.
    receive_window: u32,
    unannounced: u32,
    events: VecDeque<Event>,
    /// How many events the caller has taken; the number of the first one in `events`.
    events_taken: u64,
    output: Output,
    /// Replies in the output.
    reply_bytes: usize,
    /// Streams that have something to send and a window for it.
    scheduled: VecDeque<u32>,
    budget: Budget,
    pings: PingPolicy,
    probes: Probes,
    shutdown: Shutdown,
    /// The client has announced that it sends no more requests.
    is_client_leaving: bool,
    error: Option<ConnectionError>,
}

impl Connection {
    /// A connection whose client has sent nothing yet.
    pub fn new(config: Config, now: Instant) -> Connection {
        let mut connection = Connection {
            preface_bytes: 0,
            decoder: Decoder::default(),
            repeated_blocks: RepeatedBlocks::default(),
            encoder: Encoder::default(),
            partial: None,
            streams: FnvHashMap::default(),
            streams_bytes: 0,
            last_stream: 0,
            reset_streams: VecDeque::new(),
            initial_window: WINDOW_BYTES.into(),
            frame_bytes_max: frame::PAYLOAD_BYTES_MAX,
            window: WINDOW_BYTES.into(),
            receive_window: config.window_bytes.max(WINDOW_BYTES),
            unannounced: 0,
            events: VecDeque::new(),
            events_taken: 0,
            output: Output::new(config.copies_all),
            reply_bytes: 0,
            scheduled: VecDeque::new(),
            budget: Budget::new(now),
            pings: PingPolicy::new(config.ping_interval_min),
            probes: Probes::default(),
            shutdown: Shutdown::No,
            is_client_leaving: false,
            error: None,
            config,
        };
        connection.send_preface();
        connection
    }

    /// Sends this side's settings and enlarges the window of the connection.
    fn send_preface(&mut self) {
        const MAX_CONCURRENT_STREAMS: u16 = 3;
        const INITIAL_WINDOW_SIZE: u16 = 4;
        const MAX_HEADER_LIST_SIZE: u16 = 6;
        let header_bytes_max = u32::try_from(self.config.header_bytes_max).unwrap_or(u32::MAX);
        let mut settings = BytesMut::new();
        let all = [
            self.config.streams_max.map(|streams_max| (MAX_CONCURRENT_STREAMS, streams_max)),
            Some((INITIAL_WINDOW_SIZE, self.config.window_bytes)),
            Some((MAX_HEADER_LIST_SIZE, header_bytes_max)),
        ];
        for (name, value) in all.into_iter().flatten() {
            settings.put_u16(name);
            settings.put_u32(value);
        }
        frame::put(self.output.tail(), kind::SETTINGS, 0, 0, &settings);
        if self.receive_window > WINDOW_BYTES {
            self.put_window_update(0, self.receive_window - WINDOW_BYTES);
        }
    }

    pub fn next_event(&mut self) -> Option<Event> {
        let event = self.events.pop_front()?;
        self.events_taken += 1;
        Some(event)
    }

    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// The bytes to write next. Call it again after each write, since more may fit then.
    pub fn output(&mut self) -> &mut Output {
        if self.output.is_empty() {
            self.reply_bytes = 0;
        }
        if !self.scheduled.is_empty() {
            self.send_scheduled();
        }
        &mut self.output
    }

    /// The size of the output.
    pub fn unwritten_bytes(&self) -> usize {
        self.output.len()
    }

    /// The memory of the open streams, without request data and responses.
    pub fn streams_bytes(&self) -> usize {
        self.streams_bytes
    }

    /// The input that waits: an incomplete head, and request data that the caller has not released.
    pub fn waiting_input_bytes(&self) -> usize {
        let unreleased =
            self.config.window_bytes.max(WINDOW_BYTES).saturating_sub(self.receive_window + self.unannounced);
        unreleased as usize + self.partial.as_ref().map_or(0, PartialBlock::bytes)
    }

    /// Whether a request is in progress.
    pub fn is_idle(&self) -> bool {
        self.streams.is_empty()
    }

    /// Whether the connection was closed by an error or by [`Connection::close`].
    pub fn is_closing(&self) -> bool {
        self.error.is_some()
    }

    /// Whether the connection has nothing left to do and can be closed.
    pub fn is_finished(&self) -> bool {
        let is_leaving = self.is_client_leaving || matches!(self.shutdown, Shutdown::Final { .. });
        self.output.is_empty() && (self.error.is_some() || is_leaving && self.streams.is_empty())
    }

    /// Sends a keepalive ping. Any frame from the client counts as a reply.
    pub fn ping(&mut self) {
        frame::put(self.output.tail(), kind::PING, 0, 0, &[0; 8]);
    }

    /// Asks the client to send no more requests. Those that it has sent by then are served.
    pub fn shut_down(&mut self) {
        if self.shutdown == Shutdown::No {
            self.shutdown = Shutdown::Announced;
            self.put_goaway(u32::MAX >> 1, ErrorCode::NO_ERROR, "");
            frame::put(self.output.tail(), kind::PING, 0, 0, &SHUTDOWN_PING);
        }
    }

    /// Ends the connection without waiting for requests in progress. The caller writes the output and closes it.
    pub fn close(&mut self, code: ErrorCode, reason: &'static str) {
        if self.error.is_none() {
            self.put_goaway(self.last_stream, code, reason);
            self.error = Some(ConnectionError::new(code, reason));
        }
    }

    /// The caller has used request data of a stream, so the client may send more.
    pub fn release(&mut self, stream: u32, bytes: usize) {
        self.release_connection(bytes);
        let Some(entry) = self.streams.get_mut(&stream).filter(|entry| entry.is_remote_open) else { return };
        entry.unannounced += bytes as u32;
        if entry.unannounced >= self.config.window_bytes / 2 {
            let bytes = std::mem::take(&mut entry.unannounced);
            entry.receive_window += bytes;
            self.put_window_update(stream, bytes);
        }
    }

    fn release_connection(&mut self, bytes: usize) {
        self.unannounced += bytes as u32;
        if self.unannounced >= self.config.window_bytes.max(WINDOW_BYTES) / 2 {
            let bytes = std::mem::take(&mut self.unannounced);
            self.receive_window += bytes;
            self.put_window_update(0, bytes);
        }
    }

    fn put_window_update(&mut self, stream: u32, bytes: u32) {
        frame::put(self.output.tail(), kind::WINDOW_UPDATE, 0, stream, &bytes.to_be_bytes());
    }

    fn put_goaway(&mut self, last_stream: u32, code: ErrorCode, reason: &str) {
        let payload = [&last_stream.to_be_bytes()[..], &code.0.to_be_bytes(), reason.as_bytes()].concat();
        frame::put(self.output.tail(), kind::GOAWAY, 0, 0, &payload);
    }

    /// Removes a stream and its queued data.
    fn remove(&mut self, stream: u32) -> Option<Stream> {
        let entry = self.streams.remove(&stream)?;
        self.streams_bytes -= entry.bytes;
        Some(entry)
    }

    /// Resets a stream. Frames that are still in flight for it are ignored.
    pub fn reset(&mut self, stream: u32, code: ErrorCode) {
        if self.remove(stream).is_some() {
            self.put_reset(stream, code);
        }
    }

    fn put_reset(&mut self, stream: u32, code: ErrorCode) {
        if self.reset_streams.len() == RESET_STREAMS_MAX {
            self.reset_streams.pop_front();
        }
        self.reset_streams.push_back(stream);
        frame::put(self.output.tail(), kind::RST_STREAM, 0, stream, &code.0.to_be_bytes());
    }
}
