//! Clients that read nothing keep the gRPC proxy within its budget, and the others get all that they ask for.

use super::{Proxy, Stream};
use crate::common::{Server, until};
use crate::wire::{DATA, END_HEADERS, END_STREAM, HEADERS, NO_WINDOW, connect_with, frame, head_of, message};
use futures_util::future::join_all;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, WatchCreateRequest, WatchRequest};
use std::io::Write;
use std::net::TcpStream;
use testkit::TempDir;

const KEYS: usize = 48;
const VALUE_BYTES: usize = 256 << 10;
/// Each asks for all 12 MiB.
const STALLED: usize = 20;
/// Twice the budget.
const GROWTH_MAX: usize = 96 << 20;

async fn start(name: &str, flags: &[&str]) -> (Server, Proxy, TempDir) {
    let scratch = TempDir::new(name);
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let endpoints = format!("--endpoints=127.0.0.1:{}", server.port);
    let proxy = Proxy::start("grpc-proxy", &[&[&endpoints, "--response-memory-budget=48MiB"], flags].concat()).await;
    let mut kv = proxy.kv().await;
    for number in 0..KEYS {
        let (key, value) = (format!("k/{number:02}").into(), vec![b'v'; VALUE_BYTES].into());
        kv.put(PutRequest { key, value, ..Default::default() }).await.expect("put");
    }
    (server, proxy, scratch)
}

fn peak_bytes(proxy: &Proxy) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", proxy.child.id())).expect("it runs");
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    1024 * kib.expect("a figure").parse::<usize>().expect("a number")
}

/// Makes a call on a connection that reads no response.
fn stall(proxy: &Proxy, path: &str, request: &impl prost::Message) -> TcpStream {
    let mut connection = connect_with(proxy.port, &NO_WINDOW);
    connection.write_all(&frame(HEADERS, END_HEADERS, 1, &head_of(path, &[]))).expect("sent");
    connection.write_all(&frame(DATA, END_STREAM, 1, &message(request))).expect("sent");
    connection
}

/// Waits until the proxy has received this many requests of this method.
async fn received(proxy: &Proxy, method: &str, count: usize) {
    let name = format!("grpc_server_msg_received_total{{grpc_method=\"{method}\"");
    until("the requests", async || {
        let page = crate::common::http(proxy.port, "GET", "/proxy/metrics").1;
        page.lines().any(|line| line.starts_with(&name) && line.ends_with(&format!(" {count}"))).then_some(())
    })
    .await;
}

#[tokio::test]
async fn lists_that_are_buffered_as_a_whole_stay_within_the_budget() {
    let (server, proxy, _scratch) = start("proxy-lists", &["--namespace=team/"]).await;
    let before = peak_bytes(&proxy);
    // They differ, so that none shares the response of another.
    let list = |number: usize| RangeRequest {
        key: "k/".into(),
        range_end: "k0".into(),
        limit: (KEYS + number) as i64,
        serializable: number.is_multiple_of(2),
        ..Default::default()
    };
    let _stalled: Vec<_> = (0..STALLED).map(|number| stall(&proxy, "/etcdserverpb.KV/Range", &list(number))).collect();
    received(&proxy, "Range", STALLED).await;
    let read = async |number| proxy.kv().await.max_decoding_message_size(usize::MAX).range(list(number)).await;
    for response in join_all([STALLED, STALLED + 1].map(read)).await {
        let kvs = response.expect("a client that reads is served").into_inner().kvs;
        assert_eq!((kvs.len(), &kvs[KEYS - 1].key[..], kvs[KEYS - 1].value.len()), (KEYS, &b"k/47"[..], VALUE_BYTES));
    }
    assert!(peak_bytes(&proxy) < before + GROWTH_MAX, "{} after {before}", peak_bytes(&proxy));
    server.stop();
}

#[tokio::test]
async fn a_list_that_is_too_large_to_be_buffered_is_relayed() {
    let (server, proxy, _scratch) = start("proxy-relayed", &["--response-memory-budget=8MiB"]).await;
    let list = RangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
    let before = peak_bytes(&proxy);
    let relayed = proxy.kv().await.max_decoding_message_size(usize::MAX).range(list.clone()).await.expect("a list");
    assert!(peak_bytes(&proxy) < before + KEYS * VALUE_BYTES, "{} after {before}", peak_bytes(&proxy));
    let direct = server.kv().await.max_decoding_message_size(usize::MAX).range(list).await.expect("a list");
    assert!(relayed.get_ref() == direct.get_ref() && direct.get_ref().kvs.len() == KEYS);
    server.stop();
}

#[tokio::test]
async fn watchers_far_behind_stay_within_the_budget() {
    let (server, proxy, _scratch) = start("proxy-watchers", &[]).await;
    let before = peak_bytes(&proxy);
    let create = |number: usize| WatchCreateRequest {
        key: "k/".into(),
        range_end: format!("k{number}").into(),
        start_revision: 1,
        ..Default::default()
    };
    let request = |number| WatchRequest { request_union: Some(RequestUnion::CreateRequest(create(number))) };
    let _stalled: Vec<_> =
        (0..STALLED).map(|number| stall(&proxy, "/etcdserverpb.Watch/Watch", &request(number))).collect();
    received(&proxy, "Watch", STALLED).await;
    let mut reader = Stream::open(proxy.channel().await).await;
    reader.create(create(STALLED)).await;
    let mut revisions = Vec::new();
    while revisions.len() < KEYS {
        revisions.extend(reader.next().await.events.into_iter().map(|event| event.kv.expect("a key").mod_revision));
    }
    assert_eq!(revisions, Vec::from_iter(2..2 + KEYS as i64));
    assert!(peak_bytes(&proxy) < before + GROWTH_MAX, "{} after {before}", peak_bytes(&proxy));
    server.stop();
}

#[tokio::test]
async fn watchers_that_read_take_turns_for_a_large_revision() {
    let (server, proxy, _scratch) = start("proxy-revision", &[]).await;
    let delete = DeleteRangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
    let deleted = proxy.kv().await.delete_range(delete).await.expect("deleted").into_inner();
    let create = |number: usize| WatchCreateRequest {
        key: "k/".into(),
        range_end: format!("k{number}").into(),
        start_revision: deleted.header.expect("a header").revision,
        prev_kv: true,
        ..Default::default()
    };
    let request = |number| WatchRequest { request_union: Some(RequestUnion::CreateRequest(create(number))) };
    let _stalled = [0, 1].map(|number| stall(&proxy, "/etcdserverpb.Watch/Watch", &request(number)));
    received(&proxy, "Watch", 2).await;
    let read = async |number| {
        let mut reader = Stream::open(proxy.channel().await).await;
        reader.create(create(number)).await;
        let events = reader.next().await.events;
        events.into_iter().map(|event| event.prev_kv.expect("a previous value").value.len()).collect::<Vec<_>>()
    };
    assert_eq!(join_all((2..8).map(read)).await, vec![vec![VALUE_BYTES; KEYS]; 6]);
    let page = crate::common::http(proxy.port, "GET", "/proxy/metrics").1;
    assert!(page.contains(&format!("\nquorate_overload_memory_budget_bytes {}\n", 48 << 20)), "{page}");
    server.stop();
}

#[tokio::test]
async fn idle_watchers_keep_nothing_of_their_large_responses() {
    let (server, proxy, _scratch) = start("proxy-idle", &[]).await;
    let (before, mut reader) = (peak_bytes(&proxy), Stream::open(proxy.channel().await).await);
    // Each gets 1.5 MiB, through a watch of its own.
    for number in 0..100 {
        let (key, range_end) = ("k/".into(), format!("k/05/{number}").into());
        reader.create(WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() }).await;
        assert_eq!(reader.values(6).await.concat().len(), 6 * VALUE_BYTES);
    }
    assert!(peak_bytes(&proxy) < before + GROWTH_MAX / 4, "{} after {before}", peak_bytes(&proxy));
    server.stop();
}

#[tokio::test]
async fn leaked_watchers_are_refused_and_the_others_go_on() {
    let (server, proxy, _scratch) = start("proxy-leak", &[]).await;
    let mut reader = Stream::open(proxy.channel().await).await;
    reader.create(WatchCreateRequest { key: "a".into(), ..Default::default() }).await;
    let large = WatchCreateRequest { key: vec![b'k'; 1 << 20].into(), ..Default::default() };
    let mut reasons = Vec::new();
    for _ in 0..48 {
        reasons.push(reader.create(large.clone()).await.cancel_reason);
    }
    reasons.dedup();
    assert_eq!(reasons, ["", "etcdserver: too many requests"]);
    crate::common::put(&mut proxy.kv().await, "a", "1".into()).await.expect("put");
    assert_eq!(reader.values(1).await, ["1"]);
    server.stop();
}

#[tokio::test]
async fn leaked_connections_make_room_for_new_ones() {
    let scratch = TempDir::new("proxy-files");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut limited = testkit::process::command("sh");
    limited.args(["-c", "ulimit -n 160; exec \"$@\"", "sh", env!("CARGO_BIN_EXE_etcd")]);
    let proxy = Proxy::start_by(limited, "grpc-proxy", &["--endpoints", &server.url()]).await;
    let _leaked = Vec::from_iter((0..170).map(|_| connect_with(proxy.port, &[])));
    assert_eq!(
        crate::common::etcdctl(proxy.port, &["--command-timeout=30s", "put", "a", "1"]).as_deref().map(str::trim),
        Ok("OK")
    );
    server.stop();
}

#[tokio::test]
async fn ten_thousand_watched_keys_fit_into_256_mib() {
    const WATCHED: usize = 10_000;
    let scratch = TempDir::new("proxy-watches");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    // The default budget is a quarter of the memory.
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url(), "--response-memory-budget=64MiB"]).await;
    let key = |number: usize| format!("/routes/{number:05}");
    let watch = async |first: usize| {
        let mut stream = Stream::open(proxy.channel().await).await;
        for number in first..first + WATCHED / 20 {
            let created = stream.create(WatchCreateRequest { key: key(number).into(), ..Default::default() }).await;
            assert!(!created.canceled, "{created:?}");
        }
        stream
    };
    let mut streams = join_all((0..WATCHED).step_by(WATCHED / 20).map(watch)).await;
    for first in (0..WATCHED).step_by(125) {
        let put = |number| Request::RequestPut(PutRequest { key: key(number).into(), ..Default::default() });
        let success = (first..first + 125).map(put).map(proto::keys::operation).collect();
        server.kv().await.txn(TxnRequest { success, ..Default::default() }).await.expect("written");
    }
    for stream in &mut streams {
        assert_eq!(stream.values(WATCHED / 20).await.len(), WATCHED / 20);
    }
    assert!(peak_bytes(&proxy) < 256 << 20, "{}", peak_bytes(&proxy));
}
