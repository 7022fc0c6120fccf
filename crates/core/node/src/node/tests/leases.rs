//! How long requests about leases wait, and when a new leader restarts the leases.

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest, LeaseRevokeRequest};

use super::*;
use crate::Ticket;

fn renew(cluster: &mut Cluster, lease: i64) -> Ticket {
    cluster.request(|ticket| Event::LeaseKeepAlive { ticket, lease })
}

fn renewed(ttl_secs: i64) -> Option<NodeResponse> {
    Some(NodeResponse::LeaseRenewed { ttl_secs: Some(ttl_secs) })
}

fn revoke(cluster: &mut Cluster, id: i64) {
    cluster.call(InternalRaftRequest { lease_revoke: Some(LeaseRevokeRequest { id }), ..Default::default() });
}

fn alarm(cluster: &mut Cluster, action: AlarmAction) {
    let alarm = Some(AlarmRequest { action: action as i32, member_id: 1, alarm: 1 });
    cluster.call(InternalRaftRequest { alarm, ..Default::default() });
}

fn revocations(cluster: &Cluster) -> Vec<(u64, i64)> {
    cluster.written(|request| Some(request.lease_revoke?.id))
}

fn millis_left(cluster: &Cluster) -> Vec<(i64, u128)> {
    cluster
        .node
        .leases
        .lessor()
        .times_left(cluster.moment().monotonic)
        .map(|(id, left)| (id, left.as_millis()))
        .collect()
}

#[test]
fn leases_are_listed_and_revoked_in_the_order_of_their_ends() {
    let mut cluster = Cluster::leader(Config::default());
    [(7, 4), (8, 1), (9, 3)].into_iter().for_each(|(id, ttl)| cluster.grant(id, ttl));
    let ticket = cluster.request(|ticket| Event::Leases { ticket });
    assert_eq!(cluster.reply(ticket), Some(NodeResponse::Leases(vec![8, 9, 7])));
    cluster.wait(5000);
    assert_eq!(revocations(&cluster), [(2000, 8), (3000, 9), (4000, 7)], "the least TTL is 2 s");
    assert_eq!(cluster.node.status().leases_expired, 3);
}

#[test]
fn no_lease_expires_during_a_transfer_or_a_stop_or_after_the_leadership() {
    let cases: [(Setup, &[(u64, i64)]); 3] = [
        (|cluster| _ = cluster.move_leader(2), &[(3000, 7)]),
        (|cluster| cluster.event(Event::Stop), &[]),
        (|cluster| cluster.follow(2), &[]),
    ];
    for (setup, expected) in cases {
        let mut cluster = Cluster::leader_of(Config::default(), &[1, 2], &[]);
        cluster.grant(7, 2);
        cluster.wait(1900);
        setup(&mut cluster);
        cluster.wait(3000);
        assert_eq!(revocations(&cluster), expected);
        assert_eq!(cluster.node.status().leases_expired, expected.len() as u64);
    }
}

#[test]
fn a_long_lease_gets_checkpoints_and_a_renewal_clears_the_last_one() {
    let mut cluster = Cluster::leader(Config {
        lease_checkpoint_interval: Duration::from_secs(2),
        lease_checkpoint: true,
        ..Config::default()
    });
    cluster.grant(7, 60);
    cluster.wait(4200);
    renew(&mut cluster, 7);
    let checkpoints = cluster.written(|request| request.lease_checkpoint?.checkpoints.pop());
    let checkpoints = checkpoints.into_iter().map(|(time, it)| (time, it.id, it.remaining_ttl));
    assert_eq!(Vec::from_iter(checkpoints), [(2000, 7, 58), (4000, 7, 56), (4200, 7, 0)]);
}

#[test]
fn only_a_fast_renewal_does_not_wait_for_the_applier() {
    for fast_lease_renewal in [true, false] {
        let mut cluster = Cluster::leader(Config { fast_lease_renewal, ..Config::default() });
        cluster.grant(7, 10);
        cluster.wait(300);
        cluster.is_applying = false;
        cluster.write();
        let (renewal, time) =
            (renew(&mut cluster, 7), cluster.request(|ticket| Event::LeaseTimeToLive { ticket, lease: 7 }));
        let timeout = (1300, failed(ClientError::TimeoutWaitAppliedIndex));
        assert_eq!(cluster.await_reply(renewal), if fast_lease_renewal { (300, renewed(10)) } else { timeout.clone() });
        assert_eq!(cluster.await_reply(time), timeout);
    }
}

#[test]
fn the_renewal_of_an_expired_lease_is_answered_by_its_own_revocation() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.wait(100);
    [7, 8].into_iter().for_each(|id| cluster.grant(id, 2));
    cluster.wait(2000);
    let tickets = [7, 8].map(|id| renew(&mut cluster, id));
    revoke(&mut cluster, 8);
    assert_eq!(
        tickets.map(|ticket| cluster.reply(ticket)),
        [None, Some(NodeResponse::LeaseRenewed { ttl_secs: None })]
    );
    assert_eq!(cluster.await_reply(tickets[0]), (2500, Some(NodeResponse::LeaseRenewed { ttl_secs: None })));
}

#[test]
fn an_unapplied_grant_is_renewed_only_if_it_is_committed_and_will_succeed() {
    fn grant_after(cluster: &mut Cluster, before: Setup) {
        cluster.is_applying = true;
        before(cluster);
        cluster.is_applying = false;
        cluster.grant(7, 30);
    }
    let cases: [(&str, Setup, Option<i64>); 12] = [
        ("granted", |cluster| cluster.grant(7, 30), Some(30)),
        ("below the least TTL", |cluster| cluster.grant(7, 1), Some(2)),
        ("the greatest TTL", |cluster| cluster.grant(7, 9_000_000_000), Some(9_000_000_000)),
        ("above it", |cluster| cluster.grant(7, 9_000_000_001), None),
        ("another lease", |cluster| cluster.grant(8, 30), None),
        ("granted twice", |cluster| [30, 40].into_iter().for_each(|ttl| cluster.grant(7, ttl)), Some(30)),
        (
            "not committed",
            |cluster| {
                cluster.write();
                cluster.lagging = vec![2, 3];
                cluster.grant(7, 30);
            },
            None,
        ),
        (
            "revoked",
            |cluster| {
                cluster.grant(7, 30);
                revoke(cluster, 7);
            },
            None,
        ),
        (
            "after an alarm",
            |cluster| {
                alarm(cluster, AlarmAction::Activate);
                cluster.grant(7, 30);
            },
            None,
        ),
        (
            "after the end of an alarm",
            |cluster| {
                alarm(cluster, AlarmAction::Deactivate);
                cluster.grant(7, 30);
            },
            Some(30),
        ),
        (
            "after an earlier life, which the leader has seen in its log",
            |cluster| {
                cluster.grant(7, 20);
                revoke(cluster, 7);
                renew(cluster, 7);
                grant_after(cluster, Cluster::settle);
            },
            Some(30),
        ),
        (
            "after an alarm that is applied and over",
            |cluster| {
                alarm(cluster, AlarmAction::Activate);
                renew(cluster, 7);
                grant_after(cluster, Cluster::settle);
            },
            Some(30),
        ),
    ];
    for (case, setup, ttl) in cases {
        let mut cluster = Cluster::leader(Config::default());
        cluster.is_applying = false;
        setup(&mut cluster);
        let (renewal, time) =
            (renew(&mut cluster, 7), cluster.request(|ticket| Event::LeaseTimeToLive { ticket, lease: 7 }));
        let timeout = failed(ClientError::TimeoutWaitAppliedIndex);
        assert_eq!(cluster.await_reply(renewal), (1000, ttl.map_or(timeout.clone(), renewed)), "{case}");
        assert_eq!(cluster.reply(time), timeout, "{case}");
    }
}

#[test]
fn an_unapplied_grant_is_not_renewed_after_a_pause() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.is_applying = false;
    cluster.grant(7, 30);
    let ticket = renew(&mut cluster, 7);
    cluster.silent = vec![2, 3];
    cluster.suspend(1000);
    assert_eq!(cluster.await_reply(ticket).1, failed(ClientError::TimeoutWaitAppliedIndex));
}

#[test]
fn unapplied_grants_and_revocations_outlast_the_cleanup_of_applied_ones() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.is_applying = false;
    (1..=20).for_each(|id| cluster.grant(id, 30));
    renew(&mut cluster, 1);
    cluster.is_applying = true;
    cluster.settle();
    cluster.is_applying = false;
    cluster.grant(21, 40);
    revoke(&mut cluster, 1);
    let tickets = [1, 21].map(|id| renew(&mut cluster, id));
    let expected = [failed(ClientError::TimeoutWaitAppliedIndex), renewed(40)];
    assert_eq!(tickets.map(|ticket| cluster.await_reply(ticket).1), expected);
}

#[test]
fn after_more_than_three_heartbeats_of_pause_a_renewal_waits_for_a_quorum() {
    for (pause, is_answered) in [(300, true), (301, false)] {
        let mut cluster = Cluster::leader(Config::default());
        cluster.grant(7, 10);
        cluster.wait(100);
        cluster.silent = vec![2, 3];
        cluster.suspend(pause);
        let ticket = renew(&mut cluster, 7);
        assert_eq!(cluster.reply(ticket).is_some(), is_answered);
        cluster.silent.clear();
        assert_eq!(cluster.await_reply(ticket).1, renewed(10));
    }
}

#[test]
fn a_renewal_fails_if_no_quorum_confirms_the_leadership_within_a_request_timeout() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.grant(7, 100);
    cluster.silent = vec![2, 3];
    cluster.suspend(500);
    let ticket = renew(&mut cluster, 7);
    cluster.suspend(6900);
    assert_eq!(cluster.await_reply(ticket), (7500, failed(ClientError::NotPrimaryLessor)));
}

/// A follower with the leases 7, 8 and 9 of 10 s, at time 500.
fn follower_with_leases() -> Cluster {
    let mut cluster = Cluster::follower(Config::default());
    (7..=9).for_each(|id| cluster.grant(id, 10));
    cluster.wait(500);
    cluster
}

#[test]
fn a_successor_extends_the_leases_by_two_election_timeouts_unless_the_request_to_campaign_is_outdated() {
    let mut cluster = follower_with_leases();
    cluster.step(cluster.message(MessageType::MsgTimeoutNow, 2));
    assert_eq!(millis_left(&cluster), [(7, 12_000), (8, 12_000), (9, 12_000)]);

    let mut cluster = follower_with_leases();
    cluster.step(Message { term: 1, ..cluster.message(MessageType::MsgTimeoutNow, 2) });
    cluster.elect();
    assert_eq!(millis_left(&cluster), [(7, 11_000), (8, 11_000), (9, 11_000)], "a message of an earlier term");
}

#[test]
fn a_wait_of_more_than_a_heartbeat_for_the_first_entry_does_not_count_against_a_lease() {
    for (wait, left) in [(100, 10_900), (101, 11_000)] {
        let mut cluster = follower_with_leases();
        cluster.is_applying = false;
        cluster.elect();
        cluster.wait(wait);
        cluster.is_applying = true;
        cluster.settle();
        assert_eq!(millis_left(&cluster)[0], (7, left));
    }
}
