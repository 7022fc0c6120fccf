//! Periodic tasks, the publication of the member's name, transfers, and the stop.

use prost::Message as _;
use proto::etcdserverpb::V2Request;

use super::*;
use crate::{AutoCompaction, VersionReport};

fn fetch_times(cluster: &Cluster) -> Vec<u64> {
    cluster.times_of(|action| matches!(action, Action::FetchVersions))
}

fn report_versions(cluster: &mut Cluster, versions: &[(u64, Version)]) {
    let reports = versions.iter().map(|(member, version)| VersionReport { member: *member, server: Some(*version) });
    cluster.event(Event::Versions(reports.collect()));
}

fn stop_times(cluster: &Cluster) -> Vec<u64> {
    cluster.times_of(|action| matches!(action, Action::Stopped { removed: false }))
}

#[test]
fn a_periodic_task_keeps_its_rhythm_when_it_is_late_and_skips_the_rounds_of_a_pause() {
    let mut cluster =
        Cluster::leader_of(Config { purge_interval: Duration::from_secs(1), ..Config::default() }, &[1], &[]);
    for (pause, wait) in [(1500, 500), (2000, 1000), (3500, 1000)] {
        cluster.suspend(pause);
        cluster.wait(wait);
    }
    assert_eq!(cluster.times_of(|it| matches!(it, Action::Purge { .. })), [0, 1500, 2000, 4000, 5000, 8500, 9500]);
}

#[test]
fn versions_are_fetched_every_four_seconds_and_more_often_during_a_downgrade() {
    for (target, downgrade_check_millis, expected) in [
        (None, 3000, &[0, 4000, 8000][..]),
        (Some(Version::V3_6), 0, &[0, 4000, 8000]),
        (Some(Version::V3_6), 3000, &[0, 3000, 4000, 6000, 8000]),
    ] {
        let downgrade_check_interval = Duration::from_millis(downgrade_check_millis);
        let mut cluster = Cluster::leader(Config { downgrade_check_interval, ..Config::default() });
        cluster.set_state(|state| state.downgrade_target = target);
        cluster.wait(8500);
        assert_eq!(fetch_times(&cluster), expected);
    }
}

#[test]
fn only_a_leader_that_has_committed_in_its_term_and_goes_on_sets_the_version() {
    let cases: [(&str, Setup, usize); 4] = [
        ("a leader", Cluster::elect, 1),
        ("a follower", |_| {}, 0),
        (
            "without a commit",
            |cluster| {
                cluster.lagging = vec![2, 3];
                cluster.elect();
            },
            0,
        ),
        (
            "stopping",
            |cluster| {
                cluster.elect();
                cluster.event(Event::Stop);
            },
            0,
        ),
    ];
    for (case, setup, count) in cases {
        let mut cluster = Cluster::follower(Config::default());
        cluster.set_state(|state| state.cluster_version = Some(Version::V3_6));
        setup(&mut cluster);
        cluster.actions.clear();
        let lines = logged("version", || report_versions(&mut cluster, &[(2, Version::V3_7), (3, Version::V3_7)]));
        assert_eq!(lines, vec!["updating cluster version using v3 API from=3.6 to=3.7"; count], "{case}");
        cluster.wait(4000);
        assert_eq!(
            (cluster.written(|it| it.cluster_version_set).len(), fetch_times(&cluster).len()),
            (count, count),
            "{case}"
        );
    }
}

#[test]
fn a_leader_warns_of_members_that_are_newer_than_itself() {
    let mut cluster = Cluster::leader_of(Config { compat: Version::V3_6, ..Config::default() }, &[1, 2, 3, 4], &[]);
    let versions = [(2, Version::V3_5), (3, Version::V3_6), (4, Version::V3_7)];
    let lines = logged("higher-versioned", || report_versions(&mut cluster, &versions));
    assert!(lines.len() == 1 && lines[0].contains("remote-member-id=4"), "{lines:?}");
}

#[test]
fn a_downgrade_ends_only_if_all_can_read_that_and_the_check_is_on() {
    for (version, check_secs, ends) in [(Version::V3_5, 5, 1), (Version::V3_5, 0, 0), (Version::V3_4, 5, 0)] {
        let downgrade_check_interval = Duration::from_secs(check_secs);
        let mut cluster = Cluster::leader(Config { compat: version, downgrade_check_interval, ..Config::default() });
        cluster.set_state(|state| (state.cluster_version, state.downgrade_target) = (Some(version), Some(version)));
        report_versions(&mut cluster, &[(2, version), (3, version)]);
        assert_eq!(cluster.written(|request| request.downgrade_info_set).len(), ends, "{version} {check_secs}");
    }
}

#[test]
fn a_new_member_asks_for_versions_every_half_second_and_ignores_a_silent_member_after_two() {
    for unknown in [None, Some(Version::V3_0)] {
        let mut cluster = Cluster::leaderless(Config::default());
        cluster.set_state(|state| state.cluster_version = unknown);
        cluster.wait(300);
        cluster.follow(2);
        report_versions(&mut cluster, &[(2, Version::V3_5)]);
        cluster.wait(3000);
        assert_eq!(fetch_times(&cluster), [300, 800, 1300, 1800]);
        assert_eq!(cluster.times_of(|action| matches!(action, Action::Published)), [2300]);
        assert_eq!(V2Request::decode(cluster.log[4].data.clone()).unwrap().path, "/0/members/1/attributes");
    }
}

#[test]
fn a_lost_publication_is_repeated_after_a_request_timeout_and_for_a_new_leader() {
    let mut cluster = Cluster::leaderless(Config::default());
    cluster.lagging = vec![2, 3];
    cluster.wait(300);
    cluster.follow(2);
    cluster.wait(7500);
    cluster.lagging.clear();
    cluster.follow(3);
    cluster.wait(7500);
    let is_proposal = |message: &Message| message.msg_type() == MessageType::MsgProp;
    assert_eq!(
        cluster.times_of(|it| matches!(it, Action::Send(sent) if sent.iter().any(is_proposal))),
        [300, 7300, 7800]
    );
    assert_eq!(cluster.times_of(|action| matches!(action, Action::Published)), [7800]);
}

#[test]
fn the_time_goes_to_the_v2_tree_twice_a_second_if_all_members_can_take_it() {
    for (serves_v2, version, has_ttl_keys, expected) in [
        (true, Version::V3_7, true, &[500_000_000, 1_000_000_000][..]),
        (false, Version::V3_5, true, &[500_000_000, 1_000_000_000]),
        (false, Version::V3_6, true, &[]),
        (true, Version::V3_5, false, &[]),
    ] {
        let mut cluster = Cluster::leader(Config { serves_v2, ..Config::default() });
        cluster.set_state(|state| (state.cluster_version, state.v2_ttl_keys) = (Some(version), has_ttl_keys));
        cluster.wait(1400);
        let syncs = cluster.log[5..].iter().map(|entry| V2Request::decode(entry.data.clone()).unwrap());
        let syncs = syncs.inspect(|sync| assert!(sync.method == "SYNC" && cluster.node.cx.ids.is_own(sync.id)));
        assert_eq!(Vec::from_iter(syncs.map(|sync| sync.time)), expected);
    }
}

#[test]
fn the_alarm_nospace_is_proposed_at_most_once_a_second_even_across_a_change_of_leader() {
    let mut cluster = Cluster::leader(Config::default());
    for wait in [300, 999, 1, 500] {
        cluster.wait(wait);
        cluster.event(Event::RaiseNoSpace);
    }
    cluster.follow(2);
    for wait in [499, 1] {
        cluster.wait(wait);
        cluster.event(Event::RaiseNoSpace);
    }
    assert_eq!(cluster.written(|request| Some(request.alarm?.member_id)), [(300, 1), (1300, 1), (2300, 1)]);
}

#[test]
fn only_a_leader_that_goes_on_compacts_and_it_logs_a_refusal() {
    let cases: [(Setup, &[&str]); 5] = [
        (|_| {}, &["starting auto revision compaction"]),
        (|cluster| cluster.follow(2), &[]),
        (|cluster| cluster.event(Event::Stop), &[]),
        (|cluster| _ = cluster.move_leader(2), &["raft proposal dropped"]),
        (
            |cluster| {
                cluster.is_syncing = false;
                cluster.propose(ProposalKind::Client, 1001);
            },
            &["too many requests"],
        ),
    ];
    for (setup, expected) in cases {
        let config =
            Config { auto_compaction: AutoCompaction::Revision(10), unsynced_bytes_max: 1000, ..Config::default() };
        let mut cluster = Cluster::leader(config);
        cluster.set_state(|state| state.revision = 50);
        cluster.suspend(299_900);
        cluster.settle();
        setup(&mut cluster);
        let lines = logged("compaction", || cluster.wait(100));
        assert!(
            lines.len() == expected.len() && lines.iter().zip(expected).all(|(line, it)| line.contains(it)),
            "{lines:?}"
        );
        let is_started = lines.iter().any(|line| line.starts_with("starting"));
        assert_eq!(
            cluster.written(|it| Some(it.compaction?.revision)),
            Vec::from_iter(is_started.then_some((300_000, 40)))
        );
    }
}

#[test]
fn the_leadership_moves_only_to_a_voter_that_may_lead() {
    let refused = failed(ClientError::BadLeaderTransferee);
    for (target, expected) in
        [(1, Some(NodeResponse::LeaderMoved)), (2, None), (3, refused.clone()), (4, refused.clone()), (9, refused)]
    {
        let mut cluster = Cluster::leader_of(Config::default(), &[1, 2, 3], &[4]);
        cluster.autopilot_round(&[(3, 0)], &[]);
        let ticket = cluster.move_leader(target);
        assert_eq!(cluster.reply(ticket), expected, "to {target}");
    }
}

#[test]
fn a_transfer_is_complete_only_if_its_target_leads() {
    for (leader, expected) in
        [(2, (300, Some(NodeResponse::LeaderMoved))), (3, (7300, failed(ClientError::TimeoutLeaderTransfer)))]
    {
        let mut cluster = Cluster::leader(Config::default());
        cluster.wait(300);
        let ticket = cluster.move_leader(2);
        cluster.follow(leader);
        assert_eq!(cluster.await_reply(ticket), expected);
    }
}

#[test]
fn a_stopping_leader_prefers_a_voter_that_answers_then_the_priority_then_the_longest_connection() {
    let reconnect: Setup = |cluster| {
        [false, true].into_iter().for_each(|connected| cluster.event(Event::PeerActivity { peer: 2, connected }))
    };
    let cases: [(Setup, u64); 4] = [
        (|_| {}, 2),
        (reconnect, 3),
        (|cluster| cluster.autopilot_round(&[(3, 2)], &[]), 3),
        (
            |cluster| {
                cluster.autopilot_round(&[(2, 2)], &[]);
                cluster.silent = vec![2];
            },
            3,
        ),
    ];
    for (setup, expected) in cases {
        let mut cluster = Cluster::leader(Config::default());
        cluster.wait(100);
        setup(&mut cluster);
        cluster.wait(500);
        cluster.event(Event::Stop);
        assert_eq!(cluster.successor(), Some(expected));
    }
}

#[test]
fn a_stop_waits_for_any_successor_but_at_most_for_a_request_timeout() {
    for (leader, stop, warnings) in [(Some(3), 500, 0), (None, 7000, 1)] {
        let mut cluster = Cluster::leader(Config::default());
        cluster.event(Event::Stop);
        let late = [cluster.write(), cluster.read()];
        assert_eq!(late.map(|ticket| cluster.reply(ticket)), [(); 2].map(|()| failed(ClientError::Stopped)));
        cluster.wait(500);
        leader.into_iter().for_each(|leader| cluster.follow(leader));
        assert_eq!(logged("leadership transfer failed", || cluster.wait(9000)).len(), warnings);
        assert_eq!((stop_times(&cluster), cluster.sent(MessageType::MsgTimeoutNow).len()), (vec![stop], 1));
    }
}

#[test]
fn a_stop_ends_with_the_sync_of_the_commit_index_and_fails_all_that_waits() {
    let mut cluster = Cluster::leader_of(Config::default(), &[1], &[]);
    cluster.is_applying = false;
    let mut tickets = vec![cluster.write(), cluster.read()];
    tickets.push(cluster.request(|ticket| Event::LeaseTimeToLive { ticket, lease: 7 }));
    tickets.push(cluster.change(ConfChangeType::ConfChangeAddNode, 4, r#"{"isPromote":true}"#));
    cluster.is_syncing = false;
    cluster.event(Event::Stop);
    let (_, last) = cluster.batches().last().unwrap();
    assert_eq!((last.sync, last.hard_state.unwrap().commit), (true, cluster.node.status().committed));
    cluster.event(Event::BeginSegment);
    assert!(stop_times(&cluster).is_empty());
    cluster.sync_one();
    cluster.settle();
    assert_eq!(stop_times(&cluster), [0]);
    assert!(tickets.into_iter().all(|ticket| cluster.reply(ticket) == failed(ClientError::Stopped)));
}
