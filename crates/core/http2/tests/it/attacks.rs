//! Published attacks on HTTP/2 servers: each is stopped, or costs no more than its bytes. Time is bounded by the number of
//! frames that a connection accepts, memory by counting allocations.

use crate::frames::*;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http2::{Config, ConnectionError, ErrorCode, Event};
use std::assert_matches;

/// Runs `attack`, and fails if it takes this much memory at any time.
fn within(bytes_max: u64, attack: impl FnOnce()) {
    let bytes = allocation_counter::measure(attack).bytes_max;
    assert!(bytes < bytes_max, "{bytes} bytes");
}

/// Sends the frames of each round and reads nothing. Returns the round in which the connection ended, and why.
fn flood(mut server: Server, rounds: u32, frames: impl Fn(u32) -> Vec<u8>) -> Option<(u32, ConnectionError)> {
    let mut result = None;
    within(4 << 20, || {
        for round in 0..rounds {
            if let Err(error) = server.receive(&frames(round)) {
                result = Some((round, error));
                break;
            }
            server.events();
            let pending = server.connection.output().len();
            assert!(pending < 1 << 20, "{pending} bytes wait for the client in round {round}");
        }
    });
    result
}

fn calm(found: Option<(u32, ConnectionError)>, rounds_max: u32) {
    let (round, error) = found.expect("it is stopped");
    assert_eq!(error.code, ErrorCode::ENHANCE_YOUR_CALM, "{error}");
    assert!(round <= rounds_max, "only in round {round}");
}

fn server() -> Server {
    Server::new(Config::default())
}

#[test]
fn rapid_reset() {
    let reset = |round| [get(round * 2 + 1), frame(RST_STREAM, 0, round * 2 + 1, &[0; 4])].concat();
    calm(flood(server(), 100_000, reset), 10_001);
}

#[test]
fn calls_that_time_out_together_are_no_attack() {
    let (mut server, streams) = (server(), (0..12_000).map(|number| number * 2 + 1));
    streams.clone().for_each(|stream| server.receive(&get(stream)).expect("a request"));
    assert_eq!(server.events().len(), 12_000);
    server.now += std::time::Duration::from_secs(1);
    streams.for_each(|stream| server.receive(&frame(RST_STREAM, 0, stream, &[0; 4])).expect("a timeout"));
    assert_eq!(server.events().len(), 12_000);
}

#[test]
fn resets_provoked_by_malformed_frames() {
    let provoke = |round| [get(round * 2 + 1), frame(WINDOW_UPDATE, 0, round * 2 + 1, &[0; 4])].concat();
    calm(flood(server(), 100_000, provoke), 1001);
}

#[test]
fn endless_headers() {
    let next = |round| match round {
        0 => frame(HEADERS, 0, 1, &POST),
        _ => frame(CONTINUATION, 0, 1, &[0; 16_384]),
    };
    calm(flood(server(), 100_000, next), 65);
    let empty = |round| if round == 0 { frame(HEADERS, 0, 1, &POST) } else { frame(CONTINUATION, 0, 1, &[]) };
    calm(flood(server(), 100_000, empty), 1001);
}

#[test]
fn a_header_bomb_is_refused_without_its_memory() {
    let mut server = server();
    // A value of 4000 bytes in the table, and references to it that stand for 48 MB.
    let value = [&[0x40, 1, b'a', 0x7f, 0xa1, 0x1e][..], &[b'x'; 4000]].concat();
    let block = [&POST[..], &value, &[0xbe; 12_000]].concat();
    within(2 << 20, || server.receive(&frame(HEADERS, END_HEADERS | END_STREAM, 1, &block)).expect("a request"));
    assert_matches!(server.events()[..], [Event::OversizedRequest { stream: 1 }]);
}

#[test]
fn floods_of_pings_and_settings() {
    calm(flood(server(), 100_000, |_| frame(PING, 0, 0, &[0; 8])), 4000);
    calm(flood(server(), 100_000, |_| frame(SETTINGS, 0, 0, &[])), 8000);
}

#[test]
fn frames_without_content() {
    let data = |round| if round == 0 { frame(HEADERS, END_HEADERS, 1, &POST) } else { frame(DATA, 0, 1, &[]) };
    calm(flood(server(), 1_000_000, data), 10_001);
    calm(flood(server(), 1_000_000, |_| frame(PRIORITY, 0, 1, &[0, 0, 0, 0, 1])), 10_001);
}

#[test]
fn changing_windows() {
    let mut server = server();
    server.receive(&get(1)).expect("a request");
    let setting = |round| frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, (round % 2) as u8]);
    calm(flood(server, 100_000, setting), 202);
}

#[test]
fn windows_of_one_byte_copy_no_response() {
    let mut server = server();
    server.receive(&frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0])).expect("a setting");
    server.receive(&get(1)).expect("a request");
    server.connection.send_head(1, StatusCode::OK, &HeaderMap::new(), false);
    server.connection.send_data(1, Bytes::from(vec![7; 1 << 20]));
    server.written();
    within(256 << 10, || {
        for _ in 0..50_000 {
            server.receive(&frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 1])).expect("a window");
            assert_eq!(server.written(), [(DATA, 1, vec![7])]);
        }
    });
}

#[test]
fn open_streams_take_bounded_memory() {
    let mut server = server();
    for stream in 0..100_000 {
        server.receive(&frame(HEADERS, END_HEADERS, stream * 2 + 1, &POST)).expect("allowed or refused");
        server.events();
        let refused = server.written();
        if let [(RST_STREAM, _, code)] = &refused[..] {
            assert_eq!(code[..], [0, 0, 0, 7]);
            assert!((20_000..40_000).contains(&stream), "{stream} open streams");
            return;
        }
    }
    panic!("there is no limit");
}

#[test]
fn a_client_that_reads_nothing_costs_no_more_than_the_caller_allows() {
    let mut server = server();
    server.receive(&frame(SETTINGS, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff])).expect("a setting");
    server.receive(&frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0, 0, 0])).expect("a window");
    for stream in (1..2000).step_by(2) {
        server.receive(&get(stream)).expect("a request");
        server.connection.send_head(stream, StatusCode::OK, &HeaderMap::new(), false);
        // One part for each stream: the caller sends more only after `Event::Drained`.
        server.connection.send_data(stream, Bytes::from(vec![0; 20_000]));
        assert!(server.connection.output().len() < 256 << 10);
    }
    let drained = server.events().into_iter().filter(|event| matches!(event, Event::Drained { .. })).count();
    assert_eq!(drained, 0);
}
