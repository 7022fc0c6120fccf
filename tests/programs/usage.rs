//! Usage by prefix, its metrics, and quotas on prefixes, on one member.

use crate::auth::{self, Caller, DENIED, NO_CREDENTIALS, error_of};
use crate::common::{Server, http, put};
use client::rpc::etcdserverpb::{auth_client::AuthClient, lease_client::LeaseClient, watch_client::WatchClient};
use client::rpc::quoratepb::accounting_client::AccountingClient;
use client::rpc::v3electionpb::election_client::ElectionClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use proto::authpb::permission::Type;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::*;
use proto::quoratepb::{PrefixUsage, UsageRequest, UsageResponse};
use proto::v3electionpb::CampaignRequest;
use proto::v3lockpb::LockRequest;
use testkit::TempDir;
use testkit::http::Exchange;
use tonic::{Code, Status};

async fn usage_as(
    server: &Server,
    caller: &Caller,
    prefix: &str,
    depth: i64,
    limit: i64,
) -> Result<UsageResponse, Status> {
    let request = caller.ask(UsageRequest { prefix: prefix.to_owned().into(), depth, limit });
    AccountingClient::new(server.channel().await).usage(request).await.map(tonic::Response::into_inner)
}

pub async fn usage(server: &Server, prefix: &str, depth: i64) -> UsageResponse {
    usage_as(server, &Caller::default(), prefix, depth, 0).await.expect("a report")
}

pub async fn set_quota(server: &Server, prefix: &str, quota: &str) {
    let key = format!("/quorate/limits/quotas/{prefix}");
    put(&mut server.kv().await, &key, quota.into()).await.expect("a quota");
}

pub fn assert_over_quota<T: std::fmt::Debug>(outcome: Result<T, Status>, text: &str) {
    let refusal = outcome.expect_err("the quota is full");
    assert_eq!(error_of(&refusal), (Code::ResourceExhausted, &*format!("etcdserver: quota of prefix {text}")));
}

fn rows(response: &UsageResponse) -> Vec<(&str, i64, i64, i64)> {
    let rows = response.total.iter().chain(&response.prefixes);
    rows.map(|row| (std::str::from_utf8(&row.prefix).expect("text"), row.keys, row.bytes, row.watchers)).collect()
}

fn txn(ops: Vec<Op>) -> TxnRequest {
    TxnRequest { success: ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect(), ..Default::default() }
}

fn put_op(key: &'static str) -> Op {
    Op::RequestPut(PutRequest { key: key.into(), ..Default::default() })
}

fn deletion(key: &'static str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.into(), ..Default::default() }
}

fn metrics(server: &Server) -> String {
    http(server.port, "GET", "/metrics").1
}

/// Waits for lines of the metrics page, whose values by prefix may be reused for a moment.
async fn shows(server: &Server, lines: &[&str]) {
    for line in lines {
        crate::common::until(line, async || metrics(server).lines().any(|found| found == *line).then_some(())).await;
    }
}

/// Calls the JSON gateway. Returns the status and the body.
fn post(server: &Server, path: &str, body: &str) -> (u16, String) {
    let mut exchange = Exchange::connect(&format!("127.0.0.1:{}", server.port)).expect("connected");
    exchange.request("127.0.0.1", "POST", path, &[], Some(body.as_bytes())).expect("sent");
    (exchange.head().expect("a response"), String::from_utf8(exchange.rest().expect("a body")).expect("text"))
}

#[tokio::test]
async fn a_report_has_keys_bytes_writes_and_watchers() {
    let scratch = TempDir::new("usage");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--metrics-prefixes=always"]).await;
    let mut kv = server.kv().await;
    for (key, len) in [("/a/x/1", 94), ("/a/x/2", 94), ("/a/y/1", 4), ("/a/z", 1), ("/b/1", 996), ("top", 7)] {
        put(&mut kv, key, vec![0; len]).await.expect("put");
    }
    let watched = [("/a/x/1", ""), ("/a/", "/a0"), ("/a/", "/c"), ("/idle/", "/idle0")];
    let creates = watched.map(|(key, end)| {
        let create = WatchCreateRequest { key: key.into(), range_end: end.into(), ..Default::default() };
        WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) }
    });
    let requests = tokio_stream::StreamExt::chain(tokio_stream::iter(creates), tokio_stream::pending());
    let mut watch = WatchClient::new(server.channel().await).watch(requests).await.expect("a stream").into_inner();
    for _ in watched {
        assert!(watch.message().await.expect("a response").expect("no end").created);
    }

    let all = [("", 6, 1225, 4), ("/b/", 1, 1000, 0), ("/a/", 4, 215, 2), ("/a/x/", 2, 200, 1), ("/a/y/", 1, 10, 0)];
    assert_eq!(rows(&usage(&server, "", 2).await), [&all[..], &[("/idle/", 0, 0, 1)]].concat());
    assert_eq!(rows(&usage(&server, "/a/", 1).await), all[2..]);
    assert_eq!(rows(&usage(&server, "/a/", 0).await), all[2..3]);
    let cut = usage_as(&server, &Caller::default(), "", i64::MAX, 2).await.expect("a report");
    assert_eq!((rows(&cut), cut.more), (all[..3].to_vec(), true));
    let negative = usage_as(&server, &Caller::default(), "", -1, 0).await.expect_err("refused");
    assert_eq!(error_of(&negative), (Code::InvalidArgument, "etcdserver: depth must not be negative"));
    assert!(post(&server, "/v3/quorate/usage", r#"{"prefix":"L2Iv"}"#).1.contains(r#""keys":"1","bytes":"1000""#));
    shows(
        &server,
        &[
            r#"quorate_prefix_bytes{depth="1",prefix="/b/"} 1000"#,
            r#"quorate_prefix_keys{depth="2",prefix="/a/x/"} 2"#,
            r#"quorate_prefix_watchers{depth="1",prefix="/a/"} 2"#,
        ],
    )
    .await;

    // The changes of one revision are all in the window, or all before it.
    kv.txn(txn(vec![put_op("/q/1"), put_op("/q/2"), put_op("/q/3")])).await.expect("put");
    let report = usage(&server, "/q/", 0).await;
    assert_eq!((report.total.expect("a total").writes, report.window_ms > 0), (3, true));
}

#[tokio::test]
async fn a_quota_refuses_every_kind_of_write_that_grows() {
    let scratch = TempDir::new("usage-quota");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &["--metrics-prefixes=always"]).await;
    let mut kv = server.kv().await;
    set_quota(&server, "q/", r#"{"keys": 2, "bytes": 100}"#).await;
    put(&mut kv, "q/a", vec![0; 47]).await.expect("put");
    let too_large = r#""q/" exceeded: 50 of 100 bytes are in use, and the request adds 51"#;
    assert_over_quota(put(&mut kv, "q/b", vec![0; 48]).await, too_large);
    put(&mut kv, "q/b", vec![0; 47]).await.expect("it fits exactly");

    let before = server.maintenance().await.status(StatusRequest {}).await.expect("a status").into_inner();
    let full = r#""q/" exceeded: 2 of 2 keys are in use, and the request adds 1"#;
    assert_over_quota(put(&mut kv, "q/c", vec![]).await, full);
    assert_over_quota(kv.txn(txn(vec![put_op("other"), Op::RequestTxn(txn(vec![put_op("q/c")]))])).await, full);
    let (status, body) = post(&server, "/v3/kv/put", r#"{"key":"cS9j"}"#);
    assert!(status == 429 && body.contains("2 of 2 keys are in use"), "{status} {body}");
    let after = server.maintenance().await.status(StatusRequest {}).await.expect("a status").into_inner();
    let revisions = [&before, &after].map(|status| status.header.expect("a header").revision);
    assert_eq!(revisions[0], revisions[1], "nothing was written");

    LeaseClient::new(server.channel().await).lease_grant(LeaseGrantRequest { ttl: 600, id: 5 }).await.expect("granted");
    let lock = LockRequest { name: "q/lock".into(), lease: 5 };
    assert_over_quota(LockClient::new(server.channel().await).lock(lock).await, full);
    let campaign = CampaignRequest { name: "q/leader".into(), lease: 5, value: "me".into() };
    assert_over_quota(ElectionClient::new(server.channel().await).campaign(campaign).await, full);
    let ratio = r#"quorate_prefix_quota_used_ratio{prefix="q/",resource="keys"} 1"#;
    shows(&server, &["quorate_prefix_quota_refused_total 6", "quorate_prefix_quota_fullest_ratio 1", ratio]).await;

    // The quota holds after a restart. Above it, a prefix can still be changed and emptied.
    server.kill();
    let server = Server::start(&data, &[]).await;
    let mut kv = server.kv().await;
    assert_over_quota(put(&mut kv, "q/c", vec![]).await, full);
    set_quota(&server, "", r#"{"keys": 0}"#).await;
    set_quota(&server, "q/", r#"{"bytes": 10}"#).await;
    let report = usage(&server, "", 1).await;
    let quotas = |row: &PrefixUsage| (row.quota_keys, row.quota_bytes);
    assert_eq!(report.total.as_ref().map(quotas), Some((-1, 0)));
    assert_eq!(report.prefixes.iter().find(|row| row.prefix == "q/").map(quotas), Some((0, 10)));
    put(&mut kv, "q/a", vec![0; 46]).await.expect("smaller");
    kv.txn(txn(vec![Op::RequestDeleteRange(deletion("q/a")), put_op("q/c")])).await.expect("renamed");
    kv.delete_range(deletion("q/b")).await.expect("deleted");
    kv.delete_range(deletion("/quorate/limits/quotas/")).await.expect("deleted");
    put(&mut kv, "q/d", vec![]).await.expect("there is room again");
}

#[tokio::test]
async fn concurrent_writes_fill_a_quota_exactly() {
    let scratch = TempDir::new("usage-concurrent");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    set_quota(&server, "q/", r#"{"keys": 75}"#).await;
    let mut writes = tokio::task::JoinSet::new();
    for connection in 0..4 {
        let kv = server.kv().await;
        for number in 0..100 {
            let mut kv = kv.clone();
            writes.spawn(async move { put(&mut kv, &format!("q/{connection}-{number}"), vec![]).await });
        }
    }
    let (written, refused): (Vec<_>, Vec<_>) = writes.join_all().await.into_iter().partition(Result::is_ok);
    assert_eq!((written.len(), usage(&server, "q/", 0).await.total.expect("a total").keys), (75, 75));
    for outcome in refused {
        assert_over_quota(outcome, r#""q/" exceeded: 75 of 75 keys are in use, and the request adds 1"#);
    }
}

#[tokio::test]
async fn prefixes_are_shown_only_as_the_flag_and_the_permissions_allow() {
    let scratch = TempDir::new("usage-auth");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &[]).await;
    put(&mut server.kv().await, "secret/1", vec![]).await.expect("put");
    set_quota(&server, "secret/", r#"{"keys": 1}"#).await;
    shows(&server, &["quorate_prefix_quota_fullest_ratio 1"]).await;
    assert!(!metrics(&server).contains("secret"), "no prefix is named by default");

    server.stop();
    let server = Server::start(&data, &["--metrics-prefixes=auto"]).await;
    let series = r#"quorate_prefix_keys{depth="1",prefix="secret/"} 1"#;
    shows(&server, &[series]).await;
    let root = auth::enable(&server).await;
    let page = metrics(&server);
    assert!(!page.contains("secret") && page.contains("quorate_prefix_quota_fullest_ratio 1\n"), "{page}");

    auth::add(&mut AuthClient::new(server.channel().await), &root, "ann", Type::Read, ("ann/", "ann0")).await;
    let ann = auth::login(&server, "ann", "ann-pw").await.expect("logged in");
    assert_eq!(rows(&usage_as(&server, &ann, "ann/", 1, 0).await.expect("permitted")), [("ann/", 0, 0, 0)]);
    for (caller, prefix, refusal) in
        [(&ann, "", DENIED), (&ann, "ann", DENIED), (&Caller::default(), "ann/", NO_CREDENTIALS)]
    {
        assert_eq!(error_of(&usage_as(&server, caller, prefix, 1, 0).await.expect_err("refused")), refusal);
    }
    let write = ann.ask(PutRequest { key: "secret/2".into(), ..Default::default() });
    assert_eq!(error_of(&server.kv().await.put(write).await.expect_err("refused")), DENIED);

    server.stop();
    let mut server = Server::spawn(&data, testkit::ports::free_ports(2), &["--metrics-prefixes=always"]);
    server.answers(async |channel| AuthClient::new(channel).auth_status(AuthStatusRequest {}).await.is_ok()).await;
    shows(&server, &[series]).await;
}
