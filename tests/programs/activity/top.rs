//! The figures of `top`, and the callers of slow requests.

use crate::auth::{DENIED, add, enable, error_of, login};
use crate::common::{Server, until};
use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::quoratepb::activity_client::ActivityClient;
use proto::authpb::permission::Type;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::quoratepb::{AuditStatusRequest, Load, TopRequest};
use testkit::TempDir;

fn row<'a>(rows: &'a [Load], name: &str) -> Option<&'a Load> {
    rows.iter().find(|row| row.name == name)
}

#[tokio::test]
async fn top_and_the_log_name_callers() {
    let scratch = TempDir::new("top");
    let flags = ["--bcrypt-cost=4", "--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns"];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    let root = enable(&server).await;
    add(&mut AuthClient::new(server.channel().await), &root, "ann", Type::Readwrite, ("/a/", "/a0")).await;
    let ann = login(&server, "ann", "ann-pw").await.expect("a token");
    let (mut kv, mut activity) = (server.kv().await, ActivityClient::new(server.channel().await));
    let put =
        |key: &'static str| ann.ask(PutRequest { key: key.into(), value: vec![7; 1000].into(), ..Default::default() });
    let range = || ann.ask(RangeRequest { key: "/a/b/".into(), range_end: "/a/b0".into(), ..Default::default() });

    // Slow requests are kept before anybody asks.
    kv.put(put("/a/b/1")).await.expect("put");
    kv.range(range()).await.expect("range");
    let first = activity.top(root.ask(TopRequest { limit: 2 })).await.expect("top").into_inner();
    assert_eq!((first.window_ms, first.callers.len()), (0, 0));
    let slow: Vec<_> = first.slow_requests.iter().map(|s| (&*s.caller, &*s.method, &s.key[..], &*s.code)).collect();
    assert_eq!(slow, [("ann", "Range", &b"/a/b/"[..], "OK"), ("ann", "Put", b"/a/b/1", "OK")]);
    let address = &first.slow_requests[0].address;
    assert!(address.starts_with("127.0.0.1:") && first.slow_requests[0].sent_bytes > 1000, "{first:?}");
    for message in ["request stats", "read-only range"] {
        let parts = [message, "\"caller-name\":\"ann\"", &format!("\"remote\":\"{address}\"")];
        assert!(server.log().lines().any(|line| parts.iter().all(|part| line.contains(part))), "{}", server.log());
    }

    // On a stalled machine, calls may leave the window before the report.
    let top = until("a report of four calls", async || {
        kv.put(put("/a/b/1")).await.expect("put");
        kv.put(put("/a/b/2")).await.expect("put");
        kv.put(put("/z/1")).await.expect_err("denied");
        kv.range(range()).await.expect("range");
        let top = activity.top(root.ask(TopRequest::default())).await.expect("top").into_inner();
        row(&top.callers, "ann").is_some_and(|ann| ann.calls == 4).then_some(top)
    })
    .await;
    let counts = |rows, name| {
        row(rows, name).map(|row| (row.calls, row.errors, row.received_bytes / 1000, row.sent_bytes / 1000))
    };
    assert_eq!(counts(&top.callers, "ann"), Some((4, 1, 3, 2)));
    assert_eq!(counts(&top.prefixes, "/a/b/"), Some((3, 0, 2, 2)));
    assert_eq!(counts(&top.prefixes, "/z/"), Some((1, 1, 1, 0)));
    assert_eq!(counts(&top.methods, "Put"), Some((3, 1, 3, 0)));
    assert_eq!(row(&top.callers, "ann").map(|ann| &ann.address), Some(address));

    assert_eq!(error_of(&activity.top(ann.ask(TopRequest::default())).await.expect_err("only root")), DENIED);
    let audit = AuditStatusRequest::default();
    assert_eq!(error_of(&activity.audit_status(ann.ask(audit)).await.expect_err("only root")), DENIED);
    assert!(!activity.audit_status(root.ask(audit)).await.expect("a status").into_inner().enabled);
}
