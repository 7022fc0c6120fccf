//! What a caller holds: its limits, how an operator sees it, and how root takes it away.

use super::*;
use crate::common::etcdctl;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use serde_json::{Value, json};
use tonic::Streaming;

const ROOT: &str = "--user=root:root-pw";

/// One stream with this many watchers, and the responses to their creation.
async fn watch(channel: Channel, user: &User, count: usize) -> (Streaming<WatchResponse>, Vec<WatchResponse>) {
    let create =
        watch_request::RequestUnion::CreateRequest(WatchCreateRequest { key: "k".into(), ..Default::default() });
    let requests = tokio_stream::iter(vec![WatchRequest { request_union: Some(create) }; count]);
    let mut stream = WatchClient::new(channel).watch(user.caller.ask(requests)).await.expect("a stream").into_inner();
    let mut responses = Vec::new();
    while responses.len() < count {
        responses.push(stream.message().await.expect("no error").expect("a response"));
    }
    (stream, responses)
}

async fn grant(channel: &Channel, user: &User, id: i64) -> Result<(), Status> {
    LeaseClient::new(channel.clone()).lease_grant(user.caller.ask(LeaseGrantRequest { ttl: 600, id })).await.map(drop)
}

#[tokio::test]
async fn a_caller_gets_no_more_watchers_leases_and_connections_than_its_limit() {
    let (server, _scratch) = start("counts", &["--metrics-prefixes=always"]).await;
    let ([root, ann, bob], channel) = (users(&server).await, server.channel().await);
    etcdctl(server.port, &[ROOT, "limit", "set", "user", "ann", "--watchers=2", "--leases=1", "--connections=2"])
        .unwrap();
    let too_many =
        |things: &str, max| format!("etcdserver: too many {things}: the limit of this caller on each member is {max}");

    let (stream, responses) = watch(channel.clone(), &ann, 3).await;
    assert_eq!(Vec::from_iter(responses.iter().map(|response| response.canceled)), [false, false, true]);
    assert!(responses[2].cancel_reason.ends_with(&too_many("watchers", 2)), "{responses:?}");
    assert!(!watch(server.channel().await, &bob, 3).await.1[2].canceled);
    drop(stream);
    until("a watcher", async || (!watch(channel.clone(), &ann, 2).await.1[1].canceled).then_some(())).await;

    grant(&channel, &ann, 1).await.expect("the first");
    assert_eq!(text_of(grant(&channel, &ann, 2).await), too_many("leases", 1));
    LeaseClient::new(server.channel().await).lease_revoke(root.caller.ask(LeaseRevokeRequest { id: 1 })).await.unwrap();
    grant(&channel, &ann, 2).await.expect("the first is gone");

    ann.put("k", "").await.expect("on the second connection");
    let third = User::of(&server, ann.caller.clone()).await;
    assert_eq!(text_of(third.put("k", "").await), too_many("connections", 2));
    root.limit("users/ann", r#"{"connections": 1}"#).await;
    assert_eq!(text_of(grant(&channel, &ann, 3).await), too_many("connections", 1), "the younger of the two");
    let connections = "\nquorate_caller_connections{caller=\"ann\"} 1\n";
    until("their end", async || http(server.port, "GET", "/metrics").1.contains(connections).then_some(())).await;
    ann.put("k", "").await.expect("the oldest stays");
    assert!(text_of(root.put("/quorate/limits/prefixes/a", r#"{"watchers": 1}"#).await).ends_with("only for a user"));
    server.stop();
}

#[tokio::test]
async fn root_sees_what_a_caller_holds_and_disconnects_it() {
    let (server, _scratch) = start("holdings", &["--metrics-prefixes=always"]).await;
    let ([_root, ann, bob], channel) = (users(&server).await, server.channel().await);
    let (mut stream, _) = watch(channel.clone(), &ann, 3).await;
    grant(&channel, &ann, 1).await.expect("a lease");
    let top = |format: &str| etcdctl(server.port, &[ROOT, "top", "--interval=100ms", "-w", format]).expect("a report");
    let report: Value = serde_json::from_str(&top("json")).expect("JSON");
    let expected = json!({"caller": "ann", "memory_bytes": 963, "connections": 1, "calls": 1, "watchers": 3, "leases": 1, "waiting_requests": 0});
    assert!(report[0]["holdings"].as_array().expect("a list").contains(&expected), "{report}");
    assert!(top("simple").contains("   963 B       1       1         3       1       0\n"), "{}", top("simple"));
    assert!(http(server.port, "GET", "/metrics").1.contains("\nquorate_caller_watchers{caller=\"ann\"} 3\n"));

    let disconnect = |user: &str, name: &str| etcdctl(server.port, &[user, "disconnect", name]);
    bob.put("k0", "").await.expect("put");
    assert!(disconnect("--user=bob:bob-pw", "ann").unwrap_err().contains("permission denied"));
    assert_eq!(disconnect(ROOT, "ann"), Ok(format!("127.0.0.1:{}: closed 1 connection\n", server.port)));
    assert!(stream.message().await.is_err());
    assert!(disconnect(ROOT, "nobody").unwrap_err().contains(r#""nobody" has no connection"#));
    assert!(disconnect(ROOT, "bob").is_ok(), "its connection has stayed");
    server.stop();
}

#[tokio::test]
async fn a_watcher_that_a_compaction_ends_no_longer_counts() {
    let (server, _scratch) = start("compacted", &[]).await;
    let user = User::of(&server, Caller::default()).await;
    user.limit("users/*", r#"{"watchers": 1}"#).await;
    user.kv.clone().compact(CompactionRequest { revision: 2, physical: false }).await.expect("compacted");
    let (requests, received) = tokio::sync::mpsc::channel(1);
    let mut client = WatchClient::new(server.channel().await);
    let mut responses = client.watch(tokio_stream::wrappers::ReceiverStream::new(received)).await.unwrap().into_inner();
    for _ in 0..3 {
        let create = WatchCreateRequest { key: "k".into(), start_revision: 1, ..Default::default() };
        requests
            .send(WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) })
            .await
            .unwrap();
        assert_eq!(responses.message().await.unwrap().expect("created").cancel_reason, "");
        assert_eq!(responses.message().await.unwrap().expect("cancelled").compact_revision, 2);
    }
    server.stop();
}

#[tokio::test]
async fn the_copy_that_top_needs_of_an_incomplete_request_is_charged() {
    const SENT: usize = 512 << 10;
    let (server, _scratch) = start("observed", &[]).await;
    etcdctl(server.port, &["top", "--interval=100ms"]).expect("calls are observed for a minute");
    let mut connection = connect_with(server.port, &[]);
    connection.write_all(&frame(HEADERS, END_HEADERS, 1, &head_of("/etcdserverpb.KV/Put", &[]))).expect("sent");
    for piece in message(&put_request("k", &"v".repeat(2 * SENT)))[..SENT].chunks(16 << 10) {
        connection.write_all(&frame(DATA, 0, 1, piece)).expect("sent");
    }
    metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes > 1.9 * SENT as f64).await;
    drop(connection);
    metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes < 0.1 * SENT as f64).await;
    server.stop();
}

#[tokio::test]
async fn calls_that_wait_for_a_lock_are_charged() {
    use client::rpc::v3lockpb::lock_client::LockClient;
    use proto::v3lockpb::LockRequest;

    let (server, _scratch) = start("waiting", &[]).await;
    let (locks, reserved) = (LockClient::new(server.channel().await), "memory_reserved_bytes");
    let lock = || {
        let mut locks = locks.clone();
        async move { locks.lock(LockRequest { name: "l".into(), lease: 0 }).await }
    };
    lock().await.expect("the first");
    let waiting: tokio::task::JoinSet<_> = (0..100).map(|_| lock()).collect();
    metric_becomes(&server, reserved, |bytes| bytes > 100.0 * 16_384.0).await;
    drop(waiting);
    metric_becomes(&server, reserved, |bytes| bytes < 16_384.0).await;
    server.stop();
}
