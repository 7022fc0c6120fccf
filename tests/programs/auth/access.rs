//! Permissions on keys, for all methods that read, and requests that members of older releases would not check.

use super::{DENIED, NO_CREDENTIALS, add, enable, error_of, login};
use crate::common::Server;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use proto::authpb::permission::Type;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use proto::mvccpb::event::EventType;
use testkit::TempDir;

fn op(request: Op) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn range(key: &str, end: &str, serializable: bool) -> RangeRequest {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    RangeRequest { key, range_end, serializable, ..Default::default() }
}

#[tokio::test]
async fn all_forms_of_ranges_are_checked() {
    let scratch = TempDir::new("ranges");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4"]).await;
    let root = enable(&server).await;
    let (mut auth, mut kv) = (AuthClient::new(server.channel().await), server.kv().await);
    add(&mut auth, &root, "ann", Type::Readwrite, ("a", "c")).await;
    let ann = login(&server, "ann", "ann-pw").await.expect("ann");
    for serializable in [false, true] {
        for (key, end) in [("a", ""), ("bzz", ""), ("a", "c"), ("a1", "b"), ("b", "a"), ("b", "b")] {
            kv.range(ann.ask(range(key, end, serializable))).await.unwrap_or_else(|e| panic!("{key} {end}: {e}"));
        }
        for (key, end) in [("c", ""), ("a", "c0"), ("a", "\0"), ("\0", "\0"), ("A", "b"), ("c", "a"), ("d", "d")] {
            let refused = kv.range(ann.ask(range(key, end, serializable))).await.expect_err(key);
            assert_eq!(error_of(&refused), DENIED, "{key} {end}");
        }
        let refused = kv.range(range("a", "", serializable)).await.expect_err("nobody");
        assert_eq!(error_of(&refused), NO_CREDENTIALS);
    }
    let inner = |request| TxnRequest { success: vec![op(request)], ..Default::default() };
    let secret = TxnRequest { failure: vec![op(Op::RequestRange(range("c", "", false)))], ..Default::default() };
    assert_eq!(error_of(&kv.txn(ann.ask(secret)).await.expect_err("the branch not taken")), DENIED);
    let compare = Compare { key: "c".into(), ..Default::default() };
    let by_compare = TxnRequest { compare: vec![compare], ..Default::default() };
    assert_eq!(error_of(&kv.txn(ann.ask(by_compare)).await.expect_err("a compare tells as well")), DENIED);
    kv.txn(ann.ask(inner(Op::RequestRange(range("a", "", false))))).await.expect("her keys");
    kv.range_stream(ann.ask(range("a", "c", false)))
        .await
        .expect("a stream")
        .into_inner()
        .message()
        .await
        .expect("hers");
    let mut stream = kv.range_stream(ann.ask(range("a", "d", false))).await.expect("a stream").into_inner();
    assert_eq!(error_of(&stream.message().await.expect_err("not hers")), DENIED);
}

#[tokio::test]
async fn watches_are_checked_when_they_are_created() {
    let scratch = TempDir::new("watches");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4"]).await;
    let root = enable(&server).await;
    let mut auth = AuthClient::new(server.channel().await);
    add(&mut auth, &root, "ann", Type::Read, ("a", "")).await;
    let ann = login(&server, "ann", "ann-pw").await.expect("ann");
    let mut watch = WatchClient::new(server.channel().await);
    let creates = [("a", ""), ("a", "\0"), ("", ""), ("b", ""), ("a", "a"), ("a", "")].map(|(key, end)| {
        let (key, range_end) = (key.into(), end.into());
        let create = WatchCreateRequest { key, range_end, ..Default::default() };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    });
    let requests = tokio_stream::StreamExt::chain(tokio_stream::iter(creates), tokio_stream::pending());
    let mut answers = watch.watch(ann.ask(requests)).await.expect("a stream").into_inner();
    let mut got = Vec::new();
    for _ in 0..6 {
        let answer = answers.message().await.expect("the stream stays").expect("an answer");
        assert!(answer.created, "{answer:?}");
        got.push((answer.watch_id, answer.canceled, answer.cancel_reason));
    }
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    let refused = || (-1, true, denied.to_owned());
    let fine = |id| (id, false, String::new());
    let empty = (-1, true, "mvcc: watcher range is empty".to_owned());
    assert_eq!(got, [fine(0), refused(), refused(), refused(), empty, fine(1)]);
}

/// While the cluster version is below 3.7, members of early patch releases check only the first level of a transaction.
/// Our server checks all.
#[tokio::test]
async fn nested_transactions_are_checked() {
    let scratch = TempDir::new("nested");
    let flags = ["--bcrypt-cost=4", "--compat-version=3.6"];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    let root = enable(&server).await;
    let (mut auth, mut kv) = (AuthClient::new(server.channel().await), server.kv().await);
    let mut leases = LeaseClient::new(server.channel().await);
    add(&mut auth, &root, "eve", Type::Write, ("e", "f")).await;
    let eve = login(&server, "eve", "eve-pw").await.expect("eve");
    leases.lease_grant(root.ask(LeaseGrantRequest { id: 5, ttl: 600 })).await.expect("a lease");
    let secret = PutRequest { key: "s".into(), value: "v".into(), lease: 5, ..Default::default() };
    kv.put(root.ask(secret.clone())).await.expect("put");
    let nested = |request| Op::RequestTxn(TxnRequest { success: vec![op(request)], ..Default::default() });
    let own = |prev_kv, lease| PutRequest { key: "e".into(), prev_kv, lease, ..Default::default() };
    for (what, request) in [
        ("nested put", nested(Op::RequestPut(PutRequest { lease: 0, ..secret }))),
        ("nested range", nested(Op::RequestRange(range("s", "", false)))),
        ("deeper", nested(nested(Op::RequestRange(range("s", "", false))))),
        ("previous value", Op::RequestPut(own(true, 0))),
        ("lease of others", Op::RequestPut(own(false, 5))),
    ] {
        let request = TxnRequest { failure: vec![op(request)], ..Default::default() };
        assert_eq!(error_of(&kv.txn(eve.ask(request.clone())).await.expect_err(what)), DENIED, "{what}");
        kv.txn(root.ask(request)).await.expect("root may");
    }
    let fine = TxnRequest { success: vec![op(nested(Op::RequestPut(own(false, 0))))], ..Default::default() };
    kv.txn(eve.ask(fine)).await.expect("her own key");
    server.stop();
}

/// The server revokes an expired lease whoever owns its keys, even if users have changed since it was granted.
#[tokio::test]
async fn leases_expire_regardless_of_key_permissions() {
    let scratch = TempDir::new("expiry");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4"]).await;
    let root = enable(&server).await;
    let (mut auth, mut kv) = (AuthClient::new(server.channel().await), server.kv().await);
    let mut leases = LeaseClient::new(server.channel().await);
    add(&mut auth, &root, "ann", Type::Readwrite, ("a", "b")).await;
    let ann = login(&server, "ann", "ann-pw").await.expect("ann");
    leases.lease_grant(ann.ask(LeaseGrantRequest { id: 9, ttl: 1 })).await.expect("a lease");
    let put = PutRequest { key: "a".into(), lease: 9, ..Default::default() };
    kv.put(ann.ask(put)).await.expect("her key");
    add(&mut auth, &root, "bob", Type::Read, ("b", "c")).await;
    let create = WatchCreateRequest { key: "a".into(), start_revision: 1, ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::StreamExt::chain(tokio_stream::once(create), tokio_stream::pending());
    let mut answers =
        WatchClient::new(server.channel().await).watch(ann.ask(requests)).await.expect("a stream").into_inner();
    let mut kinds = Vec::new();
    while kinds.len() < 2 {
        let answer = answers.message().await.expect("the stream stays").expect("an answer");
        kinds.extend(answer.events.iter().map(|event| event.event_type));
    }
    assert_eq!(kinds, [EventType::Put as i32, EventType::Delete as i32]);
    server.stop();
}
