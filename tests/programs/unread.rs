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

const BUDGET_BYTES: usize = 16 << 20;
const BUDGET_FLAG: &str = "--response-memory-budget=16MiB";
const RST_STREAM: u8 = 3;
/// The number of equal readings after which a value counts as stable.
const LOOKS: usize = 20;

/// The sum of the metrics with this prefix.
fn count(port: u16, page: &str, series: &str) -> usize {
    let page = http(port, "GET", page).1;
    let values = page.lines().filter(|line| line.starts_with(series)).filter_map(|line| line.rsplit(' ').next());
    values.map(|value| value.parse::<f64>().expect("a number") as usize).sum()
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
    connection.set_read_timeout(Some(Duration::from_mins(1))).expect("set");
    connection
}

#[tokio::test]
async fn watches_and_renewals_go_on_while_other_calls_wait() {
    const LARGE: usize = 400;
    const CALLS: usize = 1000;
    const VALUE_BYTES: usize = 100_000;
    let scratch = TempDir::new("unread");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[BUDGET_FLAG]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url(), BUDGET_FLAG]).await;
    put(&mut server.kv().await, "a", vec![7; VALUE_BYTES]).await.expect("put");
    for port in [server.port, proxy.port] {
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
        for stream in streams.take(CALLS - LARGE) {
            send(&mut connection, stream, "/etcdserverpb.KV/Range", &of("none"));
        }
        connection.write_all(&frame(PING, 0, 0, &[0; 8])).expect("sent");
        assert!(reads(&mut connection, PING, 0), "the connection itself goes on");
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
        // Calls that have held memory without progress may have been ended, to make room for those behind them.
        let mut answered = HashSet::new();
        while !answered.contains(&(2 * LARGE as u32 + 1)) || !answered.contains(&(2 * CALLS as u32 + 1)) {
            let (kind, stream, payload) = next_frame(&mut connection).expect("a frame in time");
            assert!(kind != RST_STREAM || stream <= 2 * LARGE as u32 + 1, "a small call has ended");
            if kind == DATA {
                answered.insert(stream);
            }
            if kind == DATA && !payload.is_empty() {
                let room = (payload.len() as u32).to_be_bytes();
                connection.write_all(&frame(WINDOW_UPDATE, 0, 0, &room)).expect("sent");
            }
        }
    }
    server.stop();
}

/// These calls wait for the cluster, so all have begun before the first response counts as unread.
#[tokio::test]
async fn few_large_values_are_read_for_calls_that_arrive_together() {
    const CALLS: u32 = 400;
    let scratch = TempDir::new("together");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[BUDGET_FLAG]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url(), BUDGET_FLAG]).await;
    put(&mut server.kv().await, "a", vec![7; 1 << 20]).await.expect("put");
    let get = RangeRequest { key: "a".into(), ..Default::default() };
    let write = Request::RequestPut(PutRequest { key: "b".into(), ..Default::default() });
    let success =
        [write, Request::RequestRange(get.clone())].map(|request| RequestOp { request: Some(request) }).into();
    let txn = TxnRequest { success, ..Default::default() };
    for (port, method, request) in [
        (server.port, "Range", message(&get)),
        (server.port, "Txn", message(&txn)),
        (proxy.port, "Range", message(&get)),
    ] {
        let metric = |name: &str| count(server.port, "/metrics", name);
        let before = metric("grpc_server_started_total");
        let mut connection = patient(connect_to(port));
        let head = head_of(&format!("/etcdserverpb.KV/{method}"), &[]);
        let call =
            |stream| [frame(HEADERS, END_HEADERS, stream, &head), frame(DATA, END_STREAM, stream, &request)].concat();
        connection.write_all(&(1..2 * CALLS).step_by(2).flat_map(call).collect::<Vec<u8>>()).expect("sent");
        let calls = settled(4, || metric("grpc_server_started_total") - before).await;
        let reserved = settled(0, || metric("quorate_overload_memory_reserved_bytes ")).await;
        assert!(reserved <= BUDGET_BYTES, "{method}: {reserved} bytes");
        assert!(if port == proxy.port { calls <= 16 } else { reserved > BUDGET_BYTES / 4 }, "{method}: {calls} calls");
        assert_eq!(metric("quorate_overload_dropped_calls_total "), 0, "nobody else needs the memory");
        drop(connection);
        until("the release", async || (metric("quorate_overload_memory_reserved_bytes ") == 0).then_some(())).await;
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
        let channel = endpoint.timeout(Duration::from_mins(1)).connect().await.expect("connected");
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

/// With the default budget of a member in 512 MiB.
#[tokio::test]
async fn a_burst_of_small_reads_is_served() {
    const CALLS: u32 = 25_000;
    let scratch = TempDir::new("burst");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--response-memory-budget=128MiB"]).await;
    let mut connection = patient(connect_to(server.port));
    let (head, get) =
        (head_of("/etcdserverpb.KV/Range", &[]), message(&RangeRequest { key: "a".into(), ..Default::default() }));
    let call = |stream| [frame(HEADERS, END_HEADERS, stream, &head), frame(DATA, END_STREAM, stream, &get)].concat();
    let mut burst = frame(WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes());
    burst.extend((1..2 * CALLS).step_by(2).flat_map(call));
    let mut sender = connection.try_clone().expect("a socket");
    let sending = std::thread::spawn(move || sender.write_all(&burst));
    let mut answered = 0;
    while answered < CALLS {
        let (kind, stream, payload) = next_frame(&mut connection).expect("a frame in time");
        assert_ne!(kind, RST_STREAM, "{stream}");
        answered += u32::from(kind == DATA && !payload.is_empty());
    }
    sending.join().expect("no panic").expect("sent");
    server.stop();
}
