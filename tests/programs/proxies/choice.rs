//! Which members the gRPC proxy uses. Here, relays before one member play several members.

use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::v3electionpb::election_client::ElectionClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, RangeRequest, WatchCreateRequest};
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use proto::v3lockpb::LockRequest;
use testkit::ports::free_ports;
use testkit::{TempDir, WAIT_TIMEOUT};
use tokio::time::timeout;
use tonic::Code;

use super::links::{Links, Traffic};
use super::{Proxy, Renewals, Stream};
use crate::auth;
use crate::common::{Server, get, http, put, until};

#[tokio::test]
async fn calls_leave_a_silent_member_for_another_one_with_the_same_host_name() {
    if !testkit::process::command("unshare").args(["--mount", "true"]).status().is_ok_and(|it| it.success()) {
        return testkit::skip("no namespace for a host name of its own (root, unshare)");
    }
    let scratch = TempDir::new("proxy-host-name");
    let server = Server::start(&scratch.path().join("m"), &[]).await;
    let (first, second, port) = (Links::default(), Links::default(), free_ports(1));
    first.relay_at(&format!("127.0.0.2:{port}"), server.port).await;
    second.relay_at(&format!("127.0.0.3:{port}"), server.port).await;
    second.set(Traffic::ResponsesWait);
    let hosts = scratch.path().join("hosts");
    std::fs::write(&hosts, "127.0.0.2 members.test\n127.0.0.3 members.test\n").expect("written");
    let mut command = testkit::process::command("unshare");
    command.args(["--mount", "sh", "-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#]).arg(hosts);
    command.arg(env!("CARGO_BIN_EXE_etcd")).env("RESOLV_MULTI", "on");
    let endpoints = format!("--endpoints=members.test:{port}");
    let proxy = Proxy::start_by(command, "grpc-proxy", &[&endpoints]).await;

    let channel = proxy.channel().await;
    LeaseClient::new(channel.clone()).lease_grant(LeaseGrantRequest { ttl: 600, id: 1 }).await.expect("a lease");
    let mut renewals = Renewals::open(channel.clone(), &auth::Caller::default(), 1).await;
    let mut watches = Stream::open(channel.clone()).await;
    watches.create(WatchCreateRequest { key: "k".into(), ..Default::default() }).await;
    let campaign = CampaignRequest { name: "e".into(), lease: 1, ..Default::default() };
    let (mut direct, mut proxied) = (ElectionClient::new(server.channel().await), ElectionClient::new(channel));
    direct.campaign(campaign).await.expect("a leader");
    let mut leaders = proxied.observe(LeaderRequest { name: "e".into() }).await.expect("a stream").into_inner();
    leaders.message().await.expect("the first leader");

    first.set(Traffic::ResponsesWait);
    second.set(Traffic::Flows);
    put(&mut server.kv().await, "k", b"v".to_vec()).await.expect("a put");
    let all_move = async {
        assert_eq!(get(&mut proxy.kv().await, "k").await.count, 1);
        assert_eq!(renewals.renew().await, 600);
        assert_eq!(watches.values(1).await, ["v"]);
        assert_eq!(leaders.message().await.expect_err("an open end").code(), Code::Unavailable);
        for _ in 0..4 {
            put(&mut proxy.kv().await, "k", vec![]).await.expect("a put at the other member");
        }
    };
    timeout(WAIT_TIMEOUT, all_move).await.expect("no call stays");
}

/// Pings would begin after 10 s of silence, and a member may forbid them.
#[tokio::test]
async fn members_get_no_pings_by_default() {
    let scratch = TempDir::new("proxy-pings");
    let server = Server::start(&scratch.path().join("m"), &[]).await;
    let links = Links::default();
    let flags = ["--endpoints", &links.relay(server.port).await, "--dial-keepalive-timeout=1ms"];
    let proxy = Proxy::start("grpc-proxy", &flags).await;
    let mut kv = proxy.kv().await;
    put(&mut kv, "k", vec![]).await.expect("a put");
    links.set(Traffic::ResponsesWait);
    let mut waiting = std::pin::pin!(put(&mut kv, "k", vec![]));
    timeout(std::time::Duration::from_secs(11), &mut waiting).await.expect_err("the connection stays");
    links.set(Traffic::Flows);
    waiting.await.expect("a late response");
}

#[tokio::test]
async fn an_invalid_endpoint_is_skipped() {
    let scratch = TempDir::new("proxy-invalid");
    let server = Server::start(&scratch.path().join("m"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &[&format!("--endpoints=tcp://127.0.0.1:1,{}", server.url())]).await;
    put(&mut proxy.kv().await, "k", vec![]).await.expect("a put");
}

#[tokio::test]
async fn a_response_has_no_content_length() {
    let scratch = TempDir::new("proxy-length");
    let server = Server::start(&scratch.path().join("m"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &[&format!("--endpoints={}", server.url())]).await;
    let response = proxy.kv().await.range(RangeRequest { key: "k".into(), ..Default::default() }).await;
    assert_eq!(response.expect("a range").metadata().get("content-length"), None);
}

#[tokio::test]
async fn endpoints_are_synchronized_with_authentication() {
    let scratch = TempDir::new("proxy-sync");
    let server = Server::start(&scratch.path().join("m"), &["--bcrypt-cost=4"]).await;
    let root = auth::enable(&server).await;
    let links = Links::default();
    let relay = links.relay(server.port).await;
    let flags = ["--endpoints", &relay, "--endpoints-auto-sync-interval=50ms"];
    let proxy = Proxy::start("grpc-proxy", &flags).await;
    let read = async || {
        let range = RangeRequest { key: "k".into(), ..Default::default() };
        proxy.kv().await.range(root.ask(range)).await.expect("a range");
    };
    // When the proxy asks again, it has used the first list.
    until("two member lists", async || {
        read().await;
        let page = http(server.port, "GET", "/metrics").1;
        let line = page.lines().find(|line| line.contains(r#"{grpc_code="OK",grpc_method="MemberList""#))?;
        line.rsplit(' ').next()?.parse::<u32>().ok().filter(|lists| *lists >= 2)
    })
    .await;
    links.set(Traffic::ResponsesWait);
    timeout(WAIT_TIMEOUT, read()).await.expect("the proxy knows the member's own URL");
}

#[tokio::test]
async fn a_waiting_lock_stays_and_a_leasing_session_ends() {
    let scratch = TempDir::new("proxy-stay");
    let server = Server::start(&scratch.path().join("m"), &[]).await;
    let (first, second) = (Links::default(), Links::default());
    let endpoints = format!("--endpoints={},{}", first.relay(server.port).await, second.relay(server.port).await);
    second.set(Traffic::ResponsesWait);
    let proxy = Proxy::start("grpc-proxy", &[&endpoints, "--experimental-leasing-prefix=own/"]).await;
    let (mut direct, channel) = (server.kv().await, proxy.channel().await);
    put(&mut direct, "lock/holder", vec![]).await.expect("a holder");
    put(&mut direct, "k", vec![]).await.expect("a put");
    until("the proxy to own the key", async || {
        get(&mut proxy.kv().await, "k").await;
        get(&mut direct, "own/k").await.kvs.pop()
    })
    .await;
    let observe = LeaderRequest { name: "lock".into() };
    let mut holders = ElectionClient::new(channel.clone()).observe(observe).await.expect("a stream").into_inner();
    holders.message().await.expect("the holder");
    let lock = LockRequest { name: "lock".into(), lease: 0 };
    let waiter = tokio::spawn(async move { LockClient::new(channel).lock(lock).await });
    let waiters = RangeRequest { key: "lock/".into(), range_end: "lock/holder".into(), ..Default::default() };
    let queued = until("the waiter", async || direct.range(waiters.clone()).await.ok()?.into_inner().kvs.pop()).await;

    first.set(Traffic::ResponsesWait);
    second.set(Traffic::Flows);
    // This stream is the last to leave a member.
    timeout(WAIT_TIMEOUT, holders.message()).await.expect("in time").expect_err("an open end");
    until("the end of the session", async || get(&mut direct, "own/k").await.kvs.is_empty().then_some(())).await;
    direct
        .delete_range(DeleteRangeRequest { key: "lock/holder".into(), ..Default::default() })
        .await
        .expect("a release");
    first.set(Traffic::Flows);
    let held = timeout(WAIT_TIMEOUT, waiter).await.expect("in time").expect("no panic").expect("the lock");
    assert_eq!(held.into_inner().key, queued.key);
}
