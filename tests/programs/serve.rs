//! The server starts, serves requests, stops, and restarts.

use crate::common::{Server, get, http, put, until};
use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use client::rpc::v3electionpb::election_client::ElectionClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use proto::v3electionpb::LeaderRequest;
use proto::v3lockpb::LockRequest;
use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::ports::free_ports;
use tokio_stream::StreamExt;
use tonic::Code;

#[tokio::test]
async fn data_survives_a_stop_and_a_crash() {
    let scratch = TempDir::new("restart");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &[]).await;
    let mut kv = server.kv().await;
    let first = put(&mut kv, "a", b"1".to_vec()).await.expect("put");
    assert_eq!(first.header.expect("a header").revision, 2);
    server.stop();

    let server = Server::start(&data, &[]).await;
    let log = server.log();
    for line in ["Initialize and start etcd server", "\"starting local member", "set initial cluster version"] {
        assert_eq!(log.matches(line).count(), 1, "{line}");
    }
    let started = [
        "bootstrapping cluster",
        "bootstrapping storage",
        "restore consistentIndex",
        "bootstrapping raft",
        "opened backend db",
        "starting local member",
        "bootstrap successfully",
        "kvstore restored",
        "starting etcd server",
        "started as single-node; fast-forwarding election ticks",
        "now serving peer/client/metrics",
        "started to purge file",
        "published local member to cluster through raft",
        "ready to serve client requests",
    ];
    let positions =
        started.map(|line| log.find(&format!("\"msg\":\"{line}\"")).unwrap_or_else(|| panic!("no {line}: {log}")));
    assert!(positions.is_sorted(), "{positions:?}");
    let restored = log.rfind("\"restore consistentIndex\",\"index\":").expect("told at both starts");
    assert!(!log[restored..].starts_with("\"restore consistentIndex\",\"index\":0"), "the database knows of entries");
    assert_eq!(log.matches("\"started to purge file\"").count(), 4, "snapshots and log, at both starts");
    for line in ["restarting local member", "server has already been initialized", "closed etcd server"] {
        assert_eq!(log.matches(line).count(), 1, "{line}");
    }
    assert_eq!(log.matches("successfully notified init daemon").count(), 2);
    let mut kv = server.kv().await;
    put(&mut kv, "b", b"2".to_vec()).await.expect("put");
    server.kill();

    let server = Server::start(&data, &[]).await;
    let mut kv = server.kv().await;
    assert_eq!(get(&mut kv, "a").await.kvs[0].value, "1");
    let b = get(&mut kv, "b").await;
    assert_eq!((b.kvs[0].value.as_ref(), b.header.expect("a header").revision), (b"2".as_ref(), 3));
    server.stop();
}

/// A request that fails when it is applied is logged. A compaction that another one overtook is not an error.
#[tokio::test]
async fn refused_requests_are_logged() {
    let scratch = TempDir::new("refused");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut kv = server.kv().await;
    let unknown = PutRequest { key: "secret-free".into(), value: "secret".into(), lease: 7, ..Default::default() };
    kv.put(unknown).await.expect_err("no such lease");
    put(&mut kv, "a", b"1".to_vec()).await.expect("put");
    let compact = CompactionRequest { revision: 2, physical: false };
    kv.compact(compact).await.expect("compacted");
    kv.compact(compact).await.expect_err("compacted already");
    let log = server.log();
    assert_eq!(log.matches("\"msg\":\"failed to apply request\"").count(), 1, "{log}");
    assert!(log.contains("put:<key:\\\"secret-free\\\" value_size:6 lease:7>\",\"response\":\"\",\"error\":"), "{log}");
    let (_, page) = http(server.port, "GET", "/metrics");
    let counted = |op: &str, success: &str, count: u8| {
        let series =
            format!("etcd_server_apply_duration_seconds_count{{op=\"{op}\",success=\"{success}\",version=\"v3\"}}");
        assert!(page.contains(&format!("{series} {count}\n")), "{series}");
    };
    counted("Put", "false", 1);
    counted("Compaction", "true", 2);
    server.stop();
}

/// Changes from before the first watch are not in the buffers of the watch hub.
#[tokio::test]
async fn the_first_watch_receives_old_and_new_events() {
    let scratch = TempDir::new("listen");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut kv = server.kv().await;
    for _round in 0..3 {
        let mut revision = 0;
        for _ in 0..5 {
            revision = put(&mut kv, "a", vec![]).await.expect("put").header.expect("a header").revision;
        }
        let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
        let requests = [RequestUnion::CreateRequest(create), RequestUnion::ProgressRequest(WatchProgressRequest {})];
        let requests = requests.map(|request| WatchRequest { request_union: Some(request) });
        let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
        let mut watch = WatchClient::new(server.channel().await).watch(requests).await.expect("a watch").into_inner();
        for _ in 0..2 {
            let answer = watch.message().await.expect("an answer").expect("an answer");
            assert!(answer.events.is_empty() && answer.header.expect("a header").revision == revision);
        }
        put(&mut kv, "a", vec![]).await.expect("put");
        let answer = watch.message().await.expect("an answer").expect("an answer");
        assert_eq!(answer.events.len(), 1);
        assert_eq!(answer.header.expect("a header").revision, revision + 1);
    }
}

/// Streams and idle connections are closed when the server stops. It would wait for pending changes for a request
/// timeout, which is 105 s here.
#[tokio::test]
async fn an_idle_server_stops_at_once() {
    let scratch = TempDir::new("stop");
    let slow = ["--election-timeout=50000", "--heartbeat-interval=5000"];
    let mut server = Server::start(&scratch.path().join("m1.etcd"), &slow).await;
    let _idle = server.kv().await;
    let _deaf = crate::wire::connect(&server);
    let _silent = std::net::TcpStream::connect(("127.0.0.1", server.port)).expect("connected");
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::iter([create]).chain(tokio_stream::pending());
    let mut watch = WatchClient::new(server.channel().await).watch(requests).await.expect("a watch").into_inner();
    assert!(watch.message().await.expect("an answer").expect("an answer").created);
    let renewals = tokio_stream::iter([LeaseKeepAliveRequest { id: 7 }]).chain(tokio_stream::pending());
    let mut renewals = LeaseClient::new(server.channel().await).lease_keep_alive(renewals).await.expect("a stream");
    renewals.get_mut().message().await.expect("an answer");
    let mut election = ElectionClient::new(server.channel().await);
    let mut leaders = election.observe(LeaderRequest { name: "e".into() }).await.expect("a stream").into_inner();
    let mut lock = LockClient::new(server.channel().await);
    lock.lock(LockRequest { name: "l".into(), lease: 0 }).await.expect("the lock");
    let waiting = tokio::spawn(async move { lock.lock(LockRequest { name: "l".into(), lease: 0 }).await });
    let mut kv = server.kv().await;
    let holders = RangeRequest { key: "l/".into(), range_end: "l0".into(), ..Default::default() };
    let both = async || (kv.range(holders.clone()).await.expect("a range").into_inner().count == 2).then_some(());
    until("both who want the lock", both).await;

    server.signal("-TERM");
    let ended = [
        watch.message().await.expect_err("the watch ends"),
        renewals.get_mut().message().await.expect_err("the renewals end"),
    ];
    for status in ended {
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: server stopped"));
    }
    assert_eq!(leaders.message().await.expect_err("the observer ends").message(), "etcdserver: server stopped");
    let refused = waiting.await.expect("joined").expect_err("the lock is not had");
    assert_eq!(refused.message(), "etcdserver: server stopped");
    assert_eq!(server.ended().await.signal(), Some(15), "{}", server.log());
}

#[tokio::test]
async fn peer_connections_have_their_timeouts_and_an_advertised_address() {
    let scratch = TempDir::new("dialing");
    let gate = "--feature-gates=SetMemberLocalAddr=true";
    for (name, advertised, message, address) in [
        ("own", "http://192.0.2.7:2380", "setting member local address from AdvertisePeerURLs", "192.0.2.7"),
        ("none", "http://127.0.0.1:2380", "unable to set a member local address due to lack of suitable", ""),
    ] {
        let cluster = format!("m1={advertised}");
        let flags = [
            gate,
            "--raft-read-timeout=7s",
            "--raft-write-timeout=8s",
            "--initial-cluster",
            &cluster,
            "--initial-advertise-peer-urls",
            advertised,
        ];
        let server = Server::start(&scratch.path().join(name), &flags).await;
        let log = server.log();
        assert_eq!(log.matches(message).count(), 1, "{log}");
        assert_eq!(log.matches(&format!("\"local-address\":\"{address}\"")).count(), 1, "{log}");
    }
}

#[tokio::test]
async fn sigint_ends_the_process_with_that_signal() {
    let scratch = TempDir::new("interrupt");
    let mut server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    server.signal("-INT");
    assert_eq!(server.wait().signal(), Some(2));
    assert!(server.log().contains("received signal; shutting down"));
}

/// A large response is sent in parts. It is complete and equal to the written data.
#[tokio::test]
async fn large_ranges_are_complete() {
    let scratch = TempDir::new("large");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut kv = server.kv().await;
    for number in 0..40u8 {
        put(&mut kv, &format!("k{number:03}"), vec![number; 100_000]).await.expect("put");
    }
    let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let response = kv.range(all.clone()).await.expect("a range").into_inner();
    assert_eq!((response.count, response.kvs.len(), response.more), (40, 40, false));
    for (number, pair) in (0u8..).zip(&response.kvs) {
        assert_eq!(pair.key, format!("k{number:03}"));
        assert!(pair.value.len() == 100_000 && pair.value.iter().all(|byte| *byte == number));
    }
    let limited = RangeRequest { limit: 30, ..all.clone() };
    let response = kv.range(limited).await.expect("a range").into_inner();
    assert_eq!((response.count, response.kvs.len(), response.more), (40, 30, true));

    let mut chunks = kv.range_stream(RangeRequest { limit: 39, ..all }).await.expect("a stream").into_inner();
    let mut whole = RangeResponse::default();
    while let Some(chunk) = chunks.message().await.expect("a chunk") {
        let part = chunk.range_response.expect("a part");
        assert!(whole.header.is_none(), "the last chunk was the last");
        whole.kvs.extend(part.kvs);
        (whole.header, whole.count, whole.more) = (part.header, part.count, part.more);
    }
    assert_eq!((whole.kvs.len(), whole.count, whole.more), (39, 40, true));
    assert_eq!(whole.header.expect("a header").revision, 41);
    server.stop();
}

/// Whatever the sizes of values, streamed chunks are complete, and neither tiny nor huge.
#[tokio::test]
async fn streamed_ranges_are_complete_for_all_value_sizes() {
    let scratch = TempDir::new("streamed");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut kv = server.kv().await;
    let mut large = KvClient::new(server.channel().await).max_decoding_message_size(64 << 20);
    // Values that are much larger than earlier ones, that shrink, and of which a few fill a chunk.
    let growing = [(2000, 10_000), (20, 1_000_000)];
    let shrinking = [(1, 1_400_000), (20_000, 100)];
    let few = [(30, 350_000)];
    for (name, sizes, chunks_max) in [("g", &growing[..], 45), ("s", &shrinking, 16), ("f", &few, 9)] {
        let sizes = sizes.iter().flat_map(|(keys, bytes)| std::iter::repeat_n(*bytes, *keys));
        let puts: Vec<_> = sizes.enumerate().map(|(number, bytes)| (format!("{name}{number:05}"), bytes)).collect();
        for group in puts.chunk_by(|a, b| a.1 == b.1).flat_map(|alike| alike.chunks(1_400_000 / alike[0].1.max(12_000)))
        {
            let put = |(key, bytes): &(String, usize)| PutRequest {
                key: key.clone().into(),
                value: vec![b'v'; *bytes].into(),
                ..Default::default()
            };
            let op = |one| RequestOp { request: Some(request_op::Request::RequestPut(put(one))) };
            let txn = TxnRequest { success: group.iter().map(op).collect(), ..Default::default() };
            kv.txn(txn).await.expect("a transaction");
        }
        let count = puts.len() as i64;
        for limit in [0, count - 25, count - 1, count] {
            let range_end = format!("{name}~").into();
            let all = RangeRequest { key: name.into(), range_end, limit, ..Default::default() };
            let expected = large.range(all.clone()).await.expect("a range").into_inner();
            let mut stream = large.range_stream(all).await.expect("a stream").into_inner();
            let (mut whole, mut chunks) = (RangeResponse::default(), 0);
            while let Some(chunk) = stream.message().await.expect("a chunk") {
                let part = chunk.range_response.expect("a part");
                assert!(whole.header.is_none(), "the last chunk was the last");
                whole.kvs.extend(part.kvs);
                (whole.header, whole.count, whole.more) = (part.header, part.count, part.more);
                chunks += 1;
                if chunks == 1 && limit == 0 {
                    put(&mut kv, &format!("{name}zzz"), vec![]).await.expect("put");
                    kv.delete_range(DeleteRangeRequest { key: format!("{name}zzz").into(), ..Default::default() })
                        .await
                        .expect("a deletion");
                }
            }
            whole.header = expected.header;
            assert!(whole == expected, "{name} {limit}: {} of {} keys", whole.kvs.len(), expected.kvs.len());
            assert!(chunks <= chunks_max, "{name} {limit}: {chunks} chunks");
        }
    }
    server.stop();
}

/// A member that reports 3.6 returns leases for a range without values, as 3.6 does.
#[tokio::test]
async fn responses_match_the_reported_release() {
    let scratch = TempDir::new("compat");
    for (release, reported, lease_shown) in [("3.6", "3.6.18", 7), ("3.7", env!("CARGO_PKG_VERSION"), 0)] {
        let server = Server::start(&scratch.path().join(release), &["--compat-version", release]).await;
        let mut kv = server.kv().await;
        LeaseClient::new(server.channel().await)
            .lease_grant(LeaseGrantRequest { ttl: 60, id: 7 })
            .await
            .expect("a lease");
        let leased = PutRequest { key: "a".into(), value: "b".into(), lease: 7, ..Default::default() };
        kv.put(leased).await.expect("put");
        let range = RangeRequest { key: "a".into(), keys_only: true, ..Default::default() };
        let pair = kv.range(range.clone()).await.expect("a range").into_inner().kvs.remove(0);
        assert_eq!((pair.value.len(), pair.lease), (0, lease_shown), "{release}");
        let op = RequestOp { request: Some(request_op::Request::RequestRange(range)) };
        let txn = TxnRequest { success: vec![op], ..Default::default() };
        let response = kv.txn(txn).await.expect("a transaction").into_inner().responses.remove(0);
        let Some(response_op::Response::ResponseRange(found)) = response.response else { panic!("no range") };
        assert_eq!(found.kvs[0].lease, lease_shown, "{release}");
        let status = server.maintenance().await.status(StatusRequest {}).await.expect("a status").into_inner();
        assert_eq!(status.version, reported);
        server.stop();
    }
}

#[tokio::test]
async fn limits_are_reported_with_etcds_texts() {
    let scratch = TempDir::new("limits");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--max-txn-ops", "3"]).await;
    let mut kv = server.kv().await;
    let large = put(&mut kv, "a", vec![0; 1_572_864]).await.expect_err("too large");
    assert_eq!((large.code(), large.message()), (Code::InvalidArgument, "etcdserver: request is too large"));
    let larger = put(&mut kv, "a", vec![0; 3_000_000]).await.expect_err("too large");
    assert_eq!(larger.code(), Code::ResourceExhausted);
    assert!(larger.message().starts_with("grpc: received message larger than max (30000"), "{larger}");
    let op = |key: String| RequestOp {
        request: Some(request_op::Request::RequestPut(PutRequest { key: key.into(), ..Default::default() })),
    };
    let txn = TxnRequest { success: (0..4).map(|n| op(format!("k{n}"))).collect(), ..Default::default() };
    let refused = kv.txn(txn).await.expect_err("too many");
    assert_eq!(refused.message(), "etcdserver: too many operations in txn request");
    let future = RangeRequest { key: "a".into(), revision: 99, ..Default::default() };
    let refused = kv.range(future).await.expect_err("in the future");
    let text = "etcdserver: mvcc: required revision is a future revision";
    assert_eq!((refused.code(), refused.message()), (Code::OutOfRange, text));
    let empty = kv.range(RangeRequest::default()).await.expect_err("without a key");
    assert_eq!((empty.code(), empty.message()), (Code::InvalidArgument, "etcdserver: key is not provided"));
    server.stop();
}

#[test]
fn a_port_in_use_is_reported() {
    let scratch = TempDir::new("port");
    let port = free_ports(2);
    let _held = std::net::TcpListener::bind(("127.0.0.1", port)).expect("bound");
    let mut server = Server::spawn(&scratch.path().join("m1.etcd"), port, &[]);
    assert_eq!(server.wait().code(), Some(1));
    let text = format!("\"error\":\"listen tcp 127.0.0.1:{port}: bind: address already in use\"");
    let log = server.log();
    assert!(log.contains("\"level\":\"fatal\"") && log.contains("\"msg\":\"discovery failed\""), "{log}");
    assert!(log.contains(&text), "{log}");
}

/// A second process waits until the first releases the data directory.
#[tokio::test]
async fn a_directory_in_use_is_waited_for() {
    let scratch = TempDir::new("lock");
    let data = scratch.path().join("m1.etcd");
    let first = Server::start(&data, &[]).await;
    let mut second = Server::spawn(&data, free_ports(2), &[]);
    let connect = || std::net::TcpStream::connect(("127.0.0.1", second.port)).ok();
    until("it listens", async || connect()).await;
    until("it wants the directory", async || second.log().contains("\"bootstrapping storage\"").then_some(())).await;
    assert!(connect().is_some(), "it listens and waits");
    first.stop();
    let began = Instant::now();
    second.ready().await;
    assert!(began.elapsed() < Duration::from_secs(5));
    second.stop();
}

/// A Unix socket works like a port.
#[tokio::test]
async fn a_unix_socket_serves() {
    let scratch = TempDir::new("unix");
    let socket = scratch.path().join("s");
    let port = free_ports(2);
    let urls = format!("http://127.0.0.1:{port},unix://{}", socket.display());
    let mut server = Server::spawn(&scratch.path().join("m1.etcd"), port, &["--listen-client-urls", &urls]);
    server.ready().await;
    let channel = client_of(&socket).await;
    let mut kv = client::rpc::etcdserverpb::kv_client::KvClient::new(channel);
    put(&mut kv, "a", b"1".to_vec()).await.expect("put");
    server.stop();
    assert!(!socket.exists(), "the socket is removed");
}

async fn client_of(socket: &std::path::Path) -> tonic::transport::Channel {
    let url = format!("unix://{}", socket.display());
    tonic::transport::Endpoint::from_shared(url).expect("a URL").connect().await.expect("connected")
}

#[tokio::test]
async fn a_purge_goes_on_until_all_surplus_segments_are_gone() {
    let scratch = TempDir::new("purge");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &[]).await;
    let mut kv = server.kv().await;
    put(&mut kv, "a", b"1".to_vec()).await.expect("put");
    server.stop();
    let segment = |sequence: u64| data.join(format!("member/wal/{sequence:016x}-0000000000000000.wal"));
    std::fs::rename(segment(0), segment(7)).expect("the first segment");
    // More than the periodic purges alone would remove before the test gives up.
    (0..7).for_each(|sequence| std::fs::write(segment(sequence), "").expect("an old segment"));

    let server = Server::start(&data, &["--max-wals=2"]).await;
    until("the purge", async || (server.log().matches("\"msg\":\"purged\"").count() == 6).then_some(())).await;
    assert_eq!((0..8).filter(|sequence| segment(*sequence).exists()).collect::<Vec<_>>(), [6, 7]);
}
