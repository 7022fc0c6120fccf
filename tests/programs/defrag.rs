//! `defrag`: what it waits for, what outlives its call, and which old databases it deletes.

use crate::common::{Server, http, put, until};
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use std::path::Path;
use testkit::{TempDir, WAIT_TIMEOUT};
use tokio_stream::StreamExt;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Streaming};

const KEYS: usize = 120;
const VALUE_BYTES: usize = 100_000;

fn value(number: usize) -> Vec<u8> {
    vec![number as u8; VALUE_BYTES]
}

async fn fill(server: &Server) {
    let mut kv = server.kv().await;
    for number in 0..KEYS {
        put(&mut kv, &format!("k{number:03}"), value(number)).await.expect("put");
    }
}

async fn delete_and_compact(server: &Server) {
    let mut kv = server.kv().await;
    kv.delete_range(DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false })
        .await
        .expect("deleted");
    let revision = put(&mut kv, "last", Vec::new()).await.expect("put").header.expect("a header").revision;
    kv.compact(CompactionRequest { revision, physical: true }).await.expect("compacted");
}

/// A connection on which the server can send only little more than the test reads.
async fn narrow_channel(server: &Server) -> Channel {
    let endpoint = Endpoint::from_shared(server.url()).expect("a URL");
    endpoint.initial_stream_window_size(65_535).connect().await.expect("connected")
}

async fn watch(server: &Server, fragment: bool) -> Streaming<WatchResponse> {
    let create =
        WatchCreateRequest { key: "k".into(), range_end: "l".into(), prev_kv: true, fragment, ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut client = WatchClient::new(narrow_channel(server).await).max_decoding_message_size(usize::MAX);
    let requests = tokio_stream::once(create).chain(tokio_stream::pending());
    let mut responses = client.watch(requests).await.expect("a stream").into_inner();
    assert!(responses.message().await.expect("a response").expect("it is open").created);
    responses
}

async fn defragment(server: &Server) {
    let mut maintenance = server.maintenance().await;
    let done = tokio::time::timeout(WAIT_TIMEOUT, maintenance.defragment(DefragmentRequest {})).await;
    done.expect("nothing holds it up").expect("defragmented");
}

fn db_bytes(data: &Path) -> usize {
    std::fs::metadata(data.join("member/snap/db")).expect("the database").len() as usize
}

fn has_metric(server: &Server, line: &str) -> bool {
    http(server.port, "GET", "/metrics").1.lines().any(|found| found == line)
}

#[tokio::test]
async fn it_stays_visible_after_its_caller_has_given_up() {
    let scratch = TempDir::new("defrag-abandoned");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    fill(&server).await;
    let backup = MaintenanceClient::new(narrow_channel(&server).await).snapshot(SnapshotRequest {}).await;
    let mut backup = backup.expect("a backup").into_inner();
    backup.message().await.expect("it has begun");
    delete_and_compact(&server).await;
    let mut request = tonic::Request::new(DefragmentRequest {});
    request.set_timeout(std::time::Duration::from_millis(500));
    server.maintenance().await.defragment(request).await.expect_err("it waits for the backup");
    let has_ended = |line: &str| {
        line.starts_with("grpc_server_handled_total") && line.contains("Defragment") && line.ends_with(" 1")
    };
    until("the end of the call", async || http(server.port, "GET", "/metrics").1.lines().any(has_ended).then_some(()))
        .await;
    assert!(has_metric(&server, "etcd_disk_defrag_inflight 1"));
    while backup.message().await.expect("the backup goes on").is_some() {}
    until("the end", async || has_metric(&server, "etcd_disk_defrag_inflight 0").then_some(())).await;
    assert!(has_metric(&server, "etcd_disk_backend_defrag_duration_seconds_count 1"));
    server.writes("finished defragmenting directory").await;
    server.writes("\"finished defragment\"").await;
    server.stop();
}

#[tokio::test]
async fn watchers_that_read_nothing_do_not_hold_it_up_and_keep_their_events() {
    let scratch = TempDir::new("defrag-watchers");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &["--response-memory-budget=512MiB"]).await;
    fill(&server).await;
    // Fragments wait in the queue of their stream, and a whole response is being sent.
    let watches = [watch(&server, true).await, watch(&server, false).await];
    delete_and_compact(&server).await;
    defragment(&server).await;
    assert!(db_bytes(&data) < KEYS * VALUE_BYTES / 4, "{} bytes", db_bytes(&data));
    for mut responses in watches {
        let mut values = Vec::new();
        while values.len() < KEYS {
            let response = responses.message().await.expect("a response").expect("it is open");
            assert!(!response.canceled, "{}", response.cancel_reason);
            values.extend(response.events.into_iter().map(|event| event.prev_kv.expect("a previous value").value));
        }
        assert!(values.into_iter().eq((0..KEYS).map(value)));
    }
    server.stop();
}

#[tokio::test]
async fn a_watcher_whose_compacted_events_exceed_the_memory_budget_loses_its_stream() {
    let scratch = TempDir::new("defrag-no-memory");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &["--response-memory-budget=16MiB"]).await;
    fill(&server).await;
    let mut responses = watch(&server, false).await;
    delete_and_compact(&server).await;
    defragment(&server).await;
    assert!(db_bytes(&data) < KEYS * VALUE_BYTES / 4, "{} bytes", db_bytes(&data));
    let Err(failure) = responses.message().await else { panic!("the events are gone") };
    // The stream is reset in the middle of a message. Clients then resume, and so learn of the compaction.
    assert_eq!(failure.code(), Code::Internal, "{failure}");
    server.stop();
}

#[tokio::test]
async fn only_a_verified_member_deletes_old_databases_and_only_its_precautions() {
    const RECENT: &str = "replaced-4000000000";
    let (precautions, others) = (["replaced-1", "overwritten-2", RECENT], ["differed-3", "diverged-4", "removed-5"]);
    for is_verified in [true, false] {
        let scratch = TempDir::new("defrag-copies");
        let data = scratch.path().join("m1.etcd");
        let mut server = Server::start(&data, &[]).await;
        if !is_verified {
            // Without a majority, nobody can verify the member.
            let peer_urls = vec![format!("http://127.0.0.1:{}", testkit::ports::free_ports(1))];
            let mut cluster = client::rpc::etcdserverpb::cluster_client::ClusterClient::new(server.channel().await);
            cluster.member_add(MemberAddRequest { peer_urls, is_learner: true }).await.expect("added");
            let port = server.port;
            server.stop();
            std::fs::remove_file(data.join("member/checksums")).expect("removed");
            server = Server::spawn(&data, port, &[]);
            server.ready().await;
        }
        for name in precautions.iter().chain(&others) {
            std::fs::create_dir(data.join(name)).expect("a directory");
            std::fs::write(data.join(name).join("db"), "secret").expect("written");
        }
        defragment(&server).await;
        let is_kept = |name: &str| data.join(name).join("db").exists();
        assert_eq!((precautions.map(is_kept), others.map(is_kept)), ([!is_verified; 3], [true; 3]));
        assert!(data.join(RECENT).exists(), "recent repairs are counted by their directories");
        server.stop();
    }
}
