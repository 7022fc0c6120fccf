//! Membership changes, valid and invalid.

use super::{Cluster, healthy, refused};
use crate::common::{http, until};
use proto::etcdserverpb::*;
use tonic::Code;

#[tokio::test]
async fn members_are_added_promoted_and_removed() {
    let mut cluster = Cluster::form("members", &[]).await;
    let leader = cluster.leader().await;
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let bad_urls = "etcdserver: given member URLs are invalid";
    for urls in [&[][..], &["127.0.0.1:1"], &["http://127.0.0.1:1/path"], &["http://127.0.0.1"]] {
        refused(cluster.add(follower, urls, false).await, Code::InvalidArgument, bad_urls);
    }
    let taken = cluster.peer_url(0);
    let refusal = healthy(async || match cluster.add(follower, &[&taken], true).await {
        Err(status) if status.message() == "etcdserver: unhealthy cluster" => Err(status),
        answer => Ok(answer),
    });
    refused(refusal.await, Code::FailedPrecondition, "etcdserver: Peer URLs already exists");

    updates(&cluster, follower, other).await;
    let id = learner(&mut cluster, follower).await;
    refused(cluster.promote(follower, 7).await, Code::NotFound, "etcdserver: member not found");
    let not_learner = "etcdserver: can only promote a learner member";
    let voter = cluster.id(0).await;
    refused(cluster.promote(follower, voter).await, Code::FailedPrecondition, not_learner);
    let promoted = until("the learner is ready", async || match cluster.promote(follower, id).await {
        Ok(promoted) => Some(promoted),
        Err(status) if status.message().ends_with("in sync with leader") => None,
        Err(status) => panic!("{status}"),
    })
    .await;
    assert!(promoted.members.len() == 4 && promoted.members.iter().all(|member| !member.is_learner));
    let header = promoted.header.expect("a header");
    assert_eq!((header.revision, header.member_id), (0, cluster.id(follower).await));
    refused(cluster.promote(follower, id).await, Code::FailedPrecondition, not_learner);
    let page = http(cluster.port(cluster.leader().await), "GET", "/metrics").1;
    assert!(page.contains("etcd_server_learner_promote_successes 1\n"), "{page}");
    assert!(page.contains(&format!("etcd_server_learner_promote_failures{{Reason=\"{not_learner}\"}} 2\n")), "{page}");
    until("the new voter knows", async || (!cluster.status(3).await.is_learner).then_some(())).await;
    cluster.put(3, "by the new voter", "1").await.expect("put");

    // The request goes to the removed member itself, which responds before it exits.
    let left = healthy(async || cluster.remove(3, id).await).await;
    assert!(left.len() == 3 && left.iter().all(|member| member.id != id));
    let initial_cluster = cluster.names(4);
    for round in 1..3 {
        let mut gone = cluster.take(3);
        assert_eq!(gone.ended().await.code(), Some(0), "{}", gone.log());
        let log = gone.log();
        for line in ["\"server error\"", "data-dir used by this member must be removed"] {
            assert_eq!(log.matches(line).count(), round, "{line} in {log}");
        }
        // The second time, its own data contains the removal.
        assert_eq!(log.matches("\"now serving peer/client/metrics\"").count(), 1, "{log}");
        cluster.start(3, "existing", &initial_cluster);
    }
    refused(cluster.remove(follower, id).await, Code::NotFound, "etcdserver: member not found");
    assert_eq!(cluster.members(follower).await.members.len(), 3);
    cluster.put(follower, "b", "1").await.expect("put");
}

/// Changes the URLs of a member twice.
async fn updates(cluster: &Cluster, at: usize, of: usize) {
    let (id, url) = (cluster.id(of).await, cluster.peer_url(of));
    let same = cluster.update(at, id, &[&url]).await.expect("updated");
    assert_eq!(same, cluster.members(at).await.members);
    let second = "http://127.0.0.1:9".to_owned();
    let members = cluster.update(at, id, &[&url, &second]).await.expect("updated");
    let urls = |members: &[Member]| {
        members.iter().find(|member| member.id == id).map(|member| member.peer_urls.clone()).expect("it is there")
    };
    assert_eq!(urls(&members), [url.clone(), second], "in the order given");
    assert_eq!(urls(&cluster.update(at, id, &[&url]).await.expect("updated")), std::slice::from_ref(&url));
    let taken = cluster.peer_url(at);
    refused(cluster.update(at, id, &[&taken]).await, Code::FailedPrecondition, "etcdserver: Peer URLs already exists");
    refused(cluster.update(at, 7, &["http://127.0.0.1:9"]).await, Code::NotFound, "etcdserver: member not found");
    let bad_urls = "etcdserver: given member URLs are invalid";
    refused(cluster.update(at, id, &["nowhere"]).await, Code::InvalidArgument, bad_urls);
}

/// Adds a fourth member as a learner, starts it with wrong flags first, and checks its responses. Returns its id.
async fn learner(cluster: &mut Cluster, at: usize) -> u64 {
    cluster.prepare_another();
    let url = cluster.peer_url(3);
    let added = healthy(async || cluster.add(at, &[&url], true).await).await;
    let (member, header) = (added.member.expect("the member"), added.header.expect("a header"));
    assert!(member.is_learner && member.peer_urls == [url] && added.members.len() == 4);
    assert_eq!((header.revision, header.member_id), (0, cluster.id(at).await));
    let too_many = healthy(async || match cluster.add(at, &["http://127.0.0.1:9"], true).await {
        Err(status) if status.message() == "etcdserver: unhealthy cluster" => Err(status),
        answer => Ok(answer),
    });
    refused(too_many.await, Code::FailedPrecondition, "etcdserver: too many learner members in cluster");

    let incomplete = format!("{},m3={}", cluster.names(1), cluster.peer_url(3));
    cluster.start(3, "existing", &incomplete);
    let mut wrong = cluster.take(3);
    assert_eq!(wrong.ended().await.code(), Some(1), "{}", wrong.log());
    assert!(wrong.log().contains("error validating peerURLs"), "{}", wrong.log());
    assert!(wrong.log().contains("member count is unequal"), "{}", wrong.log());

    cluster.start(3, "existing", &cluster.names(4));
    cluster.serves(3).await;
    assert!(cluster.status(3).await.is_learner);
    let not_here = "etcdserver: rpc not supported for learner";
    let mut kv = cluster.server(3).kv().await;
    let read = |serializable| RangeRequest { key: "a".into(), serializable, ..Default::default() };
    kv.range(read(true)).await.expect("a local read");
    refused(kv.range(read(false)).await, Code::FailedPrecondition, not_here);
    refused(cluster.put(3, "a", "1").await, Code::FailedPrecondition, not_here);
    let list = cluster.cluster(3).await.member_list(MemberListRequest { linearizable: false }).await;
    refused(list, Code::FailedPrecondition, not_here);
    member.id
}

#[tokio::test]
async fn a_member_without_its_data_is_refused() {
    let mut cluster = Cluster::form("wiped", &[]).await;
    // There is no leader yet, and a request that is forwarded to a stopped one is lost.
    let leader = cluster.leader().await;
    let (wiped, other) = ((leader + 1) % 3, (leader + 2) % 3);
    // After a linearizable read, both know that the member has published its client URLs.
    for index in [leader, other] {
        cluster.members(index).await;
    }
    cluster.take(wiped).kill();
    std::fs::remove_dir_all(cluster.data(wiped)).expect("wiped");
    cluster.start(wiped, "new", &cluster.names(3));
    let mut refused = cluster.take(wiped);
    assert_eq!(refused.ended().await.code(), Some(1), "{}", refused.log());
    assert!(refused.log().contains("has already been bootstrapped"), "{}", refused.log());
    cluster.put(leader, "a", "1").await.expect("the others go on");
    assert_eq!(cluster.get(other, "a").await.expect("a value"), "1");
}

#[tokio::test]
async fn a_membership_change_waits_until_its_deadline() {
    let mut cluster = Cluster::form("patient", &["--strict-reconfig-check=false"]).await;
    let leader = cluster.leader().await;
    let (gone, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (id, own, url) = (cluster.id(gone).await, cluster.id(leader).await, cluster.peer_url(leader));
    cluster.take(gone).kill();
    cluster.take(other).kill();
    let (mut removing, mut updating) = (cluster.cluster(leader).await, cluster.cluster(leader).await);
    let removal = tokio::spawn(async move { removing.member_remove(MemberRemoveRequest { id }).await });
    let update = MemberUpdateRequest { id: own, peer_urls: vec![url] };
    let update = tokio::spawn(async move { updating.member_update(update).await });
    // The request timeout has passed.
    cluster.put(leader, "a", "1").await.expect_err("no quorum");
    cluster.start(other, "new", &cluster.names(3));
    let left = removal.await.expect("joined").expect("removed").into_inner().members;
    assert!(left.len() == 2 && left.iter().all(|member| member.id != id), "{left:?}");
    update.await.expect("joined").expect("updated");
}

#[tokio::test]
async fn a_promotion_finds_the_leader_from_the_peer_port_and_past_one_that_hangs() {
    let mut cluster = Cluster::form("promotion", &["--strict-reconfig-check=false", "--max-learners", "2"]).await;
    let hung = cluster.leader().await;
    let follower = (hung + 1) % 3;
    let hung_id = cluster.id(hung).await;
    let mut ids = Vec::new();
    for index in 3..5 {
        cluster.prepare_another();
        let url = cluster.peer_url(index);
        ids.push(healthy(async || cluster.add(hung, &[&url], true).await).await.member.expect("the member").id);
        cluster.start(index, "existing", &cluster.names(index + 1));
        cluster.serves(index).await;
    }
    let (peer_port, path) = (cluster.port(follower) + 1, format!("/members/promote/{}", ids[0]));
    let members = until("the first learner is ready", async || match http(peer_port, "POST", &path) {
        (200, members) => Some(members),
        (412, text) if text.contains("in sync with leader") => None,
        refused => panic!("{refused:?}"),
    })
    .await;
    assert_eq!(
        (members.matches("\"id\":").count(), members.matches("\"isLearner\":true").count()),
        (5, 1),
        "{members}"
    );
    let (status, text) = http(peer_port, "POST", &path);
    assert_eq!((status, text.trim_end()), (412, "membership: can only promote a learner member"));

    cluster.server(hung).signal("-STOP");
    let promoted = until("the second learner is ready", async || match cluster.promote(follower, ids[1]).await {
        Ok(promoted) => Some(promoted),
        Err(status) if status.message().ends_with("in sync with leader") => None,
        Err(status) => panic!("{status}"),
    })
    .await;
    assert!(promoted.members.len() == 5 && promoted.members.iter().all(|member| !member.is_learner));
    let leader = cluster.status(follower).await.leader;
    assert!(leader != hung_id && leader != 0);
}

/// Adds a voter that is not started. Returns its id.
async fn voter(cluster: &mut Cluster) -> u64 {
    cluster.prepare_another();
    let (leader, url) = (cluster.leader().await, cluster.peer_url(3));
    healthy(async || cluster.add(leader, &[&url], false).await).await.member.expect("the member").id
}

/// The added member has not started. The others are unchanged and serve requests.
async fn is_as_before(cluster: &Cluster, added: u64) {
    let members = cluster.members(0).await.members;
    assert_eq!(members.len(), 4);
    for member in members {
        assert_eq!(member.client_urls.is_empty(), member.id == added, "{member:?}");
    }
    cluster.put(0, "a", "1").await.expect("put");
    assert_eq!(cluster.get(2, "a").await.expect("a value"), "1");
}

/// Awaits the end of a member that was started, and checks its error and the remedy.
async fn fails_to_start(cluster: &mut Cluster, index: usize, reason: &str) {
    let mut server = cluster.take(index);
    assert_eq!(server.ended().await.code(), Some(1), "{}", server.log());
    let log = server.log();
    let last = log.lines().last().expect("a line");
    let remedy = log.lines().rfind(|line| line.contains("\"remedy\"")).expect("a remedy");
    assert!(last.contains(reason) && remedy.contains("--initial-cluster-state existing"), "{log}");
}

/// Starts a member as one of a new cluster of `count`, while no other member can object.
async fn start_unnoticed(cluster: &mut Cluster, index: usize, count: usize) {
    let others = cluster.running();
    others.iter().for_each(|other| cluster.server(*other).signal("-STOP"));
    cluster.start(index, "new", &cluster.names(count));
    until("its log", async || cluster.data(index).join("member/wal").exists().then_some(())).await;
    others.iter().for_each(|other| cluster.server(*other).signal("-CONT"));
}

#[tokio::test]
async fn a_replacement_that_takes_the_removed_id_fails_at_each_start() {
    let mut cluster = Cluster::form("removed-id", &[]).await;
    let leader = cluster.leader().await;
    let index = (leader + 1) % 3;
    let (id, url) = (cluster.id(index).await, cluster.peer_url(index));
    cluster.take(index).kill();
    healthy(async || cluster.remove(leader, id).await).await;
    cluster.members((leader + 2) % 3).await;
    std::fs::remove_dir_all(cluster.data(index)).expect("wiped");
    cluster.start(index, "new", &cluster.names(3));
    fails_to_start(&mut cluster, index, "can never join").await;

    healthy(async || cluster.add(leader, &[&url], false).await).await;
    cluster.members((leader + 2) % 3).await;
    cluster.start(index, "new", &cluster.names(3));
    fails_to_start(&mut cluster, index, "has added this peer URL").await;
    start_unnoticed(&mut cluster, index, 3).await;
    fails_to_start(&mut cluster, index, "can never join").await;
    cluster.start(index, "new", &cluster.names(3));
    fails_to_start(&mut cluster, index, "can never join").await;
}

#[tokio::test]
async fn an_added_member_that_starts_a_new_cluster_is_refused() {
    let mut cluster = Cluster::form("founder", &[]).await;
    let id = voter(&mut cluster).await;
    let refusal = format!("has added this peer URL as member {id:x}");
    cluster.start(3, "new", &cluster.names(4));
    fails_to_start(&mut cluster, 3, &refusal).await;
    assert!(!cluster.data(3).join("member/wal").exists());

    start_unnoticed(&mut cluster, 3, 4).await;
    let ignored = "\"request sent was ignored by remote peer due to cluster ID mismatch\"";
    cluster.server(3).writes(ignored).await;
    cluster.server(3).writes("\"request sent was ignored due to cluster ID mismatch\"").await;
    for index in 0..3 {
        cluster.server(index).writes("\"request cluster ID mismatch\"").await;
    }
    fails_to_start(&mut cluster, 3, &refusal).await;
    is_as_before(&cluster, id).await;
    // With its current data, it cannot join as another member either.
    cluster.start(3, "existing", &cluster.names(4));
    fails_to_start(&mut cluster, 3, &refusal).await;
    is_as_before(&cluster, id).await;
    std::fs::remove_dir_all(cluster.data(3)).expect("wiped");
    cluster.start(3, "existing", &cluster.names(4));
    cluster.serves(3).await;
    assert_eq!((cluster.id(3).await, cluster.get(3, "a").await.expect("a value")), (id, "1".into()));
}

#[tokio::test]
async fn an_added_member_with_data_of_another_cluster_is_refused() {
    let mut cluster = Cluster::form("foreign", &[]).await;
    let id = voter(&mut cluster).await;
    // A cluster of its own, before it is started as the added member.
    let own = format!("m3={}", cluster.peer_url(3));
    cluster.start(3, "new", &own);
    cluster.serves(3).await;
    cluster.put(3, "a", "of its own").await.expect("put");
    cluster.take(3).stop();
    cluster.start(3, "existing", &cluster.names(4));
    cluster.serves(3).await;
    cluster.server(3).writes("\"request cluster ID mismatch\"").await;
    for index in 0..3 {
        cluster.server(index).writes("\"request sent was ignored by remote peer due to cluster ID mismatch\"").await;
    }
    is_as_before(&cluster, id).await;
    assert_ne!(cluster.id(3).await, id);
    assert_eq!(cluster.members(3).await.members.len(), 1);
    assert_eq!(cluster.get(3, "a").await.expect("a value"), "of its own");
}

/// Starts a removed member. Each time it must report the removal and exit without an error.
async fn is_refused_as_removed(cluster: &mut Cluster, index: usize) {
    let before = cluster.log(index).matches("\"server error\"").count();
    cluster.start(index, "existing", &cluster.names(3));
    let mut gone = cluster.take(index);
    assert_eq!(gone.ended().await.code(), Some(0), "{}", gone.log());
    let log = gone.log();
    let why: Vec<&str> = log.lines().filter(|line| line.contains("\"server error\"")).collect();
    assert_eq!(why.len(), before + 1, "{log}");
    assert!(
        why.iter().all(|line| line.contains("the member has been permanently removed from the cluster")),
        "{why:?}"
    );
    assert_eq!(log.matches("data-dir used by this member must be removed").count(), before + 1, "{log}");
}

#[tokio::test]
async fn a_member_removed_while_stopped_exits_and_is_replaced() {
    let mut cluster = Cluster::form("replaced", &[]).await;
    let leader = cluster.leader().await;
    let (index, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = cluster.id(index).await;
    cluster.take(index).kill();
    let left = healthy(async || cluster.remove(leader, id).await).await;
    assert!(left.len() == 2 && left.iter().all(|member| member.id != id), "{left:?}");
    cluster.put(other, "a", "1").await.expect("put");
    // Its own data does not contain the removal: the other members report it.
    is_refused_as_removed(&mut cluster, index).await;
    is_refused_as_removed(&mut cluster, index).await;

    // It cannot join as its replacement either, until its data is deleted.
    let url = cluster.peer_url(index);
    let added = healthy(async || cluster.add(leader, &[&url], false).await).await.member.expect("the member");
    assert_ne!(added.id, id);
    is_refused_as_removed(&mut cluster, index).await;
    std::fs::remove_dir_all(cluster.data(index)).expect("wiped");
    cluster.start(index, "existing", &cluster.names(3));
    cluster.serves(index).await;
    assert_eq!((cluster.id(index).await, cluster.get(index, "a").await.expect("a value")), (added.id, "1".into()));
    let last = cluster.put(index, "a", "2").await.expect("put").header.expect("a header").revision;
    cluster.leader().await;
    cluster.agrees_at(last).await;
}

#[tokio::test]
async fn a_forced_cluster_outlives_what_its_former_members_say() {
    let mut cluster = Cluster::form("forced-removed", &[]).await;
    let id = cluster.id(2).await;
    cluster.take(2).stop();
    cluster.leader().await;
    healthy(async || cluster.remove(0, id).await).await;
    cluster.start_with(2, "new", &cluster.names(3), &["--force-new-cluster"]);
    cluster.serves(2).await;
    // A lease lasts longer than a member that takes itself for removed.
    let mut leases = cluster.leases(2).await;
    leases.lease_grant(LeaseGrantRequest { ttl: 3, id: 7 }).await.expect("granted");
    let has_ended = async || {
        leases.lease_leases(LeaseLeasesRequest {}).await.expect("it runs").into_inner().leases.is_empty().then_some(())
    };
    until("the end of the lease", has_ended).await;
}

#[tokio::test]
async fn a_surviving_member_becomes_a_new_cluster() {
    let mut cluster = Cluster::form("forced", &[]).await;
    cluster.put(0, "a", "1").await.expect("put");
    let last = cluster.put(0, "b", "1").await.expect("put").header.expect("a header").revision;
    assert_eq!(cluster.get(2, "b").await.expect("a value"), "1");
    let (old_cluster_id, id) = (cluster_id(&cluster, 2).await, cluster.id(2).await);
    for index in 0..2 {
        cluster.take(index).kill();
        std::fs::remove_dir_all(cluster.data(index)).expect("lost");
    }
    // Stopped with SIGTERM. Entries that are not known to be committed are lost with the other members.
    cluster.take(2).stop();
    cluster.start_with(2, "new", &cluster.names(3), &["--force-new-cluster"]);
    cluster.serves(2).await;
    assert_eq!((cluster_id(&cluster, 2).await, cluster.id(2).await), (old_cluster_id, id), "it is who it was");
    let members = cluster.members(2).await.members;
    assert_eq!(members.iter().map(|member| member.id).collect::<Vec<_>>(), [id]);
    assert_eq!(cluster.get(2, "b").await.expect("a value"), "1");
    cluster.put(2, "c", "1").await.expect("it writes alone");
    // The flag is needed only once.
    cluster.take(2).stop();
    cluster.start(2, "new", &cluster.names(3));
    cluster.serves(2).await;
    assert_eq!(cluster.members(2).await.members.len(), 1);

    // Other members can join as usual.
    let url = cluster.peer_url(0);
    cluster.add(2, &[&url], false).await.expect("added");
    cluster.start(0, "existing", &format!("m2={},m0={url}", cluster.peer_url(2)));
    cluster.serves(0).await;
    assert_eq!(cluster.get(0, "c").await.expect("a value"), "1");
    cluster.agrees_at(last + 1).await;
}

async fn cluster_id(cluster: &Cluster, index: usize) -> u64 {
    cluster.status(index).await.header.expect("a header").cluster_id
}
