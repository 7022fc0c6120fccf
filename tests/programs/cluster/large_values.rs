//! The log in memory, with values so large that its size in bytes matters.

use super::Cluster;
use crate::common::until;
use proto::etcdserverpb::CompactionRequest;

#[tokio::test]
async fn the_log_is_cut_by_its_bytes() {
    const PUTS: usize = 80;
    let mut cluster = Cluster::form("large-values", &["--unsafe-no-fsync"]).await;
    let leader = cluster.leader().await;
    let (follower, absent) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.take(absent).kill();
    let (value, mut revision) = ("v".repeat(1 << 20), 0);
    for _ in 0..PUTS {
        revision = cluster.put(leader, "k", &value).await.expect("put").header.expect("a header").revision;
    }
    let compaction = CompactionRequest { revision, physical: true };
    cluster.server(leader).kv().await.compact(compaction).await.expect("compacted");

    // A start reads the log from the last snapshot file on.
    let snapshots = |index| std::fs::read_dir(cluster.data(index).join("member/snap")).expect("a folder").flatten();
    let has_file = |index| snapshots(index).any(|file| file.path().extension().is_some_and(|end| end == "snap"));
    until("snapshot files", async || (has_file(leader) && has_file(follower)).then_some(())).await;

    // Not even a follower has kept the first entries for the absent member.
    cluster.move_leader(leader, cluster.id(follower).await).await.expect("moved");
    cluster.restart(absent).await;
    assert_eq!(cluster.get(absent, "k").await.expect("a value"), value);
    assert!(cluster.log(absent).contains("applied snapshot"), "{}", cluster.log(absent));
}
