//! Changes of membership: how long they wait, why they are refused, and how a leader removes itself.

use ConfChangeType::{ConfChangeAddLearnerNode, ConfChangeAddNode, ConfChangeRemoveNode, ConfChangeUpdateNode};
use autopilot::comparison::Standing;
use prost::Message as _;
use proto::raftpb::{ConfChange, EntryType};
use state::ApplyResponse;

use super::*;

const PROMOTION: &str = r#"{"isPromote":true}"#;

fn forward(cluster: &mut Cluster, kind: ConfChangeType, node_id: u64) {
    let change = ConfChange { id: 77, change_type: kind as i32, node_id, context: r#"{"id":9}"#.into() };
    let entry_type = EntryType::EntryConfChange as i32;
    let entries = vec![Entry { entry_type, data: change.encode_to_vec().into(), ..Entry::default() }];
    cluster.step(Message { term: 0, entries, ..cluster.message(MessageType::MsgProp, 2) });
}

/// A leader whose peers count as connected, at time 5000.
fn steady_leader(learners: &[u64]) -> Cluster {
    let mut cluster = Cluster::leader_of(Config::default(), &[1, 2, 3], learners);
    cluster.suspend(4900);
    cluster.wait(100);
    cluster
}

/// The same with a change that it has not applied.
fn busy_leader() -> Cluster {
    let mut cluster = steady_leader(&[]);
    cluster.is_applying = false;
    cluster.change(ConfChangeUpdateNode, 2, "");
    cluster
}

fn resume(cluster: &mut Cluster) {
    cluster.is_applying = true;
    cluster.settle();
}

fn compare(cluster: &mut Cluster, answers: &[(u64, bool)]) {
    cluster.event(Event::Compared { standing: Standing::Trusted, reads_learner_limit: answers.to_vec() });
}

#[test]
fn at_most_64_changes_wait_and_they_keep_their_order() {
    let mut cluster = busy_leader();
    let mut tickets = Vec::from_iter((0..65).map(|_| cluster.change(ConfChangeUpdateNode, 3, "")));
    forward(&mut cluster, ConfChangeUpdateNode, 3);
    assert_eq!(cluster.reply(tickets.pop().unwrap()), failed(ClientError::RequestTooManyRequests));
    cluster.event(Event::CancelConfChange { ticket: tickets.remove(5) });
    cluster.wait(1500);
    resume(&mut cluster);
    assert_eq!(Vec::from_iter(cluster.conf_changes()[1..].iter().map(|change| change.id)), tickets);
    assert!(
        tickets.iter().all(|ticket| cluster.reply(*ticket) == Some(NodeResponse::ConfChanged(Ok(ApplyResponse::Done))))
    );
    assert_eq!(cluster.node.status().proposals_pending, 0);
}

#[test]
fn a_forwarded_change_waits_for_at_most_a_request_timeout() {
    for (wait, changes) in [(6900, 2), (7000, 1)] {
        let mut cluster = busy_leader();
        forward(&mut cluster, ConfChangeUpdateNode, 3);
        cluster.wait(wait);
        resume(&mut cluster);
        assert_eq!(cluster.conf_changes().len(), changes, "after {wait} ms");
    }
}

#[test]
fn only_a_leader_lets_a_promotion_wait_for_its_applier_and_only_for_a_second() {
    let mut leader = steady_leader(&[4]);
    let mut follower = Cluster::follower(Config::default());
    let [at_leader, at_follower] = [&mut leader, &mut follower].map(|cluster| {
        cluster.is_applying = false;
        cluster.write();
        let ticket = cluster.change(ConfChangeAddNode, 4, PROMOTION);
        cluster.await_reply(ticket)
    });
    assert_eq!(at_leader, (6000, failed(ClientError::TimeoutWaitAppliedIndex)));
    assert_eq!(at_follower, (0, failed(ClientError::NotLeader)));
}

#[test]
fn a_change_without_a_leader_waits_for_one_unless_it_is_cancelled() {
    let mut cluster = Cluster::leaderless(Config::default());
    let tickets = [2, 3].map(|id| cluster.change(ConfChangeUpdateNode, id, ""));
    cluster.event(Event::CancelConfChange { ticket: tickets[0] });
    assert_eq!(cluster.node.status().proposals_pending, 1);
    cluster.follow(2);
    assert_eq!(
        tickets.map(|ticket| cluster.reply(ticket)),
        [None, Some(NodeResponse::ConfChanged(Ok(ApplyResponse::Done)))]
    );
}

#[test]
fn a_stop_refuses_waiting_and_new_changes() {
    let mut cluster = busy_leader();
    let waiting = cluster.change(ConfChangeUpdateNode, 3, "");
    forward(&mut cluster, ConfChangeUpdateNode, 3);
    cluster.event(Event::Stop);
    let new = cluster.change(ConfChangeUpdateNode, 3, "");
    cluster.wait(1500);
    assert_eq!([waiting, new].map(|ticket| cluster.reply(ticket)), [(); 2].map(|()| failed(ClientError::Stopped)));
    resume(&mut cluster);
    assert_eq!(cluster.conf_changes().len(), 1);
}

#[test]
fn a_refusal_is_logged_in_the_words_of_etcd() {
    let (started, connected) = ("not enough healthy members", "local member has not been connected to");
    for (named, kind, id, context, expected) in [
        (1, ConfChangeRemoveNode, 2, "", format!("rejecting member remove request; {started}")),
        (1, ConfChangeAddNode, 4, PROMOTION, format!("rejecting member promote request; {started}")),
        (2, ConfChangeAddNode, 9, "", format!("rejecting member add request; {started}")),
        (3, ConfChangeRemoveNode, 2, "", format!("rejecting member remove request; {connected} all peers")),
        (3, ConfChangeAddNode, 9, "", format!("rejecting member add request; {connected} majority peers")),
    ] {
        let mut cluster = Cluster::leader_of(Config::default(), &[1, 2, 3], &[4]);
        cluster.set_state(|state| {
            let members = std::sync::Arc::make_mut(state.members.as_mut().unwrap());
            members[named..3].iter_mut().for_each(|member| member.name.clear());
        });
        let lines = logged(" request; ", || _ = cluster.change(kind, id, context));
        assert!(lines.len() == 1 && lines[0].starts_with(&expected), "{lines:?} instead of {expected}");
    }
}

#[test]
fn a_refusal_for_differing_lists_is_logged_as_such() {
    let mut cluster = steady_leader(&[]);
    cluster.event(Event::Compared { standing: Standing::Disputed, reads_learner_limit: Vec::new() });
    assert_eq!(logged("lists of members differ", || _ = cluster.change(ConfChangeRemoveNode, 2, "")).len(), 1);
}

#[test]
fn a_leader_hands_over_only_before_its_own_valid_removal() {
    let cases: [(&str, Setup, Option<u64>); 6] = [
        ("its removal", |cluster| _ = cluster.change(ConfChangeRemoveNode, 1, ""), Some(2)),
        ("forwarded", |cluster| forward(cluster, ConfChangeRemoveNode, 1), Some(2)),
        ("another member's", |cluster| _ = cluster.change(ConfChangeRemoveNode, 3, ""), None),
        ("its update", |cluster| _ = cluster.change(ConfChangeUpdateNode, 1, ""), None),
        (
            "refused",
            |cluster| {
                cluster.event(Event::PeerActivity { peer: 3, connected: false });
                cluster.change(ConfChangeRemoveNode, 1, "");
            },
            None,
        ),
        (
            "behind another change",
            |cluster| {
                cluster.is_applying = false;
                cluster.change(ConfChangeUpdateNode, 2, "");
                cluster.change(ConfChangeRemoveNode, 1, "");
            },
            None,
        ),
    ];
    for (case, setup, expected) in cases {
        let mut cluster = steady_leader(&[]);
        setup(&mut cluster);
        assert_eq!(cluster.successor(), expected, "{case}");
    }
}

#[test]
fn a_removal_does_not_redirect_a_transfer_and_is_passed_on_after_an_entry_of_the_new_term() {
    let mut cluster = steady_leader(&[]);
    cluster.move_leader(3);
    let ticket = cluster.change(ConfChangeRemoveNode, 1, "");
    assert_eq!(cluster.successor(), Some(3));
    cluster.is_applying = false;
    cluster.follow(3);
    cluster.wait(200);
    assert!(cluster.sent(MessageType::MsgProp).is_empty());
    resume(&mut cluster);
    assert_eq!(cluster.reply(ticket), Some(NodeResponse::ConfChanged(Ok(ApplyResponse::Done))));
    cluster.event(Event::RemovedFromCluster);
    assert_eq!(cluster.times_of(|action| matches!(action, Action::Reply(to, _) if *to == ticket)).len(), 1);
}

#[test]
fn the_report_of_its_removal_answers_only_the_request_for_that() {
    let mut cluster = Cluster::follower(Config { strict_reconfig: false, ..Config::default() });
    cluster.lagging = vec![2];
    let [own, other] = [1, 3].map(|id| cluster.change(ConfChangeRemoveNode, id, ""));
    cluster.lagging.clear();
    cluster.change(ConfChangeUpdateNode, 2, "");
    cluster.event(Event::RemovedFromCluster);
    let Some(NodeResponse::ConfChanged(Ok(ApplyResponse::Members { members, .. }))) = cluster.reply(own) else {
        panic!("{:?}", cluster.reply(own));
    };
    assert_eq!(Vec::from_iter(members.iter().map(|member| member.id)), [2, 3]);
    assert_eq!(cluster.reply(other), failed(ClientError::Stopped));
}

#[test]
fn a_leader_writes_its_limit_into_a_forwarded_learner_if_the_limit_matters() {
    for (learners, learners_max, context) in
        [(&[4][..], 2, r#"{"id":9,"maxLearners":2}"#), (&[], 0, r#"{"id":9,"maxLearners":0}"#), (&[], 2, r#"{"id":9}"#)]
    {
        let mut cluster = Cluster::leader_of(Config { learners_max, ..Config::default() }, &[1, 2, 3], learners);
        compare(&mut cluster, &[(2, true), (3, true)]);
        forward(&mut cluster, ConfChangeAddLearnerNode, 9);
        assert_eq!(cluster.conf_changes()[0].context, context);
    }
}

#[test]
fn a_further_learner_is_refused_while_the_limit_of_a_voter_is_unknown() {
    for (learners, strict_reconfig, expected) in [
        (&[][..], true, None),
        (&[4], true, Some(ClientError::Unhealthy)),
        (&[4, 5], true, Some(ClientError::TooManyLearners)),
        (&[4, 5], false, None),
    ] {
        let config = Config { learners_max: 2, strict_reconfig, ..Config::default() };
        let mut cluster = Cluster::leader_of(config, &[1, 2, 3], learners);
        cluster.suspend(5000);
        compare(&mut cluster, &[(2, true)]);
        let ticket = cluster.change(ConfChangeAddLearnerNode, 9, "{}");
        let done = Some(NodeResponse::ConfChanged(Ok(ApplyResponse::Done)));
        assert_eq!(cluster.reply(ticket), expected.map_or(done, failed), "{learners:?}");
    }
}

#[test]
fn the_report_has_a_limit_of_learners_only_if_all_members_go_by_it() {
    for (version, answers, expected) in [
        (Version::V3_7, &[(2, true), (3, true)][..], 3),
        (Version::V3_6, &[(2, true), (3, true)], 3),
        (Version::V3_5, &[(2, true), (3, true)], 1),
        (Version::V3_7, &[(2, true), (3, false)], 0),
        (Version::V3_7, &[(2, true)], 0),
    ] {
        let mut cluster = Cluster::follower(Config { learners_max: 3, ..Config::default() });
        cluster.set_state(|state| state.cluster_version = Some(version));
        compare(&mut cluster, answers);
        assert_eq!(cluster.node.report().max_learners, expected, "{version} {answers:?}");
    }
}
