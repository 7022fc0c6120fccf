//! The outputs, formats and levels of the log.

use crate::common::{Server, http, put, until};
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
};
use std::io::{Read, Write};
use std::net::TcpStream;
use testkit::TempDir;

/// Sets the log level. Returns the status line and the body.
fn set_level(port: u16, body: &str) -> (String, String) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connected");
    let head = format!(
        "PUT /config/local/log HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all((head + body).as_bytes()).expect("sent");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("answered");
    let (head, body) = text.split_once("\r\n\r\n").expect("a head");
    (head.lines().next().unwrap_or_default().to_owned(), body.to_owned())
}

#[tokio::test]
async fn old_log_format_with_several_outputs_and_a_variable_level() {
    let scratch = TempDir::new("old-log");
    let file = scratch.path().join("second.log");
    let outputs = format!("stderr,{}", file.display());
    let server =
        Server::start(&scratch.path().join("m1.etcd"), &["--logger=capnslog", "--log-outputs", &outputs]).await;
    server.writes(" I | embed: ready to serve client requests\n").await;
    let mut kv = server.kv().await;
    put(&mut kv, "quiet", Vec::new()).await.expect("put");
    assert_eq!(set_level(server.port, r#"{"Level":"DEBUG"}"#).0, "HTTP/1.1 204 No Content");
    put(&mut kv, "loud", Vec::new()).await.expect("put");
    server.writes(" D | etcdserver/api/v3rpc: request stats [").await;
    assert!(server.log().contains("key:\"loud\"") && !server.log().contains("key:\"quiet\""));
    let wrong = set_level(server.port, r#"{"Level":"XX"}"#);
    assert_eq!(wrong, ("HTTP/1.1 400 Bad Request".to_owned(), r#"{"message":"Invalid log level XX"}"#.to_owned()));
    assert_eq!(http(server.port, "GET", "/config/local/log").0, 405);
    // Lines from before the outputs were configured go only to stderr.
    let first = server.log();
    let since = &first[first.find("embed: ready").expect("ready")..];
    let has_them = async || std::fs::read_to_string(&file).expect("the second place").contains(since).then_some(());
    until("the same lines in the second place", has_them).await;
    server.stop();
}

#[tokio::test]
async fn the_log_is_rotated() {
    let scratch = TempDir::new("rotation");
    let folder = scratch.path().join("logs");
    let log = folder.join("etcd.log");
    std::fs::create_dir_all(&folder).expect("a folder");
    std::fs::write(&log, vec![b'x'; 1 << 20]).expect("a full log");
    let flags = [
        "--enable-log-rotation",
        "--log-outputs",
        log.to_str().expect("a path"),
        r#"--log-rotation-config-json={"maxsize": 1, "compress": true}"#,
    ];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    assert!(std::fs::read_to_string(&log).expect("the log").starts_with("{\"level\":"));
    until("the compressed old file", async || {
        let names = std::fs::read_dir(&folder).expect("a folder").map(|entry| entry.expect("an entry").file_name());
        let names: Vec<_> = names.map(|name| name.to_string_lossy().into_owned()).collect();
        (names.len() == 2 && names.iter().any(|name| name.starts_with("etcd-") && name.ends_with(".log.gz")))
            .then_some(())
    })
    .await;
    server.stop();
}

#[tokio::test]
async fn the_database_can_be_kept_in_memory_and_defragmented_at_the_start() {
    let scratch = TempDir::new("mlock");
    let flags = ["--memory-mlock", "--bootstrap-defrag-threshold-megabytes=1000"];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).expect("a status");
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:")).expect("a line").trim();
    assert_ne!(locked, "0 kB");
    server.writes("Skipping defragmentation").await;
    server.stop();
}

#[tokio::test]
async fn a_compaction_is_logged_with_the_size_that_it_has_left() {
    let scratch = TempDir::new("logged-size");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let (mut kv, mut maintenance) = (server.kv().await, server.maintenance().await);
    for _ in 0..4 {
        put(&mut kv, "k", vec![7; 500_000]).await.expect("put");
    }
    let revision = put(&mut kv, "k", Vec::new()).await.expect("put").header.expect("a header").revision;
    // The values are in the file afterwards.
    maintenance.defragment(DefragmentRequest {}).await.expect("defragmented");
    kv.compact(CompactionRequest { revision, physical: false }).await.expect("compacted");
    server.writes("finished scheduled compaction").await;
    let log = server.log();
    let line = log.lines().find(|line| line.contains("finished scheduled compaction")).expect("the line");
    let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
    let in_use = line["current-db-size-in-use-bytes"].as_u64().expect("a number");
    assert!(in_use < 100_000, "{line}");
    server.stop();
}

#[tokio::test]
async fn slow_requests_and_defragmentations_are_logged() {
    let scratch = TempDir::new("slow");
    let flags = [
        "--warning-apply-duration=1ns",
        "--warning-unary-request-duration=1ns",
        "--feature-gates=StopGRPCServiceOnDefrag=true,PriorityRequest=true,FastLeaseKeepAlive=false",
    ];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    put(&mut server.kv().await, "slow", b"a secret".to_vec()).await.expect("put");
    server.maintenance().await.defragment(DefragmentRequest {}).await.expect("defragmented");
    let has = |parts: &[&str]| server.log().lines().any(|line| parts.iter().all(|part| line.contains(part)));
    assert!(has(&["\"level\":\"warn\"", "apply request took too long", "slow", "\"expected-duration\":\"1ns\""]));
    assert!(has(&["\"msg\":\"trace\"", "\"operation\":\"put\"", "{key:slow; ", "process raft request"]));
    assert!(has(&["\"level\":\"warn\"", "request stats", "/etcdserverpb.KV/Put", "slow"]));
    assert!(!has(&["a secret"]));
    assert!(has(&["grpc service status changed", "\"status\":\"NOT_SERVING\""]));
    let mut leases = LeaseClient::new(server.channel().await);
    let id = leases.lease_grant(LeaseGrantRequest { ttl: 60, id: 7 }).await.expect("granted").into_inner().id;
    let alive = tokio_stream::once(LeaseKeepAliveRequest { id });
    let mut answers = leases.lease_keep_alive(alive).await.expect("a stream").into_inner();
    assert_eq!(answers.message().await.expect("an answer").expect("renewed").ttl, 60);
    leases.lease_revoke(LeaseRevokeRequest { id }).await.expect("revoked");
    server.stop();
}

#[tokio::test]
async fn a_log_pipe_that_nobody_reads_stops_neither_requests_nor_the_end() {
    let scratch = TempDir::new("log-pipe");
    let (pipe, file) = (scratch.path().join("pipe"), scratch.path().join("copy.log"));
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("it runs").success());
    let _unread = std::fs::File::options().read(true).write(true).open(&pipe).expect("opened");
    let outputs = format!("--log-outputs={},{}", pipe.display(), file.display());
    let server = Server::start(&scratch.path().join("m1.etcd"), &[&outputs, "--warning-apply-duration=1ns"]).await;
    // Each of these is logged with its key.
    let (mut kv, key) = (server.kv().await, "k".repeat(500_000));
    crate::common::until("dropped lines", async || {
        crate::common::get(&mut kv, &key).await;
        let page = crate::common::http(server.port, "GET", "/metrics").1;
        (!page.contains("quorate_log_dropped_lines_total 0\n")).then_some(())
    })
    .await;
    crate::common::put(&mut kv, "a", vec![]).await.expect("put");
    server.stop();
    assert!(std::fs::read_to_string(file).expect("a log").contains("closed etcd server"), "the other output is whole");
}

#[tokio::test]
async fn a_failed_comparison_of_the_v2_api_logs_no_value() {
    let scratch = TempDir::new("v2-compare");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--enable-v2", "--warning-apply-duration=1ns"]).await;
    assert_eq!(http(server.port, "PUT", "/v2/keys/k?value=STORED").0, 201);
    assert_eq!(http(server.port, "PUT", "/v2/keys/k?value=NEW&prevValue=GUESSED").0, 412);
    server.writes("Compare failed").await;
    assert!(["STORED", "NEW", "GUESSED"].iter().all(|value| !server.log().contains(value)));
    server.stop();
}
