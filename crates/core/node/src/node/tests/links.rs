//! Streams to the peers: which proposals are bound, and when a leader hands over for a broken link.

use autopilot::links::{LinkCheck, LinkReports};
use proto::quoratepb::{MemberLinks, MemberReport};

use super::*;

fn stream(cluster: &mut Cluster, peer: u64, opened_by: Option<Program>) {
    cluster.event(Event::PeerStream { peer, opened_by });
}

fn checks(cluster: &Cluster) -> Vec<LinkCheck> {
    let checks = cluster.actions.iter().filter_map(|(_, action)| match action {
        Action::CheckLinks(check) => Some(check.clone()),
        _ => None,
    });
    checks.collect()
}

fn check_times(cluster: &Cluster) -> Vec<u64> {
    cluster.times_of(|action| matches!(action, Action::CheckLinks(_)))
}

/// A leader that has just asked about member 3, which has been silent since 3000.
fn checking() -> Cluster {
    let mut cluster = Cluster::leader(Config::default());
    cluster.wait(3000);
    cluster.silent = vec![3];
    cluster.wait(500);
    cluster
}

/// The result of a check in which member 2 reaches these members.
fn answer(cluster: &mut Cluster, check: LinkCheck, connected: &[u64]) {
    let links = Some(MemberLinks { connected: connected.to_vec() });
    let report = MemberReport { id: 2, priority: 1, links, ..MemberReport::default() };
    let reports = LinkReports { check, of_candidates: [(2, Some(report))].into(), of_suspects: [].into() };
    cluster.event(Event::LinksChecked(Box::new(reports)));
}

#[test]
fn a_silent_voter_is_checked_after_half_a_timeout_and_then_a_second_after_each_result() {
    let mut cluster = checking();
    let first = LinkCheck { began: Duration::from_millis(3500), leader: 1, suspects: vec![3], candidates: vec![2] };
    assert_eq!(checks(&cluster), std::slice::from_ref(&first));
    cluster.wait(200);
    answer(&mut cluster, first, &[1]);
    cluster.wait(7000);
    assert_eq!(check_times(&cluster), [3500, 4700, 9700], "a check without a result is repeated after 5 s");
    assert_eq!(cluster.successor(), None, "member 3 is down");
}

#[test]
fn a_check_needs_a_suspect_and_a_candidate_among_the_voters() {
    let cases: [(&str, Setup, &[u64]); 7] = [
        ("all is well", |_| {}, &[]),
        ("a learner is silent", |cluster| cluster.silent = vec![4], &[]),
        ("all voters are silent", |cluster| cluster.silent = vec![2, 3], &[]),
        ("a voter is silent", |cluster| cluster.silent = vec![2], &[1500]),
        ("a stream has ended", |cluster| stream(cluster, 2, None), &[3000]),
        ("a stream was opened again", |cluster| stream(cluster, 2, Some(Program::Etcd)), &[]),
        (
            "a transfer is in progress until 2000",
            |cluster| {
                cluster.silent = vec![2];
                cluster.move_leader(3);
            },
            &[2000],
        ),
    ];
    for (case, setup, expected) in cases {
        let mut cluster = Cluster::leader_of(Config::default(), &[1, 2, 3], &[4]);
        cluster.wait(1000);
        setup(&mut cluster);
        cluster.wait(3000);
        assert_eq!(check_times(&cluster), expected, "{case}");
    }
}

#[test]
fn a_voter_that_never_opens_a_stream_is_a_suspect_two_timeouts_after_the_election() {
    let mut cluster = Cluster::leaderless(Config::default());
    cluster.wait(700);
    cluster.elect();
    stream(&mut cluster, 2, Some(Program::Current));
    cluster.wait(3000);
    assert_eq!(check_times(&cluster), [2700]);
}

#[test]
fn a_leader_hands_over_only_on_a_fresh_result_and_to_a_member_that_keeps_up() {
    let cases: [(&str, Setup, Option<u64>); 8] = [
        ("at once", |_| {}, Some(2)),
        ("just in time", |cluster| cluster.wait(4999), Some(2)),
        (
            "too late",
            |cluster| {
                cluster.wait(4900);
                cluster.suspend(100);
            },
            None,
        ),
        ("after the next check has begun", |cluster| cluster.wait(5100), None),
        (
            "after a pause, although the leadership is confirmed again",
            |cluster| {
                cluster.suspend(400);
                cluster.wait(600);
                assert!(!cluster.node.cx.leadership.needs_confirmation());
            },
            None,
        ),
        (
            "the suspect is back",
            |cluster| {
                cluster.silent.clear();
                cluster.wait(100);
            },
            None,
        ),
        (
            "the candidate has lost its stream",
            |cluster| {
                stream(cluster, 2, None);
                cluster.wait(2000);
            },
            None,
        ),
        ("another member leads", |cluster| cluster.follow(2), None),
    ];
    for (case, setup, expected) in cases {
        let mut cluster = checking();
        let check = checks(&cluster).remove(0);
        setup(&mut cluster);
        answer(&mut cluster, check, &[1, 3]);
        assert_eq!(cluster.successor(), expected, "{case}");
    }
}

#[test]
fn a_candidate_that_lacks_committed_entries_gets_no_transfer() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.lagging = vec![2];
    cluster.write();
    cluster.silent = vec![3];
    cluster.wait(500);
    let check = checks(&cluster).remove(0);
    answer(&mut cluster, check, &[1, 3]);
    assert!(!cluster.node.cx.core.is_transferring());
}

#[test]
fn a_stopping_leader_has_no_links_checked() {
    let mut cluster = Cluster::leader_of(Config::default(), &[1, 2, 3], &[]);
    cluster.event(Event::PeerActivity { peer: 3, connected: false });
    cluster.silent = vec![3];
    cluster.event(Event::Stop);
    cluster.wait(3000);
    assert_eq!((cluster.node.status().role, check_times(&cluster)), (Role::Leader, vec![]));
}

#[test]
fn after_a_handover_the_link_stays_doubtful_and_unchecked_for_a_minute() {
    let mut cluster = checking();
    let check = checks(&cluster).remove(0);
    answer(&mut cluster, check, &[1, 3]);
    cluster.wait(59_900);
    assert_eq!((cluster.node.report().doubtful_links, check_times(&cluster)), (vec![3], vec![3500]));
    cluster.wait(100);
    assert_eq!((cluster.node.report().doubtful_links, check_times(&cluster)), (vec![], vec![3500, 63_500]));
}

#[test]
fn a_link_is_doubtful_until_its_stream_has_been_open_for_two_timeouts() {
    let mut cluster = Cluster::leaderless(Config::default());
    cluster.follow(2);
    cluster.wait(500);
    stream(&mut cluster, 2, Some(Program::Etcd));
    assert_eq!(cluster.wait_for(5000, |cluster| cluster.node.report().doubtful_links != [2, 3]), Some(2500));
    assert_eq!(cluster.node.report().doubtful_links, [3]);
    stream(&mut cluster, 2, None);
    cluster.wait(3000);
    assert_eq!(cluster.node.report().doubtful_links, [2, 3]);
}

#[test]
fn the_peers_are_current_if_each_was_last_seen_to_be() {
    let mut cluster = Cluster::leaderless(Config::default());
    let current = Some(Program::Current);
    let streams = [(2, current, false), (3, current, true), (3, None, true), (2, Some(Program::Etcd), false)];
    for (peer, opened_by, expected) in streams {
        stream(&mut cluster, peer, opened_by);
        assert_eq!(cluster.node.status().are_peers_current, expected, "{peer} {opened_by:?}");
    }
}

#[test]
fn a_proposal_is_bound_only_for_a_leader_that_follows_the_rule() {
    for (program, term) in [(Program::Current, 2), (Program::Etcd, 2), (Program::Unknown, 0)] {
        let mut cluster = Cluster::follower(Config::default());
        stream(&mut cluster, 2, Some(program));
        cluster.lagging = vec![2];
        let ticket = cluster.write();
        assert_eq!(cluster.sent(MessageType::MsgProp).last().unwrap().term, term, "{program:?}");
        cluster.follow(3);
        assert_eq!(cluster.reply(ticket), (term > 0).then_some(NodeResponse::Lost), "{program:?}");
    }
}

#[test]
fn without_a_stream_proposals_wait_for_a_heartbeat_two_timeouts_later_and_then_go_unbound() {
    let mut cluster = Cluster::follower(Config::default());
    cluster.wait(500);
    stream(&mut cluster, 2, None);
    cluster.actions.clear();
    let ticket = cluster.write();
    assert_eq!(cluster.await_reply(ticket), (2500, Some(NodeResponse::Lost)));
    cluster.write();
    assert_eq!(Vec::from_iter(cluster.sent(MessageType::MsgProp).iter().map(|message| message.term)), [0]);
}

#[test]
fn held_proposals_return_as_soon_as_the_stream_is_open_again() {
    let mut cluster = Cluster::follower(Config::default());
    stream(&mut cluster, 2, None);
    let ticket = cluster.write();
    assert_eq!(cluster.reply(ticket), None);
    stream(&mut cluster, 2, Some(Program::Current));
    assert_eq!(cluster.reply(ticket), Some(NodeResponse::Lost));
}
