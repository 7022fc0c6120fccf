//! Calls on an HTTP/2 connection.

use super::{BoxError, Round};
use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use http2::{Config, Connection, Event, PREFACE};
use std::time::Instant;

const CALLS: usize = 16;
const RESPONSE: &[u8] = &[0; 32];

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// `POST` and `http`, then a path and a content type that enter the compression table.
const FIRST_HEAD: &[u8] = b"\x83\x86\x44\x14/etcdserverpb.KV/Put\x5f\x10application/grpc";
/// The same fields by their indexes.
const LATER_HEAD: &[u8] = b"\x83\x86\xbf\xbe";

fn put_frame(input: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    input.put_uint(payload.len() as u64, 3);
    input.put_slice(&[kind, flags]);
    input.put_u32(stream);
    input.put_slice(payload);
}

fn header(name: &'static str, value: &'static str) -> HeaderMap {
    HeaderMap::from_iter([(HeaderName::from_static(name), HeaderValue::from_static(value))])
}

pub fn http2() -> Result<Round, BoxError> {
    let (now, head) = (Instant::now(), header("content-type", "application/grpc"));
    let (mut connection, mut input) = (Connection::new(Config::default(), now), BytesMut::from(&PREFACE[..]));
    put_frame(&mut input, SETTINGS, 0, 0, &[]);
    let mut streams = (1..).step_by(2);
    Ok(Box::new(move || {
        for stream in streams.by_ref().take(CALLS) {
            put_frame(&mut input, HEADERS, END_HEADERS, stream, if stream == 1 { FIRST_HEAD } else { LATER_HEAD });
            put_frame(&mut input, DATA, END_STREAM, stream, &[0; 280]);
        }
        put_frame(&mut input, WINDOW_UPDATE, 0, 0, &((CALLS * RESPONSE.len()) as u32).to_be_bytes());
        connection.receive(&mut input, now)?;
        let mut responses = 0;
        while let Some(Event::Request(request)) = connection.next_event() {
            connection.release(request.stream, request.body.len());
            connection.send_head(request.stream, StatusCode::OK, &head, false);
            connection.send_data(request.stream, Bytes::from_static(RESPONSE));
            responses += usize::from(connection.send_end(request.stream, Some(&header("grpc-status", "0"))));
        }
        while !connection.output().is_empty() {
            let bytes = connection.output().first().len();
            connection.output().advance(bytes);
        }
        if responses == CALLS { Ok(()) } else { Err(format!("{responses} responses").into()) }
    }))
}
