//! The search call, and `etcdctl search`.

use crate::auth::{self, Caller, DENIED, error_of};
use crate::common::{Server, etcdctl, http, put, until};
use crate::proxies::Proxy;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::quoratepb::search_client::SearchClient;
use proto::authpb::permission::Type;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{CompactionRequest, PutRequest, RequestOp, TxnRequest};
use proto::quoratepb::search_request::Target;
use proto::quoratepb::{SearchHit, SearchRequest, SearchResponse};
use testkit::http::Exchange;
use testkit::{Rng, TempDir};
use tonic::transport::Channel;
use tonic::{Code, Status};

async fn start(flags: &[&str]) -> (Server, TempDir) {
    let scratch = TempDir::new("search");
    let server = Server::start(&scratch.path().join("m1.etcd"), flags).await;
    let mut kv = server.kv().await;
    for (key, value) in [("app/db", "host: DB.example\nport: 5432\n"), ("app/url", "http://db.example"), ("db", "x")] {
        put(&mut kv, key, value.into()).await.expect("put");
    }
    (server, scratch)
}

fn of(pattern: &str) -> SearchRequest {
    SearchRequest { pattern: pattern.into(), ..Default::default() }
}

async fn page(channel: &Channel, caller: &Caller, request: SearchRequest) -> Result<SearchResponse, Status> {
    SearchClient::new(channel.clone()).search(caller.ask(request)).await.map(tonic::Response::into_inner)
}

/// The hits of all pages, and the number of keys that each page has searched.
async fn search(channel: &Channel, mut request: SearchRequest) -> (Vec<SearchHit>, Vec<i64>) {
    let (mut hits, mut scanned) = (Vec::new(), Vec::new());
    loop {
        let page = page(channel, &Caller::default(), request.clone()).await.expect("a page");
        hits.extend(page.hits);
        scanned.push(page.scanned);
        if page.next_key.is_empty() {
            return (hits, scanned);
        }
        let range_end = request.range().1;
        request = SearchRequest { key: page.next_key, range_end, revision: page.revision, ..request };
    }
}

async fn keys(channel: &Channel, request: SearchRequest) -> Vec<String> {
    search(channel, request).await.0.iter().map(|hit| String::from_utf8_lossy(&hit.key).into_owned()).collect()
}

#[tokio::test]
async fn keys_and_values_match_text_and_expressions() {
    let (server, _scratch) = start(&[]).await;
    let channel = server.channel().await;
    let in_key =
        SearchHit { key: "app/db".into(), mod_revision: 2, value_size: 28, in_key: true, ..Default::default() };
    let (key, excerpt) = ("app/url".into(), "http://db.example".into());
    let in_value =
        SearchHit { key, mod_revision: 3, value_size: 17, in_key: false, excerpt, match_start: 7, match_end: 9 };
    assert_eq!(search(&channel, of("db")).await.0[..2], [in_key.clone(), in_value]);
    assert_eq!(search(&channel, SearchRequest { target: Target::Keys.into(), ..of("/d") }).await.0, [in_key]);
    let values = SearchRequest { target: Target::Values.into(), ..of("db") };
    assert_eq!(keys(&channel, values.clone()).await, ["app/url"]);
    assert_eq!(keys(&channel, SearchRequest { ignore_case: true, ..values }).await, ["app/db", "app/url"]);
    assert_eq!(keys(&channel, of("^d.$")).await, [""; 0]);
    assert_eq!(keys(&channel, SearchRequest { regex: true, ..of("^d.$") }).await, ["db"]);
    assert_eq!(
        keys(&channel, SearchRequest { key: "app/e".into(), range_end: "b".into(), ..of("db") }).await,
        ["app/url"]
    );

    let mut exchange = Exchange::connect(&format!("127.0.0.1:{}", server.port)).expect("connected");
    let body = br#"{"key": "ZGI=", "pattern": "X", "ignore_case": true, "target": "VALUES"}"#;
    exchange.request("127.0.0.1", "POST", "/v3/quorate/search", &[], Some(body)).expect("sent");
    assert_eq!(exchange.head().expect("a response"), 200);
    let answer: serde_json::Value = serde_json::from_slice(&exchange.rest().expect("a body")).expect("JSON");
    let hit =
        serde_json::json!({"key": "ZGI=", "mod_revision": "4", "value_size": "1", "excerpt": "eA==", "match_end": "1"});
    assert_eq!((&answer["hits"][0], &answer["revision"], &answer["scanned"]), (&hit, &"4".into(), &"1".into()));

    let ctl = |words: &[&str]| etcdctl(server.port, &[&["search"], words].concat());
    assert_eq!(ctl(&["db"]).unwrap(), "app/db\napp/url: http://db.example\ndb\n");
    assert_eq!(ctl(&["-iE", r"^PORT: \d+", "app/", "--in=values"]).unwrap(), "app/db: port: 5432\n");
    assert_eq!(ctl(&["db", "--limit=1", "--rev=3"]).unwrap(), "app/db\n");
    let line = r#"{"key":"ZGI=","mod_revision":4,"value_size":1,"in_key":false,"excerpt":"eA==","match_start":0,"match_end":1}"#;
    assert_eq!(ctl(&["x", "db", "-w", "json"]).unwrap(), format!("{line}\n"));
    assert!(
        ctl(&["-E", "(db"]).unwrap_err().ends_with("Error: etcdserver: invalid regular expression: unclosed group\n")
    );
}

#[tokio::test]
async fn pages_are_bounded_and_stay_on_one_revision() {
    let (server, _scratch) = start(&["--max-txn-ops=5000", "--response-memory-budget=4MiB"]).await;
    let (channel, mut kv, nobody) = (server.channel().await, server.kv().await, Caller::default());
    let names: Vec<String> = (0..2500).map(|number| format!("many/{number:04}")).collect();
    let op = |key: &String| {
        Op::RequestPut(PutRequest { key: key.clone().into(), value: "hit".into(), ..Default::default() })
    };
    let success = names.iter().map(|key| RequestOp { request: Some(op(key)) }).collect();
    kv.txn(TxnRequest { success, ..Default::default() }).await.expect("written");
    let first = page(&channel, &nobody, SearchRequest { limit: 1, ..of("hit") }).await.expect("a page");
    assert!(first.hits.len() <= 1 && first.revision == 5, "{first:?}");
    put(&mut kv, "many/2000", "gone".into()).await.expect("put");
    for number in 0..20 {
        put(&mut kv, &format!("large/{number}"), vec![b'.'; 1 << 20]).await.expect("put");
    }
    let old = SearchRequest { revision: first.revision, limit: 5000, ..of("hit") };
    assert_eq!(keys(&channel, old.clone()).await, names);
    let (hits, scanned) =
        search(&channel, SearchRequest { key: "large/".into(), range_end: "large0".into(), ..of("x") }).await;
    assert!(
        hits.is_empty() && scanned.iter().all(|keys| *keys <= 16) && scanned.iter().sum::<i64>() == 20,
        "{scanned:?}"
    );
    kv.compact(CompactionRequest { revision: 6, physical: false }).await.expect("compacted");
    assert_eq!(page(&channel, &nobody, old).await.expect_err("compacted").code(), Code::OutOfRange);
    let refusal = crate::common::etcdctl(server.port, &["search", "hit", "--rev=2"]).expect_err("compacted");
    assert!(refusal.contains("has been compacted; search again"), "{refusal}");
}

#[tokio::test]
async fn a_pattern_that_would_take_too_long_is_refused() {
    let (server, _scratch) = start(&[]).await;
    let mut rng = Rng(1);
    put(&mut server.kv().await, "hard", (0..1 << 20).map(|_| rng.pick(b"ab")).collect()).await.expect("put");
    // Many kinds of bytes make each state large, so that the test needs few of them.
    let kinds: String = (0x80..0xff).step_by(2).map(|byte| format!(r"\x{byte:02x}")).collect();
    let request = SearchRequest { key: "hard".into(), regex: true, ..of(&format!("a[ab]{{20}}(?-u:[{kinds}])")) };
    let refusal = page(&server.channel().await, &Caller::default(), request).await.expect_err("too complex");
    assert_eq!(refusal.message(), "etcdserver: the pattern is too complex; use smaller counts in {}");
}

#[tokio::test]
async fn permissions_and_limits_apply() {
    let (server, _scratch) = start(&["--bcrypt-cost=4"]).await;
    let limit = r#"{"read_bytes_per_second": 1000, "when_exceeded": "refuse"}"#;
    put(&mut server.kv().await, "/quorate/limits/users/ann", limit.into()).await.expect("a limit");
    put(&mut server.kv().await, "app/z", vec![b'.'; 1 << 20]).await.expect("put");
    let (root, channel) = (auth::enable(&server).await, server.channel().await);
    auth::add(&mut AuthClient::new(channel.clone()), &root, "ann", Type::Read, ("app/", "app0")).await;
    let ann = auth::login(&server, "ann", "ann-pw").await.expect("ann logs in");
    assert_eq!(error_of(&page(&channel, &ann, of("db")).await.expect_err("not all keys are hers")), DENIED);
    let hers = SearchRequest { key: "app/z".into(), ..of("absent") };
    assert_eq!(page(&channel, &ann, hers.clone()).await.expect("her key").scanned, 1);
    let refusal = page(&channel, &ann, hers).await.expect_err("what was searched counts, not what was found");
    assert_eq!(refusal.message(), "etcdserver: too many requests");
}

#[tokio::test]
async fn the_namespace_of_a_proxy_is_neither_searched_nor_left() {
    let (server, _scratch) = start(&[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url(), "--namespace", "app/"]).await;
    let channel = proxy.channel().await;
    assert_eq!(keys(&channel, SearchRequest { limit: 1, ..of("") }).await, ["db", "url"]);
    assert_eq!(keys(&channel, of("app")).await, [""; 0]);
    assert_eq!(keys(&channel, SearchRequest { regex: true, ..of("^u") }).await, ["url"]);
}

/// The sum of the metrics whose lines contain all of these.
fn metric(server: &Server, parts: &[&str]) -> usize {
    let page = http(server.port, "GET", "/metrics").1;
    let lines = page.lines().filter(|line| !line.starts_with('#') && parts.iter().all(|part| line.contains(part)));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as usize
}

#[tokio::test]
async fn searches_leave_others_their_turn_and_end_with_their_caller() {
    const SEARCHES: usize = 200;
    // The budget has room for two pages at a time.
    let (server, _scratch) = start(&["--bcrypt-cost=4", "--response-memory-budget=10MiB"]).await;
    for number in 0..16 {
        put(&mut server.kv().await, &format!("app/large/{number}"), vec![b'.'; 1 << 20]).await.expect("put");
    }
    let (root, channel) = (auth::enable(&server).await, server.channel().await);
    auth::add(&mut AuthClient::new(channel.clone()), &root, "ann", Type::Read, ("app/", "app0")).await;
    let (ann, hers) = (auth::login(&server, "ann", "ann-pw").await.expect("ann logs in"), server.channel().await);
    let mut searches = tokio::task::JoinSet::new();
    for _ in 0..SEARCHES {
        let request = ann.ask(SearchRequest { key: "app/".into(), range_end: "app0".into(), ..of("absent") });
        let mut client = SearchClient::new(hers.clone());
        searches.spawn(async move { client.search(request).await });
    }
    let started = || metric(&server, &["grpc_server_started_total", "quoratepb.Search"]);
    let ended = |code: &str| metric(&server, &["grpc_server_handled_total", "quoratepb.Search", code]);
    until("all searches have begun", async || (started() == SEARCHES).then_some(())).await;
    let small = SearchRequest { key: "db".into(), ..of("x") };
    assert_eq!(page(&channel, &root, small).await.expect("another caller's turn").hits.len(), 1);
    searches.shutdown().await;
    until("all searches have ended", async || (ended("") == SEARCHES + 1).then_some(())).await;
    // Had the other caller waited for them, or had they gone on, none would count as cancelled.
    let (cancelled, finished) = (ended("Canceled"), ended("\"OK\""));
    assert!(cancelled > SEARCHES / 2 && cancelled + finished == SEARCHES + 1, "{cancelled} and {finished}");
    let is_free = async || (metric(&server, &["quorate_overload_memory_reserved_bytes"]) < 1 << 20).then_some(());
    until("their memory is free", is_free).await;
}
