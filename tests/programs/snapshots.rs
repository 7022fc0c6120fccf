//! Snapshots for many clients at a time.

use crate::common::{Server, put};
use proto::etcdserverpb::SnapshotRequest;
use testkit::TempDir;

/// More than fits into the buffers of a connection.
const VALUES: usize = 2;
const VALUE_BYTES: usize = 1 << 20;
const READERS: usize = 12;

#[tokio::test]
async fn many_clients_read_a_snapshot() {
    let scratch = TempDir::new("snapshots");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut kv = server.kv().await;
    for number in 0..VALUES {
        put(&mut kv, &format!("k{number}"), vec![b'v'; VALUE_BYTES]).await.expect("put");
    }
    let mut readers = Vec::new();
    for _ in 0..READERS {
        let mut maintenance = server.maintenance().await;
        let mut parts = maintenance.snapshot(SnapshotRequest {}).await.expect("a snapshot").into_inner();
        let first = parts.message().await.expect("a part").expect("a part");
        readers.push((first.blob.len() as u64 + first.remaining_bytes, first.blob.len() as u64, parts));
    }
    for (whole, mut read, mut parts) in readers {
        assert!(whole > (VALUES * VALUE_BYTES) as u64);
        while read < whole {
            read += parts.message().await.expect("a part").expect("a part").blob.len() as u64;
        }
        assert_eq!(parts.message().await.expect("the sum").expect("the sum").blob.len(), 32);
        assert_eq!(parts.message().await.expect("the end"), None);
    }
    server.stop();
}
