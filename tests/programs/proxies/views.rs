//! What clients see through a proxy: their own keys, and current values.

use std::io::{Read, Write};
use testkit::TempDir;
use testkit::ports::free_ports;

use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::etcdserverpb::cluster_client::ClusterClient;
use client::rpc::quoratepb::accounting_client::AccountingClient;
use client::rpc::quoratepb::activity_client::ActivityClient;
use client::rpc::quoratepb::archive_client::ArchiveClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use proto::authpb::permission::Type;
use proto::etcdserverpb::*;
use proto::quoratepb::{ArchiveStatusRequest, AuditStatusRequest, TopRequest, UsageRequest};
use proto::v3lockpb::LockRequest;
use tonic::Code;

use super::{Proxy, Stream};
use crate::auth::{self, DENIED, error_of};
use crate::common::{Server, get, http, put, until};

fn all() -> RangeRequest {
    RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() }
}

fn keys(answer: &RangeResponse) -> Vec<&[u8]> {
    answer.kvs.iter().map(|kv| kv.key.as_ref()).collect()
}

#[tokio::test]
async fn quorates_own_calls_pass_the_proxy() {
    let scratch = TempDir::new("own-calls");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url(), "--namespace", "ns/"]).await;
    for key in ["ns/a/1", "ns/a/2", "other/1"] {
        put(&mut server.kv().await, key, vec![]).await.expect("put");
    }
    let channel = proxy.channel().await;
    let request = UsageRequest { depth: 1, ..Default::default() };
    let usage = AccountingClient::new(channel.clone()).usage(request).await.expect("usage").into_inner();
    let rows: Vec<_> = usage.total.iter().chain(&usage.prefixes).map(|row| (row.prefix.as_ref(), row.keys)).collect();
    assert_eq!(rows, [(&b""[..], 2), (b"a/", 2)]);
    let mut activity = ActivityClient::new(channel.clone());
    let top = activity.top(TopRequest::default()).await.expect("top").into_inner();
    let audit = activity.audit_status(AuditStatusRequest::default()).await.expect("a status").into_inner();
    let archive = ArchiveClient::new(channel).archive_status(ArchiveStatusRequest {}).await.expect("a status");
    let headers = [top.header, audit.header, archive.into_inner().header];
    assert_eq!(headers.map(|header| header.expect("a header").revision), [4; 3]);
}

#[tokio::test]
async fn a_namespace_hides_other_keys() {
    let scratch = TempDir::new("namespace");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url(), "--namespace", "ns/"]).await;
    let (mut inside, mut outside) = (proxy.kv().await, server.kv().await);
    put(&mut outside, "other", vec![]).await.expect("put");
    let mut stream = Stream::open(proxy.channel().await).await;
    stream.create(WatchCreateRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() }).await;
    put(&mut inside, "a", b"1".to_vec()).await.expect("put");
    let seen = stream.next().await.events.remove(0).kv.expect("a key");
    assert_eq!(seen.key.as_ref(), b"a");
    assert_eq!(keys(&inside.range(all()).await.expect("a range").into_inner()), [b"a"]);
    assert_eq!(keys(&outside.range(all()).await.expect("a range").into_inner()), [&b"ns/a"[..], b"other"]);
    let lock = LockRequest { name: "l".into(), lease: 0 };
    let held = LockClient::new(proxy.channel().await).lock(lock).await.expect("locked").into_inner();
    assert!(held.key.starts_with(b"l/"));
    assert_eq!(get(&mut inside, std::str::from_utf8(&held.key).expect("a text")).await.kvs.len(), 1);
    let everything = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
    assert_eq!(inside.delete_range(everything).await.expect("deleted").into_inner().deleted, 2);
    assert_eq!(get(&mut outside, "other").await.kvs.len(), 1);
}

#[tokio::test]
async fn responses_are_cached_per_user() {
    let scratch = TempDir::new("shared-answers");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost", "4"]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let (mut kv, mut direct) = (proxy.kv().await, server.kv().await);
    let ask = |serializable| RangeRequest { key: "k".into(), serializable, ..Default::default() };
    for value in 0..20u8 {
        // A change through the proxy removes the cached value, and linearizable reads do not use the cache.
        let through = if value % 2 == 0 { &mut kv } else { &mut direct };
        put(through, "k", vec![value]).await.expect("put");
        let read = kv.range(ask(value % 2 == 0)).await.expect("a range").into_inner();
        assert_eq!(read.kvs[0].value.as_ref(), [value]);
    }
    let mut users = AuthClient::new(server.channel().await);
    let nobody = auth::Caller::default();
    auth::add(&mut users, &nobody, "alice", Type::Readwrite, ("k", "")).await;
    auth::add(&mut users, &nobody, "bob", Type::Readwrite, ("b", "")).await;
    let root = AuthUserAddRequest { name: "root".into(), password: "root-pw".into(), ..Default::default() };
    users.user_add(root).await.expect("a user");
    let rooted = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    users.user_grant_role(rooted).await.expect("granted");
    AuthClient::new(proxy.channel().await).auth_enable(AuthEnableRequest {}).await.expect("enabled");
    let alice = auth::login(&server, "alice", "alice-pw").await.expect("alice");
    let bob = auth::login(&server, "bob", "bob-pw").await.expect("bob");
    for _ in 0..3 {
        assert_eq!(kv.range(alice.ask(ask(true))).await.expect("hers").into_inner().kvs.len(), 1);
        assert_eq!(error_of(&kv.range(bob.ask(ask(true))).await.expect_err("not his")), DENIED);
        assert!(kv.range(ask(true)).await.is_err(), "nobody's");
    }
}

#[tokio::test]
async fn proxies_list_each_other_and_report_health() {
    let scratch = TempDir::new("registered");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let url = server.url();
    let flags = ["--endpoints", &url, "--resolver-prefix", "proxies", "--resolver-ttl", "60"];
    let (one, two) = (Proxy::start("grpc-proxy", &flags).await, Proxy::start("grpc-proxy", &flags).await);
    let mut wanted = [&one, &two].map(|proxy| format!("127.0.0.1:{}", proxy.port));
    wanted.sort();
    let mut cluster = ClusterClient::new(one.channel().await);
    until("both proxies to be members", async || {
        let list = cluster.member_list(MemberListRequest::default()).await.expect("a list").into_inner();
        let urls: Vec<String> = list.members.into_iter().flat_map(|member| member.client_urls).collect();
        (urls == wanted).then_some(())
    })
    .await;
    let healthy = (200, "{\"health\":\"true\",\"reason\":\"\"}".to_owned());
    assert_eq!((http(one.port, "GET", "/health"), http(one.port, "GET", "/proxy/health")), (healthy.clone(), healthy));
    assert!(http(one.port, "GET", "/metrics").1.contains("etcd_server_has_leader 1"));
    assert_eq!((http(one.port, "GET", "/version").0, http(one.port, "POST", "/health").0), (404, 405));
    server.kill();
    assert_eq!(http(one.port, "GET", "/health").0, 503);
}

#[tokio::test]
async fn profiles_are_served_if_enabled() {
    // Profiles are of the proxy itself, so no cluster is needed.
    let [with, without] = [&["--enable-pprof"][..], &[]].map(|flags| Proxy::start("grpc-proxy", flags));
    let (with, without) = (with.await, without.await);
    let (status, threads) = http(with.port, "GET", "/debug/pprof/threads?debug=1");
    assert!(status == 200 && !threads.is_empty(), "{status} {threads}");
    assert!(http(with.port, "GET", "/debug/pprof/cmdline").1.contains("--enable-pprof"));
    assert_eq!(http(with.port, "GET", "/debug/pprof").0, 301);
    assert_eq!(http(without.port, "GET", "/debug/pprof/").0, 404);
}

#[tokio::test]
async fn defrag_succeeds_only_if_it_has_reached_every_member() {
    let scratch = TempDir::new("proxied-defrag");
    let first = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let second = Server::start(&scratch.path().join("m2.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &format!("{},{}", first.url(), second.url())]).await;
    let defrag = || crate::common::etcdctl(proxy.port, &["defrag", "--command-timeout=60s"]);
    let count = |server: &Server| server.log().matches("finished defragmenting directory").count();
    defrag().expect("both are defragmented");
    until("both logs", async || ([count(&first), count(&second)] == [1, 1]).then_some(())).await;
    first.kill();
    assert!(defrag().is_err());
    until("the second log", async || (count(&second) == 2).then_some(())).await;
}

#[tokio::test]
async fn a_gateway_skips_stopped_members() {
    let scratch = TempDir::new("tcp");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let dead = free_ports(2);
    let endpoints = format!("127.0.0.1:{dead},{}", server.url());
    let gateway = Proxy::start("gateway", &["--endpoints", &endpoints]).await;
    for value in 0..4 {
        put(&mut gateway.kv().await, "k", vec![value]).await.expect("put");
    }
    assert_eq!(get(&mut server.kv().await, "k").await.kvs[0].version, 4);
}

#[tokio::test]
async fn both_sides_support_tls() {
    let scratch = TempDir::new("secured-sides");
    let (plain, secured) = (free_ports(2), free_ports(2));
    let urls = format!("http://127.0.0.1:{plain},https://127.0.0.1:{secured}");
    let mut server =
        Server::spawn(&scratch.path().join("m1.etcd"), plain, &["--listen-client-urls", &urls, "--auto-tls"]);
    server.ready().await;
    let (endpoint, dir) = (format!("https://127.0.0.1:{secured}"), scratch.path().join("proxy").display().to_string());
    let flags = ["--endpoints", &endpoint, "--insecure-skip-tls-verify", "--auto-tls", "--data-dir", &dir];
    let proxy = Proxy::start("grpc-proxy", &flags).await;
    let lax = tls::Settings { skip_verify: true, ..tls::Settings::default() };
    let client = client::Client::new(client::Config {
        endpoints: vec![format!("https://127.0.0.1:{}", proxy.port)],
        tls: Some(client::connector(&lax).expect("a connector")),
        ..client::Config::default()
    });
    let put = PutRequest { key: "k".into(), ..Default::default() };
    client.expect("a client").call(&client::methods::PUT, put).await.expect("put");
    assert_eq!(get(&mut server.kv().await, "k").await.kvs.len(), 1);
    let mut head = [0; 12];
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", proxy.port)).expect("connected");
    stream.write_all(b"GET /health HTTP/1.1\r\n\r\n").expect("sent");
    stream.read_exact(&mut head).expect("answered");
    assert_eq!(&head, b"HTTP/1.0 400", "it does not speak in the open");
}

#[tokio::test]
async fn invalid_and_oversized_requests_are_reported() {
    let scratch = TempDir::new("bounds");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url(), "--max-recv-bytes", "1000"]).await;
    let mut kv = proxy.kv().await;
    put(&mut kv, "k", vec![0; 2000]).await.expect("put");
    for serializable in [false, true] {
        let range = RangeRequest { key: "k".into(), serializable, ..Default::default() };
        let refused = kv.range(range).await.expect_err("it is too large");
        let is_too_large = refused.message().starts_with("grpc: received message larger than max (");
        assert!(is_too_large && refused.code() == Code::ResourceExhausted, "{refused:?}");
    }
    let path = "/etcdserverpb.Lease/LeaseKeepAlive";
    let ended = auth::raw::call(&proxy.channel().await, &auth::Caller::default(), path, vec![0xff]).await;
    assert_ne!(ended.expect_err("that was no renewal").code(), Code::Ok);
}
