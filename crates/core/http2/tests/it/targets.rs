//! The fuzz targets, shared by libFuzzer (`fuzz/`) and the seeded loop in `fuzz_decoders.rs`. Whatever a client sends must
//! lead to requests or to a clear end of the connection, without a panic.

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, StatusCode};
use http2::{Config, Connection, Event, PREFACE};
use std::time::Instant;

/// Small limits, so that short inputs reach them.
fn config() -> Config {
    Config { streams_max: Some(10), streams_bytes_max: 16 << 10, header_bytes_max: 4 << 10, ..Config::default() }
}

/// The result of an input: the request heads, the amount of data and trailers, and the error.
#[derive(Debug, Default, PartialEq)]
pub struct Received {
    pub requests: Vec<String>,
    data_bytes: usize,
    trailers: usize,
    pub error: Option<String>,
}

/// Receives all bytes in pieces of this size. Sends no responses.
fn receive(bytes: &[u8], piece_bytes: usize) -> Received {
    let now = Instant::now();
    let mut connection = Connection::new(config(), now);
    let mut input = BytesMut::new();
    let mut received = Received::default();
    for piece in [&PREFACE[..], bytes].concat().chunks(piece_bytes) {
        input.extend_from_slice(piece);
        let outcome = connection.receive(&mut input, now);
        while let Some(event) = connection.next_event() {
            let (stream, bytes) = match event {
                Event::Request(request) => {
                    received.requests.push(format!("{} {:?}", request.stream, request.head));
                    (request.stream, request.body.len())
                }
                Event::Data { stream, data, .. } => (stream, data.len()),
                Event::Trailers { .. } => {
                    received.trailers += 1;
                    continue;
                }
                _ => continue,
            };
            received.data_bytes += bytes;
            connection.release(stream, bytes);
        }
        if let Err(error) = outcome {
            received.error = Some(error.to_string());
            break;
        }
    }
    received
}

/// Bytes of a client after the preface. The result must not depend on how they are divided into reads.
pub fn frames(bytes: &[u8]) -> Received {
    let whole = receive(bytes, usize::MAX);
    for piece_bytes in [1, 13] {
        assert_eq!(receive(bytes, piece_bytes), whole, "in pieces of {piece_bytes} bytes");
    }
    respond(bytes);
    whole
}

/// Responds to each request with its own data, and checks what is sent.
fn respond(bytes: &[u8]) {
    let now = Instant::now();
    let mut connection = Connection::new(config(), now);
    let mut input = BytesMut::from(&[&PREFACE[..], bytes].concat()[..]);
    let outcome = connection.receive(&mut input, now);
    let mut sent = Vec::new();
    while let Some(event) = connection.next_event() {
        match event {
            Event::Request(request) => {
                connection.send_head(request.stream, StatusCode::OK, &request.head.headers, false);
                connection.release(request.stream, request.body.len());
                finish(&mut connection, request.stream, request.body, request.is_complete);
            }
            Event::Data { stream, data, is_complete } => {
                connection.release(stream, data.len());
                finish(&mut connection, stream, data, is_complete);
            }
            Event::Trailers { stream, trailers } => {
                connection.send_end(stream, Some(&trailers));
            }
            Event::OversizedRequest { stream } => {
                connection.send_head(stream, StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, &HeaderMap::new(), true);
            }
            Event::Reset { .. } | Event::Drained { .. } => {}
        }
        drain(&mut connection, &mut sent);
    }
    drain(&mut connection, &mut sent);
    assert_eq!(connection.is_closing(), outcome.is_err());
    let mut rest = &sent[..];
    while let [a, b, c, _, _, _, _, _, _, payload @ ..] = rest {
        let length = u32::from_be_bytes([0, *a, *b, *c]) as usize;
        assert!(length <= 16 << 10, "a frame of {length} bytes");
        rest = payload.get(length..).expect("whole frames are sent");
    }
    assert!(rest.is_empty(), "{} bytes after the last frame", rest.len());
}

fn finish(connection: &mut Connection, stream: u32, data: Bytes, is_complete: bool) {
    connection.send_data(stream, data);
    if is_complete {
        connection.send_end(stream, None);
    }
}

fn drain(connection: &mut Connection, sent: &mut Vec<u8>) {
    loop {
        let output = connection.output();
        if output.is_empty() {
            return;
        }
        let part = output.first().to_vec();
        output.advance(part.len());
        sent.extend(part);
    }
}

/// The input is a list of length-prefixed header blocks, so that random bytes reach the HPACK decoder.
pub fn header_blocks(mut bytes: &[u8]) -> Received {
    let mut all = Vec::new();
    for stream in (1u32..).step_by(2) {
        let [length, rest @ ..] = bytes else { break };
        let (block, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        let [_, length @ ..] = (block.len() as u32).to_be_bytes();
        const HEADERS: u8 = 1;
        const END_STREAM_AND_HEADERS: u8 = 5;
        all.extend([&length[..], &[HEADERS, END_STREAM_AND_HEADERS], &stream.to_be_bytes(), block].concat());
        bytes = rest;
    }
    frames(&all)
}
