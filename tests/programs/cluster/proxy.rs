//! Quorate's own commands through a gRPC proxy with several members behind it.

use super::Cluster;
use crate::common::{etcdctl, until};
use crate::proxies::Proxy;
use testkit::TempDir;

#[tokio::test]
async fn a_proxy_reports_on_all_members_and_a_namespace_is_not_mistaken() {
    let archive = TempDir::new("proxy-archive");
    let folder = archive.path().join("archive").display().to_string();
    let cluster = Cluster::form("proxy", &["--archive-to", &folder]).await;
    let endpoints = [0, 1, 2].map(|index| cluster.server(index).url()).join(",");
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &endpoints, "--namespace", "ns/"]).await;
    let top = || etcdctl(proxy.port, &["top", "--once", "--interval=100ms"]).expect("a report");
    until("connections to all members", async || top().starts_with("3 members").then_some(())).await;
    for index in 0..3 {
        cluster.put(index, &format!("via{index}/k"), "v").await.expect("put");
    }
    let report = top();
    assert!((0..3).all(|index| report.contains(&format!("via{index}/"))), "{report}");

    etcdctl(proxy.port, &["archive", "status", "--wait=60s"]).expect("the archive catches up");
    for _ in 0..3 {
        let status = etcdctl(proxy.port, &["archive", "status", "-w", "json"]).expect("a status");
        assert!(status.contains(r#""writing":true"#), "{status}");
    }
    for words in [
        &["limit", "set", "quota", "a/", "--keys=2"][..],
        &["limit", "list"],
        &["archive", "undelete", &folder, "via0/", "--at-revision=4", "--yes"],
    ] {
        let refusal = etcdctl(proxy.port, words).expect_err("a refusal");
        assert!(refusal.contains("can't work through a proxy with --namespace"), "{refusal}");
    }
    assert_eq!(cluster.get(0, "ns/via0/k").await, None);
}
