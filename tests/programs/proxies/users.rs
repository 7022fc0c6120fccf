//! Users behind one gRPC proxy are separate callers of the member.

use super::{Proxy, Renewals, Stream};
use crate::auth::{self, Caller};
use crate::common::{Server, etcdctl, http, until};
use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{AuthenticateRequest, LeaseGrantRequest, PutRequest, WatchCreateRequest};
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

#[tokio::test]
async fn a_user_may_have_more_logins_than_a_connection_has_streams() {
    let scratch = TempDir::new("proxy-logins");
    let server = Server::start(&scratch.path().join("m"), &["--bcrypt-cost=4", "--max-concurrent-streams=16"]).await;
    LeaseClient::new(server.channel().await).lease_grant(LeaseGrantRequest { ttl: 600, id: 1 }).await.expect("a lease");
    auth::enable(&server).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let channel = proxy.channel().await;
    let log_in = async || {
        let login = AuthenticateRequest { name: "root".into(), password: "root-pw".into() };
        Caller(Some(AuthClient::new(channel.clone()).authenticate(login).await.expect("a login").into_inner().token))
    };
    let all_work = async {
        let mut copies = Vec::new();
        for _ in 0..20 {
            let caller = log_in().await;
            let create = WatchCreateRequest { key: "k".into(), ..Default::default() };
            let (watches, _) = Stream::open_with(channel.clone(), &caller, create).await;
            copies.push((watches, Renewals::open(channel.clone(), &caller, 1).await));
        }
        let put = PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
        proxy.kv().await.put(log_in().await.ask(put)).await.expect("a put");
        for (watches, renewals) in &mut copies {
            assert_eq!(watches.values(1).await, ["v"]);
            assert_eq!(renewals.renew().await, 600);
        }
    };
    tokio::time::timeout(testkit::WAIT_TIMEOUT, all_work).await.expect("each call gets a stream");
}
