//! Proxies that respond to linearizable reads themselves (`--experimental-leasing-prefix`).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use testkit::TempDir;

use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::*;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::Proxy;
use crate::common::{Server, get, http, put, until};

const FLAGS: [&str; 2] = ["--experimental-leasing-prefix", "own/"];

async fn proxy(server: &Server) -> Proxy {
    Proxy::start("grpc-proxy", &[&["--endpoints", &server.url()][..], &FLAGS].concat()).await
}

/// Reads a key until the proxy owns it. Returns its value.
async fn owned(key: &str, proxy: &mut KvClient<Channel>, direct: &mut KvClient<Channel>) -> Vec<u8> {
    until("the key to be the proxy's", async || {
        let read = get(proxy, key).await;
        let entry = get(direct, &format!("own/{key}")).await;
        (entry.kvs.len() == 1 && entry.kvs[0].value.is_empty()).then(|| read.kvs[0].value.to_vec())
    })
    .await
}

#[tokio::test]
async fn owned_keys_are_served_without_the_cluster() {
    let scratch = TempDir::new("leasing");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let between = proxy(&server).await;
    let (mut kv, mut direct) = (between.kv().await, server.kv().await);
    put(&mut kv, "k", b"1".to_vec()).await.expect("put");
    assert_eq!(owned("k", &mut kv, &mut direct).await, b"1");
    put(&mut kv, "k", b"2".to_vec()).await.expect("an owner may write");
    let read = get(&mut kv, "k").await;
    assert_eq!((read.count, read.kvs[0].version), (1, 2));
    // The header has the latest known revision: a watch that starts there misses nothing.
    let later = put(&mut kv, "other", vec![]).await.expect("put").header.expect("a header").revision;
    assert_eq!(get(&mut kv, "k").await.header.expect("a header").revision, later);
    server.kill();
    assert_eq!(get(&mut kv, "k").await.kvs, read.kvs);
    let keys_only = RangeRequest { key: "k".into(), keys_only: true, ..Default::default() };
    assert!(kv.range(keys_only).await.expect("a range").into_inner().kvs[0].value.is_empty());
}

#[tokio::test]
async fn changes_by_another_proxy_are_visible_immediately() {
    let scratch = TempDir::new("revoked");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let (one, two) = (proxy(&server).await, proxy(&server).await);
    let (mut one, mut two, mut direct) = (one.kv().await, two.kv().await, server.kv().await);
    for key in ["put", "txn", "delete", "all"] {
        put(&mut one, key, b"old".to_vec()).await.expect("put");
        assert_eq!(owned(key, &mut one, &mut direct).await, b"old");
    }
    let answer = put(&mut two, "put", b"new".to_vec()).await.expect("put");
    assert!(answer.header.expect("a header").cluster_id != 0);
    assert_eq!(get(&mut one, "put").await.kvs[0].value.as_ref(), b"new");

    let op = |request| RequestOp { request: Some(request) };
    let change = PutRequest { key: "txn".into(), value: "new".into(), ..Default::default() };
    let look = RangeRequest { key: "put".into(), ..Default::default() };
    let ops = vec![op(Request::RequestPut(change)), op(Request::RequestRange(look))];
    let done = two.txn(TxnRequest { success: ops, ..Default::default() }).await.expect("done").into_inner();
    assert!(done.succeeded && done.responses.len() == 2 && done.header.is_some());
    assert_eq!(get(&mut one, "txn").await.kvs[0].value.as_ref(), b"new");

    let delete = DeleteRangeRequest { key: "delete".into(), ..Default::default() };
    assert_eq!(two.delete_range(delete).await.expect("deleted").into_inner().deleted, 1);
    assert!(get(&mut one, "delete").await.kvs.is_empty());
    let everything = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    assert_eq!(two.delete_range(everything).await.expect("deleted").into_inner().deleted, 3);
    assert!(get(&mut one, "all").await.kvs.is_empty());

    let nothing = PutRequest { key: "none".into(), ignore_value: true, ..Default::default() };
    assert_eq!(two.put(nothing).await.expect_err("there is no such key").message(), "etcdserver: key not found");

    // A key with a lease may expire without a message to the proxy, so no proxy owns it.
    let grant = LeaseGrantRequest { ttl: 60, id: 7 };
    LeaseClient::new(server.channel().await).lease_grant(grant).await.expect("a lease");
    let leased = PutRequest { key: "leased".into(), lease: 7, ..Default::default() };
    one.put(leased).await.expect("put");
    assert_eq!(get(&mut one, "leased").await.kvs[0].lease, 7);
    assert!(get(&mut direct, "own/leased").await.kvs.is_empty());
}

/// The latest version of each key that any client has read. Later reads must not return an older one.
#[tokio::test]
async fn no_client_reads_stale_values() {
    const KEYS: usize = 200;
    let scratch = TempDir::new("past");
    // Half of the operations are writes. The disk is not part of this test.
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--unsafe-no-fsync"]).await;
    let proxies = [proxy(&server).await, proxy(&server).await, proxy(&server).await];
    let seen: Arc<Vec<AtomicI64>> = Arc::new((0..KEYS).map(|_| AtomicI64::new(0)).collect());
    let mut clients = JoinSet::new();
    for client in 0..12u64 {
        let (mut kv, seen) = (proxies[client as usize % proxies.len()].kv().await, seen.clone());
        clients.spawn(async move {
            let mut rng = testkit::Rng(client);
            let mut read = 0;
            for _ in 0..200 {
                let number = rng.below_usize(KEYS);
                let (key, least) = (format!("k{number}"), &seen[number]);
                if rng.one_in(4) {
                    let header = put(&mut kv, &key, vec![]).await.expect("put").header.expect("a header");
                    least.fetch_max(header.revision, Ordering::SeqCst);
                    continue;
                }
                let before = least.load(Ordering::SeqCst);
                let answer = get(&mut kv, &key).await;
                let found = answer.kvs.first().map_or(0, |kv| kv.mod_revision);
                assert!(found >= before, "{key} was at {before} before it was read at {found}");
                assert!(answer.header.expect("a header").revision >= found);
                least.fetch_max(found, Ordering::SeqCst);
                read += usize::from(found > 0);
            }
            read
        });
    }
    let read: usize = clients.join_all().await.into_iter().sum();
    assert!(read > 500, "{read} reads found something");
    let hits = http(proxies[0].port, "GET", "/proxy/metrics").1;
    let hits = hits.lines().find_map(|line| line.strip_prefix("etcd_grpc_proxy_cache_hits_total ")).expect("a number");
    assert_ne!(hits, "0", "some were answered without the cluster");
}
