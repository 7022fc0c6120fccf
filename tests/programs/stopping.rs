//! Calls in progress when the server is asked to stop.

use crate::common::{Server, put};
use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{RangeRequest, SnapshotRequest};
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;
use testkit::TempDir;
use tonic::transport::Channel;

#[tokio::test]
async fn a_backup_and_a_list_that_are_being_read_are_finished() {
    const KEYS: usize = 40;
    let scratch = TempDir::new("stopping");
    // The time for calls follows the election timeout.
    let mut server = Server::start(&scratch.path().join("m1.etcd"), &["--election-timeout=20000"]).await;
    let mut kv = server.kv().await;
    for key in 0..KEYS {
        put(&mut kv, &format!("k{key:02}"), vec![7; 100_000]).await.expect("put");
    }
    let endpoint = Channel::from_shared(server.url()).expect("a URL");
    let channel = endpoint.initial_stream_window_size(1 << 16).connect().await.expect("connected");
    let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let mut list = KvClient::new(channel.clone()).range_stream(all).await.expect("a list").into_inner();
    let mut backup = MaintenanceClient::new(channel).snapshot(SnapshotRequest {}).await.expect("a backup").into_inner();

    server.signal("-TERM");
    server.writes("closing etcd server").await;
    let mut remaining = u64::MAX;
    while let Some(part) = backup.message().await.expect("the next part") {
        remaining = part.remaining_bytes;
        // A slow link: the backup takes more than a second.
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut keys = 0;
    while let Some(chunk) = list.message().await.expect("the next chunk") {
        keys += chunk.range_response.map_or(0, |range| range.kvs.len());
    }
    assert_eq!((remaining, keys), (0, KEYS));
    assert_eq!(server.ended().await.signal(), Some(15));
}
