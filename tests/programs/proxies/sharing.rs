//! The proxy combines the requests of many clients, without a visible difference for them.

use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use testkit::TempDir;
use tokio_stream::StreamExt;

use super::{Proxy, Stream};
use crate::common::{Server, http, put, until};
use client::rpc::etcdserverpb::lease_client::LeaseClient;

/// A value in the metrics of a server.
fn number(port: u16, page: &str, name: &str) -> f64 {
    let text = http(port, "GET", page).1;
    let line = text.lines().find(|line| line.split(' ').next() == Some(name));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or_else(|| panic!("{name} in {text}"))
}

async fn watchers_are(server: &Server, wanted: f64) {
    until("the number of watchers", async || {
        (number(server.port, "/metrics", "etcd_debugging_mvcc_watcher_total") == wanted).then_some(())
    })
    .await;
}

#[tokio::test]
async fn watches_are_shared_and_survive_their_member() {
    let scratch = TempDir::new("sharing");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let mut kv = proxy.kv().await;
    put(&mut kv, "k", b"before".to_vec()).await.expect("put");
    let mut streams = Vec::new();
    for _ in 0..10 {
        let mut stream = Stream::open(proxy.channel().await).await;
        for watch in 0..3 {
            let create = WatchCreateRequest { key: "k".into(), prev_kv: false, ..Default::default() };
            assert_eq!(stream.create(create).await.watch_id, watch);
        }
        streams.push(stream);
    }
    watchers_are(&server, 1.0).await;
    let port = server.port;
    server.kill();
    let mut server = Server::spawn(&data, port, &[]);
    server.ready().await;
    let mut direct = server.kv().await;
    for value in 0..20 {
        put(&mut direct, "k", value.to_string().into_bytes()).await.expect("put");
    }
    let wanted: Vec<String> = (0..20).flat_map(|value| std::iter::repeat_n(value.to_string(), 3)).collect();
    for stream in &mut streams {
        let mut received = stream.values(60).await;
        // The three watches of a stream may progress independently.
        received.sort_by_key(|value| value.parse::<u32>().expect("a number"));
        assert_eq!(received, wanted);
    }
    assert_eq!(number(proxy.port, "/proxy/metrics", "etcd_grpc_proxy_watchers_coalescing_total"), 29.0);
    drop(streams);
    watchers_are(&server, 0.0).await;
}

#[tokio::test]
async fn shared_watches_support_cancellation_and_progress() {
    let scratch = TempDir::new("progress");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let mut kv = proxy.kv().await;
    let mut stream = Stream::open(proxy.channel().await).await;
    let all = WatchCreateRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let one = WatchCreateRequest { key: "one".into(), watch_id: 7, ..Default::default() };
    assert_eq!((stream.create(all).await.watch_id, stream.create(one.clone()).await.watch_id), (0, 7));
    let again = stream.create(one).await;
    assert_eq!((again.canceled, again.watch_id), (true, -1), "the number is taken");
    let written = put(&mut kv, "x", vec![b'x']).await.expect("put").header.expect("a header").revision;
    stream.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
    let event = stream.next().await;
    assert_eq!((event.watch_id, event.events.len()), (0, 1), "{event:?}");
    let progress = stream.next().await;
    assert!(progress.events.is_empty() && progress.watch_id == -1, "{progress:?}");
    assert!(progress.header.expect("a header").revision >= written);
    stream.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 0 })).await;
    let canceled = stream.next().await;
    assert!(canceled.canceled && canceled.watch_id == 0, "{canceled:?}");
    put(&mut kv, "x", vec![b'y']).await.expect("put");
    put(&mut kv, "one", vec![b'1']).await.expect("put");
    assert_eq!(stream.next().await.watch_id, 7);
    kv.compact(CompactionRequest { revision: written + 1, physical: true }).await.expect("compacted");
    stream.create(WatchCreateRequest { key: "x".into(), start_revision: 1, ..Default::default() }).await;
    let gone = stream.next().await;
    assert_eq!((gone.canceled, gone.compact_revision), (true, written + 1), "{gone:?}");
}

#[tokio::test]
async fn lease_renewals_share_a_stream() {
    let scratch = TempDir::new("renewals");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let mut leases = LeaseClient::new(proxy.channel().await);
    for id in 1..=5 {
        leases.lease_grant(LeaseGrantRequest { ttl: 100 * id, id }).await.expect("granted");
    }
    let mut streams = Vec::new();
    for id in 1..=6 {
        // Each sends two requests, the second after the first: the stream stays open.
        let requests = tokio_stream::iter([id, id]).map(|id| LeaseKeepAliveRequest { id });
        let requests = requests.chain(tokio_stream::pending());
        let mut answers =
            LeaseClient::new(proxy.channel().await).lease_keep_alive(requests).await.expect("opened").into_inner();
        let ttl = if id == 6 { 0 } else { 100 * id };
        for _ in 0..2 {
            let answer = answers.message().await.expect("no error").expect("an answer");
            assert_eq!((answer.id, answer.ttl), (id, ttl));
        }
        streams.push(answers);
    }
    let streams_of_server = r#"grpc_server_started_total{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}"#;
    assert_eq!(number(server.port, "/metrics", streams_of_server), 1.0);
}
