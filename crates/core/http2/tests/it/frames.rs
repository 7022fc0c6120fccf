//! Frames, byte by byte.

use bytes::BytesMut;
use http2::{Config, Connection, ConnectionError, Event, PREFACE};
use std::time::Instant;

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const PRIORITY: u8 = 2;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PUSH_PROMISE: u8 = 5;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;

pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;

/// `POST / http`.
pub const POST: [u8; 3] = [0x83, 0x84, 0x86];

pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let [_, length @ ..] = (payload.len() as u32).to_be_bytes();
    [&length[..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A request without a body.
pub fn get(stream: u32) -> Vec<u8> {
    frame(HEADERS, END_STREAM | END_HEADERS, stream, &POST)
}

/// The kind, stream and payload of each frame.
pub fn parse(mut bytes: &[u8]) -> Vec<(u8, u32, Vec<u8>)> {
    let mut frames = Vec::new();
    while let [a, b, c, kind, _, s, t, u, v, rest @ ..] = bytes {
        let (payload, after) = rest.split_at(u32::from_be_bytes([0, *a, *b, *c]) as usize);
        frames.push((*kind, u32::from_be_bytes([*s, *t, *u, *v]), payload.to_vec()));
        bytes = after;
    }
    frames
}

/// A connection whose client has sent the preface, and read everything so far.
pub struct Server {
    pub connection: Connection,
    input: BytesMut,
    pub now: Instant,
}

impl Server {
    pub fn new(config: Config) -> Server {
        let now = Instant::now();
        let mut server = Server { connection: Connection::new(config, now), input: BytesMut::new(), now };
        let greeting = [&PREFACE[..], &frame(SETTINGS, 0, 0, &[])].concat();
        server.receive(&greeting).expect("a greeting");
        server.written();
        server
    }

    pub fn receive(&mut self, bytes: &[u8]) -> Result<(), ConnectionError> {
        self.input.extend_from_slice(bytes);
        self.connection.receive(&mut self.input, self.now)
    }

    /// Takes the output since the previous call.
    pub fn written(&mut self) -> Vec<(u8, u32, Vec<u8>)> {
        let mut bytes = Vec::new();
        while !self.connection.output().is_empty() {
            let output = self.connection.output();
            let part = output.first().to_vec();
            output.advance(part.len());
            bytes.extend(part);
        }
        parse(&bytes)
    }

    pub fn events(&mut self) -> Vec<Event> {
        std::iter::from_fn(|| self.connection.next_event()).collect()
    }
}
