//! Calls over WebSocket.

use super::*;
use serde_json::json;
use std::io;

/// The client side of a WebSocket, for messages shorter than 64 KiB.
struct Socket(Exchange);

impl Socket {
    fn open(server: &TempServer, path: &str, headers: &[(&str, &str)]) -> Socket {
        let mut all = vec![
            ("Connection", "Upgrade"),
            ("Upgrade", "websocket"),
            ("Sec-WebSocket-Version", "13"),
            ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
        ];
        all.extend_from_slice(headers);
        let mut exchange = Exchange::begin(&server.address, "GET", path, &all, None).expect("sent");
        exchange.set_timeout(TIMEOUT).expect("set");
        assert_eq!(exchange.head().expect("an answer"), 101);
        // The example of the RFC.
        assert_eq!(exchange.header("sec-websocket-accept"), Some("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="));
        Socket(exchange)
    }

    fn frame(&mut self, kind: u8, text: &[u8]) -> io::Result<()> {
        let mut frame = vec![0x80 | kind];
        match u8::try_from(text.len()) {
            Ok(length @ 0..126) => frame.push(0x80 | length),
            _ => {
                frame.push(0x80 | 126);
                frame.extend_from_slice(&(text.len() as u16).to_be_bytes());
            }
        }
        // A mask of zeros does not change the text.
        frame.extend_from_slice(&[0; 4]);
        frame.extend_from_slice(text);
        self.0.send(&frame)
    }

    fn send(&mut self, text: &str) {
        self.frame(1, text.as_bytes()).expect("sent");
    }

    /// The next message; `None` if the server closes the connection.
    fn receive(&mut self) -> Option<Value> {
        let mut text = Vec::new();
        loop {
            let (kind, part) = self.next_frame();
            assert!(kind & 0xf == u8::from(text.is_empty()) || kind == 0x88, "an unexpected frame: {kind:#x}");
            text.extend(part);
            if kind & 0x80 != 0 {
                return (kind != 0x88).then(|| value(&text));
            }
        }
    }

    fn next_frame(&mut self) -> (u8, Vec<u8>) {
        let head = self.0.raw(2).expect("a frame");
        let length = match head[1] {
            126 => self.0.raw(2).expect("a length").into_iter().fold(0, |length, byte| length << 8 | usize::from(byte)),
            127 => self.0.raw(8).expect("a length").into_iter().fold(0, |length, byte| length << 8 | usize::from(byte)),
            length => length.into(),
        };
        (head[0], self.0.raw(length).expect("a text"))
    }
}

#[test]
fn a_watch_over_a_socket() {
    let server = server(&[]);
    let mut socket = Socket::open(&server, "/v3/watch", &[("Sec-WebSocket-Protocol", "Bearer, nobody.1")]);
    assert_eq!(socket.0.header("sec-websocket-protocol"), Some("Bearer"));
    socket.send("{\"create_request\":{\"key\":\"YQ==\",\"watch_id\":\"4\"}}");
    assert_eq!(socket.receive().expect("created")["result"]["created"], true);
    assert_eq!(call(&server, "/v3/kv/put", "{\"key\":\"YQ==\"}").0, 200);
    assert_eq!(socket.receive().expect("an event")["result"]["events"][0]["kv"]["key"], "YQ==");
    // A message may contain part of a request, or several.
    socket.send("{\"cancel_request\":");
    socket.send("{\"watch_id\":\"4\"}}");
    assert_eq!(socket.receive().expect("canceled")["result"]["canceled"], true);
    socket.frame(8, &[]).expect("closed");
    assert_eq!(socket.receive(), None);
}

#[test]
fn each_revision_is_a_line_and_a_message_of_its_own() {
    const WATCH: &str = r#"{"create_request":{"key":"YQ=="}}"#;
    let server = server(&[]);
    let (mut socket, (_, mut lines)) =
        (Socket::open(&server, "/v3/watch", &[]), post(&server, "/v3/watch", &[], WATCH));
    socket.send(WATCH);
    let mut both = || [socket.receive().expect("a message"), next(&mut lines)];
    assert_eq!(both().map(|response| response["result"]["created"] == true), [true; 2]);
    std::thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| (0..5).for_each(|_| assert_eq!(call(&server, "/v3/kv/put", r#"{"key":"YQ=="}"#).0, 200)));
        }
    });
    for revision in 2..102 {
        let first_events = both().map(|response| response["result"]["events"][0]["kv"]["mod_revision"].clone());
        assert_eq!(first_events, [json!(revision.to_string()), json!(revision.to_string())]);
    }
}

#[test]
fn a_large_response_is_one_message() {
    let (server, large) = (server(&[]), "QUJD".repeat(100_000));
    assert_eq!(call(&server, "/v3/kv/put", &format!(r#"{{"key":"YQ==","value":"{large}"}}"#)).0, 200);
    let mut range = Socket::open(&server, "/v3/kv/range", &[]);
    range.send(r#"{"key":"YQ=="}"#);
    assert!(range.receive().expect("a response")["kvs"][0]["value"] == large);
    let mut watch = Socket::open(&server, "/v3/watch", &[]);
    watch.send(r#"{"create_request":{"key":"YQ==","start_revision":"1"}}"#);
    assert_eq!(watch.receive().expect("created")["result"]["created"], true);
    assert!(watch.receive().expect("an event")["result"]["events"][0]["kv"]["value"] == large);
}

#[test]
fn other_calls_over_sockets() {
    let server = server(&[]);
    let mut socket = Socket::open(&server, "/v3/kv/put", &[]);
    assert_eq!(socket.0.header("sec-websocket-protocol"), None);
    socket.send("{\"key\":\"YQ==\"}");
    assert_eq!(socket.receive().expect("an answer")["header"]["revision"], "2");
    assert_eq!(socket.receive(), None, "there is one answer");
    let mut socket = Socket::open(&server, "/v3/kv/put", &[]);
    socket.send("{}");
    assert_eq!(socket.receive(), Some(json!({"code": 3, "message": "etcdserver: key is not provided"})));
    let mut socket = Socket::open(&server, "/v3/nosuch", &[]);
    assert_eq!(socket.receive(), Some(json!({"code": 5, "message": "Not Found"})));
    assert_eq!(socket.receive(), None);
    let mut socket = Socket::open(&server, "/v3/watch", &[]);
    socket.send("nonsense");
    assert_eq!(socket.receive().expect("an error")["error"]["code"], 3);
    assert_eq!(socket.receive(), None);
}

#[test]
fn sockets_are_closed_when_the_server_stops() {
    let mut server = server(&[]);
    let mut watch = Socket::open(&server, "/v3/watch", &[]);
    watch.send("{\"create_request\":{\"key\":\"YQ==\"}}");
    assert_eq!(watch.receive().expect("created")["result"]["created"], true);
    let mut idle = Socket::open(&server, "/v3/kv/put", &[]);
    server.stop();
    let expected = json!({"error": {"code": 14, "message": "etcdserver: server stopped"}});
    assert_eq!(watch.receive(), Some(expected));
    assert_eq!(watch.receive(), None);
    assert_eq!(idle.receive(), None);
}

#[test]
fn a_bad_upgrade_is_refused() {
    let server = server(&[]);
    let headers = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "8")];
    let mut exchange = Exchange::begin(&server.address, "GET", "/v3/watch", &headers, None).expect("sent");
    exchange.set_timeout(TIMEOUT).expect("set");
    assert_eq!(exchange.head().expect("an answer"), 400);
}
