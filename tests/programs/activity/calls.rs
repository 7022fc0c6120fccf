//! What the audit log says about the calls of each interface.

use super::{PATIENT, Setup, parse, status, verify};
use crate::auth::{Caller, add, enable, login};
use crate::common::{Server, get, put, until};
use client::rpc::etcdserverpb::{auth_client::AuthClient, lease_client::LeaseClient, watch_client::WatchClient};
use client::rpc::v3lockpb::lock_client::LockClient;
use proto::authpb::permission::Type;
use proto::etcdserverpb::{request_op::Request as Op, watch_request::RequestUnion, *};
use proto::v3lockpb::LockRequest;
use serde_json::{Value, json};
use testkit::http::Exchange;

/// Asserts that the newest line has these members; `null` stands for one that is absent.
#[track_caller]
fn assert_last(setup: &Setup, expected: Value) {
    let line = parse(&setup.text()).pop().expect("a line");
    for (name, value) in expected.as_object().expect("an object") {
        assert_eq!(&line[name], value, "{name} of {line}");
    }
}

fn send(server: &Server, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> u16 {
    let address = format!("127.0.0.1:{}", server.port);
    let mut exchange = Exchange::begin(&address, method, path, headers, Some(body.as_bytes())).expect("sent");
    exchange.head().expect("a response")
}

fn put_request(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: "hidden".into(), ..Default::default() }
}

#[tokio::test]
async fn calls_of_grpc_are_logged_with_keys_and_results() {
    let setup = Setup::new(PATIENT, &[]);
    let server = setup.start().await;
    let mut kv = server.kv().await;
    // Arrives in several frames.
    put(&mut kv, "a", vec![b'v'; 100_000]).await.expect("put");
    let keys = json!([{"op": "put", "key": "a"}]);
    assert_last(&setup, json!({"method": "Put", "kind": "write", "interface": "grpc", "keys": keys, "revision": 2}));
    assert_last(&setup, json!({"outcome": "ok", "code": "OK", "level": "Metadata", "user": null, "request": null}));
    get(&mut kv, "a").await;
    assert_last(&setup, json!({"method": "Range", "kind": "read", "revision": 2, "response": null}));
    let op = |request| vec![RequestOp { request: Some(request) }];
    let inner = TxnRequest { success: op(Op::RequestPut(put_request("b"))), ..Default::default() };
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), ..Default::default() };
    let txn = TxnRequest {
        compare: vec![],
        success: op(Op::RequestTxn(inner)),
        failure: op(Op::RequestDeleteRange(delete.clone())),
    };
    kv.txn(txn).await.expect("txn");
    let keys = json!([
        {"op": "put", "branch": "success", "key": "b"},
        {"op": "delete", "branch": "failure", "key": "a", "range_end": "b"},
    ]);
    assert_last(&setup, json!({"method": "Txn", "keys": keys, "succeeded": true, "revision": 3}));
    kv.delete_range(delete).await.expect("deleted");
    assert_last(&setup, json!({"method": "DeleteRange", "deleted": 1}));
    kv.compact(CompactionRequest { revision: 99, physical: false }).await.expect_err("in the future");
    let error = "etcdserver: mvcc: required revision is a future revision";
    assert_last(
        &setup,
        json!({"outcome": "failed", "code": "OutOfRange", "error": error, "request": {"revision": "99"}}),
    );
    let newest = status(&server, 1).await;
    assert_eq!(parse(newest.lines.concat().as_bytes()), parse(&setup.text())[newest.written_lines as usize - 1..]);
    assert_eq!(verify(&setup.text()).findings, []);
}

#[tokio::test]
async fn a_lock_is_logged_also_if_its_caller_gives_up() {
    let setup = Setup::new(&format!("{PATIENT}rules: [{{level: Metadata, outcomes: [ok]}}]"), &[]);
    let server = setup.start().await;
    let (mut leases, mut locks) = (LeaseClient::new(server.channel().await), LockClient::new(server.channel().await));
    for id in [1, 2] {
        leases.lease_grant(LeaseGrantRequest { ttl: 600, id }).await.expect("granted");
    }
    assert_last(&setup, json!({"method": "LeaseGrant", "kind": "lease", "lease": "2"}));
    locks.lock(LockRequest { name: "l".into(), lease: 1 }).await.expect("locked");
    assert_last(
        &setup,
        json!({"method": "Lock", "kind": "lock", "keys": [{"op": "lock", "key": "l/", "range_end": "l0"}]}),
    );
    let waiting = tokio::spawn(async move { locks.lock(LockRequest { name: "l".into(), lease: 2 }).await });
    until("the second lock", async || (get(&mut server.kv().await, "l/2").await.count == 1).then_some(())).await;
    waiting.abort();
    let is_cancelled = |line: &Value| line["method"] == "Lock" && line["code"] == "Canceled";
    until("its line", async || parse(&setup.text()).into_iter().find(is_cancelled)).await;
}

#[tokio::test]
async fn every_interface_names_the_user_and_shows_no_secret() {
    let setup =
        Setup::new(&format!("{PATIENT}rules: [{{level: RequestResponse}}]"), &["--enable-v2", "--bcrypt-cost=4"]);
    let server = setup.start().await;
    let root = enable(&server).await;
    let mut auth = AuthClient::new(server.channel().await);
    add(&mut auth, &root, "ann", Type::Readwrite, ("a", "b")).await;
    assert_last(&setup, json!({"method": "UserGrantRole", "user": "root", "request": {"user": "ann", "role": "ann"}}));
    login(&server, "ann", "guess-pw").await.err().expect("refused");
    assert_last(&setup, json!({"kind": "login", "outcome": "denied", "login": "ann", "user": null}));
    let ann = login(&server, "ann", "ann-pw").await.expect("a token");
    assert_last(&setup, json!({"kind": "login", "outcome": "ok", "user": "ann", "response": null}));
    let mut kv = server.kv().await;
    for (caller, user) in
        [(&ann, json!("ann")), (&Caller(None), Value::Null), (&Caller(Some("x.1".into())), Value::Null)]
    {
        kv.put(caller.ask(put_request("z"))).await.expect_err("refused");
        assert_last(&setup, json!({"outcome": "denied", "user": user, "keys": [{"op": "put", "key": "z"}]}));
    }
    for (key, outcome) in [("a", "ok"), ("z", "denied")] {
        let create = RequestUnion::CreateRequest(WatchCreateRequest { key: key.into(), ..Default::default() });
        let requests = ann.ask(tokio_stream::once(WatchRequest { request_union: Some(create) }));
        let mut events = WatchClient::new(server.channel().await).watch(requests).await.expect("a stream").into_inner();
        events.message().await.expect("an answer");
        assert_last(
            &setup,
            json!({"kind": "watch", "user": "ann", "outcome": outcome, "keys": [{"op": "watch", "key": key}]}),
        );
    }
    let renewal = ann.ask(tokio_stream::once(LeaseKeepAliveRequest { id: 7 }));
    let mut renewed = LeaseClient::new(server.channel().await).lease_keep_alive(renewal).await.expect("a stream");
    renewed.get_mut().message().await.expect("an answer");
    assert_last(&setup, json!({"kind": "keepalive", "user": "ann", "request": {"ID": "7"}}));

    let token = ann.0.as_deref().expect("a token");
    assert_eq!(
        send(&server, "POST", "/v3/kv/put", &[("Authorization", token)], r#"{"key":"YQ==","value":"dg=="}"#),
        200
    );
    assert_last(&setup, json!({"interface": "json", "user": "ann", "request": {"key": "YQ==", "value": "dg=="}}));
    assert_eq!(parse(&setup.text()).pop().expect("a line")["response"]["header"]["revision"], "2");
    // `root:root-pw` and `root:guess`.
    let (right, wrong) = ("Basic cm9vdDpyb290LXB3", "Basic cm9vdDpndWVzcw==");
    assert_eq!(send(&server, "PUT", "/v2/keys/k?value=v", &[("Authorization", right)], ""), 201);
    let keys = json!([{"op": "put", "key": "/k"}]);
    assert_last(
        &setup,
        json!({"method": "V2Keys", "user": "root", "code": "201", "keys": keys, "request": {"value": "v"}}),
    );
    assert_eq!(send(&server, "DELETE", "/v2/keys/k", &[("Authorization", wrong)], ""), 401);
    assert_last(&setup, json!({"outcome": "denied", "login": "root", "user": null}));
    let user = r#"{"user":"bob","password":"bob-pw"}"#;
    send(&server, "PUT", "/v2/auth/users/bob", &[("Authorization", right), ("Content-Type", "application/json")], user);
    assert_last(&setup, json!({"kind": "auth", "request": {"method": "PUT", "path": "/v2/auth/users/bob"}}));

    let change = AuthUserChangePasswordRequest { name: "root".into(), password: "new-pw".into(), ..Default::default() };
    auth.user_change_password(root.ask(change)).await.expect("changed");
    assert_last(&setup, json!({"user": "root", "request": {"name": "root"}}));
    let text = String::from_utf8(setup.text()).expect("text");
    for secret in ["-pw", token, root.0.as_deref().expect("a token"), "cm9vdD"] {
        assert!(!text.contains(secret), "{secret} in {text}");
    }
    let calls = parse(text.as_bytes()).into_iter().filter(|line| line["event"] == "call");
    calls.for_each(|line| {
        assert!(line["address"].as_str().is_some_and(|from| from.starts_with("127.0.0.1:")), "{line}")
    });
}
