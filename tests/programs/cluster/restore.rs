//! Clusters that are restored from a snapshot file.

use super::Cluster;
use crate::common::etcdctl;
use crate::programs;

const RAISED: i64 = 1_000_000_002;

/// Replaces the directory of a stopped member. Returns the log of the tool.
fn restore(cluster: &Cluster, index: usize, tool: &str, flags: &[&str]) -> String {
    std::fs::remove_dir_all(cluster.data(index)).expect("wiped");
    let mut command = testkit::process::command(programs().join(tool));
    command.current_dir(cluster.scratch.path()).args([
        "snapshot",
        "restore",
        "saved.db",
        "--name",
        &format!("m{index}"),
    ]);
    command.args(["--initial-cluster", &cluster.names(3), "--initial-advertise-peer-urls", &cluster.peer_url(index)]);
    let output = command.args(flags).output().expect("it runs");
    let log = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{log}");
    log
}

#[tokio::test]
async fn the_revision_is_raised_and_a_member_without_the_raise_is_refused() {
    let mut cluster = Cluster::form("restore", &[]).await;
    cluster.put(0, "k", "saved").await.expect("put");
    let file = cluster.scratch.path().join("saved.db");
    etcdctl(cluster.port(0), &["snapshot", "save", &file.to_string_lossy()]).expect("a snapshot");
    cluster.put(0, "k", "lost").await.expect("put");
    let old_id = cluster.status(0).await.header.expect("a header").cluster_id;
    (0..3).for_each(|index| cluster.take(index).kill());

    for (index, tool) in [(0, "etcdutl"), (1, "etcdctl")] {
        let log = restore(&cluster, index, tool, &[]);
        let second = format!("restore again, add --bump-revision {} --mark-compacted", RAISED + 1_000_000_000);
        assert!(log.contains("--bump-revision 0 keeps") && log.contains(&second), "{log}");
    }
    let log = restore(&cluster, 2, "etcdutl", &["--bump-revision", "0"]);
    assert!(log.contains(&format!("\"cluster-id\": \"{old_id:x}\"")), "{log}");
    (0..3).for_each(|index| cluster.start(index, "new", &cluster.names(3)));
    for index in 0..3 {
        cluster.server(index).writes("`snapshot restore` has raised that of one by default").await;
    }
    cluster.serves(0).await;
    assert_eq!(cluster.get(0, "k").await.expect("a value"), "saved");
    assert_eq!(cluster.status(0).await.header.expect("a header").revision, RAISED);
    let ended = etcdctl(cluster.port(0), &["watch", "k", "--rev=4"]).expect_err("the watch ends");
    assert!(ended.contains("required revision has been compacted"), "{ended}");

    cluster.take(2).kill();
    std::fs::remove_dir_all(cluster.data(2)).expect("removed");
    cluster.start(2, "new", &cluster.names(3));
    let mut empty = cluster.take(2);
    assert_eq!(empty.ended().await.code(), Some(1));
    assert!(empty.log().contains("Start with --initial-cluster-state existing"), "{}", empty.log());

    std::fs::create_dir_all(cluster.data(2)).expect("a directory to replace");
    restore(&cluster, 2, "etcdutl", &[]);
    cluster.restart(2).await;
    cluster.put(2, "k", "new").await.expect("put");
    cluster.agrees_at(RAISED + 1).await;
}

#[tokio::test]
async fn an_empty_member_ends_whether_it_starts_before_or_after_a_restored_one() {
    let mut cluster = Cluster::form("restore-empty", &[]).await;
    cluster.put(0, "k", "saved").await.expect("put");
    let file = cluster.scratch.path().join("saved.db");
    etcdctl(cluster.port(0), &["snapshot", "save", &file.to_string_lossy()]).expect("a snapshot");
    (0..3).for_each(|index| cluster.take(index).kill());
    restore(&cluster, 2, "etcdutl", &[]);
    (0..2).for_each(|index| std::fs::remove_dir_all(cluster.data(index)).expect("wiped"));

    for index in [0, 2] {
        cluster.start(index, "new", &cluster.names(3));
        cluster.server(index).writes("serving peer traffic").await;
    }
    cluster.start(1, "new", &cluster.names(3));
    for index in 0..2 {
        let mut empty = cluster.take(index);
        assert_eq!(empty.ended().await.code(), Some(1));
        assert!(empty.log().contains("waits for this member"), "{}", empty.log());
    }
}

#[tokio::test]
async fn doctor_tells_apart_the_clusters_that_restores_without_flags_have_made() {
    let mut cluster = Cluster::form("restore-twins", &[]).await;
    let file = cluster.scratch.path().join("saved.db");
    etcdctl(cluster.port(0), &["snapshot", "save", &file.to_string_lossy()]).expect("a snapshot");
    (0..3).for_each(|index| cluster.take(index).kill());
    for index in 0..2 {
        std::fs::remove_dir_all(cluster.data(index)).expect("wiped");
        let mut command = testkit::process::command(programs().join("etcdutl"));
        command.args(["snapshot", "restore"]).arg(&file).arg("--data-dir").arg(cluster.data(index));
        assert!(command.output().expect("it runs").status.success());
        cluster.restart(index).await;
    }
    let endpoints = format!("--endpoints=127.0.0.1:{},127.0.0.1:{}", cluster.port(0), cluster.port(1));
    let output = testkit::process::command(programs().join("etcdctl")).args([&endpoints, "doctor"]).output();
    let report = String::from_utf8_lossy(&output.expect("it runs").stdout).into_owned();
    assert!(report.contains("CRITICAL: There are two clusters with the same ID"), "{report}");
}
