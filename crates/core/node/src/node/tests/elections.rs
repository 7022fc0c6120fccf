//! When a member campaigns, and which messages it ignores.

use super::*;

fn first_campaign(cluster: &mut Cluster, millis: u64) -> Option<u64> {
    cluster.wait_for(millis, |cluster| !cluster.sent(MessageType::MsgPreVote).is_empty())
}

#[test]
fn after_the_end_of_the_leader_the_voters_campaign_in_the_order_of_their_ids() {
    for (id, expected) in [(1, None), (2, Some(235)), (4, Some(335)), (5, Some(435)), (6, Some(535))] {
        let mut cluster = Cluster::start(id, Config::default(), &[2, 3, 4, 5, 6], &[1]);
        cluster.follow(3);
        cluster.wait(210);
        cluster.silent = vec![3];
        cluster.event(Event::PeerProcessEnded { peer: 3 });
        assert_eq!((cluster.node.status().leader, first_campaign(&mut cluster, 700)), (0, expected), "member {id}");
    }
}

#[test]
fn the_end_of_a_process_causes_no_early_campaign_of_an_arbiter_or_without_pre_votes() {
    let without_pre_vote = Config { pre_vote: false, ..Config::default() };
    for (config, peer, leader) in [(with_priority(0), 2, 0), (without_pre_vote, 2, 2), (Config::default(), 3, 2)] {
        let mut cluster = Cluster::follower(config);
        cluster.silent = vec![2];
        cluster.event(Event::PeerProcessEnded { peer });
        cluster.wait(900);
        let status = cluster.node.status();
        assert_eq!((status.role, status.term, status.leader), (Role::Follower, 2, leader));
    }
}

#[test]
fn a_stopping_member_keeps_its_leader() {
    let mut cluster = Cluster::follower(Config::default());
    cluster.is_syncing = false;
    cluster.event(Event::Stop);
    cluster.event(Event::PeerProcessEnded { peer: 2 });
    assert_eq!(cluster.node.status().leader, 2);
}

#[test]
fn an_early_campaign_waits_for_a_slow_sync_and_follows_it_soon() {
    let mut cluster = Cluster::follower(Config::default());
    cluster.is_syncing = false;
    cluster.write();
    cluster.wait(100);
    cluster.silent = vec![2];
    cluster.event(Event::PeerProcessEnded { peer: 2 });
    assert_eq!(first_campaign(&mut cluster, 3050), None);
    cluster.is_syncing = true;
    assert!(first_campaign(&mut cluster, 200).is_some());
}

#[test]
fn an_arbiter_campaigns_three_election_timeouts_later() {
    let [usual, arbiter] =
        [1, 0].map(|priority| first_campaign(&mut Cluster::leaderless(with_priority(priority)), 9000));
    assert!((1000..2000).contains(&usual.unwrap()));
    assert_eq!(arbiter, usual.map(|time| time + 3000));
}

#[test]
fn a_starting_member_with_two_connections_advances_its_election_once_within_five_seconds() {
    let campaign = |initial_election_tick_advance, connected_at, peers: &[u64]| {
        let election = Duration::from_secs(10);
        let mut cluster = Cluster::leaderless(Config { election, initial_election_tick_advance, ..Config::default() });
        cluster.wait(connected_at);
        peers.iter().for_each(|peer| cluster.event(Event::PeerActivity { peer: *peer, connected: true }));
        cluster.wait_for(20_000, |cluster| cluster.node.status().role != Role::Follower).unwrap()
    };
    let usual = campaign(true, 0, &[2]);
    assert!(usual >= 10_000);
    assert_eq!(campaign(true, 0, &[2, 3, 2]), usual - 9800);
    assert_eq!(campaign(true, 5000, &[2, 3]), 5000.max(usual - 9800));
    assert_eq!([campaign(true, 5001, &[2, 3]), campaign(false, 0, &[2, 3])], [usual; 2]);
}

#[test]
fn a_member_with_a_leader_does_not_advance_its_election() {
    let mut cluster = Cluster::follower(Config::default());
    cluster.silent = vec![2];
    assert!(first_campaign(&mut cluster, 2000).unwrap() >= 1000);
}

#[test]
fn messages_with_a_wrong_sender_or_receiver_are_ignored() {
    for (from, to, term) in [(3, 1, 9), (0, 1, 2), (1, 1, 2), (3, 2, 2)] {
        let mut cluster = Cluster::follower(Config::default());
        cluster.step(Message { to, term: 9, ..cluster.message(MessageType::MsgHeartbeat, from) });
        assert_eq!(cluster.node.status().term, term, "from {from} to {to}");
    }
}

#[test]
fn a_pre_vote_is_dropped_only_while_a_granted_vote_waits_for_the_disk() {
    for (candidate_index, answers) in [(3, 0), (2, 1)] {
        let mut cluster = Cluster::leaderless(Config::default());
        cluster.is_syncing = false;
        cluster.step(Message {
            term: 2,
            index: candidate_index,
            log_term: 1,
            ..cluster.message(MessageType::MsgVote, 2)
        });
        cluster.step(Message { term: 3, index: 3, log_term: 1, ..cluster.message(MessageType::MsgPreVote, 3) });
        cluster.is_syncing = true;
        cluster.settle();
        assert_eq!(cluster.sent(MessageType::MsgVoteResp)[0].reject, candidate_index < 3);
        assert_eq!(cluster.sent(MessageType::MsgPreVoteResp).len(), answers);
    }
}

#[test]
fn the_status_names_the_term_that_began_with_a_handover() {
    let mut cluster = Cluster::follower(Config::default());
    assert_eq!(cluster.node.status().handover_term, 0);
    cluster.step(cluster.message(MessageType::MsgTimeoutNow, 2));
    let status = cluster.node.status();
    assert_eq!((status.role, status.term, status.handover_term), (Role::Leader, 3, 3));
}

#[test]
fn a_learner_reports_its_role() {
    let mut cluster = Cluster::start(1, Config::default(), &[2, 3], &[1]);
    cluster.follow(2);
    assert_eq!(cluster.node.status().role, Role::Learner);
}

#[test]
fn a_leader_only_probes_a_peer_that_is_unreachable() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.silent = vec![2, 3];
    cluster.event(Event::Unreachable { peer: 3 });
    cluster.actions.clear();
    (0..3).for_each(|_| _ = cluster.write());
    let appends_to = |peer| cluster.sent(MessageType::MsgApp).iter().filter(|append| append.to == peer).count();
    assert_eq!([2, 3].map(appends_to), [3, 1]);
}
