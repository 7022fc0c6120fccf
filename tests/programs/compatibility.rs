//! Details that other people's clients and tools rely on.

use crate::common::{Server, etcdctl, http};
use crate::wire::{DATA, END_HEADERS, END_STREAM, HEADERS, connect_to, frame, head_of, message, reads};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::raftpb::EntryType;
use std::io::Write;
use testkit::TempDir;
use testkit::ports::free_ports;

#[tokio::test]
async fn a_client_that_expects_100_is_told_to_continue() {
    let scratch = TempDir::new("continue");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut connection = connect_to(server.port);
    connection.set_read_timeout(Some(testkit::WAIT_TIMEOUT)).expect("set");
    let head = head_of("/etcdserverpb.KV/Range", &[("expect", "100-Continue")]);
    connection.write_all(&frame(HEADERS, END_HEADERS, 1, &head)).expect("sent");
    assert!(reads(&mut connection, HEADERS, 1), "the interim response");
    let request = message(&RangeRequest { key: "a".into(), ..Default::default() });
    connection.write_all(&frame(DATA, END_STREAM, 1, &request)).expect("sent");
    assert!(reads(&mut connection, HEADERS, 1) && reads(&mut connection, DATA, 1), "the response");
}

#[tokio::test]
async fn the_role_root_lists_its_grants_before_3_6() {
    for (release, permissions) in [("3.5", r#""perm":[{"key":"YQ=="}]"#), ("3.6", r#""range_end":"AA==""#)] {
        let scratch = TempDir::new("root-role");
        let server = Server::start(&scratch.path().join("m1.etcd"), &["--compat-version", release]).await;
        etcdctl(server.port, &["role", "add", "root"]).expect("added");
        etcdctl(server.port, &["role", "grant-permission", "root", "read", "a"]).expect("granted");
        let role = etcdctl(server.port, &["role", "get", "root", "-w", "json"]).expect("a role");
        assert!(role.contains(permissions), "{release}: {role}");
    }
}

#[tokio::test]
async fn the_variable_for_the_version_holds_beside_a_file_until_the_directory_is_newer() {
    let scratch = TempDir::new("compat-beside-file");
    let (file, port) = (scratch.path().join("etcd.yml"), free_ports(2));
    let (client, peer) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", port + 1));
    let urls = format!("listen-client-urls: {client}\nadvertise-client-urls: {client}\nlisten-peer-urls: {peer}");
    // The database is not written before the kill, so only the log has the version.
    std::fs::write(&file, format!("data-dir: data\nbackend-batch-interval: 1h\n{urls}")).expect("written");
    for (variable, version, is_ignored) in
        [("3.5", "3.5", false), ("3.5", "3.5", false), ("", "3.7", false), ("3.5", "3.7", true)]
    {
        let mut command = testkit::process::command(env!("CARGO_BIN_EXE_etcd"));
        command.arg("--config-file").arg(&file).env("ETCD_COMPAT_VERSION", variable).current_dir(scratch.path());
        let log = scratch.path().join("log");
        let server =
            testkit::server::Server::start(&mut command, &log, testkit::server::Scheme::Http, port).expect("a start");
        let wanted = format!(r#""etcdcluster":"{version}.0""#);
        testkit::eventually(&wanted, || http(port, "GET", "/version").1.contains(&wanted));
        assert!(http(port, "GET", "/version").1.contains(&format!(r#""etcdserver":"{version}."#)));
        assert_eq!(server.log().contains("ignored ETCD_COMPAT_VERSION"), is_ignored);
        server.kill().expect("killed");
    }
}

#[tokio::test]
async fn a_transaction_with_several_errors_reports_the_one_that_its_release_does() {
    let future = Request::RequestRange(RangeRequest { key: "a".into(), revision: 99, ..Default::default() });
    let put = Request::RequestPut(PutRequest { key: "b".into(), ignore_value: true, lease: 7, ..Default::default() });
    let (no_key, no_lease, too_new) = ("key not found", "lease not found", "future revision");
    for (release, errors) in [("3.5", [no_key, no_key]), ("3.6", [no_key, too_new]), ("3.7", [no_lease, too_new])] {
        let scratch = TempDir::new("order-of-checks");
        let server = Server::start(&scratch.path().join("m1.etcd"), &["--compat-version", release]).await;
        for (ops, error) in [[&put, &future], [&future, &put]].into_iter().zip(errors) {
            let success = ops.map(|op| RequestOp { request: Some(op.clone()) }).to_vec();
            let status = server.kv().await.txn(TxnRequest { success, ..Default::default() }).await.expect_err("errors");
            assert!(status.message().ends_with(error), "{release}: {status}");
        }
    }
}

#[tokio::test]
async fn a_change_of_members_has_its_type_in_the_log() {
    let scratch = TempDir::new("change-type");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &[]).await;
    etcdctl(server.port, &["member", "add", "m2", "--peer-urls=http://127.0.0.1:1"]).expect("added");
    server.kill();
    let log = wal::read_all(&disk::RealDisk, &data.join("member/wal"), &Default::default()).expect("a log");
    let changes = log.entries.iter().filter(|entry| entry.entry_type() == EntryType::EntryConfChange);
    // The ID comes first: a tag, and a number whose last byte has no high bit.
    let after_id = |data: &[u8]| data[1..].iter().skip_while(|byte| **byte >= 0x80).skip(1).take(2).copied().collect();
    assert_eq!(changes.map(|entry| after_id(&entry.data)).collect::<Vec<Vec<u8>>>(), [[0x10, 0]; 2]);
}

#[tokio::test]
async fn a_secure_metrics_url_without_a_certificate_names_the_flags() {
    let scratch = TempDir::new("secure-metrics");
    let port = free_ports(3);
    let flag = format!("--listen-metrics-urls=https://127.0.0.1:{}", port + 2);
    let mut server = Server::spawn(&scratch.path().join("m1.etcd"), port, &[&flag]);
    assert_eq!(server.ended().await.code(), Some(1));
    assert!(server.log().contains("(--cert-file, --key-file) must be provided for metrics"), "{}", server.log());
}

#[tokio::test]
async fn an_empty_variable_of_a_script_is_no_surplus_argument() {
    let scratch = TempDir::new("empty-argument");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let members = etcdctl(server.port, &["member", "list"]).expect("a list");
    assert_eq!(etcdctl(server.port, &["", "member", "list", ""]), Ok(members));
    assert!(etcdctl(server.port, &["put", "k", "", "v"]).expect_err("a surplus").contains("at most 2 arguments"));
}
