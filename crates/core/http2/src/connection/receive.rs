//! Handles frames from the client.

use super::{
    Connection, Event, REPLY_BYTES_MAX, Request, ResponseState, SHUTDOWN_PING, STREAM_BYTES, Shutdown, Stream,
};
use crate::frame::{self, FrameHeader, HEADER_BYTES, PAYLOAD_BYTES_MAX, flag, kind};
use crate::head::{HeadBuilder, HeadError, content_length};
use crate::{ConnectionError, ErrorCode, PREFACE};
use bytes::{Buf, Bytes, BytesMut};
use std::time::{Duration, Instant};

type Result<T> = std::result::Result<T, ConnectionError>;

const WINDOW_BYTES_MAX: i64 = i32::MAX as i64;
/// A reset after this time does not count as an attack, because the stream has counted towards the limits until then.
/// After a stall of the server, all calls of a client may time out together.
const RAPID_RESET_TIME: Duration = Duration::from_millis(500);

/// A header block that awaits CONTINUATION frames.
pub(super) struct PartialBlock {
    stream: u32,
    ends_stream: bool,
    depends_on_itself: bool,
    block: BytesMut,
}

impl PartialBlock {
    pub fn bytes(&self) -> usize {
        self.block.len()
    }
}

/// A complete header block.
struct Block<'a> {
    stream: u32,
    ends_stream: bool,
    depends_on_itself: bool,
    bytes: &'a [u8],
}

fn size_error() -> ConnectionError {
    ConnectionError::new(ErrorCode::FRAME_SIZE_ERROR, "a frame has a wrong size")
}

/// Removes the padding from a payload.
fn unpadded(header: FrameHeader, payload: &[u8]) -> Result<&[u8]> {
    if !header.has(flag::PADDED) {
        return Ok(payload);
    }
    let (padding, rest) = payload.split_first().ok_or_else(size_error)?;
    let length = rest.len().checked_sub(usize::from(*padding));
    length.map(|length| &rest[..length]).ok_or(ConnectionError::protocol("the padding is longer than the frame"))
}

fn word(payload: &[u8]) -> Result<u32> {
    payload.try_into().map(u32::from_be_bytes).map_err(|_| size_error())
}

impl Connection {
    /// Handles the complete frames in `input` and removes them. After an error, the connection ends once its output was
    /// written.
    pub fn receive(&mut self, input: &mut BytesMut, now: Instant) -> Result<()> {
        if let Some(error) = self.error {
            input.clear();
            return Err(error);
        }
        let outcome = self.receive_all(input, now);
        if let Err(error) = outcome {
            self.close(error.code, error.reason);
        }
        outcome
    }

    fn receive_all(&mut self, input: &mut BytesMut, now: Instant) -> Result<()> {
        if self.preface_bytes < PREFACE.len() {
            let length = input.len().min(PREFACE.len() - self.preface_bytes);
            if input[..length] != PREFACE[self.preface_bytes..][..length] {
                return Err(ConnectionError::protocol("this is not HTTP/2"));
            }
            self.preface_bytes += length;
            input.advance(length);
        }
        while let Some(header) = FrameHeader::parse(input) {
            if header.length > PAYLOAD_BYTES_MAX {
                return Err(size_error());
            }
            if input.len() < HEADER_BYTES + header.length {
                input.reserve(HEADER_BYTES + header.length - input.len());
                break;
            }
            let continues =
                |partial: &PartialBlock| header.kind == kind::CONTINUATION && partial.stream == header.stream;
            if self.partial.as_ref().is_some_and(|partial| !continues(partial)) {
                return Err(ConnectionError::protocol("a header block is interrupted"));
            }
            if header.kind == kind::DATA {
                input.advance(HEADER_BYTES);
                let payload = input.split_to(header.length).freeze();
                self.receive_data(header, payload, now)?;
            } else {
                self.receive_control(header, &input[HEADER_BYTES..][..header.length], now)?;
                input.advance(HEADER_BYTES + header.length);
            }
            if self.reply_bytes > REPLY_BYTES_MAX {
                return Err(ConnectionError::new(ErrorCode::ENHANCE_YOUR_CALM, "too many unread replies"));
            }
        }
        Ok(())
    }

    fn receive_control(&mut self, header: FrameHeader, payload: &[u8], now: Instant) -> Result<()> {
        let is_of_stream = header.stream != 0;
        match header.kind {
            kind::HEADERS if is_of_stream => self.receive_headers(header, payload, now),
            kind::CONTINUATION => self.receive_continuation(header, payload, now),
            kind::PRIORITY if is_of_stream => self.receive_priority(header, payload, now),
            kind::RST_STREAM if is_of_stream => self.receive_reset(header.stream, ErrorCode(word(payload)?), now),
            kind::SETTINGS if !is_of_stream => self.receive_settings(header, payload, now),
            kind::PING if !is_of_stream => self.receive_ping(header, payload, now),
            kind::GOAWAY if !is_of_stream => {
                self.is_client_leaving = true;
                if payload.len() < 8 { Err(size_error()) } else { Ok(()) }
            }
            kind::WINDOW_UPDATE => self.receive_window_update(header.stream, word(payload)?, now),
            kind::PUSH_PROMISE => Err(ConnectionError::protocol("clients can't push")),
            kind::HEADERS..=kind::CONTINUATION => Err(ConnectionError::protocol("a frame on a wrong stream")),
            // Extensions are ignored.
            _ => self.budget.empty(now),
        }
    }

    /// Resets a stream because of a client error.
    fn refuse(&mut self, stream: u32, code: ErrorCode, now: Instant) -> Result<()> {
        if self.remove(stream).is_some_and(|entry| !matches!(entry.response, ResponseState::Written { .. })) {
            self.events.push_back(Event::Reset { stream, code });
        }
        self.put_reset(stream, code);
        self.reply_bytes += HEADER_BYTES + 4;
        self.budget.mistake(now)
    }

    /// Whether a stream without an entry is closed, and not one that never existed.
    fn is_closed(&self, stream: u32) -> bool {
        stream % 2 == 1 && stream <= self.last_stream
    }

    /// Whether the client may not know yet that this stream is gone.
    fn is_ignored(&self, id: u32) -> bool {
        let is_after_end = matches!(self.shutdown, Shutdown::Final { last_stream } if id > last_stream);
        is_after_end || self.reset_streams.contains(&id)
    }

    fn receive_data(&mut self, header: FrameHeader, payload: Bytes, now: Instant) -> Result<()> {
        let (id, length) = (header.stream, header.length as u32);
        let data = unpadded(header, &payload)?;
        let data = payload.slice_ref(data);
        self.receive_window = self
            .receive_window
            .checked_sub(length)
            .ok_or(ConnectionError::new(ErrorCode::FLOW_CONTROL_ERROR, "more data than the window allows"))?;
        let ends_stream = header.has(flag::END_STREAM);
        let Some(stream) = self.streams.get_mut(&id) else {
            self.release_connection(payload.len());
            return match () {
                () if !self.is_closed(id) => Err(ConnectionError::protocol("data on an idle stream")),
                () if self.is_ignored(id) => Ok(()),
                () => self.refuse(id, ErrorCode::STREAM_CLOSED, now),
            };
        };
        let received = data.len() as u64;
        let is_right_length = match &mut stream.length_left {
            Some(left) if *left >= received => {
                *left -= received;
                !ends_stream || *left == 0
            }
            Some(_) => false,
            None => true,
        };
        let wrong = match () {
            () if !stream.is_remote_open => Some(ErrorCode::STREAM_CLOSED),
            () if stream.receive_window < length => Some(ErrorCode::FLOW_CONTROL_ERROR),
            () if !is_right_length => Some(ErrorCode::PROTOCOL_ERROR),
            () => None,
        };
        if let Some(code) = wrong {
            self.release_connection(payload.len());
            return self.refuse(id, code, now);
        }
        stream.receive_window -= length;
        stream.is_remote_open = !ends_stream;
        let request_event = stream.request_event;
        if stream.response != ResponseState::Open {
            self.release(id, payload.len());
            return self.discard(id, received);
        }
        self.release(id, payload.len() - data.len());
        if data.is_empty() && !ends_stream {
            return self.budget.empty(now);
        }
        // Most requests are complete before the caller takes their event, also if clients interleave them.
        let event = request_event.checked_sub(self.events_taken).and_then(|index| self.events.get_mut(index as usize));
        match event {
            Some(Event::Request(request)) if request.body.is_empty() => {
                request.body = data;
                request.is_complete = ends_stream;
            }
            _ => self.events.push_back(Event::Data { stream: id, data, is_complete: ends_stream }),
        }
        Ok(())
    }

    /// Counts the rest of a request whose response is complete.
    fn discard(&mut self, id: u32, received: u64) -> Result<()> {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        if let ResponseState::Written { discards } = &mut stream.response {
            match discards.checked_sub(received) {
                Some(left) => *discards = left,
                None => self.reset(id, ErrorCode::NO_ERROR),
            }
        }
        self.remove_if_complete(id);
        Ok(())
    }

    pub(super) fn remove_if_complete(&mut self, id: u32) {
        if self.streams.get(&id).is_some_and(Stream::is_complete) {
            self.remove(id);
        }
    }

    fn receive_headers(&mut self, header: FrameHeader, payload: &[u8], now: Instant) -> Result<()> {
        let mut block = unpadded(header, payload)?;
        let mut depends_on_itself = false;
        if header.has(flag::PRIORITY) {
            let (priority, rest) = block.split_at_checked(5).ok_or_else(size_error)?;
            depends_on_itself = word(&priority[..4])? & (u32::MAX >> 1) == header.stream;
            block = rest;
        }
        let (stream, ends_stream) = (header.stream, header.has(flag::END_STREAM));
        if header.has(flag::END_HEADERS) {
            return self.receive_block(Block { stream, ends_stream, depends_on_itself, bytes: block }, now);
        }
        self.partial = Some(PartialBlock { stream, ends_stream, depends_on_itself, block: block.into() });
        Ok(())
    }

    fn receive_continuation(&mut self, header: FrameHeader, payload: &[u8], now: Instant) -> Result<()> {
        let Some(mut partial) = self.partial.take() else {
            return Err(ConnectionError::protocol("a continuation of nothing"));
        };
        partial.block.extend_from_slice(payload);
        // The decoded size is limited too, but only a complete block can be decoded.
        if partial.block.len() > self.config.header_bytes_max {
            return Err(ConnectionError::new(ErrorCode::ENHANCE_YOUR_CALM, "a header block without end"));
        }
        if payload.is_empty() {
            self.budget.mistake(now)?;
        }
        if !header.has(flag::END_HEADERS) {
            self.partial = Some(partial);
            return Ok(());
        }
        let PartialBlock { stream, ends_stream, depends_on_itself, block } = partial;
        self.receive_block(Block { stream, ends_stream, depends_on_itself, bytes: &block }, now)
    }

    fn decode(&mut self, block: &[u8]) -> Result<HeadBuilder> {
        let table_version = self.decoder.table_version();
        if let Some(head) = self.repeated_blocks.get(block, table_version) {
            return Ok(head);
        }
        let mut head = HeadBuilder::new(self.config.header_bytes_max);
        let decoded = self.decoder.decode(block, |field, length| head.add(field, length));
        decoded.map_err(|_| ConnectionError::new(ErrorCode::COMPRESSION_ERROR, "a header block can't be decoded"))?;
        if self.decoder.table_version() == table_version {
            self.repeated_blocks.put(block, table_version, &head);
        }
        Ok(head)
    }

    fn receive_block(&mut self, block: Block<'_>, now: Instant) -> Result<()> {
        let id = block.stream;
        let head = self.decode(block.bytes)?;
        if id.is_multiple_of(2) {
            return Err(ConnectionError::protocol("clients open streams with odd numbers"));
        }
        if id > self.last_stream {
            self.last_stream = id;
            return self.open(&block, head, now);
        }
        let Some(stream) = self.streams.get_mut(&id) else {
            if self.is_ignored(id) {
                return Ok(());
            }
            return Err(ConnectionError::new(ErrorCode::STREAM_CLOSED, "headers on a closed stream"));
        };
        if !stream.is_remote_open {
            return self.refuse(id, ErrorCode::STREAM_CLOSED, now);
        }
        let is_right_length = stream.length_left.is_none_or(|left| left == 0);
        match head.trailers() {
            Ok(trailers) if block.ends_stream && is_right_length && !block.depends_on_itself => {
                stream.is_remote_open = false;
                if stream.response == ResponseState::Open {
                    self.events.push_back(Event::Trailers { stream: id, trailers });
                }
                self.remove_if_complete(id);
                Ok(())
            }
            _ => self.refuse(id, ErrorCode::PROTOCOL_ERROR, now),
        }
    }

    /// Opens a stream with the first headers of a request.
    fn open(&mut self, block: &Block<'_>, head: HeadBuilder, now: Instant) -> Result<()> {
        let (id, bytes) = (block.stream, STREAM_BYTES + head.bytes.min(self.config.header_bytes_max));
        if self.is_ignored(id) {
            return Ok(());
        }
        let is_full = self.config.streams_max.is_some_and(|max| self.streams.len() >= max as usize)
            || self.streams_bytes + bytes > self.config.streams_bytes_max;
        if is_full {
            // This code tells the client that the request was not processed and can be retried.
            self.put_reset(id, ErrorCode::REFUSED_STREAM);
            self.reply_bytes += HEADER_BYTES + 4;
            return Ok(());
        }
        let head = head.request();
        let length = head.as_ref().map_or(Ok(None), |head| content_length(&head.headers));
        let (Ok(length_left), false, true) =
            (length, block.depends_on_itself, !matches!(head, Err(HeadError::Malformed)))
        else {
            return self.refuse(id, ErrorCode::PROTOCOL_ERROR, now);
        };
        if block.ends_stream && length_left.is_some_and(|length| length > 0) {
            return self.refuse(id, ErrorCode::PROTOCOL_ERROR, now);
        }
        self.streams_bytes += bytes;
        let stream = Stream {
            window_offset: 0,
            receive_window: self.config.window_bytes,
            unannounced: 0,
            length_left,
            bytes,
            queue: Default::default(),
            request_event: self.events_taken + self.events.len() as u64,
            is_scheduled: false,
            has_responded: false,
            opened_at: now,
            is_remote_open: !block.ends_stream,
            response: ResponseState::Open,
        };
        self.streams.insert(id, stream);
        self.events.push_back(match head {
            Ok(head) => Event::Request(Box::new(Request {
                stream: id,
                head,
                body: Bytes::new(),
                is_complete: block.ends_stream,
            })),
            Err(_) => Event::OversizedRequest { stream: id },
        });
        Ok(())
    }

    /// Priorities are ignored, as in every current server.
    fn receive_priority(&mut self, header: FrameHeader, payload: &[u8], now: Instant) -> Result<()> {
        let depends_on = payload.split_at_checked(4).filter(|(_, weight)| weight.len() == 1);
        let Some((depends_on, _)) = depends_on else {
            return self.refuse(header.stream, ErrorCode::FRAME_SIZE_ERROR, now);
        };
        if word(depends_on)? & (u32::MAX >> 1) == header.stream {
            return self.refuse(header.stream, ErrorCode::PROTOCOL_ERROR, now);
        }
        self.budget.empty(now)
    }

    fn receive_reset(&mut self, id: u32, code: ErrorCode, now: Instant) -> Result<()> {
        let Some(stream) = self.remove(id) else {
            return if self.is_closed(id) {
                self.budget.empty(now)
            } else {
                Err(ConnectionError::protocol("a reset of an idle stream"))
            };
        };
        if !matches!(stream.response, ResponseState::Written { .. }) {
            self.events.push_back(Event::Reset { stream: id, code });
        }
        let has_waited = now.saturating_duration_since(stream.opened_at) >= RAPID_RESET_TIME;
        if stream.has_responded || has_waited { Ok(()) } else { self.budget.cancelled(now) }
    }

    fn receive_settings(&mut self, header: FrameHeader, payload: &[u8], now: Instant) -> Result<()> {
        if header.has(flag::ACK) {
            return if payload.is_empty() { Ok(()) } else { Err(size_error()) };
        }
        let (settings, []) = payload.as_chunks::<6>() else { return Err(size_error()) };
        for [a, b, value @ ..] in settings {
            let value = u32::from_be_bytes(*value);
            match u16::from_be_bytes([*a, *b]) {
                1 => self.encoder.set_table_bytes_max(value as usize),
                2 if value > 1 => return Err(ConnectionError::protocol("a wrong value of ENABLE_PUSH")),
                4 => self.set_initial_window(value.into(), now)?,
                5 => {
                    if !(PAYLOAD_BYTES_MAX as u32..1 << 24).contains(&value) {
                        return Err(ConnectionError::protocol("a wrong value of MAX_FRAME_SIZE"));
                    }
                    self.frame_bytes_max = value as usize;
                }
                _ => {}
            }
        }
        self.reply(kind::SETTINGS, &[]);
        Ok(())
    }

    fn set_initial_window(&mut self, bytes: i64, now: Instant) -> Result<()> {
        if bytes > WINDOW_BYTES_MAX {
            return Err(ConnectionError::new(ErrorCode::FLOW_CONTROL_ERROR, "a window is too large"));
        }
        let has_grown = bytes > std::mem::replace(&mut self.initial_window, bytes);
        if has_grown && !self.streams.is_empty() {
            self.budget.new_window(now)?;
            self.schedule_all();
        }
        Ok(())
    }

    pub(super) fn reply(&mut self, kind: u8, payload: &[u8]) {
        frame::put(self.output.tail(), kind, flag::ACK, 0, payload);
        self.reply_bytes += HEADER_BYTES + payload.len();
    }

    fn receive_ping(&mut self, header: FrameHeader, payload: &[u8], now: Instant) -> Result<()> {
        if payload.len() != 8 {
            return Err(size_error());
        }
        if header.has(flag::ACK) {
            if *payload == SHUTDOWN_PING && self.shutdown == Shutdown::Announced {
                self.shutdown = Shutdown::Final { last_stream: self.last_stream };
                self.put_goaway(self.last_stream, ErrorCode::NO_ERROR, "");
            }
            return Ok(());
        }
        if self.pings.is_excessive(now, self.streams.is_empty()) {
            // gRPC clients match on this text.
            return Err(ConnectionError::new(ErrorCode::ENHANCE_YOUR_CALM, "too_many_pings"));
        }
        self.answer_ping(payload, now);
        Ok(())
    }

    fn receive_window_update(&mut self, id: u32, bytes: u32, now: Instant) -> Result<()> {
        let bytes = i64::from(bytes & (u32::MAX >> 1));
        if id == 0 {
            if bytes == 0 {
                return Err(ConnectionError::protocol("a window grows by nothing"));
            }
            self.window += bytes;
            if self.window > WINDOW_BYTES_MAX {
                return Err(ConnectionError::new(ErrorCode::FLOW_CONTROL_ERROR, "a window is too large"));
            }
            return Ok(());
        }
        let Some(stream) = self.streams.get_mut(&id) else {
            return if self.is_closed(id) {
                Ok(())
            } else {
                Err(ConnectionError::protocol("a window of an idle stream"))
            };
        };
        if bytes == 0 {
            return self.refuse(id, ErrorCode::PROTOCOL_ERROR, now);
        }
        stream.window_offset += bytes;
        if stream.window_offset + self.initial_window > WINDOW_BYTES_MAX {
            return self.refuse(id, ErrorCode::FLOW_CONTROL_ERROR, now);
        }
        self.schedule(id);
        Ok(())
    }
}
