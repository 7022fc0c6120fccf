//! The memory budget.

use super::*;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::response_op::Response;
use protojson::table::Method;
use std::time::Duration;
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
async fn connections_that_read_nothing_pay_for_those_that_need_memory() {
    let (server, _scratch) = start("budget", &[BUDGET_FLAG]).await;
    let [_, ann, bob] = users(&server).await;
    let pairs = fill(&ann).await;
    assert_eq!(metric(&server, "memory_budget_bytes"), BUDGET);
    let all = range_request("k", "l");
    let txn = txn_request([Request::RequestRange(all.clone())]);
    for method in ["Range", "Txn", "RangeStream"] {
        let stall =
            |_| if method == "Txn" { ann.stall(&server, method, &txn, 6) } else { ann.stall(&server, method, &all, 6) };
        let dropped = metric(&server, "dropped_calls_total");
        let stalled: Vec<_> = (0..10).map(stall).collect();
        metric_becomes(&server, "waiting_requests", |count| count > 0.0).await;
        let reserved = metric(&server, "memory_reserved_bytes");
        assert!(reserved > BUDGET / 4.0 && reserved <= BUDGET, "{method}: {reserved}");
        ann.put("small", "1").await.expect("a small write");
        assert_eq!(ann.range("small", "").await.expect("a small read").count, 1);
        assert_has(&bob.range("k", "l").await.expect("larger than the budget"), &pairs);
        assert_has(&ann.range("k", "l").await.expect("on a connection that is read"), &pairs);
        metric_becomes(&server, "dropped_calls_total", |count| count > dropped).await;
        drop(stalled);
        metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes == 0.0).await;
    }
    server.writes(r#"makes no progress","caller-name":"ann""#).await;
    server.stop();
}

#[tokio::test]
async fn an_operator_can_choose_to_refuse() {
    let (server, _scratch) = start("refuse", &[BUDGET_FLAG, "--overload-action=refuse"]).await;
    let user = User::of(&server, Caller::default()).await;
    let pairs = fill(&user).await;
    let (txn, mut stalled) = (txn_request([Request::RequestRange(range_request("k", "l"))]), Vec::new());
    let refusal = until("a refusal", async || {
        stalled.extend((0..10).map(|_| user.stall(&server, "Txn", &txn, 3)));
        user.range("k", "l").await.err()
    });
    assert_eq!(refusal.await.message(), TOO_MANY);
    // A write is applied before the size of its response is known, so that waits.
    let delete = DeleteRangeRequest { prev_kv: true, ..delete_request("k", "l") };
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
    exchange.set_timeout(std::time::Duration::from_mins(1)).expect("set");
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

#[tokio::test]
async fn a_transaction_of_small_large_and_sorted_reads_has_each_result_in_its_place() {
    let (server, _scratch) = start("mixed", &[BUDGET_FLAG]).await;
    let user = User::of(&server, Caller::default()).await;
    let pairs = fill(&user).await;
    let read = |number: usize| match number % 40 {
        7 => range_request("k01", "k03"),
        9 => RangeRequest { sort_target: SortTarget::Value as i32, limit: 1, ..range_request("k05", "k06") },
        10..14 => range_request("absent", ""),
        _ => range_request(&pairs[number].0, ""),
    };
    let txn = user.txn((0..KEYS).map(|number| Request::RequestRange(read(number)))).await.expect("a transaction");
    assert_eq!(txn.responses.len(), KEYS);
    for (number, op) in txn.responses.into_iter().enumerate() {
        let Some(Response::ResponseRange(within)) = op.response else { panic!("no range") };
        let alone = user.kv.clone().range(read(number)).await.expect("a range").into_inner();
        assert!(RangeResponse { header: alone.header, ..within } == alone, "operation {number}");
    }
    metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes == 0.0).await;
    server.stop();
}

#[tokio::test]
async fn a_large_write_and_its_event_have_all_previous_values() {
    let (server, _scratch) = start("previous", &[BUDGET_FLAG]).await;
    let user = User::of(&server, Caller::default()).await;
    let pairs = fill(&user).await;
    let watch = async |start_revision| {
        let (key, range_end) = ("k".into(), "l".into());
        let create = WatchCreateRequest { key, range_end, start_revision, prev_kv: true, ..Default::default() };
        let request = WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) };
        let mut client = WatchClient::new(server.channel().await).max_decoding_message_size(usize::MAX);
        let mut responses = client.watch(tokio_stream::iter([request])).await.expect("a stream").into_inner();
        assert!(responses.message().await.expect("no error").expect("a response").created);
        responses
    };
    let early = watch(0).await;
    let delete = DeleteRangeRequest { prev_kv: true, ..delete_request("k", "l") };
    let all = || Request::RequestRange(range_request("k", "l"));
    let txn = user.txn([all(), Request::RequestDeleteRange(delete), all()]).await.expect("a transaction");
    let responses: Vec<_> = txn.responses.iter().flat_map(|op| &op.response).collect();
    let [Response::ResponseRange(before), Response::ResponseDeleteRange(deleted), Response::ResponseRange(after)] =
        responses[..]
    else {
        panic!("other responses")
    };
    assert_has(before, &pairs);
    assert!(deleted.prev_kvs == before.kvs && after.kvs.is_empty());
    let late = watch(txn.header.expect("a header").revision).await;
    for mut responses in [early, late] {
        let events = responses.message().await.expect("no error").expect("one response for the revision").events;
        assert!(events.iter().map(|event| event.prev_kv.as_ref()).eq(before.kvs.iter().map(Some)));
    }
    server.stop();
}

#[tokio::test]
async fn writers_that_together_exceed_the_budget_all_succeed() {
    let (server, _scratch) = start("writers", &[BUDGET_FLAG]).await;
    let value = "v".repeat(1 << 20);
    let write = async |_| {
        let user = User::of(&server, Caller::default()).await;
        user.put("k", &value).await.and(user.put("k", &value).await)
    };
    try_join_all((0..10).map(write)).await.expect("no refusal");
    server.stop();
}

/// etcd3gw parses each chunk as a message.
#[tokio::test]
async fn a_large_event_is_one_chunk() {
    let (server, _scratch) = start("chunk", &[BUDGET_FLAG]).await;
    let value = "v".repeat(300_000);
    User::of(&server, Caller::default()).await.put("k", &value).await.expect("put");
    let create = r#"{"create_request": {"key": "aw==", "start_revision": 1}}"#;
    let mut connection = TcpStream::connect(("127.0.0.1", server.port)).expect("connected");
    write!(connection, "POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: {}\r\n\r\n{create}", create.len())
        .expect("sent");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(connection)).map(|line| line.expect("a line"));
    assert!(lines.by_ref().any(|line| line.contains(r#""created":true"#)));
    let [_, length, line] = std::array::from_fn(|_| lines.next().expect("a chunk"));
    assert_eq!(usize::from_str_radix(&length, 16), Ok(line.len() + 1));
    assert!(line.len() > value.len() && serde_json::from_str::<serde_json::Value>(&line).is_ok());
    server.stop();
}

#[tokio::test]
async fn idle_connections_pay_for_the_buffers_that_large_heads_have_left() {
    use std::io::{Read, Write};
    let (server, _scratch) = start("heads", &[BUDGET_FLAG]).await;
    let head = format!("GET /version HTTP/1.1\r\nHost: x\r\nCookie: {}\r\n\r\n", "c".repeat(380_000));
    let ask = |_| {
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", server.port)).expect("connected");
        stream.write_all(head.as_bytes()).expect("sent");
        let mut status = [0; 12];
        stream.read_exact(&mut status).expect("answered");
        assert_eq!(&status, b"HTTP/1.1 200");
        stream
    };
    let idle: Vec<_> = (0..25).map(ask).collect();
    metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes > BUDGET / 2.0 && bytes <= BUDGET).await;
    drop(idle);
    metric_becomes(&server, "memory_reserved_bytes", |bytes| bytes == 0.0).await;
    server.stop();
}

#[tokio::test]
async fn unread_json_watches_do_not_wait_for_each_other_for_ever() {
    use std::io::Write;
    let (server, _scratch) = start("json-watches", &[BUDGET_FLAG]).await;
    let user = User::of(&server, Caller::default()).await;
    for number in 0..60 {
        user.put(&format!("k{number:03}"), &"v".repeat(100_000)).await.expect("put");
    }
    let body = r#"{"create_request":{"key":"aw==","range_end":"bA==","start_revision":1}}"#;
    let watch = async |number: u8| {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.set_recv_buffer_size(4096).expect("a small buffer");
        socket.bind(([127, 0, 1, 1 + number % 50], 0).into()).expect("an address");
        let stream = socket.connect(([127, 0, 0, 1], server.port).into()).await.expect("connected");
        let mut stream = stream.into_std().expect("a stream");
        write!(stream, "POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            .expect("sent");
        stream
    };
    let mut unread = Vec::new();
    for number in 0..150 {
        unread.push(watch(number).await);
    }
    metric_becomes(&server, "waiting_requests", |count| count > 0.0).await;
    let read =
        until("a large read", async || tokio::time::timeout(Duration::from_secs(5), user.range("k001", "")).await.ok());
    assert_eq!(read.await.expect("read").kvs[0].value.len(), 100_000);
    drop(unread);
    server.stop();
}
