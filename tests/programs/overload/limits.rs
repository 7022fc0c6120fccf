//! Limits that are set at run time. Rates are so low that only the first request passes while a test runs.

use super::*;
use crate::auth::DENIED;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use std::time::Duration;

const ONE_OF_EACH: &str = r#"{"reads_per_second": 0.0001, "writes_per_second": 0.0001, "when_exceeded": "refuse"}"#;

#[tokio::test]
async fn invalid_limits_are_refused_before_they_are_proposed() {
    let (server, _scratch) = start("invalid", &[]).await;
    let user = User::of(&server, Caller::default()).await;
    assert_eq!(
        text_of(user.put("/quorate/limits/quotas//a/", r#"{"bytes": "lots"}"#).await),
        r#"etcdserver: invalid limit "/quorate/limits/quotas//a/": bytes: "lots" is not a size such as 4096, 10MB or 512MiB"#
    );
    assert!(text_of(user.put("/quorate/limits/user/ann", "{}").await).contains("must continue with users/NAME"));
    assert!(text_of(user.put("/quorate/limits/users/0::1", "{}").await).contains("write the address as ::1"));
    let nested = Request::RequestTxn(txn_request([Request::RequestPut(put_request("/quorate/limits/users/ann", "1"))]));
    assert!(text_of(user.txn([nested]).await).contains("must be a JSON object"));
    LeaseClient::new(server.channel().await).lease_grant(LeaseGrantRequest { ttl: 600, id: 5 }).await.expect("a lease");
    let leased = PutRequest { lease: 5, ..put_request("/quorate/limits/users/ann", "{}") };
    assert!(text_of(user.kv.clone().put(leased).await).contains("can't have a lease"));
    let lock = LockRequest { name: "/quorate/limits/users/ann".into(), lease: 5 };
    assert!(text_of(LockClient::new(server.channel().await).lock(lock).await).contains("can't have a lease"));
    assert_eq!(user.range("\0", "\0").await.expect("a range").header.expect("a header").revision, 1);
    server.stop();
}

#[tokio::test]
async fn only_root_changes_limits() {
    const KEY: &str = "/quorate/limits/users/ann";
    let (server, _scratch) = start("root", &[]).await;
    let [root, ann, _] = users(&server).await;
    ann.put("/a", "1").await.expect("put");
    assert_eq!(ann.delete("\0", "\0").await.expect("the range holds no limit"), 1);
    root.put(KEY, "{}").await.expect("put");
    assert_eq!(text_of(ann.put(KEY, "{}").await), DENIED.1);
    assert_eq!(text_of(ann.txn([Request::RequestPut(put_request(KEY, "{}"))]).await), DENIED.1);
    for (key, end) in [(KEY, ""), ("/quorate/limits/users/none", ""), ("/q", "/r"), ("\0", "\0"), (KEY, "\0")] {
        assert_eq!(text_of(ann.delete(key, end).await), DENIED.1, "{key}");
        let nested = Request::RequestTxn(txn_request([Request::RequestDeleteRange(delete_request(key, end))]));
        assert_eq!(text_of(ann.txn([nested]).await), DENIED.1, "{key}");
    }
    for (key, end) in [("\0", KEY), ("/quorate/limits/v", "\0")] {
        assert_eq!(ann.delete(key, end).await.expect("the range holds no limit"), 0);
    }
    assert_eq!(ann.range(KEY, "").await.expect("others may read").count, 1);
    assert_eq!(root.delete("\0", "\0").await.expect("deleted"), 1);
    server.stop();
}

#[tokio::test]
async fn a_rate_applies_to_its_user_in_all_calls() {
    let (server, _scratch) = start("rate", &[]).await;
    let [root, ann, bob] = users(&server).await;
    root.limit("users/ann", ONE_OF_EACH).await;
    ann.put("k", "1").await.expect("the first write");
    ann.range("k", "").await.expect("the first read");
    let mut leases = LeaseClient::new(server.channel().await);
    let refusals = [
        text_of(ann.put("k", "2").await),
        text_of(ann.delete("k", "").await),
        text_of(ann.txn([Request::RequestPut(put_request("k", "2"))]).await),
        text_of(leases.lease_grant(ann.caller.ask(LeaseGrantRequest { ttl: 600, id: 5 })).await),
        text_of(leases.lease_revoke(ann.caller.ask(LeaseRevokeRequest { id: 5 })).await),
        text_of(ann.range("k", "").await),
        text_of(ann.txn([Request::RequestRange(range_request("k", ""))]).await),
        text_of(ann.kv.clone().range_stream(ann.caller.ask(range_request("k", ""))).await),
    ];
    assert_eq!(refusals, [TOO_MANY; 8]);
    assert_eq!(metric(&server, "refused_total"), 8.0);
    assert_eq!(bob.range("k", "").await.expect("no limit").kvs[0].value, "1");
    // Renewals and unlocking have no limit.
    leases.lease_grant(bob.caller.ask(LeaseGrantRequest { ttl: 600, id: 5 })).await.expect("no limit");
    let renewal = ann.caller.ask(futures_util::stream::iter([LeaseKeepAliveRequest { id: 5 }]));
    let renewed = leases.lease_keep_alive(renewal).await.expect("a stream").into_inner().message().await;
    assert_eq!(renewed.expect("no error").expect("a response").ttl, 600);
    let (mut locks, lock) = (LockClient::new(server.channel().await), LockRequest { name: "door".into(), lease: 5 });
    assert_eq!(text_of(locks.lock(ann.caller.ask(lock.clone())).await), TOO_MANY);
    let key = locks.lock(bob.caller.ask(lock)).await.expect("no limit").into_inner().key;
    locks.unlock(ann.caller.ask(UnlockRequest { key })).await.expect("no limit");
    server.stop();
}

#[tokio::test]
async fn limits_survive_a_restart_and_can_always_be_removed() {
    let (server, scratch) = start("restart", &[]).await;
    let user = User::of(&server, Caller::default()).await;
    for name in ["users/*", "users/127.0.0.1", "prefixes/", "prefixes//quorate/"] {
        user.limit(name, ONE_OF_EACH).await;
    }
    server.stop();
    // Its probe is the one read.
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let user = User::of(&server, Caller::default()).await;
    assert_eq!(metric(&server, "limit_keys"), 4.0);
    user.put("k", "1").await.expect("the first write");
    assert_eq!([text_of(user.put("k", "2").await), text_of(user.range("k", "").await)], [TOO_MANY; 2]);
    let beside_a_limit = [("k", "2"), ("/quorate/limits/users/x", "{}")];
    assert_eq!(text_of(user.txn(beside_a_limit.map(|(k, v)| Request::RequestPut(put_request(k, v)))).await), TOO_MANY);
    assert_eq!(user.range("/quorate/limits/", "/quorate/limits0").await.expect("a range").count, 4);
    assert_eq!(user.delete("/quorate/limits/", "/quorate/limits0").await.expect("deleted"), 4);
    user.put("k", "2").await.expect("no limit is left");
    server.stop();
}

#[tokio::test]
async fn a_request_waits_until_its_deadline_or_a_new_limit() {
    let (server, _scratch) = start("wait", &[]).await;
    let user = User::of(&server, Caller::default()).await;
    user.limit("prefixes/a/", r#"{"writes_per_second": 0.0001}"#).await;
    user.put("a/1", "1").await.expect("the first write");
    let mut impatient = tonic::Request::new(put_request("a/2", "2"));
    impatient.set_timeout(Duration::from_millis(50));
    user.kv.clone().put(impatient).await.expect_err("its deadline passes");
    metric_becomes(&server, "waiting_requests", |count| count == 0.0).await;
    let raise = async {
        metric_becomes(&server, "waiting_requests", |count| count == 1.0).await;
        user.put("b/1", "1").await.expect("another prefix");
        user.limit("prefixes/a/", r#"{"writes_per_second": 20}"#).await;
    };
    tokio::join!(user.put("a/3", "3"), raise).0.expect("the limit was raised");
    try_join_all((0..30).map(|_| user.put("a/3", "3"))).await.expect("those beyond the burst wait");
    let keys = user.range("a/", "a0").await.expect("a range").kvs;
    assert_eq!(keys.iter().map(|kv| (&kv.key[..], kv.version)).collect::<Vec<_>>(), [(&b"a/1"[..], 1), (b"a/3", 31)]);
    server.stop();
}

#[tokio::test]
async fn bytes_count_for_a_prefix_but_not_those_of_denied_requests() {
    let (server, _scratch) = start("bytes", &["--overload-action=refuse"]).await;
    let [root, ann, bob] = users(&server).await;
    let value = "v".repeat(10_000);
    root.limit("prefixes/a/", r#"{"read_bytes_per_second": 1, "write_bytes_per_second": 1}"#).await;
    assert_eq!(text_of(bob.put("a/1", &value).await), DENIED.1);
    ann.put("a/1", &value).await.expect("the first write");
    assert_eq!(text_of(root.put("a/2", "").await), TOO_MANY);
    assert_eq!(ann.range("a/1", "").await.expect("the first read").kvs[0].value, value);
    assert_eq!(text_of(root.range("\0", "\0").await), TOO_MANY);
    assert_eq!(root.range("a0", "\0").await.expect("other keys").count, 0);
    server.stop();
}

#[tokio::test]
async fn a_range_is_concurrent_until_it_has_been_read() {
    let (server, _scratch) = start("concurrent", &[]).await;
    let user = User::of(&server, Caller::default()).await;
    user.put("k", &"v".repeat(1 << 20)).await.expect("put");
    user.limit("users/*", r#"{"concurrent_requests": 2}"#).await;
    let stalled = user.stall(&server, "Range", &range_request("k", ""), 5);
    metric_becomes(&server, "waiting_requests", |count| count == 3.0).await;
    let leave = async {
        metric_becomes(&server, "waiting_requests", |count| count == 4.0).await;
        drop(stalled);
    };
    tokio::join!(user.put("other", "1"), leave).0.expect("the ranges have ended");
    server.stop();
}

#[tokio::test]
async fn an_unread_range_gives_up_its_place_under_a_prefix() {
    let (server, _scratch) = start("prefix-place", &[]).await;
    let user = User::of(&server, Caller::default()).await;
    for key in ["p/1", "p/2", "p/3"] {
        user.put(key, &"v".repeat(1 << 20)).await.expect("put");
    }
    user.limit("prefixes/p/", r#"{"concurrent_requests": 1}"#).await;
    for method in ["Range", "RangeStream"] {
        let _stalled = user.stall(&server, method, &range_request("p/", "p0"), 2);
        metric_becomes(&server, "waiting_requests", |count| count == 1.0).await;
        metric_becomes(&server, "waiting_requests", |count| count == 0.0).await;
        user.put("p/small", "1").await.expect("no stalled range keeps the place");
    }
    server.stop();
}

#[tokio::test]
async fn a_wide_range_costs_a_prefix_no_more_than_its_size() {
    let (server, _scratch) = start("wide", &["--overload-action=refuse"]).await;
    let user = User::of(&server, Caller::default()).await;
    user.put("a/1", "1").await.expect("put");
    user.put("b/1", &"v".repeat(1 << 20)).await.expect("put");
    for prefix in ["a/", "b/"] {
        user.limit(&format!("prefixes/{prefix}"), r#"{"read_bytes_per_second": 1000}"#).await;
    }
    assert_eq!(user.range("a", "c").await.expect("the first read").count, 2);
    assert_eq!(user.range("a/1", "").await.expect("little of it was under this prefix").count, 1);
    assert_eq!(text_of(user.range("b/1", "").await), TOO_MANY);
    server.stop();
}

#[tokio::test]
async fn hundreds_of_long_transactions_can_wait() {
    const WAITING: usize = 250;
    let (server, _scratch) = start("bulk", &[]).await;
    let user = User::of(&server, Caller::default()).await;
    user.limit("users/*", r#"{"writes_per_second": 0.0001}"#).await;
    user.put("first", "1").await.expect("the first write");
    let puts = || (0..128).map(|key| Request::RequestPut(put_request(&key.to_string(), "1")));
    let mut writers = Vec::new();
    // A connection has its own bound on calls that wait.
    for _ in 0..WAITING {
        writers.push(User::of(&server, Caller::default()).await);
    }
    let lift = async {
        metric_becomes(&server, "waiting_requests", |count| count == WAITING as f64).await;
        user.delete("/quorate/limits/users/*", "").await
    };
    tokio::try_join!(try_join_all(writers.iter().map(|writer| writer.txn(puts()))), lift).expect("none is refused");
    server.stop();
}

#[tokio::test]
async fn limits_count_what_a_request_does() {
    let (server, _scratch) = start("effect", &["--overload-action=refuse"]).await;
    let user = User::of(&server, Caller::default()).await;
    for key in ["kept/k", "previous/k"] {
        user.put(key, &"v".repeat(1 << 20)).await.expect("put");
    }
    for prefix in ["many/", "less/"] {
        let keys = if prefix == "many/" { 0..100 } else { 0..1 };
        user.txn(keys.map(|key| Request::RequestPut(put_request(&format!("{prefix}{key}"), "")))).await.expect("put");
    }
    user.limit("prefixes/kept/", r#"{"write_bytes_per_second": 1000}"#).await;
    user.limit("prefixes/previous/", r#"{"read_bytes_per_second": 1000}"#).await;
    user.limit("prefixes/many/", r#"{"writes_per_second": 1.1}"#).await;
    user.limit("prefixes/less/", r#"{"writes_per_second": 1.1}"#).await;
    user.limit("prefixes/compared/", r#"{"reads_per_second": 0.0001}"#).await;

    let keep = || Request::RequestPut(PutRequest { ignore_value: true, ..put_request("kept/k", "") });
    user.txn([keep()]).await.expect("the first write");
    assert_eq!(text_of(user.txn([keep()]).await), TOO_MANY);

    let replace = Request::RequestPut(PutRequest { prev_kv: true, ..put_request("previous/k", "") });
    user.txn([replace]).await.expect("the first read");
    assert_eq!(text_of(user.range("previous/k", "").await), TOO_MANY);

    assert_eq!(user.delete("less/", "many0").await.expect("the first write"), 101);
    user.put("less/1", "").await.expect("only one of the keys had this prefix");
    assert_eq!(text_of(user.put("many/1", "").await), TOO_MANY);

    let compare = Compare { key: "compared/".into(), range_end: "compared0".into(), ..Default::default() };
    let scan = TxnRequest { compare: vec![compare], ..Default::default() };
    user.kv.clone().txn(scan.clone()).await.expect("the first read");
    assert_eq!(text_of(user.kv.clone().txn(scan).await), TOO_MANY);
    server.stop();
}

#[tokio::test]
async fn a_full_quota_tells_its_figures_only_to_those_who_may_read_the_prefix() {
    let (server, _scratch) = start("figures", &[]).await;
    let [root, ann, bob] = users(&server).await;
    root.limit("quotas/", r#"{"keys": 1}"#).await;
    let text = r#"etcdserver: quota of prefix "" exceeded"#;
    assert_eq!(text_of(ann.put("k", "").await), format!("{text}: 1 of 1 keys are in use, and the request adds 1"));
    assert_eq!(text_of(bob.put("k", "").await), text);
    server.stop();
}

#[tokio::test]
async fn limits_hold_for_locks_elections_and_the_v2_api() {
    use client::rpc::v3electionpb::election_client::ElectionClient;
    use proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};

    let (server, _scratch) = start("concurrency", &["--enable-v2"]).await;
    let (user, channel) = (User::of(&server, Caller::default()).await, server.channel().await);
    let (mut locks, mut elections) = (LockClient::new(channel.clone()), ElectionClient::new(channel));
    user.limit("users/*", r#"{"leases": 1, "watchers": 1}"#).await;
    let campaign = CampaignRequest { name: "e".into(), ..Default::default() };
    let leader = elections.campaign(campaign).await.expect("with a lease of its own").into_inner().leader;
    assert!(text_of(locks.lock(LockRequest { name: "l".into(), lease: 0 }).await).contains("too many leases"));
    let _observing = elections.observe(LeaderRequest { name: "e".into() }).await.expect("the first");
    assert!(text_of(elections.observe(LeaderRequest { name: "e".into() }).await).contains("too many watchers"));

    user.limit("users/*", r#"{"write_bytes_per_second": 1, "when_exceeded": "refuse"}"#).await;
    let proclaim = ProclaimRequest { leader: leader.clone(), value: vec![b'v'; 10_000].into() };
    elections.proclaim(proclaim.clone()).await.expect("a large request passes once");
    assert_eq!(text_of(elections.proclaim(proclaim).await), TOO_MANY);
    assert_eq!(http(server.port, "PUT", "/v2/keys/a?value=1").0, 429);
    assert_eq!(http(server.port, "GET", "/v2/keys/").0, 200);
    elections.resign(ResignRequest { leader }).await.expect("nothing holds a release back");
    server.stop();
}
