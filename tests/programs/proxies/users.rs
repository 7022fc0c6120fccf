//! Users behind one gRPC proxy are separate callers of the member.

use super::Proxy;
use crate::common::{Server, etcdctl, http, until};
use client::rpc::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::{AuthenticateRequest, PutRequest};
use testkit::TempDir;
use tokio::task::JoinSet;
use tonic::Request;

#[tokio::test]
async fn a_user_whose_writes_wait_for_a_limit_holds_up_no_other() {
    /// Their values exceed the share of one connection.
    const WRITES: usize = 20;
    let scratch = TempDir::new("proxy-users");
    let flags = ["--bcrypt-cost=4", "--response-memory-budget=16MiB", "--metrics-prefixes=always"];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let run = |port, command: &str| etcdctl(port, &Vec::from_iter(command.split(' '))).expect(command);
    for name in ["root", "alice"] {
        run(server.port, &format!("user add {name}:pw"));
        run(server.port, &format!("user grant-role {name} root"));
    }
    run(server.port, "limit set user alice --writes-per-second=0.001");
    run(server.port, "auth enable");
    run(proxy.port, "--user=alice:pw put first 1");

    let login = AuthenticateRequest { name: "alice".into(), password: "pw".into() };
    let token = AuthClient::new(proxy.channel().await).authenticate(login).await.expect("a login").into_inner().token;
    let mut writes = JoinSet::new();
    for mut kv in vec![proxy.kv().await; WRITES] {
        let mut put =
            Request::new(PutRequest { key: "k".into(), value: vec![0; 500_000].into(), ..Default::default() });
        put.metadata_mut().insert("token", token.parse().expect("text"));
        writes.spawn(async move { kv.put(put).await });
    }
    let shows = |line: &str| http(server.port, "GET", "/metrics").1.lines().any(|shown| shown == line);
    let all_wait = format!("quorate_caller_waiting_requests{{caller=\"alice\"}} {WRITES}");
    until("her writes to wait", async || shows(&all_wait).then_some(())).await;

    assert_eq!(run(proxy.port, "--user=root:pw put other 1").trim(), "OK");
    assert!(shows(&all_wait));
    assert!(shows("quorate_caller_connections{caller=\"alice\"} 1"), "both of her logins share it");
}
