//! What clients notice of a change of the leader, and of calls for locks that fail.

use super::Cluster;
use crate::common::{get, http, put, until};
use bytes::Bytes;
use client::rpc::v3electionpb::election_client::ElectionClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use futures_util::future::join_all;
use proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, RangeRequest};
use proto::v3electionpb::CampaignRequest;
use proto::v3lockpb::LockRequest;
use std::cell::Cell;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;
use testkit::Rng;
use tonic::transport::Channel;

/// Runs `event` while clients write and read at these members. No request may fail, and each write must count once.
async fn under_load(cluster: &mut Cluster, at: &[usize], event: impl AsyncFnOnce(&mut Cluster)) {
    let clients = join_all(at.iter().cycle().take(8).map(|index| cluster.server(*index).kv())).await;
    let revision = async |mut kv| get(&mut kv, "key").await.header.expect("a header").revision;
    let (witness, writes, has_ended) = (clients[0].clone(), Cell::new(0), Cell::new(false));
    let before = revision(witness.clone()).await;
    let load = clients.into_iter().map(async |mut kv| {
        while !has_ended.get() {
            let written = put(&mut kv, "key", Vec::new()).await.expect("a write").header.expect("a header").revision;
            writes.set(writes.get() + 1);
            // A call that requires a leader waits for the election too.
            let mut read = tonic::Request::new(RangeRequest { key: "key".into(), ..Default::default() });
            read.metadata_mut().insert("hasleader", "true".parse().expect("a value"));
            assert!(kv.range(read).await.expect("a read").into_inner().header.expect("a header").revision >= written);
        }
    });
    let steps = async {
        until("writes before the event", async || (writes.get() > 20).then_some(())).await;
        event(cluster).await;
        let so_far = writes.get();
        until("writes after the event", async || (writes.get() > so_far + 20).then_some(())).await;
        has_ended.set(true);
    };
    tokio::join!(join_all(load), steps);
    assert_eq!(revision(witness).await - before, writes.get());
}

async fn leader_and_others(cluster: &Cluster) -> (usize, [usize; 2]) {
    let leader = cluster.leader().await;
    (leader, [(leader + 1) % 3, (leader + 2) % 3])
}

#[tokio::test]
async fn no_request_fails_when_the_leader_changes() {
    let mut cluster = Cluster::form("failover", &["--strict-reconfig-check=false", "--election-timeout=3000"]).await;
    under_load(&mut cluster, &[0, 1, 2], async |cluster| {
        for _ in 0..5 {
            let (leader, others) = leader_and_others(cluster).await;
            cluster.move_leader(leader, cluster.id(others[0]).await).await.expect("moved");
        }
    })
    .await;
    let (leader, others) = leader_and_others(&cluster).await;
    under_load(&mut cluster, &others, async |cluster| cluster.take(leader).kill()).await;
    cluster.restart(leader).await;
    let (leader, others) = leader_and_others(&cluster).await;
    let id = cluster.id(leader).await;
    under_load(&mut cluster, &others, async |cluster| drop(cluster.remove(leader, id).await.expect("removed"))).await;
}

/// Waits until this many writes of this member's clients are on their way.
async fn has_proposals(cluster: &Cluster, index: usize, count: usize) {
    let line = format!("\netcd_server_proposals_pending {count}\n");
    until(&line, async || http(cluster.port(index), "GET", "/metrics").1.contains(&line).then_some(())).await;
}

#[tokio::test]
async fn a_write_is_not_repeated_after_its_http_client_has_closed_the_connection() {
    let mut cluster = Cluster::form("closed", &["--election-timeout=5000"]).await;
    let (leader, [follower, _]) = leader_and_others(&cluster).await;
    cluster.put(follower, "first", "").await.expect("a write");
    cluster.server(leader).signal("-STOP");
    let mut connection = TcpStream::connect(("127.0.0.1", cluster.port(follower))).expect("connected");
    let request = "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 14\r\n\r\n{\"key\":\"a2V5\"}";
    connection.write_all(request.as_bytes()).expect("sent");
    // The member can't tell this from a close, and the test can still read its decision.
    connection.shutdown(Shutdown::Write).expect("ended");
    has_proposals(&cluster, follower, 1).await;
    cluster.take(leader).kill();
    let mut response = String::new();
    connection.read_to_string(&mut response).expect("a response");
    assert!(response.contains("request timed out"), "{response}");
    assert_eq!(cluster.get(follower, "key").await, None);
}

/// Asks for the lock, or for the leadership, and returns the key.
async fn acquire(channel: Channel, name: &'static str, lease: i64) -> Bytes {
    if name == "lock" {
        let request = LockRequest { name: name.into(), lease };
        return LockClient::new(channel).lock(request).await.expect("the lock").into_inner().key;
    }
    let request = CampaignRequest { name: name.into(), lease, value: "value".into() };
    ElectionClient::new(channel).campaign(request).await.expect("won").into_inner().leader.expect("a key").key
}

async fn queue(cluster: &Cluster, index: usize, name: &str) -> Vec<proto::mvccpb::KeyValue> {
    let all =
        RangeRequest { key: format!("{name}/").into(), range_end: format!("{name}0").into(), ..Default::default() };
    cluster.server(index).kv().await.range(all).await.expect("a range").into_inner().kvs
}

#[tokio::test]
async fn a_call_that_is_given_up_before_its_commit_leaves_no_key() {
    let cluster = Cluster::form("given-up", &[]).await;
    let (leader, others) = leader_and_others(&cluster).await;
    cluster.leases(leader).await.lease_grant(LeaseGrantRequest { ttl: 600, id: 1 }).await.expect("granted");
    let channel = cluster.channel(leader).await;
    for name in ["lock", "election"] {
        let revision =
            async || get(&mut cluster.server(leader).kv().await, "-").await.header.expect("a header").revision;
        let before = revision().await;
        has_proposals(&cluster, leader, 0).await;
        others.iter().for_each(|index| cluster.server(*index).signal("-STOP"));
        tokio::select! {
            _ = acquire(channel.clone(), name, 1) => panic!("it was granted without a majority"),
            () = has_proposals(&cluster, leader, 1) => {}
        }
        // The response follows the reset of the call on the same connection.
        let local = RangeRequest { key: "-".into(), serializable: true, ..Default::default() };
        client::rpc::etcdserverpb::kv_client::KvClient::new(channel.clone()).range(local).await.expect("a local read");
        others.iter().for_each(|index| cluster.server(*index).signal("-CONT"));
        until("the key was created and deleted", async || (revision().await == before + 2).then_some(())).await;
        assert_eq!(queue(&cluster, leader, name).await, []);
    }
}

#[tokio::test]
async fn a_member_that_catches_up_grants_no_lock_whose_key_is_gone() {
    let cluster = Cluster::form("lagging", &["--election-timeout=5000"]).await;
    let (leader, [lagging, _]) = leader_and_others(&cluster).await;
    let mut leases = cluster.leases(leader).await;
    for id in [1, 2] {
        leases.lease_grant(LeaseGrantRequest { ttl: 600, id }).await.expect("granted");
    }
    let channel = cluster.channel(lagging).await;
    acquire(channel.clone(), "lock", 1).await;
    cluster.server(leader).signal("-STOP");
    let second = async { LockClient::new(channel).lock(LockRequest { name: "lock".into(), lease: 2 }).await };
    let steps = async {
        has_proposals(&cluster, lagging, 1).await;
        cluster.server(lagging).signal("-STOP");
        cluster.server(leader).signal("-CONT");
        until("the second key", async || {
            cluster.put(leader, "other", "").await.expect("a write");
            let is_queued = queue(&cluster, leader, "lock").await.len() == 2;
            if !is_queued {
                // The member may have been stopped before it could forward the proposal.
                ["-CONT", "-STOP"].into_iter().for_each(|signal| cluster.server(lagging).signal(signal));
            }
            is_queued.then_some(())
        })
        .await;
        // In this order, the second key is never the first of the queue.
        for id in [2, 1] {
            leases.lease_revoke(LeaseRevokeRequest { id }).await.expect("revoked");
        }
        cluster.server(lagging).signal("-CONT");
    };
    let (outcome, ()) = tokio::join!(second, steps);
    assert_eq!(outcome.expect_err("a lock without a key").message(), "mutex: session is expired");
}

#[tokio::test]
async fn a_waiter_that_leaves_or_whose_member_stops_blocks_nobody() {
    let mut cluster = Cluster::form("waiters", &["--election-timeout=5000"]).await;
    let (leader, [follower, _]) = leader_and_others(&cluster).await;
    for id in [1, 2, 3] {
        cluster.leases(leader).await.lease_grant(LeaseGrantRequest { ttl: 600, id }).await.expect("granted");
    }
    let has_keys = async |cluster: &Cluster, count: usize| {
        until("the length of the queue", async || (queue(cluster, leader, "lock").await.len() == count).then_some(()))
            .await;
    };
    let key = acquire(cluster.channel(leader).await, "lock", 1).await;

    let mut locks = LockClient::new(cluster.channel(follower).await);
    let waiter = tokio::spawn(async move { locks.lock(LockRequest { name: "lock".into(), lease: 2 }).await });
    has_keys(&cluster, 2).await;
    let stopping = cluster.take(follower);
    tokio::task::spawn_blocking(|| stopping.stop()).await.expect("stopped");
    waiter.await.expect("no panic").expect_err("the lock is taken");
    has_keys(&cluster, 1).await;

    let mut connection = TcpStream::connect(("127.0.0.1", cluster.port(leader))).expect("connected");
    let body = r#"{"name":"bG9jaw==","lease":3}"#;
    write!(connection, "POST /v3/lock/lock HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        .expect("sent");
    has_keys(&cluster, 2).await;
    drop(connection);
    let release = DeleteRangeRequest { key, ..Default::default() };
    cluster.server(leader).kv().await.delete_range(release).await.expect("released");
    has_keys(&cluster, 0).await;
}

#[tokio::test]
async fn no_cleanup_deletes_the_key_of_an_immediate_retry() {
    let cluster = Cluster::form("retries", &[]).await;
    let channels = join_all((0..3).map(|index| cluster.channel(index))).await;
    let session = async |(name, lease): (&'static str, i64)| {
        let mut rng = Rng(lease.unsigned_abs());
        cluster.leases(0).await.lease_grant(LeaseGrantRequest { ttl: 600, id: lease }).await.expect("granted");
        for _ in 0..15 {
            let mut timeout_us = 200 + rng.below(3000);
            let key = loop {
                let attempt = acquire(channels[rng.below(3) as usize].clone(), name, lease);
                match tokio::time::timeout(Duration::from_micros(timeout_us), attempt).await {
                    Ok(key) => break key,
                    Err(_given_up) => timeout_us *= 2,
                }
            };
            // A cleanup that is on its way gets a commit at each member in which to arrive.
            for index in 0..3 {
                cluster.put(index, "other", "").await.expect("a write");
                let first = queue(&cluster, index, name).await.into_iter().min_by_key(|kv| kv.create_revision);
                assert_eq!(first.map(|kv| kv.key), Some(key.clone()), "the holder has lost its key");
            }
            let release = DeleteRangeRequest { key, ..Default::default() };
            cluster.server(0).kv().await.delete_range(release).await.expect("released");
        }
        let revocation = LeaseRevokeRequest { id: lease };
        cluster.leases(0).await.lease_revoke(revocation).await.expect("revoked");
    };
    join_all([("lock", 1), ("lock", 2), ("election", 3), ("election", 4)].map(&session)).await;
}
