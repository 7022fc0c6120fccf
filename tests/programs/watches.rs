//! What a watcher gets if it keeps up, and if it pauses, from a member and through the gRPC proxy.

use crate::common::{Server, put};
use crate::proxies::{Proxy, Stream};
use futures_util::future::try_join_all;
use proto::etcdserverpb::{CompactionRequest, WatchCreateRequest};
use testkit::TempDir;
use tonic::transport::Channel;

async fn start(name: &str) -> (Server, Proxy, TempDir) {
    let scratch = TempDir::new(name);
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    (server, proxy, scratch)
}

/// The client takes no more than 64 KiB that it has not read.
async fn watch(port: u16, start_revision: i64) -> Stream {
    let endpoint = Channel::from_shared(format!("http://127.0.0.1:{port}")).expect("a URL");
    let channel = endpoint.initial_stream_window_size(64 << 10).connect().await.expect("connected");
    let mut stream = Stream::open(channel).await;
    stream.create(WatchCreateRequest { key: "k".into(), start_revision, ..Default::default() }).await;
    stream
}

/// The revisions of the events in each response, up to this revision.
async fn responses_until(stream: &mut Stream, last: i64) -> Vec<Vec<i64>> {
    let mut responses = Vec::<Vec<i64>>::new();
    while responses.last().and_then(|revisions| revisions.last()) != Some(&last) {
        let response = stream.next().await;
        assert!(!response.canceled, "cancelled after {responses:?}: {response:?}");
        responses.push(response.events.iter().map(|event| event.kv.as_ref().expect("a key").mod_revision).collect());
    }
    responses
}

#[tokio::test]
async fn a_watcher_that_keeps_up_gets_a_response_for_each_revision() {
    let (server, proxy, _scratch) = start("separate").await;
    let mut streams = [watch(server.port, 0).await, watch(proxy.port, 0).await];
    let kv = server.kv().await;
    try_join_all((0..100).map(async |_| put(&mut kv.clone(), "k", vec![7; 20_000]).await)).await.expect("puts");
    for stream in &mut streams {
        assert_eq!(responses_until(stream, 101).await, Vec::from_iter((2..=101).map(|revision| vec![revision])));
    }
    let replayed = responses_until(&mut watch(server.port, 92).await, 101).await;
    assert_eq!(replayed, [Vec::from_iter(92..=101)], "as in etcd, history comes in one response");
    server.stop();
}

/// etcd has these 30 MB in the queue of each stream.
#[tokio::test]
async fn a_watcher_that_pauses_outlasts_a_compaction() {
    let (server, proxy, _scratch) = start("paused").await;
    let (mut direct, mut proxied) = (watch(server.port, 0).await, watch(proxy.port, 0).await);
    let mut kv = server.kv().await;
    for _ in 0..100 {
        put(&mut kv, "k", vec![7; 300_000]).await.expect("put");
    }
    let mut replaying = watch(server.port, 2).await;
    kv.compact(CompactionRequest { revision: 101, physical: true }).await.expect("compacted");
    for stream in [&mut direct, &mut proxied, &mut replaying] {
        assert_eq!(responses_until(stream, 101).await.concat(), Vec::from_iter(2..=101));
    }
    assert_eq!(watch(server.port, 2).await.next().await.compact_revision, 101);
    server.stop();
}
