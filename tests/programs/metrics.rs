//! Health, versions and metrics.

use crate::common::{Server, get, http, put, until};
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::health::health_client::HealthClient;
use proto::etcdserverpb::*;
use proto::health::health_check_response::ServingStatus;
use proto::health::{HealthCheckRequest, HealthCheckResponse, HealthListRequest};
use testkit::TempDir;
use testkit::ports::free_ports;
use tonic::Code;

#[tokio::test]
async fn health_and_version_over_http() {
    let scratch = TempDir::new("http");
    let metrics_port = free_ports(2);
    let metrics_url = format!("http://127.0.0.1:{metrics_port}");
    let flags = ["--listen-metrics-urls", &metrics_url];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    for port in [server.port, metrics_port] {
        assert_eq!(http(port, "GET", "/health"), (200, "{\"health\":\"true\",\"reason\":\"\"}".to_owned()));
        assert_eq!(http(port, "GET", "/readyz"), (200, "ok\n".to_owned()));
    }
    let versions =
        concat!("{\"etcdserver\":\"", env!("CARGO_PKG_VERSION"), "\",\"etcdcluster\":\"3.7.0\",\"storage\":\"3.7.0\"}");
    // A member serves clients without waiting for the cluster version and the storage version.
    until(versions, async || (http(server.port, "GET", "/version") == (200, versions.to_owned())).then_some(())).await;
    assert_eq!(http(metrics_port, "GET", "/version").0, 404);
    assert_eq!(http(server.port + 1, "GET", "/version").0, 200);
    server.stop();
}

#[tokio::test]
async fn health_over_grpc() {
    let scratch = TempDir::new("health");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut health = HealthClient::new(server.channel().await);
    let serving = HealthCheckResponse { status: ServingStatus::Serving as i32 };
    let check = |service: &str| HealthCheckRequest { service: service.to_owned() };
    assert_eq!(health.check(check("")).await.expect("checked").into_inner(), serving);
    assert_eq!(health.check(check("etcdserverpb.KV")).await.expect_err("unknown").code(), Code::NotFound);
    let all = health.list(HealthListRequest {}).await.expect("listed").into_inner();
    assert_eq!(all.statuses, [(String::new(), serving)].into());
    let mut changes = health.watch(check("")).await.expect("watched").into_inner();
    assert_eq!(changes.message().await.expect("an answer"), Some(serving));
    let stopping = tokio::task::spawn_blocking(|| server.stop());
    assert_eq!(changes.message().await.expect_err("it ends").code(), Code::Unavailable);
    stopping.await.expect("stopped");
}

/// Sends ten successful puts and one that fails, and one each of most other requests.
async fn do_something(server: &Server) {
    let mut kv = server.kv().await;
    for number in 0..10 {
        put(&mut kv, &format!("k{number}"), vec![b'v'; 100]).await.expect("put");
    }
    kv.delete_range(DeleteRangeRequest { key: "k0".into(), ..Default::default() }).await.expect("deleted");
    get(&mut kv, "k1").await;
    put(&mut kv, "", Vec::new()).await.expect_err("without a key");
    let grant = LeaseGrantRequest { ttl: 60, id: 5 };
    LeaseClient::new(server.channel().await).lease_grant(grant).await.expect("granted");
    kv.compact(CompactionRequest { revision: 11, physical: true }).await.expect("compacted");
    let mut maintenance = server.maintenance().await;
    maintenance.hash_kv(HashKvRequest { revision: 0 }).await.expect("hashed");
    let mut parts = maintenance.snapshot(SnapshotRequest {}).await.expect("a snapshot").into_inner();
    while parts.message().await.expect("a part").is_some() {}
    maintenance.defragment(DefragmentRequest {}).await.expect("defragmented");
}

fn check_numbers(page: &str) {
    for line in page.lines().filter(|line| !line.starts_with('#')) {
        let value = line.rsplit_once(' ').and_then(|(_, value)| value.parse::<f64>().ok()).expect("a number");
        assert!(
            value.is_finite() && value >= 0.0 || line.starts_with("etcd_debugging_mvcc_compact_revision"),
            "{line}"
        );
    }
}

/// All metrics have valid values and count the requests.
#[tokio::test]
async fn metrics_count_requests() {
    let scratch = TempDir::new("metrics");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--metrics", "extensive"]).await;
    do_something(&server).await;
    let (status, page) = http(server.port, "GET", "/metrics");
    assert_eq!(status, 200);
    check_numbers(&page);
    let value = |series: &str| {
        let found = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        found.unwrap_or_else(|| panic!("{series} is missing")).parse::<f64>().expect("a number")
    };
    let put_of = |family: &str, code: &str| {
        let labels = "grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
        value(&format!("{family}{{{code}{labels}}}"))
    };
    assert_eq!(put_of("grpc_server_started_total", ""), 11.0);
    assert_eq!(put_of("grpc_server_handled_total", "grpc_code=\"OK\","), 10.0);
    assert_eq!(put_of("grpc_server_handled_total", "grpc_code=\"InvalidArgument\","), 1.0);
    assert_eq!(put_of("grpc_server_msg_received_total", ""), 11.0);
    assert_eq!(put_of("grpc_server_msg_sent_total", ""), 10.0);
    for (series, wanted) in [
        ("etcd_mvcc_put_total", 10.0),
        ("etcd_mvcc_delete_total", 1.0),
        ("etcd_debugging_mvcc_total_put_size_in_bytes", 1020.0),
        ("etcd_debugging_mvcc_keys_total", 9.0),
        ("etcd_debugging_mvcc_current_revision", 12.0),
        ("etcd_debugging_mvcc_compact_revision", 11.0),
        ("etcd_debugging_lease_granted_total", 1.0),
        ("etcd_debugging_lease_ttl_total_sum", 60.0),
        ("etcd_server_has_leader", 1.0),
        ("etcd_server_is_leader", 1.0),
        ("etcd_server_leader_changes_seen_total", 1.0),
        ("etcd_server_proposals_pending", 0.0),
        ("etcd_server_quota_backend_bytes", 2_147_483_648.0),
        ("etcd_disk_backend_defrag_duration_seconds_count", 1.0),
        ("etcd_disk_defrag_inflight", 0.0),
        ("etcd_disk_backend_snapshot_duration_seconds_count", 1.0),
        ("etcd_mvcc_hash_rev_duration_seconds_count", 1.0),
        ("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count", 1.0),
        ("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds_count", 1.0),
        ("etcd_cluster_version{cluster_version=\"3.7\"}", 1.0),
        ("etcd_server_apply_duration_seconds_count{op=\"Put\",success=\"true\",version=\"v3\"}", 10.0),
        ("etcd_server_request_duration_seconds_count{success=\"true\",type=\"Put\"}", 10.0),
        ("quorate_mvcc_oldest_view_age_seconds", 0.0),
    ] {
        assert_eq!(value(series), wanted, "{series}");
    }
    for series in [
        "etcd_disk_wal_fsync_duration_seconds_count",
        "etcd_disk_wal_write_bytes_total",
        "etcd_disk_backend_commit_duration_seconds_count",
        "etcd_debugging_disk_backend_commit_spill_duration_seconds_sum",
        "etcd_debugging_disk_backend_commit_write_duration_seconds_sum",
        "etcd_debugging_mvcc_db_compaction_last",
        "etcd_network_client_grpc_received_bytes_total",
        "etcd_network_client_grpc_sent_bytes_total",
        "etcd_server_proposals_applied_total",
        "etcd_mvcc_db_open_read_transactions",
        "process_resident_memory_bytes",
        "quorate_tasks",
    ] {
        assert!(value(series) > 0.0, "{series}");
    }
    server.stop();
}

/// Profiles are available only if they are enabled.
#[tokio::test]
async fn profiles_and_variables() {
    let scratch = TempDir::new("profiles");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--enable-pprof"]).await;
    let (status, variables) = http(server.port, "GET", "/debug/vars");
    assert_eq!(status, 200);
    let variables: serde_json::Value = serde_json::from_str(&variables).expect("JSON");
    assert!(
        variables["cmdline"].as_array().is_some_and(|words| words.contains(&"--enable-pprof".into())),
        "{variables}"
    );
    let raft = &variables["raft.status"];
    assert_eq!((&raft["raftState"], &raft["lead"]), (&"StateLeader".into(), &raft["id"]), "{raft}");
    assert_eq!(raft["progress"].as_object().map(|members| members.len()), Some(1), "{raft}");
    let (status, threads) = http(server.port, "GET", "/debug/pprof/threads?debug=1");
    assert_eq!(status, 200);
    assert!(threads.lines().any(|line| line.starts_with("driver;")), "{threads}");
    assert!(http(server.port, "GET", "/debug/pprof/").1.contains("profile"));
    for path in ["/debug/pprof/goroutine", "/debug/pprof/nope", "/debug/requests"] {
        assert_eq!(http(server.port, "GET", path).0, 404, "{path}");
    }
    assert_eq!(http(server.port, "POST", "/debug/vars").0, 405);
    server.stop();
}
