//! Each program says which Quorate it is.

use crate::common::{Server, http};
use buildinfo::VERSION;
use std::process::Command;
use testkit::TempDir;

const COMMIT: &str = env!("BUILT_FROM_COMMIT");
const RELEASE: &str = env!("CARGO_PKG_VERSION");

#[test]
fn our_line_follows_those_of_etcd() {
    let platform = format!("Go Version: none (Rust)\nGo OS/Arch: linux/{}", config::go_arch());
    for (program, arg, api, etcds) in [
        ("etcd", "--version", "", format!("etcd Version: {RELEASE}\nGit SHA: {COMMIT}\n{platform}")),
        ("etcdctl", "version", "", format!("etcdctl version: {RELEASE}\nAPI version: 3.7")),
        ("etcdctl", "--version", "2", format!("etcdctl version: {RELEASE}\nAPI version: 2")),
        ("etcdctl", "-v", "2", format!("etcdctl version: {RELEASE}\nAPI version: 2")),
        ("etcdutl", "version", "", format!("etcdutl version: {RELEASE}\nAPI version: 3.7")),
    ] {
        // As in etcd, this command does not warn of unknown variables.
        let variables = [("ETCDCTL_API", api), ("ETCDCTL_NOPE", "1")];
        let output = Command::new(crate::programs().join(program)).arg(arg).envs(variables).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout), format!("{etcds}\nQuorate: {VERSION} (commit {COMMIT})\n"));
    }
}

#[tokio::test]
async fn a_member_names_its_build_in_the_log_and_in_a_metric() {
    let scratch = TempDir::new("version");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    server.writes(&format!(r#""quorate-version":"{VERSION}","quorate-commit":"{COMMIT}""#)).await;
    let sample = format!(r#"quorate_build_info{{commit="{COMMIT}",version="{VERSION}"}} 1"#);
    assert!(http(server.port, "GET", "/metrics").1.lines().any(|line| line == sample), "no {sample}");
    server.stop();
}
