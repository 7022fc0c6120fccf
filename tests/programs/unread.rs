//! Clients that do not read their responses: the memory they cost, and other clients meanwhile.

use crate::common::{Server, http, put, until};
use crate::proxies::Proxy;
use crate::wire::{
    DATA, END_HEADERS, END_STREAM, HEADERS, NO_WINDOW, PING, SETTINGS, WINDOW_UPDATE, connect_to, connect_with, frame,
    head_of, message, next_frame, reads,
};
use client::rpc::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
};
use std::collections::HashSet;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;
use testkit::TempDir;
use tonic::transport::Channel;

/// The limit for unread data, in addition to the largest response.
const BYTES_MAX: usize = 32 << 20;
/// The overhead that is charged for each response in addition to its data.
const RESPONSE_BYTES: usize = 1 << 10;
/// The number of equal readings after which a value counts as stable.
const LOOKS: usize = 20;

/// The sum of the metrics with this prefix.
fn count(port: u16, page: &str, series: &str) -> usize {
    let page = http(port, "GET", page).1;
    let values = page.lines().filter(|line| line.starts_with(series)).filter_map(|line| line.rsplit(' ').next());
    values.filter_map(|value| value.parse::<usize>().ok()).sum()
}

/// Waits until the value is at least `min` and no longer changes.
async fn settled(min: usize, count: impl Fn() -> usize) -> usize {
    let (mut last, mut looks) = (0, 0);
    until("the calls to begin", async || {
        let now = count();
        looks = if now == last { looks + 1 } else { 0 };
        last = now;
        (now >= min && looks >= LOOKS).then_some(now)
    })
    .await
}

fn send(connection: &mut TcpStream, stream: u32, path: &str, message: &[u8]) {
    connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head_of(path, &[]))).expect("sent");
    connection.write_all(&frame(DATA, END_STREAM, stream, message)).expect("sent");
}

fn patient(connection: TcpStream) -> TcpStream {
    connection.set_nodelay(true).expect("set");
    connection.set_read_timeout(Some(Duration::from_secs(60))).expect("set");
    connection
}

#[tokio::test]
async fn calls_wait_if_their_client_reads_no_responses() {
    const LARGE: usize = 400;
    const CALLS: usize = 3000;
    const VALUE_BYTES: usize = 100_000;
    let scratch = TempDir::new("unread");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    put(&mut server.kv().await, "a", vec![7; VALUE_BYTES]).await.expect("put");
    for port in [server.port, proxy.port] {
        let page = if port == proxy.port { "/proxy/metrics" } else { "/metrics" };
        let made = || count(port, page, "grpc_server_msg_sent_total{grpc_method=\"Range\"");
        let before = made();
        let mut connection = patient(connect_with(port, &NO_WINDOW));
        let of =
            |key: &'static str| message(&RangeRequest { key: key.into(), serializable: true, ..Default::default() });
        let mut streams = (1..).step_by(2);
        let watching = streams.next().expect("a number");
        let create = WatchCreateRequest { key: "watched".into(), ..Default::default() };
        let create = message(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        let head = head_of("/etcdserverpb.Watch/Watch", &[]);
        connection.write_all(&frame(HEADERS, END_HEADERS, watching, &head)).expect("sent");
        connection.write_all(&frame(DATA, 0, watching, &create)).expect("sent");
        connection.write_all(&frame(WINDOW_UPDATE, 0, watching, &1000_u32.to_be_bytes())).expect("sent");
        assert!(reads(&mut connection, DATA, watching), "the watch is there");
        for stream in streams.by_ref().take(LARGE) {
            send(&mut connection, stream, "/etcdserverpb.KV/Range", &of("a"));
        }
        let fitting = BYTES_MAX / (VALUE_BYTES + RESPONSE_BYTES);
        let answers = settled(fitting, || made() - before).await;
        assert!(answers < fitting + 20, "{answers} answers");
        for stream in streams.take(CALLS - LARGE) {
            send(&mut connection, stream, "/etcdserverpb.KV/Range", &of("none"));
        }
        connection.write_all(&frame(PING, 0, 0, &[0; 8])).expect("sent");
        assert!(reads(&mut connection, PING, 0), "the connection itself goes on");
        assert_eq!(settled(fitting, || made() - before).await, answers);
        // Watches and renewals continue while other calls wait.
        put(&mut server.kv().await, "watched", vec![7]).await.expect("put");
        assert!(reads(&mut connection, DATA, watching), "an event");
        let renewing = 2 * CALLS as u32 + 3;
        send(
            &mut connection,
            renewing,
            "/etcdserverpb.Lease/LeaseKeepAlive",
            &message(&LeaseKeepAliveRequest { id: 5 }),
        );
        connection.write_all(&frame(WINDOW_UPDATE, 0, renewing, &1000_u32.to_be_bytes())).expect("sent");
        assert!(reads(&mut connection, DATA, renewing), "a renewal");
        // A window for all responses.
        connection.write_all(&frame(SETTINGS, 0, 0, &[0, 4, 0, 0x10, 0, 0])).expect("sent");
        let (mut bytes, mut answered) = (0, HashSet::new());
        while bytes < LARGE * VALUE_BYTES || answered.len() < CALLS {
            let (kind, stream, payload) = next_frame(&mut connection).expect("a frame in time");
            if kind == HEADERS && ![watching, renewing].contains(&stream) {
                answered.insert(stream);
            }
            if kind == DATA && !payload.is_empty() {
                bytes += payload.len();
                let room = (payload.len() as u32).to_be_bytes();
                connection.write_all(&frame(WINDOW_UPDATE, 0, 0, &room)).expect("sent");
            }
        }
    }
    server.stop();
}

#[tokio::test]
async fn few_large_answers_are_read_on_a_connection_in_use() {
    const CALLS: usize = 100;
    const KEYS: usize = 5;
    const VALUE_BYTES: usize = 1 << 20;
    let scratch = TempDir::new("warm");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut kv = server.kv().await;
    for key in 0..KEYS {
        put(&mut kv, &format!("k{key}"), vec![7; VALUE_BYTES]).await.expect("put");
    }
    let mut connection = patient(connect_to(server.port));
    let small = message(&RangeRequest { key: "none".into(), ..Default::default() });
    let mut streams = (1..).step_by(2);
    for stream in streams.by_ref().take(1100) {
        send(&mut connection, stream, "/etcdserverpb.KV/Range", &small);
        assert!(reads(&mut connection, DATA, stream));
        connection.write_all(&frame(WINDOW_UPDATE, 0, 0, &100_u32.to_be_bytes())).expect("sent");
    }
    connection.write_all(&frame(SETTINGS, 0, 0, &NO_WINDOW)).expect("sent");
    let ranges = || count(server.port, "/metrics", "etcd_mvcc_range_total ");
    let before = ranges();
    let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let all = RequestOp { request: Some(Request::RequestRange(all)) };
    let txn = message(&TxnRequest { success: vec![all], ..Default::default() });
    for stream in streams.take(CALLS) {
        send(&mut connection, stream, "/etcdserverpb.KV/Txn", &txn);
    }
    let fitting = BYTES_MAX / (KEYS * VALUE_BYTES);
    let read = settled(fitting, || ranges() - before).await;
    assert!(read < fitting + 12, "{read} answers");
    server.stop();
}

/// These calls wait for the cluster, so all have begun before the first response counts as unread.
#[tokio::test]
async fn few_large_values_are_read_for_calls_that_arrive_together() {
    const CALLS: u32 = 400;
    let scratch = TempDir::new("together");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    put(&mut server.kv().await, "a", vec![7; 1 << 20]).await.expect("put");
    let get = RangeRequest { key: "a".into(), ..Default::default() };
    let write = Request::RequestPut(PutRequest { key: "b".into(), ..Default::default() });
    let success =
        [write, Request::RequestRange(get.clone())].map(|request| RequestOp { request: Some(request) }).into();
    let txn = TxnRequest { success, ..Default::default() };
    for (port, method, request, series, calls_max) in [
        (server.port, "Range", message(&get), "etcd_mvcc_range_total ", 48),
        (server.port, "Txn", message(&txn), "etcd_mvcc_put_total ", 66),
        (proxy.port, "Range", message(&get), "grpc_server_started_total{grpc_method=\"Range\"", 48),
    ] {
        let before = count(server.port, "/metrics", series);
        let mut connection = patient(connect_with(port, &NO_WINDOW));
        let head = head_of(&format!("/etcdserverpb.KV/{method}"), &[]);
        let call =
            |stream| [frame(HEADERS, END_HEADERS, stream, &head), frame(DATA, END_STREAM, stream, &request)].concat();
        connection.write_all(&(1..2 * CALLS).step_by(2).flat_map(call).collect::<Vec<u8>>()).expect("sent");
        let calls = settled(20, || count(server.port, "/metrics", series) - before).await;
        assert!(calls <= calls_max, "{calls} of {series}");
    }
    server.stop();
}

#[tokio::test]
async fn puts_go_on_beside_paused_streams() {
    let scratch = TempDir::new("paused");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let mut kv = server.kv().await;
    for key in 0..40 {
        put(&mut kv, &format!("k{key:02}"), vec![7; 200_000]).await.expect("put");
    }
    for port in [server.port, proxy.port] {
        let endpoint = Channel::from_shared(format!("http://127.0.0.1:{port}")).expect("a URL");
        // A window for all streams: what one leaves unread reduces that of the connection.
        let endpoint = endpoint.initial_stream_window_size(1 << 16).initial_connection_window_size(1 << 24);
        let channel = endpoint.timeout(Duration::from_secs(60)).connect().await.expect("connected");
        let mut kv = KvClient::new(channel).max_decoding_message_size(usize::MAX);
        let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
        let mut paused = Vec::new();
        for _ in 0..6 {
            let mut parts = kv.range_stream(all.clone()).await.expect("accepted").into_inner();
            parts.message().await.expect("no error").expect("a part");
            paused.push(parts);
        }
        for number in 0..200 {
            put(&mut kv, "other", vec![7; 10]).await.unwrap_or_else(|error| panic!("put {number}: {error}"));
        }
        for mut parts in paused {
            while parts.message().await.expect("no error").is_some() {}
        }
    }
    server.stop();
}
