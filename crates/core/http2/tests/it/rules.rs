//! Rules of RFC 9113 that cannot be tested through a client library.

use crate::frames::*;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode};
use http2::{Config, ErrorCode, Event};
use std::assert_matches;

/// Feeds frames to a connection. Returns its error, or the codes of the streams that were reset.
fn outcome(bytes: &[u8]) -> Result<Vec<(u32, u32)>, ErrorCode> {
    let mut server = Server::new(Config::default());
    let outcome = server.receive(bytes);
    let written = server.written();
    let code = |payload: &[u8]| u32::from_be_bytes(payload.try_into().expect("a code"));
    let Err(error) = outcome else {
        let resets = written.iter().filter(|(kind, ..)| *kind == RST_STREAM);
        return Ok(resets.map(|(_, stream, payload)| (*stream, code(payload))).collect());
    };
    let (kind, _, payload) = written.last().expect("the client is told");
    assert_eq!((*kind, code(&payload[4..8])), (GOAWAY, error.code.0), "{error}");
    assert!(server.connection.is_finished());
    Err(error.code)
}

#[test]
fn violations_end_the_stream_or_the_connection() {
    let open = |stream| frame(HEADERS, END_HEADERS, stream, &POST);
    let header = |block: &[u8]| frame(HEADERS, END_HEADERS | END_STREAM, 1, &[&POST[..], block].concat());
    let literal = |name: &str, value: &str| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    };
    let (protocol, closed) = (ErrorCode::PROTOCOL_ERROR, ErrorCode::STREAM_CLOSED);
    let (flow, size) = (ErrorCode::FLOW_CONTROL_ERROR, ErrorCode::FRAME_SIZE_ERROR);
    for (name, frames, expected) in [
        ("data on the connection", vec![frame(DATA, 0, 0, b"x")], Err(protocol)),
        ("data on an idle stream", vec![frame(DATA, 0, 1, b"x")], Err(protocol)),
        ("data after the end", vec![get(1), frame(DATA, 0, 1, b"x")], Ok(closed)),
        ("headers after the end", vec![get(1), get(1)], Ok(closed)),
        ("headers after a reset", vec![open(1), frame(RST_STREAM, 0, 1, &[0; 4]), get(1)], Err(closed)),
        ("data after a reset", vec![open(1), frame(RST_STREAM, 0, 1, &[0; 4]), frame(DATA, 0, 1, b"x")], Ok(closed)),
        ("an even stream", vec![get(2)], Err(protocol)),
        ("an older stream", vec![get(5), get(3)], Err(closed)),
        ("trailers that end nothing", vec![open(1), frame(HEADERS, END_HEADERS, 1, &[])], Ok(protocol)),
        ("a push", vec![frame(PUSH_PROMISE, END_HEADERS, 1, &[0; 5])], Err(protocol)),
        ("a reset of an idle stream", vec![frame(RST_STREAM, 0, 1, &[0; 4])], Err(protocol)),
        ("a short reset", vec![open(1), frame(RST_STREAM, 0, 1, &[0; 3])], Err(size)),
        ("a window of an idle stream", vec![frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1])], Err(protocol)),
        ("no growth of a window", vec![open(1), frame(WINDOW_UPDATE, 0, 1, &[0; 4])], Ok(protocol)),
        ("no growth of the connection's", vec![frame(WINDOW_UPDATE, 0, 0, &[0; 4])], Err(protocol)),
        ("a huge window", vec![open(1), frame(WINDOW_UPDATE, 0, 1, &[0x7f, 0xff, 0xff, 0xff])], Ok(flow)),
        ("the connection's", vec![frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff])], Err(flow)),
        ("an endless initial window", vec![frame(SETTINGS, 0, 0, &[0, 4, 0x80, 0, 0, 0])], Err(flow)),
        ("small frames only", vec![frame(SETTINGS, 0, 0, &[0, 5, 0, 0, 0x3f, 0xff])], Err(protocol)),
        ("half a setting", vec![frame(SETTINGS, 0, 0, &[0, 5, 0])], Err(size)),
        ("settings of a stream", vec![frame(SETTINGS, 0, 1, &[])], Err(protocol)),
        ("a short ping", vec![frame(PING, 0, 0, &[0; 7])], Err(size)),
        ("a large frame", vec![open(1), frame(DATA, 0, 1, &[0; 16_385])], Err(size)),
        ("interrupted headers", vec![frame(HEADERS, 0, 1, &POST), frame(PING, 0, 0, &[0; 8])], Err(protocol)),
        ("a continuation of nothing", vec![frame(CONTINUATION, END_HEADERS, 1, &[])], Err(protocol)),
        ("a stream that depends on itself", vec![frame(PRIORITY, 0, 3, &[0, 0, 0, 3, 9])], Ok(protocol)),
        ("padding beyond the frame", vec![open(1), frame(DATA, 8, 1, &[5, 0])], Err(protocol)),
        ("a wrong index", vec![header(&[0xff, 0x7f])], Err(ErrorCode::COMPRESSION_ERROR)),
        ("no path", vec![frame(HEADERS, END_HEADERS, 1, &POST[..1])], Ok(protocol)),
        ("two methods", vec![header(&[0x82])], Ok(protocol)),
        ("a status", vec![header(&[0x88])], Ok(protocol)),
        ("upper case", vec![header(&literal("Te", "trailers"))], Ok(protocol)),
        ("a header of HTTP/1", vec![header(&literal("connection", "close"))], Ok(protocol)),
        ("another encoding of the transfer", vec![header(&literal("te", "gzip"))], Ok(protocol)),
        ("less than announced", vec![header(&literal("content-length", "1"))], Ok(protocol)),
    ] {
        let expected = expected.map(|code| vec![code.0]);
        let outcome = outcome(&frames.concat()).map(|resets| resets.into_iter().map(|(_, code)| code).collect());
        assert_eq!(outcome, expected, "{name}");
    }
}

#[test]
fn odd_but_harmless_requests_are_accepted() {
    for authority in ["#initially=[127.0.0.1:2379]", "tmp%2Fc.sock", "caf\u{e9}:1", "", "a b", "host:99999"] {
        let mut server = Server::new(Config::default());
        let authority = authority.as_bytes();
        let block = [&POST[..], &[0x41, authority.len() as u8], authority].concat();
        server.receive(&frame(HEADERS, END_HEADERS | END_STREAM, 1, &block)).expect("a request");
        let [Event::Request(request)] = &server.events()[..] else { panic!("one request") };
        assert_eq!(request.head.authority.as_ref().map(HeaderValue::as_bytes), Some(authority));
    }
}

#[test]
fn a_request_arrives_in_one_event_if_it_can() {
    let mut server = Server::new(Config::default());
    let frames = [frame(HEADERS, END_HEADERS, 1, &POST), frame(DATA, END_STREAM, 1, b"all"), get(3)].concat();
    server.receive(&frames).expect("requests");
    let [Event::Request(first), Event::Request(second)] = &server.events()[..] else { panic!("two requests") };
    assert_eq!((first.stream, &first.body[..], first.is_complete), (1, &b"all"[..], true));
    assert_eq!((second.stream, &second.body[..], second.is_complete), (3, &b""[..], true));
}

#[test]
fn what_was_sent_before_a_shutdown_is_served() {
    let mut server = Server::new(Config::default());
    server.receive(&get(1)).expect("a request");
    server.connection.shut_down();
    let written = server.written();
    let [(GOAWAY, 0, announced), (PING, 0, ping)] = &written[..] else { panic!("{written:?}") };
    assert_eq!(announced[..4], [0x7f, 0xff, 0xff, 0xff]);
    server.receive(&get(3)).expect("it was on its way");
    server.receive(&frame(PING, 1, 0, ping)).expect("an answer");
    let written = server.written();
    assert_eq!(written, [(GOAWAY, 0, vec![0, 0, 0, 3, 0, 0, 0, 0])]);
    server.receive(&get(5)).expect("ignored");
    assert_eq!(server.events().len(), 2);
    for stream in [1, 3] {
        assert!(!server.connection.is_finished());
        server.connection.send_head(stream, StatusCode::OK, &HeaderMap::new(), true);
        assert_eq!(server.written().len(), 1);
    }
    assert!(server.connection.is_finished());
}

#[test]
fn streams_take_turns() {
    let mut server = Server::new(Config::default());
    server.receive(&[get(1), get(3)].concat()).expect("requests");
    for stream in [1, 3] {
        server.connection.send_head(stream, StatusCode::OK, &HeaderMap::new(), false);
        assert!(!server.connection.send_data(stream, Bytes::from(vec![0; 60_000])) || stream == 1);
        server.connection.send_end(stream, None);
    }
    // The connection's window has 65,535 bytes.
    server.written();
    server.receive(&frame(WINDOW_UPDATE, 0, 0, &[0, 1, 0, 0])).expect("more room");
    let written = server.written();
    let data: usize = written.iter().filter(|(kind, ..)| *kind == DATA).map(|(.., payload)| payload.len()).sum();
    assert_eq!(data, 120_000 - 65_535);
    assert!(server.connection.is_idle());
}

#[test]
fn interleaved_requests_are_announced_whole() {
    let mut server = Server::new(Config::default());
    let open = |stream| frame(HEADERS, END_HEADERS, stream, &POST);
    let data = |stream| frame(DATA, END_STREAM, stream, &[stream as u8]);
    server.receive(&[open(1), open(3), data(1), data(3)].concat()).expect("valid");
    for stream in [1, 3] {
        let Some(Event::Request(request)) = server.connection.next_event() else { panic!("no request {stream}") };
        assert_eq!((request.stream, &request.body[..], request.is_complete), (stream, &[stream as u8][..], true));
    }
    assert!(server.connection.next_event().is_none());
    // Once the request was taken, its data is an event of its own.
    server.receive(&[open(5), open(7)].concat()).expect("valid");
    assert_matches!(server.connection.next_event(), Some(Event::Request(_)));
    server.receive(&[data(5), data(7)].concat()).expect("valid");
    assert_matches!(server.connection.next_event(), Some(Event::Request(request)) if request.is_complete);
    assert_matches!(server.connection.next_event(), Some(Event::Data { stream: 5, is_complete: true, .. }));
}

#[test]
fn a_bandwidth_probe_waits_for_its_time_or_much_data_and_other_pings_do_not() {
    const PROBE: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
    let answers = |server: &mut Server| -> Vec<Vec<u8>> {
        server.written().into_iter().filter(|(kind, ..)| *kind == PING).map(|(.., payload)| payload).collect()
    };
    let ping = |server: &mut Server, payload: [u8; 8]| {
        server.receive(&frame(PING, 0, 0, &payload)).unwrap();
        answers(server)
    };
    let server = &mut Server::new(Config::default());
    assert_eq!(ping(server, PROBE), [PROBE]);
    assert!(ping(server, PROBE).is_empty());
    server.now += std::time::Duration::from_millis(200);
    assert_eq!(server.connection.probe_due(), Some(server.now));
    server.connection.answer_probe(server.now);
    assert_eq!(answers(server), [PROBE]);

    assert!(ping(server, PROBE).is_empty());
    assert_eq!(ping(server, [0; 8]), [PROBE, [0; 8]]);

    assert!(ping(server, PROBE).is_empty());
    server.receive(&get(1)).unwrap();
    server.connection.send_head(1, StatusCode::OK, &HeaderMap::new(), false);
    server.connection.send_data(1, Bytes::from(vec![0; 40_000]));
    assert_eq!(answers(server), [PROBE]);
    assert_eq!(server.connection.probe_due(), None);
}
