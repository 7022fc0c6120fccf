//! `snapshot save` succeeds only if the file has all acknowledged writes.

use super::{Cluster, healthy};
use crate::common::{Server, etcdctl};
use crate::proxies::Proxy;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType};
use std::path::Path;
use testkit::TempDir;

const OLD: &str = "and can be restored, but it may be old";

fn save(port: u16, file: &Path, flags: &[&str]) -> Result<String, String> {
    etcdctl(port, &[&["snapshot", "save", &file.to_string_lossy()], flags].concat())
}

/// Also verifies the file.
fn revision_of(file: &Path) -> i64 {
    let status = etcdctl(0, &["snapshot", "status", &file.to_string_lossy()]).expect("a whole file");
    status.split(", ").nth(1).expect("a revision").parse().expect("a number")
}

#[tokio::test]
async fn a_member_without_a_leader_waits_for_one_and_otherwise_fails_but_keeps_the_file() {
    let mut cluster = Cluster::form("saving", &[]).await;
    let (port, file) = (cluster.port(0), cluster.scratch.path().join("saved.db"));
    cluster.put(0, "k", "v").await.expect("put");
    cluster.take(1).kill();
    cluster.take(2).kill();
    let failure = save(port, &file, &["--command-timeout=10s"]).expect_err("no leader");
    assert!(failure.contains(OLD) && failure.contains("--consistency=s"), "{failure}");
    assert_eq!(revision_of(&file), 2);
    save(port, &file, &["--consistency=s"]).expect("any state is accepted");

    let saving = std::thread::spawn(move || save(port, &file, &[]));
    cluster.restart(1).await;
    saving.join().expect("no panic").expect("the election has ended");
}

#[tokio::test]
async fn a_learner_and_a_member_with_an_alarm_save() {
    let mut cluster = Cluster::form("saving-learner", &[]).await;
    let file = cluster.scratch.path().join("saved.db");
    cluster.prepare_another();
    let url = cluster.peer_url(3);
    healthy(async || cluster.add(0, &[&url], true).await).await;
    cluster.start(3, "existing", &cluster.names(4));
    cluster.serves(3).await;
    cluster.put(0, "k", "v").await.expect("put");
    save(cluster.port(3), &file, &[]).expect("a learner saves");
    assert_eq!(revision_of(&file), 2);
    for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
        let request =
            AlarmRequest { action: AlarmAction::Activate as i32, member_id: cluster.id(0).await, alarm: alarm as i32 };
        cluster.server(0).maintenance().await.alarm(request).await.expect("an alarm");
        save(cluster.port(0), &file, &[]).expect("an alarm doesn't matter");
    }
}

/// The two servers stand for a member that is up to date and one that is behind. The proxy uses them in turns.
#[tokio::test]
async fn a_file_that_a_proxy_takes_from_a_member_that_is_behind_fails() {
    let dir = TempDir::new("saving-proxy");
    let ahead = Server::start(&dir.path().join("ahead"), &[]).await;
    let behind = Server::start(&dir.path().join("behind"), &[]).await;
    etcdctl(ahead.port, &["put", "k", "v"]).expect("a put");
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &[ahead.url(), behind.url()].join(",")]).await;
    let failure = crate::common::until("the read and the snapshot go to different servers", async || {
        etcdctl(proxy.port, &["get", "k"]).expect("a read, which shifts the turns");
        save(proxy.port, &dir.path().join("saved.db"), &[]).err()
    })
    .await;
    assert!(failure.contains(&format!("{OLD}: it has revision 1, but the cluster had 2")), "{failure}");
}

#[tokio::test]
async fn the_command_says_that_it_leaves_out_v2_keys_and_fails_if_there_are_no_others() {
    let dir = TempDir::new("saving-v2");
    let server = Server::start(&dir.path().join("m"), &["--enable-v2"]).await;
    let file = dir.path().join("saved.db");
    let warnings = || {
        let mut command = testkit::process::command(crate::programs().join("etcdctl"));
        let output =
            command.args(["--endpoints", &server.url(), "snapshot", "save"]).arg(&file).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).matches("lacks the cluster's keys of the v2 API").count()
    };
    assert_eq!(warnings(), 0);
    assert_eq!(crate::common::http(server.port, "PUT", "/v2/keys/old?value=v").0, 201);
    let failure = save(server.port, &file, &[]).expect_err("an empty snapshot");
    assert!(failure.contains("only keys of the v2 API; copy them with `etcdutl backup`"), "{failure}");
    etcdctl(server.port, &["put", "new", "v"]).expect("a put");
    assert_eq!(warnings(), 1);
}
