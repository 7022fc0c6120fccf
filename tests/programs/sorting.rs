//! Sorted ranges with a limit.

use crate::common::{Server, etcdctl, put};
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest};
use testkit::TempDir;

#[tokio::test]
async fn a_sort_without_an_order_returns_the_first_keys_of_all() {
    let scratch = TempDir::new("sort-limit");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut kv = server.kv().await;
    // By every target, the last key by name comes first.
    for (number, key) in [0, 1, 1, 2, 2, 3, 3].into_iter().zip(["e", "d", "d", "c", "c", "b", "b"]) {
        put(&mut kv, key, vec![number]).await.expect("put");
    }
    let check = |response: &RangeResponse, target| {
        let keys = Vec::from_iter(response.kvs.iter().map(|kv| &kv.key[..]));
        assert_eq!((keys, response.more, response.count), (vec![&b"e"[..]], true, 4), "{target:?}");
    };
    for target in [SortTarget::Create, SortTarget::Mod, SortTarget::Version, SortTarget::Value] {
        let (key, range_end) = ("a".into(), "f".into());
        let range = RangeRequest { key, range_end, limit: 1, sort_target: target as i32, ..Default::default() };
        check(kv.range(range.clone()).await.expect("a range").get_ref(), target);
        let write = Request::RequestPut(PutRequest { key: "other".into(), ..Default::default() });
        for requests in [vec![Request::RequestRange(range.clone())], vec![write, Request::RequestRange(range.clone())]]
        {
            let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
            let mut txn = kv.txn(TxnRequest { success, ..Default::default() }).await.expect("a txn").into_inner();
            let Some(Response::ResponseRange(range)) = txn.responses.pop().and_then(|op| op.response) else {
                panic!("the last response is no range");
            };
            check(&range, target);
        }
    }
    for stream in ["--stream=false", "--stream"] {
        let oldest = etcdctl(server.port, &["get", "a", "f", "--sort-by=CREATE", "--limit=1", "--keys-only", stream]);
        assert_eq!(oldest.as_deref(), Ok("e\n\n"), "{stream}");
    }
    server.stop();
}
