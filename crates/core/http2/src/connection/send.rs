//! Sends responses. Data that exceeds a window is queued in its stream; ready streams send one frame each, round-robin.

use super::{Connection, Event, OUTPUT_BYTES_MAX, Part, ResponseState};
use crate::frame::{FrameHeader, HEADER_BYTES, flag, kind};
use crate::stream::DISCARDED_BYTES_MAX;
use bytes::{Buf, Bytes};
use http::{HeaderMap, StatusCode};

/// The result of sending from a stream's queue.
enum Sent {
    /// The queue is now empty.
    All,
    /// The same, and the stream is about to use the window that is left.
    Turn,
    /// More follows, and can be sent.
    Frame,
    /// The stream's window is exhausted.
    StreamBlocked,
    /// The connection's window is exhausted.
    ConnectionBlocked,
}

impl Connection {
    /// Sends the head of a response. With `is_complete`, it also ends the stream.
    pub fn send_head(&mut self, stream: u32, status: StatusCode, headers: &HeaderMap, is_complete: bool) {
        let Some(entry) = self.streams.get_mut(&stream) else { return };
        entry.has_responded = true;
        self.put_headers(stream, Some(status), headers, is_complete);
        if is_complete {
            self.finish(stream);
        }
    }

    /// Tells a client that waits with `Expect: 100-continue` to send its body.
    pub fn send_continue(&mut self, stream: u32) {
        if self.streams.get(&stream).is_some_and(|entry| !entry.has_responded) {
            self.put_headers(stream, Some(StatusCode::CONTINUE), &HeaderMap::new(), false);
        }
    }

    /// Sends response data. Returns whether more can follow at once; otherwise [`Event::Drained`] says when.
    pub fn send_data(&mut self, stream: u32, mut data: Bytes) -> bool {
        let Some(entry) = self.streams.get_mut(&stream) else { return true };
        if entry.queue.is_empty() && self.output.len() < OUTPUT_BYTES_MAX {
            let window = self.window.min(entry.window_offset + self.initial_window);
            while !data.is_empty() && data.len() as i64 <= window && self.output.len() < OUTPUT_BYTES_MAX {
                let part = data.split_to(data.len().min(self.frame_bytes_max));
                self.put_data(stream, part, 0);
            }
        }
        if data.is_empty() {
            return true;
        }
        self.enqueue(stream, Part::Data(data));
        false
    }

    /// Returns whether data of this stream would leave at once; otherwise [`Event::Drained`] says when it is its turn.
    pub fn await_turn(&mut self, stream: u32) -> bool {
        let Some(entry) = self.streams.get(&stream) else { return true };
        let can_send = entry.queue.is_empty() && entry.window_offset + self.initial_window > 0 && self.can_send();
        if !can_send {
            self.enqueue(stream, Part::Turn);
        }
        can_send
    }

    fn can_send(&self) -> bool {
        self.window > 0 && self.output.len() < OUTPUT_BYTES_MAX
    }

    /// Whether the client takes data of other streams, but not of this one.
    pub fn is_held_back(&self, stream: u32) -> bool {
        self.can_send() && self.streams.get(&stream).is_some_and(|entry| entry.window_offset + self.initial_window <= 0)
    }

    /// Completes a response. Returns whether all of it is in the output; otherwise [`Event::Drained`] says when. The client
    /// may still send a short rest of its request, which is ignored.
    pub fn send_end(&mut self, stream: u32, trailers: Option<&HeaderMap>) -> bool {
        let Some(entry) = self.streams.get_mut(&stream) else { return true };
        if entry.queue.is_empty() {
            self.put_end(stream, trailers);
            return true;
        }
        entry.response = ResponseState::Queued;
        self.enqueue(stream, Part::End(trailers.cloned()));
        false
    }

    fn put_end(&mut self, stream: u32, trailers: Option<&HeaderMap>) {
        match trailers {
            Some(trailers) => self.put_headers(stream, None, trailers, true),
            None => self.put_data(stream, Bytes::new(), flag::END_STREAM),
        }
        self.finish(stream);
    }

    /// All of the response is in the output.
    fn finish(&mut self, stream: u32) {
        if let Some(entry) = self.streams.get_mut(&stream) {
            entry.response = ResponseState::Written { discards: DISCARDED_BYTES_MAX };
        }
        self.remove_if_complete(stream);
    }

    fn put_headers(&mut self, stream: u32, status: Option<StatusCode>, headers: &HeaderMap, is_complete: bool) {
        self.pings.has_responded = true;
        let ends_stream = if is_complete { flag::END_STREAM } else { 0 };
        let out = self.output.tail();
        let begin = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        self.encoder.encode(status, headers, out);
        let length = out.len() - begin - HEADER_BYTES;
        if length <= self.frame_bytes_max {
            let header = FrameHeader { length, kind: kind::HEADERS, flags: ends_stream | flag::END_HEADERS, stream };
            out[begin..][..HEADER_BYTES].copy_from_slice(&header.encode());
            return;
        }
        let block = out.split_off(begin + HEADER_BYTES);
        out.truncate(begin);
        let count = block.len().div_ceil(self.frame_bytes_max);
        for (index, part) in block.chunks(self.frame_bytes_max).enumerate() {
            let (kind, flags) = if index == 0 { (kind::HEADERS, ends_stream) } else { (kind::CONTINUATION, 0) };
            let flags = if index + 1 == count { flags | flag::END_HEADERS } else { flags };
            crate::frame::put(out, kind, flags, stream, part);
        }
    }

    fn put_data(&mut self, stream: u32, data: Bytes, flags: u8) {
        self.pings.has_responded = true;
        let length = data.len();
        self.window -= length as i64;
        if let Some(entry) = self.streams.get_mut(&stream) {
            entry.window_offset -= length as i64;
        }
        let header = FrameHeader { length, kind: kind::DATA, flags, stream };
        self.output.tail().extend_from_slice(&header.encode());
        self.output.push(data);
        self.count_for_probes(length);
    }

    fn enqueue(&mut self, stream: u32, part: Part) {
        if let Some(entry) = self.streams.get_mut(&stream) {
            entry.queue.push_back(part);
        }
        self.schedule(stream);
    }

    /// Schedules a stream if it can send.
    pub(super) fn schedule(&mut self, stream: u32) {
        let Some(entry) = self.streams.get_mut(&stream) else { return };
        let can_send = match entry.queue.front() {
            Some(Part::Data(_) | Part::Turn) => entry.window_offset + self.initial_window > 0,
            Some(Part::End(_)) => true,
            None => false,
        };
        if can_send && !std::mem::replace(&mut entry.is_scheduled, true) {
            self.scheduled.push_back(stream);
        }
    }

    pub(super) fn schedule_all(&mut self) {
        let mut waiting: Vec<u32> =
            self.streams.iter().filter(|(_, entry)| !entry.queue.is_empty()).map(|(stream, _)| *stream).collect();
        // The order must not depend on the hash map.
        waiting.sort_unstable();
        waiting.into_iter().for_each(|stream| self.schedule(stream));
    }

    pub(super) fn send_scheduled(&mut self) {
        while self.output.len() < OUTPUT_BYTES_MAX
            && let Some(stream) = self.scheduled.pop_front()
        {
            // A missing stream was reset in the meantime.
            let Some(entry) = self.streams.get_mut(&stream) else { continue };
            entry.is_scheduled = false;
            match self.send_frame(stream) {
                Sent::Frame => self.schedule(stream),
                Sent::StreamBlocked => {}
                Sent::All => self.events.push_back(Event::Drained { stream }),
                Sent::Turn => return self.events.push_back(Event::Drained { stream }),
                Sent::ConnectionBlocked => {
                    if let Some(entry) = self.streams.get_mut(&stream) {
                        entry.is_scheduled = true;
                    }
                    self.scheduled.push_front(stream);
                    return;
                }
            }
        }
    }

    /// Sends a frame of a stream's queue.
    fn send_frame(&mut self, stream: u32) -> Sent {
        let Some(entry) = self.streams.get_mut(&stream) else { return Sent::All };
        let window = entry.window_offset + self.initial_window;
        match entry.queue.pop_front() {
            None => Sent::All,
            Some(Part::Turn) if window > 0 && self.window > 0 => {
                if entry.queue.is_empty() {
                    Sent::Turn
                } else {
                    Sent::Frame
                }
            }
            Some(Part::Turn) => {
                entry.queue.push_front(Part::Turn);
                if window <= 0 { Sent::StreamBlocked } else { Sent::ConnectionBlocked }
            }
            Some(Part::End(trailers)) => {
                self.put_end(stream, trailers.as_ref());
                Sent::All
            }
            Some(Part::Data(mut data)) => {
                let length = data.len().min(self.frame_bytes_max).min(window.min(self.window).max(0) as usize);
                if length == 0 && data.has_remaining() {
                    entry.queue.push_front(Part::Data(data));
                    return if window <= 0 { Sent::StreamBlocked } else { Sent::ConnectionBlocked };
                }
                let part = data.split_to(length);
                if data.has_remaining() {
                    entry.queue.push_front(Part::Data(data));
                }
                let is_last = entry.queue.is_empty();
                self.put_data(stream, part, 0);
                if is_last { Sent::All } else { Sent::Frame }
            }
        }
    }
}
