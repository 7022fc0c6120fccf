//! What a damaged member refuses, what a member reports about itself, and the steps of the autopilot.

use autopilot::comparison::Standing;
use proto::etcdserverpb::alarm_request::AlarmAction;

use super::*;

const ALL: [(u64, u64); 4] = [(1, 1), (2, 1), (3, 1), (4, 1)];

fn unfit(cluster: &mut Cluster, successors: &[u64]) {
    cluster.event(Event::Fitness { is_fit: false, successors: successors.to_vec() });
}

#[test]
fn a_stalled_member_and_one_without_storage_fail_waiting_and_new_requests() {
    for impair in [Event::Stalled, Event::StorageLost] {
        let mut cluster = Cluster::leader(Config::default());
        cluster.silent = vec![2, 3];
        let waiting = [cluster.write(), cluster.read()];
        cluster.event(impair(true));
        for ticket in waiting.into_iter().chain([cluster.write(), cluster.read()]) {
            assert_eq!(cluster.reply(ticket), failed(ClientError::Damaged));
        }
        cluster.event(impair(false));
        assert_eq!([cluster.write(), cluster.read()].map(|ticket| cluster.reply(ticket)), [None, None]);
    }
}

#[test]
fn a_member_without_storage_neither_answers_nor_campaigns_until_it_is_back() {
    let mut cluster = Cluster::follower(Config::default());
    cluster.event(Event::StorageLost(true));
    cluster.actions.clear();
    cluster.wait(3000);
    assert_eq!((cluster.node.status().leader, cluster.times_of(|it| matches!(it, Action::Send(_)))), (0, vec![]));
    cluster.event(Event::StorageLost(false));
    cluster.wait(100);
    assert_eq!(cluster.node.status().leader, 2);
}

#[test]
fn an_unfit_leader_hands_over_to_a_connected_and_current_voter_of_the_highest_priority() {
    let cases: [(&str, Setup, &[u64], Option<u64>); 9] = [
        ("a sound voter", |_| {}, &[2], Some(2)),
        ("none is sound", |_| {}, &[], None),
        ("a learner", |_| {}, &[4], None),
        ("disconnected", |cluster| cluster.event(Event::PeerActivity { peer: 2, connected: false }), &[2], None),
        (
            "behind",
            |cluster| {
                cluster.lagging = vec![2];
                cluster.write();
            },
            &[2],
            None,
        ),
        ("an arbiter", |cluster| cluster.autopilot_round(&[(2, 0)], &[]), &[2], None),
        ("preferred", |cluster| cluster.autopilot_round(&[(2, 5)], &[]), &[2, 3], Some(2)),
        ("during a transfer", |cluster| _ = cluster.move_leader(3), &[2], None),
        ("no longer leader", |cluster| cluster.follow(3), &[2], None),
    ];
    for (case, setup, successors, expected) in cases {
        let mut cluster = Cluster::leader_of(Config::default(), &[1, 2, 3], &[4]);
        setup(&mut cluster);
        cluster.actions.clear();
        cluster.event(Event::Fitness { is_fit: true, successors: successors.to_vec() });
        assert_eq!(cluster.successor(), None, "{case}");
        let lines = logged("hands leadership", || unfit(&mut cluster, successors));
        assert_eq!((cluster.successor(), lines.len()), (expected, expected.iter().len()), "{case}");
    }
}

#[test]
fn a_member_reports_the_priority_0_while_it_is_unfit_or_outvoted() {
    for (is_fit, standing, expected) in [
        (true, Standing::Trusted, (5, false)),
        (true, Standing::Disputed, (5, false)),
        (true, Standing::Outvoted, (0, true)),
        (false, Standing::Trusted, (0, false)),
    ] {
        let mut cluster = Cluster::follower(with_priority(5));
        cluster.event(Event::Fitness { is_fit, successors: Vec::new() });
        cluster.event(Event::Compared { standing, reads_learner_limit: Vec::new() });
        let report = cluster.node.report();
        assert_eq!((report.priority, report.outvoted), expected);
    }
}

#[test]
fn the_report_shows_connections_a_recent_handover_and_a_stop() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.event(Event::PeerActivity { peer: 3, connected: false });
    let report = cluster.node.report();
    assert_eq!((report.id, report.links.unwrap().connected, report.reads_learner_limit), (1, vec![2], true));
    assert_eq!((report.stopping, report.handover_wait_ms), (false, 0));
    cluster.move_leader(2);
    cluster.wait(200);
    cluster.event(Event::Stop);
    let report = cluster.node.report();
    assert_eq!((report.stopping, report.handover_wait_ms), (true, 59_800));
}

/// A leader of three voters and the learner 4. A member is stable after 1 s, and dead after 2 s.
fn with_autopilot() -> Cluster {
    let (stable_after, dead_after) = (Duration::from_secs(1), Duration::from_secs(2));
    let autopilot =
        autopilot::Options { is_enabled: true, lifts_no_space: true, stable_after, dead_after, ..Default::default() };
    Cluster::leader_of(Config { autopilot, ..Config::default() }, &[1, 2, 3], &[4])
}

fn run_rounds(cluster: &mut Cluster, count: usize, priorities: &[(u64, u64)]) {
    for _ in 0..count {
        cluster.wait(1000);
        cluster.autopilot_round(priorities, &[]);
    }
}

#[test]
fn the_autopilot_promotes_a_healthy_learner_and_removes_a_dead_one() {
    let mut cluster = with_autopilot();
    run_rounds(&mut cluster, 2, &ALL);
    let [change] = &cluster.conf_changes()[..] else { panic!("{:?}", cluster.conf_changes()) };
    assert_eq!((change.change_type(), change.node_id), (ConfChangeType::ConfChangeAddNode, 4));
    let context: serde_json::Value = serde_json::from_slice(&change.context).unwrap();
    assert_eq!((context["id"].as_u64(), context["isPromote"].as_bool()), (Some(4), Some(true)));
    assert_eq!(cluster.node.report().steps, 1);

    let mut cluster = with_autopilot();
    cluster.silent = vec![4];
    run_rounds(&mut cluster, 3, &ALL[..3]);
    let changes = cluster.conf_changes().into_iter().map(|change| (change.change_type(), change.node_id));
    assert_eq!(Vec::from_iter(changes), [(ConfChangeType::ConfChangeRemoveNode, 4)]);
}

#[test]
fn the_autopilot_moves_the_leadership_to_a_preferred_voter() {
    let mut cluster = Cluster::leader(with_priority(1));
    run_rounds(&mut cluster, 11, &[(1, 1), (2, 1), (3, 2)]);
    assert_eq!(cluster.successor(), Some(3));
}

#[test]
fn the_autopilot_takes_no_step_during_a_change_or_a_dispute() {
    let cases: [(&str, Setup, usize); 6] = [
        ("all is well", |_| {}, 1),
        (
            "a change of members",
            |cluster| {
                cluster.is_applying = false;
                cluster.change(ConfChangeType::ConfChangeUpdateNode, 2, "");
            },
            0,
        ),
        (
            "a waiting promotion",
            |cluster| {
                cluster.is_applying = false;
                cluster.write();
                cluster.change(ConfChangeType::ConfChangeAddNode, 4, r#"{"isPromote":true}"#);
            },
            0,
        ),
        ("a transfer", |cluster| _ = cluster.move_leader(2), 0),
        (
            "a stop",
            |cluster| {
                [2, 3].into_iter().for_each(|peer| cluster.event(Event::PeerActivity { peer, connected: false }));
                cluster.is_syncing = false;
                cluster.event(Event::Stop);
            },
            0,
        ),
        (
            "a dispute",
            |cluster| cluster.event(Event::Compared { standing: Standing::Disputed, reads_learner_limit: vec![] }),
            0,
        ),
    ];
    for (case, setup, steps) in cases {
        let mut cluster = with_autopilot();
        setup(&mut cluster);
        cluster.autopilot_round(&ALL, &[3]);
        let alarms = cluster.written(|request| request.alarm.map(|alarm| (alarm.action(), alarm.member_id)));
        assert_eq!(alarms, vec![(0, (AlarmAction::Deactivate, 3)); steps], "{case}");
        assert_eq!(cluster.node.report().steps, steps as u64, "{case}");
    }
}

#[test]
fn only_a_leader_reports_a_plan_and_only_for_the_present_members() {
    let mut cluster = with_autopilot();
    assert_eq!(cluster.node.report().status, None);
    cluster.autopilot_round(&ALL, &[]);
    assert_eq!(cluster.node.report().status.unwrap().members.len(), 4);
    cluster.set_state(|state| _ = std::sync::Arc::make_mut(state.members.as_mut().unwrap()).pop());
    assert_eq!(cluster.node.report().status, None);
}
