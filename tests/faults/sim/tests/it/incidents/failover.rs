//! What clients notice of a change of the leader.

use std::time::Duration;

use node::NodeResponse;
use proto::errors::ClientError;
use proto::etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest, PutRequest};
use sim::Scenario;

const ELECTION: Duration = Duration::from_secs(1);

/// Three seeds of each kind of event; `sim --progress` runs more.
#[test]
fn requests_at_the_other_members_succeed_in_time() {
    for seed in 1..=24 {
        println!("seed {seed}: {}", sim::check_progress(seed));
    }
}

/// `sim --slow-disks` runs more seeds.
#[test]
fn slow_disks_cause_few_elections_and_no_standstill() {
    for seed in 1..=30 {
        println!("seed {seed}: {}", sim::check_slow_disks(seed));
    }
}

/// In this seed, a follower still follows the dead leader two election timeouts after their stream has ended.
#[test]
fn writes_wait_for_a_late_election() {
    let summary = sim::check_progress(913);
    assert!(summary.starts_with("PowerCut among 3"), "{summary}");
}

/// Hands over every two seconds for eight seconds, and renews only the second of two leases of five.
#[test]
fn handovers_start_leases_again() {
    let mut scenario = Scenario::new(3, |options| options.lease_checkpoints = None);
    scenario.pass(3 * ELECTION);
    let leader = scenario.leader();
    (1..=2).for_each(|lease| scenario.grant(leader, lease, 5));
    for _ in 0..4 {
        scenario.pass(2 * ELECTION);
        let follower = scenario.follower();
        scenario.move_leader(follower);
        assert_eq!(scenario.keep_alive(follower, 2), NodeResponse::LeaseRenewed { ttl_secs: Some(5) });
    }
    assert_eq!([1, 2].map(|lease| scenario.has_lease(lease)), [true, true]);
}

/// A proposal between the order to campaign and the successor's request for votes would make its log too short.
#[test]
fn a_handover_to_a_slow_disk_takes_one_election() {
    for sync_millis in [300, 500, 700, 1200] {
        let mut scenario = Scenario::new(3, |options| options.links_keep_order = true);
        scenario.pass(3 * ELECTION);
        let leader = scenario.leader();
        let (term, followers) = (scenario.status(leader).term, [1, 2].map(|step| (leader + step) % 3));
        followers.into_iter().for_each(|follower| scenario.slow_disk(follower, Duration::from_millis(sync_millis)));
        scenario.stall_disk(leader, 60 * ELECTION);
        for _ in 0..300 {
            let put = Some(PutRequest { key: "key".into(), ..PutRequest::default() });
            scenario.propose(followers[0], InternalRaftRequest { put, ..InternalRaftRequest::default() });
            scenario.pass(ELECTION / 10);
        }
        assert_eq!(scenario.status(followers[0]).term, term + 1, "with syncs of {sync_millis} ms");
    }
}

/// The leader stays, because the others are not much faster. It applies each entry seconds after them.
#[test]
fn a_leader_with_a_slow_disk_renews_a_lease_that_only_others_have_applied() {
    let mut scenario = Scenario::new(3, |options| options.links_keep_order = true);
    scenario.pass(3 * ELECTION);
    let (leader, follower) = (scenario.leader(), scenario.follower());
    for member in 0..3 {
        scenario.slow_disk(member, Duration::from_millis(if member == leader { 6000 } else { 1500 }));
    }
    scenario.grant(follower, 1, 15);
    assert_eq!(scenario.keep_alive(leader, 1), NodeResponse::LeaseRenewed { ttl_secs: Some(15) });
    let lease_revoke = Some(LeaseRevokeRequest { id: 1 });
    scenario.apply(follower, InternalRaftRequest { lease_revoke, ..InternalRaftRequest::default() });
    assert_eq!(scenario.keep_alive(leader, 1), NodeResponse::Failed(ClientError::TimeoutWaitAppliedIndex));
}
