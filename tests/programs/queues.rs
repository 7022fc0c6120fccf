//! Locks and elections: a client whose request fails, or that disconnects, leaves no key that blocks others.

use crate::common::{Server, get, put, until};
use bytes::Bytes;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::v3electionpb::election_client::ElectionClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::*;
use proto::v3electionpb::*;
use proto::v3lockpb::*;
use std::assert_matches;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;
use testkit::TempDir;
use tonic::{Code, Request, Status};

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

async fn grant(server: &Server, id: i64) {
    let grant = LeaseGrantRequest { ttl: 600, id };
    LeaseClient::new(server.channel().await).lease_grant(grant).await.expect("granted");
}

/// The keys and values with a prefix.
async fn queue(server: &Server, name: &str) -> Vec<(Bytes, Bytes)> {
    let (key, range_end) = (format!("{name}/").into(), format!("{name}0").into());
    let all = RangeRequest { key, range_end, ..Default::default() };
    let answer = server.kv().await.range(all).await.expect("a range").into_inner();
    answer.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect()
}

#[track_caller]
fn refused<T: std::fmt::Debug>(answer: Result<T, Status>, text: &str) {
    let status = answer.expect_err(text);
    assert_eq!((status.code(), status.message()), (Code::Unknown, text));
}

#[tokio::test]
async fn requests_without_space_are_refused_before_they_are_written() {
    let scratch = TempDir::new("queue-room");
    let flags = ["--quota-backend-bytes=16777216", "--max-request-bytes=67108864"];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    let mut elections = ElectionClient::new(server.channel().await);
    let too_large = Bytes::from(vec![b'v'; 17 << 20]);
    for id in [7, 8] {
        grant(&server, id).await;
    }
    let campaign = |lease, value| CampaignRequest { name: "e".into(), lease, value };
    refused(elections.campaign(campaign(7, too_large.clone())).await, NO_SPACE);
    assert_eq!(queue(&server, "e").await, []);
    // The refusal raised the alarm, as for a put.
    let alarm = AlarmType::Nospace as i32;
    let request = |action: AlarmAction, member_id| AlarmRequest { action: action as i32, member_id, alarm };
    let mut maintenance = server.maintenance().await;
    let alarms = maintenance.alarm(request(AlarmAction::Get, 0)).await.expect("alarms").into_inner().alarms;
    assert_eq!(alarms.len(), 1);
    maintenance.alarm(request(AlarmAction::Deactivate, alarms[0].member_id)).await.expect("disarmed");

    let won = elections.campaign(campaign(8, "small".into())).await.expect("nobody is in the way").into_inner();
    let proclaim = ProclaimRequest { leader: won.leader, value: too_large };
    refused(elections.proclaim(proclaim).await, NO_SPACE);
    assert_eq!(queue(&server, "e").await, [("e/8".into(), "small".into())]);

    // A request that is too large for the log does not leave a lease either.
    let mut locks = LockClient::new(server.channel().await);
    let name = Bytes::from(vec![b'l'; 40 << 20]);
    locks.lock(LockRequest { name, lease: 0 }).await.expect_err("too large");
    let leases = LeaseClient::new(server.channel().await).lease_leases(LeaseLeasesRequest {}).await;
    assert_eq!(leases.expect("leases").into_inner().leases.len(), 2);
    server.stop();
}

#[tokio::test]
async fn a_cancelled_wait_deletes_its_key_and_a_held_lock_stays() {
    let scratch = TempDir::new("queue-leave");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut locks = LockClient::new(server.channel().await);
    for id in [7, 8] {
        grant(&server, id).await;
    }
    let lock = |lease| LockRequest { name: "l".into(), lease };
    let held = locks.lock(lock(7)).await.expect("the lock").into_inner();
    let revision = held.header.expect("a header").revision;
    assert_eq!(get(&mut server.kv().await, "l/7").await.kvs[0].create_revision, revision);
    // One with a lease of its own, and one with an existing lease.
    for lease in [0, 8] {
        let mut waiting = Request::new(lock(lease));
        waiting.set_timeout(Duration::from_millis(300));
        let late = locks.lock(waiting).await.expect_err("the lock is taken");
        assert_matches!(late.code(), Code::DeadlineExceeded | Code::Cancelled, "{late}");
        until("one is left", async || (queue(&server, "l").await.len() == 1).then_some(())).await;
    }
    let again = locks.lock(lock(7)).await.expect("it is held").into_inner();
    assert_eq!(again.key, "l/7");
    server.stop();
}

/// With HTTP/1, only the end of the connection shows that the client has gone.
#[tokio::test]
async fn a_disconnected_client_leaves_the_queue() {
    let scratch = TempDir::new("queue-hang-up");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    for id in [7, 8, 9] {
        grant(&server, id).await;
    }
    let ask = |path: &str, body: &str| {
        let mut connection = TcpStream::connect(("127.0.0.1", server.port)).expect("connected");
        let head = format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n", body.len());
        connection.write_all((head + body).as_bytes()).expect("sent");
        connection
    };
    let mut locks = LockClient::new(server.channel().await);
    locks.lock(LockRequest { name: "l".into(), lease: 7 }).await.expect("the lock");
    let waiting = [
        ask("/v3/lock/lock", r#"{"name":"bA==","lease":"8"}"#),
        ask("/v3/election/campaign", r#"{"name":"bA==","lease":"9"}"#),
    ];
    until("all three", async || (queue(&server, "l").await.len() == 3).then_some(())).await;
    drop(waiting);
    until("one is left", async || (queue(&server, "l").await.len() == 1).then_some(())).await;
    server.stop();
}

/// The response to a campaign contains the revision of its key, by which clients order their work.
#[tokio::test]
async fn headers_contain_the_revision_of_the_key() {
    let scratch = TempDir::new("queue-headers");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut elections = ElectionClient::new(server.channel().await);
    for id in [7, 8] {
        grant(&server, id).await;
    }
    let campaign = |lease| CampaignRequest { name: "e".into(), lease, value: "v".into() };
    let first = elections.campaign(campaign(7)).await.expect("won").into_inner().leader;
    let mut second = elections.clone();
    let waiting = tokio::spawn(async move { second.campaign(campaign(8)).await });
    until("both", async || (queue(&server, "e").await.len() == 2).then_some(())).await;
    let mut kv = server.kv().await;
    put(&mut kv, "other", Vec::new()).await.expect("put");
    // A leader without a lease gets a new one for its value, which would otherwise exist forever.
    let unleased = first.map(|leader| LeaderKey { lease: 0, ..leader });
    let proclaim = ProclaimRequest { leader: unleased.clone(), value: "w".into() };
    elections.proclaim(proclaim).await.expect("proclaimed");
    assert_ne!(get(&mut kv, "e/7").await.kvs[0].lease, 0);
    elections.resign(ResignRequest { leader: unleased }).await.expect("resigned");
    let won = waiting.await.expect("joined").expect("won").into_inner();
    assert_eq!(won.header.expect("a header").revision, won.leader.expect("a leader").rev);
    server.stop();
}
