//! HTTP/2 clients, frame by frame.

use crate::common::{Server, http, put};
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use std::io::{Read, Write};
use std::net::TcpStream;
use testkit::TempDir;
use testkit::ports::free_ports;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const RESET: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PING: u8 = 6;
const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;

pub fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = (payload.len() as u32).to_be_bytes()[1..].to_vec();
    bytes.extend([kind, flags]);
    bytes.extend(stream.to_be_bytes());
    bytes.extend(payload);
    bytes
}

/// The headers of a range request.
pub fn head() -> Vec<u8> {
    head_of("/etcdserverpb.KV/Range", &[])
}

/// The headers of a request, without compression.
pub fn head_of(path: &str, more: &[(&str, &str)]) -> Vec<u8> {
    head_as("application/grpc", path, more)
}

pub fn head_as(content_type: &str, path: &str, more: &[(&str, &str)]) -> Vec<u8> {
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "x"),
        ("content-type", content_type),
        ("te", "trailers"),
    ];
    let field = |(name, value): (&str, &str)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    };
    fields.into_iter().chain(more.iter().copied()).flat_map(field).collect()
}

/// Reads frames until one of this type on this stream. Returns false if the connection ends or the timeout passes
/// first.
pub fn reads(connection: &mut TcpStream, kind: u8, stream: u32) -> bool {
    passed(connection, kind, stream).is_some()
}

/// The same, with the type and stream of each frame before it.
fn passed(connection: &mut TcpStream, kind: u8, stream: u32) -> Option<Vec<(u8, u32)>> {
    let mut before = Vec::new();
    while let Some((found, id, _)) = next_frame(connection).filter(|(found, ..)| *found != GOAWAY) {
        if (found, id) == (kind, stream) {
            return Some(before);
        }
        before.push((found, id));
    }
    None
}

/// Type, stream and payload.
pub fn next_frame(connection: &mut TcpStream) -> Option<(u8, u32, Vec<u8>)> {
    next_frame_with_flags(connection).map(|(kind, _, stream, payload)| (kind, stream, payload))
}

fn next_frame_with_flags(connection: &mut TcpStream) -> Option<(u8, u8, u32, Vec<u8>)> {
    let mut head = [0; 9];
    connection.read_exact(&mut head).ok()?;
    let [a, b, c, kind, flags, id @ ..] = head;
    let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
    connection.read_exact(&mut payload).ok()?;
    Some((kind, flags, u32::from_be_bytes(id), payload))
}

/// Leaves a response unread until the server resets its stream. If the deadline passes before there is a response,
/// as on a stalled disk, calls again with a longer one. Returns the number of calls.
fn call_until_reset(connection: &mut TcpStream, next_stream: &mut u32, path: &str) -> usize {
    let reset = ["300m", "3S", "20S"].into_iter().position(|timeout| {
        let (stream, head) = (*next_stream, head_of(path, &[("grpc-timeout", timeout)]));
        *next_stream += 2;
        connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head)).expect("sent");
        connection.write_all(&frame(DATA, END_STREAM, stream, &GET_A)).expect("sent");
        loop {
            let (kind, flags, id, _) = next_frame_with_flags(connection).expect(path);
            if id == stream && (kind == RESET || flags & END_STREAM != 0) {
                return kind == RESET;
            }
        }
    });
    1 + reset.expect(path)
}

pub fn message(message: &impl Message) -> Vec<u8> {
    let bytes = message.encode_to_vec();
    [&[0], &(bytes.len() as u32).to_be_bytes()[..], &bytes].concat()
}

/// A stream of responses to a client whose window is a few bytes.
struct SlowStream<'a> {
    connection: &'a mut TcpStream,
    stream: u32,
    bytes: Vec<u8>,
}

impl SlowStream<'_> {
    fn next<M: Message + Default>(&mut self) -> M {
        loop {
            if let Some((prefix, rest)) = self.bytes.split_first_chunk::<5>()
                && let length = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize
                && rest.len() >= length
            {
                let message = M::decode(&rest[..length]).expect("a message");
                self.bytes.drain(..5 + length);
                return message;
            }
            self.connection.write_all(&frame(WINDOW_UPDATE, 0, self.stream, &50u32.to_be_bytes())).expect("sent");
            loop {
                let (kind, id, payload) = next_frame(self.connection).expect("a frame in time");
                assert!(kind != RESET && kind != GOAWAY, "{kind}");
                if (kind, id) == (DATA, self.stream) {
                    self.bytes.extend(payload);
                    break;
                }
            }
        }
    }
}

/// A client that has sent its preface and settings.
pub fn connect(server: &Server) -> TcpStream {
    connect_to(server.port)
}

pub fn connect_to(port: u16) -> TcpStream {
    connect_with(port, &[])
}

pub fn connect_with(port: u16, settings: &[u8]) -> TcpStream {
    let mut connection = TcpStream::connect(("127.0.0.1", port)).expect("connected");
    connection.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").expect("sent");
    connection.write_all(&frame(SETTINGS, 0, 0, settings)).expect("sent");
    connection
}

/// The setting with which streams begin without a window for responses.
pub const NO_WINDOW: [u8; 6] = [0, 4, 0, 0, 0, 0];
pub const GET_A: [u8; 8] = [0, 0, 0, 0, 3, 0x0a, 1, b'a'];

#[tokio::test]
async fn many_cancelled_calls_do_not_affect_others() {
    let scratch = TempDir::new("burst");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut connection = connect(&server);
    let mut burst = Vec::new();
    for stream in (1..2000).step_by(2) {
        burst.extend(frame(HEADERS, END_HEADERS, stream, &head()));
        burst.extend(frame(DATA, 0, stream, &GET_A));
        burst.extend(frame(RESET, 0, stream, &[0, 0, 0, 8]));
    }
    burst.extend(frame(HEADERS, END_HEADERS, 2001, &head()));
    burst.extend(frame(DATA, END_STREAM, 2001, &GET_A));
    connection.write_all(&burst).expect("sent");
    assert!(reads(&mut connection, DATA, 2001), "the call that was not canceled is answered");
    drop(connection);
    server.stop();
}

/// Some clients lose a response if their stream is reset while they are still sending.
#[tokio::test]
async fn an_early_error_waits_for_the_request_body() {
    let scratch = TempDir::new("refusal");
    let port = free_ports(2);
    let url = format!("http://127.0.0.1:{port}");
    let _server = Server::start(&scratch.path().join("m1.etcd"), &["--listen-client-http-urls", &url]).await;
    let mut connection = connect_to(port);
    let head = head_as("application/json", "/nowhere", &[]);
    connection.write_all(&frame(HEADERS, END_HEADERS, 1, &head)).expect("sent");
    assert!(reads(&mut connection, HEADERS, 1), "an answer");
    connection.write_all(&frame(PING, 0, 0, &[0; 8])).expect("sent");
    let meanwhile = passed(&mut connection, PING, 0).expect("alive");
    connection.write_all(&frame(DATA, END_STREAM, 1, b"{}")).expect("sent");
    connection.write_all(&frame(PING, 0, 0, &[0; 8])).expect("sent");
    let afterwards = passed(&mut connection, PING, 0).expect("alive");
    assert!(
        ![&meanwhile[..], &afterwards].concat().contains(&(RESET, 1)),
        "the call is reset: {meanwhile:?} {afterwards:?}"
    );
}

#[tokio::test]
async fn the_number_of_streams_can_be_unlimited() {
    let scratch = TempDir::new("streams");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--max-concurrent-streams", "0"]).await;
    let mut connection = connect(&server);
    connection.write_all(&frame(HEADERS, END_HEADERS, 1, &head())).expect("sent");
    connection.write_all(&frame(DATA, END_STREAM, 1, &GET_A)).expect("sent");
    assert!(reads(&mut connection, DATA, 1));
    drop(connection);
    server.stop();
}

#[tokio::test]
async fn a_call_ends_at_its_callers_deadline() {
    let scratch = TempDir::new("deadline");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut connection = connect(&server);
    connection.set_read_timeout(Some(std::time::Duration::from_mins(1))).expect("set");
    // A watch of "a", which stays open, and a second client that waits for the lock "a".
    let watch = [0, 0, 0, 0, 5, 0x0a, 3, 0x0a, 1, b'a'];
    let late = ("grpc-timeout", "300m");
    connection
        .write_all(&frame(HEADERS, END_HEADERS, 1, &head_of("/etcdserverpb.Watch/Watch", &[late])))
        .expect("sent");
    connection.write_all(&frame(DATA, 0, 1, &watch)).expect("sent");
    assert!(reads(&mut connection, HEADERS, 1), "the watch begins");
    assert!(reads(&mut connection, HEADERS, 1), "the watch ends");
    for (stream, more) in [(3, &[][..]), (5, &[late])] {
        connection
            .write_all(&frame(HEADERS, END_HEADERS, stream, &head_of("/v3lockpb.Lock/Lock", more)))
            .expect("sent");
        connection.write_all(&frame(DATA, END_STREAM, stream, &GET_A)).expect("sent");
        assert!(reads(&mut connection, HEADERS, stream), "an answer");
    }
    // A range that is fast enough succeeds. One with an invalid deadline is refused.
    for (stream, timeout, kind) in [(7, "60S", DATA), (9, "60s", HEADERS)] {
        let head = head_of("/etcdserverpb.KV/Range", &[("grpc-timeout", timeout)]);
        connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head)).expect("sent");
        connection.write_all(&frame(DATA, END_STREAM, stream, &GET_A)).expect("sent");
        assert!(reads(&mut connection, kind, stream), "{timeout}");
    }
    let page = http(server.port, "GET", "/metrics").1;
    for (method, service, kind) in [("Watch", "etcdserverpb.Watch", "bidi_stream"), ("Lock", "v3lockpb.Lock", "unary")]
    {
        let series = format!(
            "grpc_server_handled_total{{grpc_code=\"DeadlineExceeded\",grpc_method=\"{method}\",\
             grpc_service=\"{service}\",grpc_type=\"{kind}\"}} 1\n"
        );
        assert!(page.contains(&series), "{series}");
    }
    drop(connection);
    server.stop();
}

#[tokio::test]
async fn a_small_response_waits_for_the_window_until_the_deadline() {
    let scratch = TempDir::new("small");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut connection = connect_with(server.port, &NO_WINDOW);
    connection.set_read_timeout(Some(std::time::Duration::from_mins(1))).expect("set");
    // The first field of each response is a key.
    let mut stream = 1;
    for path in ["/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put", "/etcdserverpb.KV/RangeStream"] {
        call_until_reset(&mut connection, &mut stream, path);
    }
    // After the window is increased, the response and the end of the stream are sent.
    let head = head_of("/etcdserverpb.KV/Range", &[]);
    connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head)).expect("sent");
    connection.write_all(&frame(DATA, END_STREAM, stream, &GET_A)).expect("sent");
    assert!(reads(&mut connection, HEADERS, stream));
    connection.write_all(&frame(WINDOW_UPDATE, 0, stream, &1000u32.to_be_bytes())).expect("sent");
    assert!(reads(&mut connection, DATA, stream) && reads(&mut connection, HEADERS, stream));
    drop(connection);
    server.stop();
}

#[tokio::test]
async fn streams_are_complete_for_a_client_with_a_small_window() {
    const COUNT: usize = 300;
    let scratch = TempDir::new("sips");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut connection = connect_with(server.port, &NO_WINDOW);
    connection.set_read_timeout(Some(std::time::Duration::from_mins(1))).expect("set");

    connection.write_all(&frame(HEADERS, END_HEADERS, 1, &head_of("/etcdserverpb.Watch/Watch", &[]))).expect("sent");
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    connection.write_all(&frame(DATA, 0, 1, &message(&create))).expect("sent");
    let mut watch = SlowStream { connection: &mut connection, stream: 1, bytes: Vec::new() };
    assert!(watch.next::<WatchResponse>().created);
    let mut kv = server.kv().await;
    for number in 0..COUNT {
        put(&mut kv, "a", number.to_string().into_bytes()).await.expect("put");
    }
    let mut seen = Vec::new();
    while seen.len() < COUNT {
        let events = watch.next::<WatchResponse>().events.into_iter();
        seen.extend(events.map(|event| String::from_utf8(event.kv.expect("a pair").value.to_vec()).expect("text")));
    }
    assert!(seen.iter().enumerate().all(|(number, value)| *value == number.to_string()), "{seen:?}");

    // All requests in one write.
    connection
        .write_all(&frame(HEADERS, END_HEADERS, 3, &head_of("/etcdserverpb.Lease/LeaseKeepAlive", &[])))
        .expect("sent");
    let requests: Vec<u8> = (1..=COUNT as i64).flat_map(|id| message(&LeaseKeepAliveRequest { id })).collect();
    connection.write_all(&frame(DATA, 0, 3, &requests)).expect("sent");
    let mut renewals = SlowStream { connection: &mut connection, stream: 3, bytes: Vec::new() };
    for id in 1..=COUNT as i64 {
        let answer: LeaseKeepAliveResponse = renewals.next();
        assert_eq!((answer.id, answer.ttl), (id, 0));
    }
    drop(connection);
    server.stop();
}

#[tokio::test]
async fn a_reset_stream_counts_as_cancelled() {
    let scratch = TempDir::new("broken");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut connection = connect(&server);
    let calls = [(1, "Lease", "LeaseKeepAlive"), (3, "Watch", "Watch")];
    for (stream, service, method) in calls {
        let head = head_of(&format!("/etcdserverpb.{service}/{method}"), &[]);
        connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head)).expect("sent");
        assert!(reads(&mut connection, HEADERS, stream), "{method} has begun");
        connection.write_all(&frame(RESET, 0, stream, &8u32.to_be_bytes())).expect("sent");
    }
    // The server has handled the reset when it responds to the next request on the connection.
    connection.write_all(&frame(PING, 0, 0, &[0; 8])).expect("sent");
    assert!(reads(&mut connection, PING, 0));
    connection.write_all(&frame(HEADERS, END_HEADERS, 5, &head())).expect("sent");
    connection.write_all(&frame(DATA, END_STREAM, 5, &GET_A)).expect("sent");
    assert!(reads(&mut connection, DATA, 5));
    let page = http(server.port, "GET", "/metrics").1;
    for (_, _, method) in calls {
        for (code, count) in [("Canceled", 1), ("OK", 0)] {
            let series = format!("grpc_server_handled_total{{grpc_code=\"{code}\",grpc_method=\"{method}\"");
            let line = page.lines().find(|line| line.starts_with(&series)).expect("the series");
            assert!(line.ends_with(&format!(" {count}")), "{line}");
        }
    }
    assert!(
        !page
            .lines()
            .any(|line| line.starts_with("etcd_network_server_stream_failures_total") && !line.ends_with(" 0"))
    );
    drop(connection);
    server.stop();
}

#[tokio::test]
async fn an_unread_response_is_dropped_at_the_deadline() {
    let scratch = TempDir::new("taken");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    // More than fits into the window of a client that never increases it.
    put(&mut server.kv().await, "a", vec![7; 300_000]).await.expect("put");
    let mut connection = connect(&server);
    connection.set_read_timeout(Some(std::time::Duration::from_mins(1))).expect("set");
    let mut stream = 1;
    for (service, method) in [("KV", "Range"), ("Maintenance", "Snapshot")] {
        let calls = call_until_reset(&mut connection, &mut stream, &format!("/etcdserverpb.{service}/{method}"));
        let page = http(server.port, "GET", "/metrics").1;
        let series = format!("grpc_server_handled_total{{grpc_code=\"DeadlineExceeded\",grpc_method=\"{method}\"");
        let line = page.lines().find(|line| line.starts_with(&series)).expect("the series");
        assert!(line.ends_with(&format!(" {calls}")), "{line}");
    }
    drop(connection);
    server.stop();
}

/// The number of responses to ten concurrent pings.
async fn answered_pings(mut connection: impl AsyncRead + AsyncWrite + Unpin) -> usize {
    let pings = frame(PING, 0, 0, &[7; 8]).repeat(10);
    let hello = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])[..], &pings].concat();
    connection.write_all(&hello).await.expect("sent");
    let (mut head, mut answered) = ([0; 9], 0);
    while answered < 10 && connection.read_exact(&mut head).await.is_ok() && head[3] != GOAWAY {
        answered += usize::from(head[3] == PING);
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        connection.read_exact(&mut payload).await.expect("a whole frame");
    }
    answered
}

#[tokio::test]
async fn pings_are_not_limited_over_tls() {
    let scratch = TempDir::new("tls-pings");
    let (port, secured) = (free_ports(2), free_ports(2));
    let urls = format!("http://127.0.0.1:{port},https://127.0.0.1:{secured}");
    let mut server = Server::spawn(&scratch.path().join("m"), port, &["--auto-tls", "--listen-client-urls", &urls]);
    server.ready().await;
    let plain = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.expect("connected");
    assert!(answered_pings(plain).await < 10);
    let lax = tls::Settings { skip_verify: true, ..tls::Settings::default() };
    let connector = tls::Connector::new(&lax, &[b"h2"]).expect("TLS");
    let stream = tokio::net::TcpStream::connect(("127.0.0.1", secured)).await.expect("connected");
    assert_eq!(answered_pings(connector.connect("127.0.0.1", stream).await.expect("a handshake")).await, 10);
}
