//! Each member serves all requests, the leadership moves, and a member without a quorum refuses requests.

use super::{Cluster, member_id, refused};
use crate::common::{http, until};
use bytes::Bytes;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use client::rpc::v3electionpb::election_client::ElectionClient;
use proto::etcdserverpb::*;
use proto::v3electionpb::{CampaignRequest, LeaderRequest};
use std::assert_matches;
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::{Code, Request, Streaming};

#[tokio::test]
async fn each_member_serves_the_whole_cluster() {
    let mut cluster = Cluster::form("one", &[]).await;
    let leader = cluster.leader().await;
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.put(follower, "a", "1").await.expect("put");
    for index in 0..3 {
        assert_eq!(cluster.get(index, "a").await.expect("a value"), "1", "at {index}");
    }
    for index in 0..3 {
        let members = http(cluster.port(index) + 1, "GET", "/members").1;
        assert_eq!(members.matches("\"clientURLs\"").count(), 3, "{members}");
        cluster.is_at(index, "3.7.0").await;
        let release = concat!("\"etcdserver\":\"", env!("CARGO_PKG_VERSION"), "\"");
        assert!(http(cluster.port(index) + 1, "GET", "/version").1.contains(release));
    }
    leases(&cluster, leader, follower, other).await;
    let page = http(cluster.port(follower), "GET", "/metrics").1;
    let (own, remote) = (cluster.id(follower).await, cluster.id(leader).await);
    let series = format!("etcd_network_active_peers{{Local=\"{own:x}\",Remote=\"{remote:x}\"}} 1");
    assert!(page.contains(&series), "{series} in {page}");
    assert!(page.contains("etcd_server_heartbeat_send_failures_total "));
    for index in 0..3 {
        cluster.take(index).stop();
    }
}

/// Any member can be asked about a lease; the leader knows it.
async fn leases(cluster: &Cluster, leader: usize, follower: usize, other: usize) {
    let granted = cluster.leases(follower).await.lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await;
    let granted = granted.expect("granted").into_inner();
    assert!(granted.id > 0 && granted.ttl == 600);
    let request = PutRequest { key: "leased".into(), lease: granted.id, ..Default::default() };
    let revision = cluster.server(leader).kv().await.put(request).await.expect("put").into_inner().header;
    let revision = revision.expect("a header").revision;
    for index in [leader, follower, other] {
        assert!(cluster.get(index, "leased").await.is_some());
        let ask = |id| LeaseTimeToLiveRequest { id, keys: true };
        let mut leases = cluster.leases(index).await;
        let time = leases.lease_time_to_live(ask(granted.id)).await.expect("known").into_inner();
        assert_eq!((time.granted_ttl, time.keys), (600, vec![Bytes::from("leased")]));
        assert!((1..=600).contains(&time.ttl), "{}", time.ttl);
        let header = time.header.expect("a header");
        assert_eq!((header.member_id, header.revision), (cluster.id(index).await, revision), "its own");
        assert_eq!(leases.lease_time_to_live(ask(7)).await.expect("unknown").into_inner().ttl, -1);
        for (id, ttl) in [(granted.id, 600), (7, 0)] {
            let requests = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
            let mut answers = leases.lease_keep_alive(requests).await.expect("a stream").into_inner();
            let answer = answers.message().await.expect("an answer").expect("an answer");
            assert_eq!((answer.ttl, member_id(answer.header)), (ttl, header.member_id));
        }
        let listed = leases.lease_leases(LeaseLeasesRequest {}).await.expect("listed").into_inner().leases;
        assert_eq!(listed, [LeaseStatus { id: granted.id }]);
    }
    let revoked = cluster.leases(other).await.lease_revoke(LeaseRevokeRequest { id: granted.id }).await;
    assert_eq!(revoked.expect("revoked").into_inner().header.expect("a header").revision, revision + 1);
    for index in 0..3 {
        assert!(cluster.get(index, "leased").await.is_none());
    }
}

#[tokio::test]
async fn the_leadership_moves_on_request_after_a_stop_and_after_a_crash() {
    let mut cluster = Cluster::form("leader", &[]).await;
    let first = cluster.leader().await;
    let (second, third) = ((first + 1) % 3, (first + 2) % 3);
    let target = cluster.id(second).await;
    refused(cluster.move_leader(third, target).await, Code::FailedPrecondition, "etcdserver: not leader");
    refused(cluster.move_leader(first, 7).await, Code::FailedPrecondition, "etcdserver: bad leader transferee");
    cluster.move_leader(first, cluster.id(first).await).await.expect("it leads already");
    cluster.move_leader(first, target).await.expect("moved");
    assert_eq!(cluster.leader().await, second);

    // The leadership is transferred: one term later there is a leader, without an election timeout.
    let term = cluster.status(second).await.raft_term;
    cluster.take(second).stop();
    let heir = cluster.leader().await;
    assert_eq!(cluster.status(heir).await.raft_term, term + 1);
    let heir_id = format!("\"{:x}\"", cluster.id(heir).await);
    let handed_over = |line: &str| line.contains("leadership transfer finished") && line.contains(&heir_id);
    assert!(cluster.log(second).lines().any(handed_over), "{}", cluster.log(second));
    let last = cluster.put(heir, "a", "1").await.expect("put");
    cluster.restart(second).await;
    assert_eq!(cluster.get(second, "a").await.expect("a value"), "1");

    let before = cluster.leader().await;
    let survivors: Vec<usize> = (0..3).filter(|index| *index != before).collect();
    // A call that requires a leader fails without one. Here there is a new one in time.
    let mut renewing = cluster.leases(survivors[0]).await;
    renewing.lease_grant(LeaseGrantRequest { ttl: 600, id: 9 }).await.expect("granted");
    cluster.take(before).kill();
    let requests = tokio_stream::iter([LeaseKeepAliveRequest { id: 9 }]);
    let mut answers = renewing.lease_keep_alive(requests).await.expect("a stream").into_inner();
    assert_eq!(answers.message().await.expect("an answer").expect("an answer").ttl, 600, "by the next leader");
    let after = cluster.leader().await;
    assert_ne!(after, before);
    cluster.put(survivors[0], "a", "2").await.expect("put");
    cluster.restart(before).await;
    assert_eq!(cluster.get(before, "a").await.expect("a value"), "2");
    cluster.agrees_at(last.header.expect("a header").revision + 1).await;
    for index in 0..3 {
        cluster.take(index).stop();
    }
}

#[tokio::test]
async fn a_member_without_a_quorum_refuses_requests_and_stops() {
    let mut cluster = Cluster::form("alone", &[]).await;
    cluster.put(0, "a", "1").await.expect("put");
    let follower = (0..3).find(|index| *index != 0).expect("there are three");
    let leader = cluster.leader().await;
    let rest = if leader == 0 { follower } else { 0 };
    // The member must have applied the put before it loses the others.
    cluster.get(rest, "a").await;
    for index in (0..3).filter(|index| *index != rest) {
        cluster.take(index).kill();
    }
    let without =
        until("no leader", async || Some(cluster.status(rest).await).filter(|status| status.leader == 0)).await;
    assert!(without.errors.iter().any(|error| error == "etcdserver: no leader"), "{:?}", without.errors);
    let wanted = |key: &str| {
        let mut request =
            Request::new(RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()), ..Default::default() });
        request.metadata_mut().insert("hasleader", "true".parse().expect("text"));
        request
    };
    let mut kv = cluster.server(rest).kv().await;
    refused(kv.range(wanted("a")).await, Code::Unavailable, "etcdserver: no leader");
    let local = RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
    assert_eq!(kv.range(local).await.expect("local").into_inner().kvs.len(), 1);
    let mut patient = Request::new(RangeRequest { key: "waits".into(), ..Default::default() });
    patient.set_timeout(Duration::from_millis(500));
    // The client watches the deadline too, and then calls it a cancellation.
    let code = kv.range(patient).await.expect_err("no leader").code();
    assert_matches!(code, Code::DeadlineExceeded | Code::Cancelled, "{code}");
    let is_logged = |line: &str| {
        // The client's cancellation can arrive just before the server's own deadline.
        ["apply request took too long", "waits"].iter().all(|part| line.contains(part))
            && ["context deadline exceeded", "context canceled"].iter().any(|cause| line.contains(cause))
    };
    until("the log of the read", async || cluster.log(rest).lines().any(is_logged).then_some(())).await;
    cluster.server(rest).writes("request stats").await;
    // The client library requires a leader for these streams.
    let requests =
        tokio_stream::StreamExt::chain(tokio_stream::iter([LeaseKeepAliveRequest { id: 7 }]), tokio_stream::pending());
    let mut requests = Request::new(requests);
    requests.metadata_mut().insert("hasleader", "true".parse().expect("text"));
    let refusal = cluster.leases(rest).await.lease_keep_alive(requests).await.err();
    assert_eq!(refusal.expect("no stream").message(), "etcdserver: no leader");
    cluster.take(rest).stop();

    // A member that never had contact with the others does not wait for them either.
    cluster.start(rest, "new", &cluster.names(3));
    cluster.server(rest).writes("\"serving peer traffic\"").await;
    cluster.take(rest).stop();
}

/// A read waits for the read index that is requested after it arrived, so the second timeout ends all of them.
#[tokio::test]
async fn without_a_leader_reads_end_after_two_timeouts() {
    let mut cluster = Cluster::form("timeouts", &[]).await;
    let rest = (cluster.leader().await + 1) % 3;
    for index in (0..3).filter(|index| *index != rest) {
        cluster.take(index).kill();
    }
    until("no leader", async || Some(cluster.status(rest).await).filter(|status| status.leader == 0)).await;
    let (mut clients, mut reads) = (Vec::new(), JoinSet::new());
    for _ in 0..16 {
        clients.push(cluster.server(rest).kv().await);
    }
    for mut kv in clients {
        reads.spawn(async move { kv.range(RangeRequest { key: "a".into(), ..Default::default() }).await.err() });
    }
    while let Some(refusal) = reads.join_next().await {
        let refusal = refusal.expect("a read").expect("no leader");
        assert_eq!((refusal.code(), refusal.message()), (Code::Unavailable, "etcdserver: request timed out"));
    }
    let page = http(cluster.port(rest), "GET", "/metrics").1;
    let expired = page.lines().find_map(|line| line.strip_prefix("etcd_server_slow_read_indexes_total "));
    let expired: u32 = expired.expect("a counter").parse().expect("a number");
    assert!((1..=2).contains(&expired), "{expired} timeouts");
    cluster.take(rest).stop();
}

#[tokio::test]
async fn a_watcher_gets_the_changes_in_a_snapshot_without_a_later_write() {
    let flags = ["--snapshot-count", "20", "--snapshot-catchup-entries", "5"];
    let mut cluster = Cluster::form("watched-snapshot", &flags).await;
    let mut answers = watch(&cluster, 0, false).await;
    cluster.server(0).signal("-STOP");
    // Their new connections to it carry no entries.
    (1..3).for_each(|index| cluster.take(index).kill());
    for index in [1, 2] {
        cluster.start(index, "new", &cluster.names(3));
    }
    cluster.serves(1).await;
    cluster.put(1, "a", "1").await.expect("put");
    for _ in 0..60 {
        cluster.put(1, "other", "1").await.expect("put");
    }
    cluster.server(0).signal("-CONT");
    let answer = tokio::time::timeout(std::time::Duration::from_mins(1), answers.message()).await;
    assert_eq!(answer.expect("the event arrives").expect("an answer").expect("an answer").events.len(), 1);
    assert!(cluster.server(0).log().contains("received and saved database snapshot"));
}

/// Creates a watch of "a" and waits for the first response.
async fn watch(cluster: &Cluster, index: usize, needs_leader: bool) -> Streaming<WatchResponse> {
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(watch_request::RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::StreamExt::chain(tokio_stream::iter([create]), tokio_stream::pending());
    let mut requests = Request::new(requests);
    if needs_leader {
        requests.metadata_mut().insert("hasleader", "true".parse().expect("text"));
    }
    let mut answers =
        WatchClient::new(cluster.channel(index).await).watch(requests).await.expect("a stream").into_inner();
    assert!(answers.message().await.expect("an answer").expect("an answer").created);
    answers
}

/// The value in the next event.
async fn seen(answers: &mut Streaming<WatchResponse>) -> Bytes {
    let mut answer = answers.message().await.expect("an answer").expect("an answer");
    let event = answer.events.pop().expect("an event");
    assert!(answer.events.is_empty());
    event.kv.expect("a key").value
}

#[tokio::test]
async fn a_watch_that_needs_a_leader_waits_for_the_election_after_the_leaders_end() {
    // The first campaign begins a quarter of a heartbeat after the kill.
    let mut cluster = Cluster::form("elects", &["--heartbeat-interval=1000", "--election-timeout=5000"]).await;
    let leader = cluster.leader().await;
    let rest = (leader + 1) % 3;
    cluster.take(leader).kill();
    cluster.server(rest).writes("lost leader").await;
    let mut answers = watch(&cluster, rest, true).await;
    cluster.put(rest, "a", "1").await.expect("put");
    assert_eq!(seen(&mut answers).await, "1");
}

#[tokio::test]
async fn a_stream_that_needs_a_leader_ends_without_one_and_others_stay() {
    let cluster = Cluster::form("cut", &[]).await;
    let rest = (cluster.leader().await + 1) % 3;
    let mut needing = watch(&cluster, rest, true).await;
    let mut staying = watch(&cluster, rest, false).await;
    let mut elections = ElectionClient::new(cluster.channel(rest).await);
    let mut observers = Vec::new();
    for needs_leader in [true, false] {
        let mut request = Request::new(LeaderRequest { name: "e".into() });
        if needs_leader {
            request.metadata_mut().insert("hasleader", "true".parse().expect("text"));
        }
        observers.push(elections.observe(request).await.expect("a stream").into_inner());
    }
    cluster.put(rest, "a", "1").await.expect("put");
    assert_eq!((seen(&mut needing).await, seen(&mut staying).await), ("1".into(), "1".into()));
    let others = (0..3).filter(|index| *index != rest);
    others.clone().for_each(|index| cluster.server(index).signal("-STOP"));
    refused(needing.message().await, Code::Unavailable, "etcdserver: no leader");
    refused(observers[0].message().await, Code::Unavailable, "etcdserver: no leader");
    others.for_each(|index| cluster.server(index).signal("-CONT"));
    let leader = cluster.leader().await;
    cluster.put(leader, "a", "2").await.expect("put");
    assert_eq!(seen(&mut staying).await, "2");
    elections.campaign(CampaignRequest { name: "e".into(), lease: 0, value: "v".into() }).await.expect("won");
    let elected = observers[1].message().await.expect("an answer").expect("an answer");
    assert_eq!(elected.kv.expect("a leader").value, "v");
    let mut again = watch(&cluster, rest, true).await;
    cluster.put(leader, "a", "3").await.expect("put");
    assert_eq!((seen(&mut again).await, seen(&mut staying).await), ("3".into(), "3".into()));
}

#[tokio::test]
async fn no_lease_expires_because_the_leader_hangs() {
    let cluster = Cluster::form("hung", &[]).await;
    let hung = cluster.leader().await;
    let (follower, other) = ((hung + 1) % 3, (hung + 2) % 3);
    let hung_id = cluster.id(hung).await;
    let mut leases = cluster.leases(follower).await;
    for id in [8, 9] {
        leases.lease_grant(LeaseGrantRequest { ttl: 10, id }).await.expect("granted");
    }
    let request = PutRequest { key: "held".into(), value: "1".into(), lease: 9, ..Default::default() };
    cluster.server(follower).kv().await.put(request).await.expect("put");
    cluster.server(hung).signal("-STOP");
    // Both requests reach the leader that hangs. The next leader responds to them.
    let mut asking = leases.clone();
    let ask = LeaseTimeToLiveRequest { id: 9, keys: true };
    let lease = tokio::spawn(async move { asking.lease_time_to_live(ask).await });
    renew(&cluster, follower).await;
    let lease = lease.await.expect("joined").expect("known").into_inner();
    assert_eq!((lease.granted_ttl, lease.keys), (10, vec![Bytes::from("held")]));
    assert!(lease.ttl > 0);
    let leader = cluster.status(follower).await.leader;
    assert!(leader != hung_id && leader != 0);
    // Wait until the renewed lease would have expired without the renewals, as the other one does.
    until("the other lease runs out", async || {
        renew(&cluster, other).await;
        let listed = cluster.leases(other).await.lease_leases(LeaseLeasesRequest {}).await.expect("listed");
        (listed.into_inner().leases == [LeaseStatus { id: 9 }]).then_some(())
    })
    .await;
    // The old leader must not revoke it, although it has not received the renewals.
    cluster.server(hung).signal("-CONT");
    until("the old leader follows", async || {
        renew(&cluster, follower).await;
        (cluster.status(hung).await.leader == leader).then_some(())
    })
    .await;
    // It has checked its leases once a lease has expired that was granted since.
    leases.lease_grant(LeaseGrantRequest { ttl: 1, id: 10 }).await.expect("granted");
    until("a lease granted since runs out", async || {
        renew(&cluster, hung).await;
        let listed = cluster.leases(other).await.lease_leases(LeaseLeasesRequest {}).await.expect("listed");
        (listed.into_inner().leases == [LeaseStatus { id: 9 }]).then_some(())
    })
    .await;
    for index in 0..3 {
        assert_eq!(cluster.get(index, "held").await.expect("a value"), "1", "at {index}");
    }
}

/// Renews the lease 9 through this member.
async fn renew(cluster: &Cluster, index: usize) {
    let requests = tokio_stream::iter([LeaseKeepAliveRequest { id: 9 }]);
    let mut answers = cluster.leases(index).await.lease_keep_alive(requests).await.expect("a stream").into_inner();
    assert_eq!(answers.message().await.expect("an answer").expect("an answer").ttl, 10);
}
