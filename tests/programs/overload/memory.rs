//! The memory budget of responses.

use super::*;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::response_op::Response;
use protojson::table::Method;
use testkit::http::Exchange;

const BUDGET: f64 = (8 << 20) as f64;
const BUDGET_FLAG: &str = "--response-memory-budget=8MiB";
const KEYS: usize = 120;

/// 12 MB under `k`, in values of different sizes.
async fn fill(user: &User) -> Vec<(String, String)> {
    let pair = |number: usize| (format!("k{number:03}"), format!("{number:04}").repeat(number * 7 % KEYS * 420));
    let pairs: Vec<_> = (0..KEYS).map(pair).collect();
    for (key, value) in &pairs {
        user.put(key, value).await.expect("put");
    }
    pairs
}

#[track_caller]
fn assert_has(response: &RangeResponse, pairs: &[(String, String)]) {
    assert_eq!((response.kvs.len(), response.count as usize), (pairs.len(), pairs.len()));
    assert!(response.kvs.iter().zip(pairs).all(|(kv, (key, value))| kv.key == *key && kv.value == *value));
}

#[tokio::test]
async fn a_caller_that_reads_nothing_delays_only_its_own_large_responses() {
    let (server, _scratch) = start("budget", &[BUDGET_FLAG]).await;
    let [_, ann, bob] = users(&server).await;
    let pairs = fill(&ann).await;
    assert_eq!(metric(&server, "memory_budget_bytes"), BUDGET);
    let all = range_request("k", "l");
    let txn = txn_request([Request::RequestRange(all.clone())]);
    for method in ["Range", "Txn", "RangeStream"] {
        let stall =
            |_| if method == "Txn" { ann.stall(&server, method, &txn, 2) } else { ann.stall(&server, method, &all, 2) };
        let stalled: Vec<_> = (0..10).map(stall).collect();
        metric_becomes(&server, "waiting_requests", |count| count >= 15.0).await;
        let reserved = metric(&server, "memory_reserved_bytes");
        assert!(reserved > BUDGET / 4.0 && reserved <= BUDGET, "{method}: {reserved}");
        ann.put("small", "1").await.expect("a small write");
        assert_eq!(ann.range("small", "").await.expect("a small read").count, 1);
        assert_has(&bob.range("k", "l").await.expect("larger than the budget"), &pairs);
        let waits = metric(&server, "memory_waits_total");
        let leave = async {
            metric_becomes(&server, "memory_waits_total", |count| count > waits).await;
            drop(stalled);
        };
        assert_has(&tokio::join!(ann.range("k", "l"), leave).0.expect("memory is free again"), &pairs);
        metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes == 0.0).await;
    }
    server.stop();
}

#[tokio::test]
async fn an_operator_can_choose_to_refuse() {
    let (server, _scratch) = start("refuse", &[BUDGET_FLAG, "--overload-action=refuse"]).await;
    let user = User::of(&server, Caller::default()).await;
    let pairs = fill(&user).await;
    let stalled = user.stall(&server, "Txn", &txn_request([Request::RequestRange(range_request("k", "l"))]), 1);
    metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes > 0.0).await;
    assert_eq!(text_of(user.range("k", "l").await), TOO_MANY);
    let delete = DeleteRangeRequest { prev_kv: true, ..delete_request("k", "l") };
    assert_eq!(text_of(user.kv.clone().delete_range(delete.clone()).await), TOO_MANY);
    drop(stalled);
    metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes == 0.0).await;
    assert_eq!(user.kv.clone().delete_range(delete).await.expect("deleted").into_inner().prev_kvs.len(), pairs.len());
    server.stop();
}

#[tokio::test]
async fn responses_larger_than_the_budget_arrive_complete() {
    let (server, _scratch) = start("complete", &[BUDGET_FLAG]).await;
    let user = User::of(&server, Caller::default()).await;
    let mut pairs = fill(&user).await;
    for txn in
        try_join_all((0..3).map(|_| user.txn([Request::RequestRange(range_request("k", "l"))]))).await.expect("txns")
    {
        let Some(Response::ResponseRange(range)) = &txn.responses[0].response else { panic!("no range") };
        assert_has(range, &pairs);
    }
    let limited = RangeRequest { limit: 100, ..range_request("k", "l") };
    let over_grpc = user.kv.clone().range(limited).await.expect("a range").into_inner();
    let (address, request) =
        (format!("127.0.0.1:{}", server.port), br#"{"key": "aw==", "range_end": "bA==", "limit": 100}"#);
    let mut exchange = Exchange::begin(&address, "POST", "/v3/kv/range", &[], Some(request)).expect("sent");
    exchange.set_timeout(std::time::Duration::from_secs(60)).expect("set");
    assert_eq!((exchange.head().expect("a head"), exchange.header("content-length")), (200, None));
    let (message, mut expected) = (Method::by_path("/v3/kv/range").expect("a method").response(), Vec::new());
    protojson::to_json(message, &prost::Message::encode_to_vec(&over_grpc), protojson::Escape::Minimal, &mut expected)
        .expect("JSON");
    assert!(exchange.rest().expect("a body") == expected, "the parts differ from the whole");

    let (sort_target, sort_order) = (SortTarget::Mod as i32, SortOrder::Descend as i32);
    let sorted = user.kv.clone().range(RangeRequest { sort_target, sort_order, ..range_request("k", "l") }).await;
    pairs.reverse();
    assert_has(sorted.expect("a range").get_ref(), &pairs);
    server.stop();
}
