//! Requests of a `PeerClient` to a transport.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use peer::*;
use prost::Message;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest};
use state::Version;

use super::test_peer::*;

const TIMEOUT: Duration = Duration::from_secs(10);

fn fetcher() -> PeerClient {
    PeerClient::new(Dialing::new(Duration::from_secs(1)))
}

#[test]
fn members_versions_and_downgrades_are_reported() {
    let peers = TestPeer::cluster(&[1, 0xff]);
    block_on(async {
        let fetcher = fetcher();
        let url = &peers[0].url;
        let fetched = fetcher.members(url, TIMEOUT).await.unwrap();
        assert_eq!((fetched.cluster, &fetched.members), (CLUSTER, &*peers[0].host.members.lock().clone()));
        let version = fetcher.version(url, TIMEOUT).await.unwrap();
        assert_eq!((version.server.to_string(), version.cluster), ("3.7.1".to_owned(), Some(Version::V3_5)));
        assert!(!fetcher.downgrade_enabled(url, TIMEOUT).await.unwrap());
        peers[0].host.downgrade.store(true, Ordering::Relaxed);
        assert!(fetcher.downgrade_enabled(url, TIMEOUT).await.unwrap());
    });
    let (sender, receiver) = std::sync::mpsc::channel();
    peers[0].transport.request_versions(Box::new(move |versions| sender.send(versions).unwrap()));
    let versions = receiver.recv_timeout(Duration::from_secs(20)).unwrap();
    assert_eq!(versions, [(0xff, Some(Version { major: 3, minor: 7, patch: 1 }))]);
}

#[test]
fn version_3_4_has_no_downgrades() {
    let peer = TestPeer::start_with(1, CLUSTER, |config| config.identity.version = Version::V3_4);
    assert!(!block_on(fetcher().downgrade_enabled(&peer.url, TIMEOUT)).unwrap());
}

#[test]
fn calls_return_the_results_of_the_leader() {
    let peer = TestPeer::start(1);
    block_on(async {
        let fetcher = fetcher();
        let url = &peer.url;
        let promote = async |id, token| match fetcher.promote(url, id, token, TIMEOUT).await {
            Ok(members) => format!("{} members", members.len()),
            Err(error) => error.to_string(),
        };
        assert_eq!(promote(1, None).await, "membership: ID not found");
        assert_eq!(promote(2, None).await, "membership: can only promote a learner member");
        assert!(promote(3, None).await.starts_with("etcdserver: can only promote a learner member which is in sync"));
        assert_eq!(promote(4, None).await, "etcdserver: request timed out");
        assert_eq!(promote(5, Some("secret")).await, "0 members");
        assert!(promote(5, Some("guess")).await.ends_with("answered 500: invalid token"));
        let renew = async |id| fetcher.lease_renew(url, id, TIMEOUT).await.map_err(|error| error.to_string());
        assert_eq!(renew(7).await, Ok(70));
        assert_eq!(renew(1).await, Err("lease not found".to_owned()));
        assert!(renew(2).await.unwrap_err().contains("applied index"));
        assert_eq!(renew(3).await, Err("not a primary lessor".to_owned()));
        let time_to_live = async |id| {
            let request = LeaseTimeToLiveRequest { id, keys: true };
            let time_to_live = fetcher.lease_time_to_live(url, request, TIMEOUT).await;
            time_to_live
                .map(|time_to_live| (time_to_live.ttl, time_to_live.granted_ttl))
                .map_err(|error| error.to_string())
        };
        assert_eq!(time_to_live(7).await, Ok((7, 9)));
        assert_eq!(time_to_live(1).await, Err("lease not found".to_owned()));
        assert!(time_to_live(3).await.unwrap_err().ends_with("answered 500: not a primary lessor"));
        let hash = async |cluster, revision| {
            fetcher.hash_kv(url, cluster, revision, TIMEOUT).await.map_err(|error| error.to_string())
        };
        let good = HashKv { hash: 77, compact_revision: 1, hash_revision: 5, current_revision: 9 };
        assert_eq!(hash(CLUSTER, 5).await, Ok(good));
        assert_eq!(hash(CLUSTER, 1).await, Err(HashKvError::Compacted.to_string()));
        assert_eq!(hash(CLUSTER, 2).await, Err(HashKvError::FutureRevision.to_string()));
        assert_eq!(hash(CLUSTER + 1, 5).await, Err("cluster ID mismatch".to_owned()));
    });
}

/// The limit allows 16 connections for 2000 concurrent calls. The renewal of lease 0 never ends.
#[test]
fn renewals_share_requests_and_a_slow_one_delays_no_other() {
    let peer = TestPeer::start_with(1, CLUSTER, |config| config.limits.connections_per_address_max = 16);
    block_on(async {
        let fetcher = fetcher();
        let renew = async |id| fetcher.lease_renew(&peer.url, id, TIMEOUT).await;
        let others = join_all((4..2000).map(renew));
        tokio::select! {
            biased;
            slow = renew(0) => panic!("{slow:?}"),
            ttls = others => assert!(ttls.into_iter().map(Result::unwrap).eq((4..2000).map(|id| id * 10))),
        }
    });
}

/// The leader knows only etcd's route. It answers the first renewal, and then only when 200 are waiting.
#[test]
fn a_leader_of_etcd_gets_200_renewals_at_a_time() {
    block_on(async {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let connections = Arc::new(AtomicUsize::new(0));
        tokio::spawn(serve_like_etcd(listener, connections.clone()));
        let fetcher = fetcher();
        let renew = async |id| fetcher.lease_renew(&url, id, TIMEOUT).await.unwrap();
        assert_eq!(renew(0).await, 60);
        assert_eq!(join_all((1..=600).map(renew)).await, [60; 600]);
        assert_eq!(connections.load(Ordering::Relaxed), 200);
    });
}

async fn serve_like_etcd(listener: tokio::net::TcpListener, connections: Arc<AtomicUsize>) {
    let barrier = Arc::new(tokio::sync::Barrier::new(200));
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        connections.fetch_add(1, Ordering::Relaxed);
        let barrier = barrier.clone();
        let service = hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let barrier = barrier.clone();
            async move {
                let is_known = request.uri().path() == "/leases";
                let body = request.into_body().collect().await.unwrap().to_bytes();
                if !is_known {
                    return http::Response::builder().status(404).body(Full::<Bytes>::default());
                }
                let id = LeaseKeepAliveRequest::decode(body).unwrap().id;
                if id != 0 {
                    barrier.wait().await;
                }
                let response = LeaseKeepAliveResponse { header: None, id, ttl: 60 };
                Ok(http::Response::new(Full::from(response.encode_to_vec())))
            }
        });
        tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

#[test]
fn unreachable_urls_are_errors() {
    let (_reserved, refusing) = refusing_url();
    let failure = |url: &str| block_on(fetcher().members(url, TIMEOUT)).unwrap_err();
    assert_matches!(failure(&refusing), RequestError::Unreachable { .. });
    assert_matches!(failure("nonsense"), RequestError::BadUrl(_));
    assert_matches!(failure(&refusing.replace("http", "https")), RequestError::Unreachable { .. });
}

/// The URL of a server that reads the head of each request, sends `response`, and closes the connection.
async fn answering_with(response: String) -> String {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            let (mut stream, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
            assert!(head.len() > 9000 && head.len() < 15_000 && head.lines().all(|line| line.len() < 8000));
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    url
}

#[test]
fn only_the_whole_response_of_a_member_passes_a_probe() {
    const BYTES: usize = 100_000;
    let peer = TestPeer::start(1);
    block_on(async {
        let outcomes = async |url: &str| {
            (fetcher().send_large(url, TIMEOUT).await.is_ok(), fetcher().receive_padded(url, BYTES, TIMEOUT).await.ok())
        };
        assert_eq!(outcomes(&peer.url).await, (true, Some(true)));
        let of_etcd = "{\"OK\":true,\"Now\":\"2026-03-01T14:32:19.593907Z\"}\n";
        for (status, body, expected) in [
            (200, of_etcd.to_owned(), (true, Some(false))),
            (200, of_etcd.to_owned() + &" ".repeat(BYTES / 2), (true, None)),
            (200, "x".repeat(2 * BYTES), (false, None)),
            (400, "Request Header Or Cookie Too Large".to_owned(), (false, None)),
            (502, "Bad Gateway".to_owned(), (false, None)),
        ] {
            let url = answering_with(format!("HTTP/1.1 {status} X\r\nConnection: close\r\n\r\n{body}")).await;
            assert_eq!(outcomes(&url).await, expected, "{status}, {} bytes", body.len());
        }
    });
}
