//! The log lines that operators search for, with etcd's messages and field names.

use super::Cluster;
use crate::common::until;
use proto::etcdserverpb::CompactionRequest;
use serde_json::Value;

/// A message and its fields.
type Line = (&'static str, &'static [&'static str]);

const CONNECTED: &[Line] = &[
    ("starting remote peer", &["remote-peer-id"]),
    ("started HTTP pipelining with remote peer", &["local-member-id", "remote-peer-id"]),
    ("started stream writer with remote peer", &["local-member-id", "remote-peer-id"]),
    ("started stream reader with remote peer", &["stream-reader-type", "local-member-id", "remote-peer-id"]),
    ("started remote peer", &["remote-peer-id"]),
    ("added remote peer", &["local-member-id", "remote-peer-id", "remote-peer-urls"]),
    ("set message encoder", &["from", "to", "stream-type"]),
    (
        "established TCP streaming connection with remote peer",
        &["stream-writer-type", "local-member-id", "remote-peer-id"],
    ),
    (
        "established TCP streaming connection with remote peer",
        &["stream-reader-type", "local-member-id", "remote-peer-id"],
    ),
    ("peer became active", &["peer-id"]),
];

const COMPACTED: &[Line] = &[
    ("compact tree index", &["revision"]),
    ("finished scheduled compaction", &["compact-revision", "took", "number-of-keys-compacted", "hash"]),
    ("storing new hash", &["hash", "revision", "compact-revision"]),
];

const SENT: &[Line] = &[
    ("triggering snapshot", &["local-member-id", "local-member-applied-index", "local-member-snapshot-index"]),
    ("sending merged snapshot", &["from", "to", "bytes", "size"]),
    ("sending database snapshot", &["snapshot-index", "remote-peer-id", "bytes", "size"]),
    ("sent database snapshot to writer", &["bytes", "size"]),
    ("sent database snapshot", &["snapshot-index", "remote-peer-id", "bytes", "size"]),
    ("sent merged snapshot", &["from", "to", "bytes", "size", "took"]),
];

const RECEIVED: &[Line] = &[
    ("constructed a snapshot from WAL record", &["snapshot-index", "snapshot-size", "confState", "walSnaps-count"]),
    ("recovered v3 backend", &["backend-size-bytes", "backend-size", "backend-size-in-use-bytes"]),
    ("recovered/added member from store", &["cluster-id", "local-member-id", "recovered-remote-peer-urls"]),
    ("receiving database snapshot", &["local-member-id", "remote-snapshot-sender-id", "incoming-snapshot-index"]),
    ("saved database snapshot to disk", &["path", "bytes", "size"]),
    ("received and saved database snapshot", &["local-member-id", "incoming-snapshot-size-bytes", "download-took"]),
    ("applied incoming Raft snapshot", &["snapshot-index"]),
    ("applying snapshot", &["current-snapshot-index", "current-applied-index", "incoming-leader-snapshot-index"]),
    ("applySnapshot: opened snapshot backend", &[]),
    ("restored mvcc store", &["consistent-index"]),
    ("restoring lease store", &[]),
    ("restored lease store", &[]),
    ("restored alarm store", &[]),
    ("restored auth store", &[]),
    ("restored cluster configuration", &[]),
    ("applied snapshot", &["current-snapshot-index", "current-applied-index", "incoming-leader-snapshot-index"]),
];

/// Waits until the member has written each of these lines.
async fn writes(cluster: &Cluster, index: usize, expected: &[Line]) {
    for (message, fields) in expected {
        let is_it = |line: &Value| line["msg"] == *message && fields.iter().all(|field| line.get(*field).is_some());
        let what = format!("{message:?} with {fields:?} in the log of member {index}");
        until(&what, async || {
            let log = cluster.log(index);
            log.lines().filter_map(|line| serde_json::from_str(line).ok()).any(|line| is_it(&line)).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn connections_compactions_and_snapshots_are_logged_as_in_etcd() {
    let flags = ["--snapshot-count=20", "--snapshot-catchup-entries=5"];
    let mut cluster = Cluster::form("lines", &flags).await;
    let leader = cluster.leader().await;
    let behind = (leader + 1) % 3;
    for index in 0..3 {
        writes(&cluster, index, CONNECTED).await;
    }
    for n in 0..25 {
        cluster.put(leader, "k", &n.to_string()).await.expect("put");
    }
    let compaction = CompactionRequest { revision: 10, physical: true };
    cluster.server(leader).kv().await.compact(compaction).await.expect("compacted");
    for index in 0..3 {
        writes(&cluster, index, COMPACTED).await;
    }
    writes(&cluster, behind, &SENT[..1]).await;
    cluster.take(behind).kill();
    for n in 0..60 {
        cluster.put(leader, "k", &n.to_string()).await.expect("put");
    }
    cluster.restart(behind).await;
    writes(&cluster, behind, RECEIVED).await;
    writes(&cluster, leader, SENT).await;
}
