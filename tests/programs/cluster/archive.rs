//! The status and the metrics of an archive that lacks writes.

use super::Cluster;
use crate::common::{Server, etcdctl, http, until};
use testkit::TempDir;

/// `quorate_archive_failing` and `quorate_archive_restorable`
fn gauges(port: u16) -> [bool; 2] {
    let page = http(port, "GET", "/metrics").1;
    ["failing", "restorable"].map(|name| page.contains(&format!("\nquorate_archive_{name} 1\n")))
}

#[tokio::test]
async fn a_writer_that_is_cut_off_shows_it_in_its_metrics() {
    let store = TempDir::new("archive-cut-off");
    let cluster = Cluster::form("archive-cut-off", &[&format!("--archive-to={}", store.path().display())]).await;
    let leader = cluster.leader().await;
    let port = cluster.port(leader);
    until("an archive", async || (gauges(port) == [false, true]).then_some(())).await;
    let signal_others = |name| [1, 2].map(|offset| cluster.server((leader + offset) % 3).signal(name));
    signal_others("-STOP");
    until("the fault", async || gauges(port)[0].then_some(())).await;
    signal_others("-CONT");
    until("the recovery", async || (gauges(port) == [false, true]).then_some(())).await;
}

#[tokio::test]
async fn keys_of_the_v2_api_fail_status_metrics_and_doctor_while_they_exist() {
    let scratch = TempDir::new("archive-v2");
    let archive = format!("--archive-to={}", scratch.path().join("archive").display());
    let server = Server::start(&scratch.path().join("data"), &[&archive, "--enable-v2"]).await;
    let status = || etcdctl(server.port, &["archive", "status", "--wait=60s", "--command-timeout=60s"]);
    status().expect("no key is lacking");
    assert_eq!(http(server.port, "PUT", "/v2/keys/folder/_hidden?value=1").0, 201);
    assert!(status().expect_err("a key is lacking").contains("keys of the v2 API"));
    assert_eq!(gauges(server.port), [true, false]);
    let finding = "quorate_finding{kind=\"archive-failing\",level=\"critical\"";
    until("the finding", async || http(server.port, "GET", "/metrics").1.contains(finding).then_some(())).await;
    assert_eq!(http(server.port, "DELETE", "/v2/keys/folder/_hidden").0, 200);
    status().expect("the key is gone");
    assert_eq!(gauges(server.port), [false, true]);
}
