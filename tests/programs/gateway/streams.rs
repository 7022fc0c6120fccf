//! Streams of lines.

use super::*;
use serde_json::json;
use sha2::{Digest, Sha256};

/// Opens a stream and keeps its request body open.
fn open(server: &TempServer, path: &str) -> Exchange {
    let mut exchange = Exchange::connect(&server.address).expect("connected");
    exchange.set_timeout(TIMEOUT).expect("set");
    let head = format!("POST {path} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n");
    exchange.send(head.as_bytes()).expect("sent");
    exchange
}

#[test]
fn a_watch_accepts_requests_while_it_runs() {
    let server = server(&[]);
    let mut watch = open(&server, "/v3/watch");
    watch.send_chunk(b"{\"create_request\":{\"key\":\"YQ==\",\"watch").expect("sent");
    watch.send_chunk(b"_id\":\"3\"}}\n").expect("sent");
    assert_eq!(watch.head().expect("an answer"), 200);
    assert_eq!(watch.header("transfer-encoding"), Some("chunked"));
    assert_eq!(next(&mut watch)["result"]["created"], true);
    assert_eq!(call(&server, "/v3/kv/put", "{\"key\":\"YQ==\",\"value\":\"MQ==\"}").0, 200);
    let kv = json!({"key": "YQ==", "create_revision": "2", "mod_revision": "2", "version": "1", "value": "MQ=="});
    assert_eq!(next(&mut watch)["result"]["events"], json!([{ "kv": kv }]));
    watch.send_chunk(b"{\"progress_request\":{}}").expect("sent");
    assert_eq!(next(&mut watch)["result"]["watch_id"], "-1");
    watch.send_chunk(b"{\"cancelRequest\":{\"watchId\":3}}").expect("sent");
    assert_eq!(next(&mut watch)["result"]["canceled"], true);
    watch.send_chunk(b"{\"create_request\":{\"key\":").expect("sent");
    // The end of the body does not end the stream, but an incomplete request is an error.
    watch.send(b"0\r\n\r\n").expect("sent");
    assert_eq!(next(&mut watch), json!({"error": {"code": 3, "message": "unexpected EOF"}}));
    assert!(watch.line().expect("readable").is_none());
}

#[test]
fn a_lease_is_kept_alive_as_long_as_the_client_asks() {
    let server = server(&[]);
    assert_eq!(call(&server, "/v3/lease/grant", "{\"TTL\":\"600\",\"ID\":\"5\"}").0, 200);
    let mut stream = open(&server, "/v3/lease/keepalive");
    for _ in 0..3 {
        stream.send_chunk(b"{\"ID\":\"5\"}").expect("sent");
        if stream.header("content-type").is_none() {
            assert_eq!(stream.head().expect("an answer"), 200);
        }
        assert_eq!(next(&mut stream)["result"]["TTL"], "600");
    }
    stream.send(b"0\r\n\r\n").expect("sent");
    assert!(stream.line().expect("readable").is_none());
}

#[test]
fn a_slow_client_receives_the_whole_snapshot() {
    let server = server(&[]);
    let large = "A".repeat(1 << 19);
    for key in ["YQ==", "Yg==", "Yw==", "ZA=="] {
        assert_eq!(call(&server, "/v3/kv/put", &format!("{{\"key\":\"{key}\",\"value\":\"{large}\"}}")).0, 200);
    }
    let (status, mut stream) = post(&server, "/v3/maintenance/snapshot", &[], "{}");
    assert_eq!(status, 200);
    // The member serves other clients while this one does not read.
    assert_eq!(call(&server, "/v3/kv/range", "{\"key\":\"YQ==\",\"count_only\":true}").0, 200);
    let mut blobs = Vec::new();
    while let Some(line) = stream.line().expect("readable") {
        let value = value(&line);
        let blob = value["result"]["blob"].as_str().unwrap_or_else(|| panic!("no blob: {value}"));
        blobs.push(decode(blob));
    }
    let sum = blobs.pop().expect("a sum");
    let mut hash = Sha256::new();
    blobs.iter().for_each(|blob| hash.update(blob));
    assert!(blobs.iter().map(Vec::len).sum::<usize>() > 3 << 19);
    assert_eq!(hash.finalize().as_slice(), sum);
}

/// Decodes base64 with padding.
fn decode(text: &str) -> Vec<u8> {
    let value = |letter: u8| match letter {
        b'A'..=b'Z' => letter - b'A',
        b'a'..=b'z' => letter - b'a' + 26,
        b'0'..=b'9' => letter - b'0' + 52,
        b'+' => 62,
        _ => 63,
    };
    let bare = text.trim_end_matches('=');
    let mut bytes = Vec::new();
    for part in bare.as_bytes().chunks(4) {
        let word =
            part.iter().fold(0u32, |word, letter| word << 6 | u32::from(value(*letter))) << (6 * (4 - part.len()));
        bytes.extend_from_slice(&word.to_be_bytes()[1..part.len()]);
    }
    bytes
}

#[test]
fn open_streams_end_with_an_error_when_the_server_stops() {
    let mut server = server(&[]);
    let (status, mut watch) = post(&server, "/v3/watch", &[], "{\"create_request\":{\"key\":\"YQ==\"}}");
    assert_eq!(status, 200);
    assert_eq!(next(&mut watch)["result"]["created"], true);
    server.stop();
    assert_eq!(next(&mut watch), json!({"error": {"code": 14, "message": "etcdserver: server stopped"}}));
    assert!(watch.line().expect("readable").is_none());
}
