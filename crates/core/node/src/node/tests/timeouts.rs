//! Requests that get no answer: when they fail, with which error, and what is counted.

use super::*;

#[test]
fn a_write_that_is_never_sent_exceeds_its_deadline() {
    let mut cluster = Cluster::leaderless(Config::default());
    cluster.silent = vec![2, 3];
    cluster.wait(300);
    let ticket = cluster.write();
    assert_eq!(cluster.await_reply(ticket), (7300, failed(ClientError::ContextDeadlineExceeded)));
    assert_eq!((cluster.node.status().proposals_failed, cluster.node.status().proposals_pending), (1, 0));
}

#[test]
fn a_leader_blames_the_connections_if_a_quorum_was_not_connected_throughout() {
    for (voters, lost, is_blamed) in [
        (&[1, 2, 3][..], &[][..], false),
        (&[1, 2, 3], &[2], false),
        (&[1, 2, 3], &[2, 3], true),
        (&[1, 2, 3, 4], &[2, 9], false),
        (&[1, 2, 3, 4], &[2, 3], true),
        (&[1, 2, 3, 4, 5], &[2, 3], false),
        (&[1, 2, 3, 4, 5], &[2, 3, 4], true),
    ] {
        let mut cluster = Cluster::leader_of(Config::default(), voters, &[9]);
        cluster.lagging = voters.to_vec();
        let ticket = cluster.write();
        cluster.suspend(100);
        for connected in [false, true] {
            lost.iter().for_each(|peer| cluster.event(Event::PeerActivity { peer: *peer, connected }));
        }
        cluster.suspend(6900);
        let error = if is_blamed { ClientError::TimeoutDueToConnectionLost } else { ClientError::Timeout };
        assert_eq!(cluster.await_reply(ticket), (7000, failed(error)), "{voters:?} without {lost:?}");
    }
}

#[test]
fn a_follower_blames_the_connection_with_its_leader_or_an_election_soon_after_the_write() {
    fn new_leader_after(cluster: &mut Cluster, millis: u64) {
        cluster.wait(millis);
        cluster.follow(3);
    }
    let disconnect = ClientError::TimeoutDueToConnectionLost;
    let cases: [(Setup, ClientError); 8] = [
        (|_| {}, ClientError::Timeout),
        (|cluster| cluster.event(Event::PeerActivity { peer: 3, connected: false }), ClientError::Timeout),
        (|cluster| cluster.event(Event::PeerActivity { peer: 2, connected: false }), disconnect),
        (|cluster| cluster.silent = vec![2, 3], ClientError::Timeout),
        (|cluster| new_leader_after(cluster, 0), ClientError::Timeout),
        (|cluster| new_leader_after(cluster, 1), ClientError::TimeoutDueToLeaderFail),
        (|cluster| new_leader_after(cluster, 1999), ClientError::TimeoutDueToLeaderFail),
        (|cluster| new_leader_after(cluster, 2000), ClientError::Timeout),
    ];
    for (case, (setup, error)) in cases.into_iter().enumerate() {
        let mut cluster = Cluster::follower(Config::default());
        // The loss of an unbound proposal can't be proven.
        cluster.event(Event::PeerStream { peer: 2, opened_by: Some(Program::Unknown) });
        cluster.wait(300);
        cluster.lagging = vec![2];
        let ticket = cluster.write();
        setup(&mut cluster);
        assert_eq!(cluster.await_reply(ticket), (7300, failed(error)), "case {case}");
    }
}

/// A follower whose leader leaves reads unanswered, and whose own election timeout is far away.
fn with_mute_leader() -> Cluster {
    let mut cluster = Cluster::follower(Config { election: Duration::from_secs(10), ..Config::default() });
    cluster.silent = vec![2, 3];
    cluster
}

#[test]
fn a_read_is_repeated_every_half_second_and_is_slow_beyond_one() {
    for (answered_at, slow) in [(500, 0), (1000, 0), (1500, 1)] {
        let mut cluster = with_mute_leader();
        let ticket = cluster.read();
        cluster.wait(answered_at - 100);
        cluster.silent.clear();
        cluster.wait(2000);
        let ready = cluster.times_of(|action| matches!(action, Action::ReadReady(tickets) if *tickets == [ticket]));
        assert_eq!(ready, [answered_at]);
        assert_eq!(cluster.sent(MessageType::MsgReadIndex).len() as u64, 1 + answered_at / 500);
        assert_eq!((cluster.node.status().read_indexes_slow, cluster.node.status().read_indexes_failed), (slow, 0));
    }
}

#[test]
fn a_read_without_an_answer_times_out_and_counts_as_slow() {
    let mut cluster = Cluster::leaderless(Config::default());
    cluster.silent = vec![2, 3];
    cluster.wait(300);
    let ticket = cluster.read();
    let lines = logged("timed out waiting for read index", || {
        assert_eq!(cluster.await_reply(ticket), (7300, failed(ClientError::Timeout)));
    });
    assert_eq!((lines.len(), cluster.node.status().read_indexes_slow), (1, 1));
}

#[test]
fn a_read_round_counts_as_failed_if_the_leader_changes_but_not_at_the_first_election() {
    let mut cluster = Cluster::leaderless(Config::default());
    cluster.silent = vec![2, 3];
    cluster.read();
    let failures = [2, 3].map(|leader| {
        cluster.follow(leader);
        cluster.node.status().read_indexes_failed
    });
    assert_eq!(failures, [0, 1]);
    cluster.silent.clear();
    cluster.wait(500);
    cluster.follow(2);
    assert_eq!(cluster.node.status().read_indexes_failed, 1, "no read has waited");
}

#[test]
fn with_shortcuts_a_bounded_number_of_rounds_of_reads_overlap() {
    let mut cluster = with_mute_leader();
    cluster.event(Event::PeerShortcuts { peer: 2, are_agreed: true });
    for millis in 0..450 {
        cluster.read();
        let rounds = cluster.sent(MessageType::MsgReadIndex).len();
        assert!(((1 + millis / 10).min(10)..=(1 + millis / 2).min(128)).contains(&rounds), "{rounds} at {millis} ms");
        cluster.wait(1);
    }
}

#[test]
fn the_node_waits_for_the_applier_only_while_something_depends_on_it() {
    let cases: [(&str, Setup, bool); 7] = [
        ("a write", |_| {}, false),
        ("a read", |cluster| _ = cluster.read(), true),
        ("a lease", |cluster| _ = cluster.request(|ticket| Event::LeaseTimeToLive { ticket, lease: 1 }), true),
        (
            "a promotion",
            |cluster| _ = cluster.change(ConfChangeType::ConfChangeAddNode, 4, r#"{"isPromote":true}"#),
            true,
        ),
        ("a stop", |cluster| cluster.event(Event::Stop), true),
        ("the proof of a loss", |cluster| cluster.follow(2), true),
        (
            "more committed entries",
            |cluster| (0..2).for_each(|_| _ = cluster.propose(ProposalKind::Client, 1 << 20)),
            true,
        ),
    ];
    for (case, setup, expected) in cases {
        let mut cluster = Cluster::leader(Config::default());
        cluster.is_applying = false;
        cluster.write();
        setup(&mut cluster);
        assert_eq!(cluster.node.waits_for_applied(), expected, "{case}");
    }
}

#[test]
fn the_node_waits_for_the_applier_until_its_name_is_published() {
    let mut cluster = Cluster::leaderless(Config::default());
    cluster.lagging = vec![2, 3];
    cluster.elect();
    assert!(cluster.node.waits_for_applied());
    cluster.lagging.clear();
    cluster.wait(200);
    assert!(!cluster.node.waits_for_applied());
}
