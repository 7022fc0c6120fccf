//! Configurations: their changes and quorums against simple models, and what a leader does when they change.

use std::collections::{BTreeMap, BTreeSet};

use proto::raftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, EntryType, MessageType,
};
use raft::confchange::{Changer, restore};
use raft::quorum::{JointConfig, MajorityConfig, VoteResult};
use raft::tracker::Inflights;
use raft::{AnyConfChange, ConfChangeError, Config, MemoryStorage, RawNode, RoleName};
use testkit::Rng;

use crate::driven::{Driven, appends, change, kinds, plain};

/// Each member has the role that it was last given. An outgoing voter becomes a learner only when the joint configuration ends.
#[derive(Clone, Default)]
struct Model {
    is_voter: BTreeMap<u64, bool>,
    outgoing: Vec<u64>,
    auto_leave: bool,
}

impl Model {
    fn ids(&self, is_voter: bool) -> BTreeSet<u64> {
        self.is_voter.iter().filter(|(_, it)| **it == is_voter).map(|(id, _)| *id).collect()
    }

    fn conf_state(&self) -> ConfState {
        let (learners_next, learners) = self.ids(false).into_iter().partition(|id| self.outgoing.contains(id));
        let (voters, voters_outgoing) = (self.ids(true).into_iter().collect(), self.outgoing.clone());
        ConfState { voters, learners, voters_outgoing, learners_next, auto_leave: self.auto_leave }
    }

    fn after(&self, change: &ConfChangeV2) -> Result<Model, ConfChangeError> {
        let is_auto = change.transition() == ConfChangeTransition::Auto;
        let is_simple = is_auto && change.changes.len() == 1;
        let mut next = Model { is_voter: self.is_voter.clone(), ..Model::default() };
        match (is_auto && change.changes.is_empty(), !self.outgoing.is_empty()) {
            (true, true) => return Ok(next),
            (true, false) => return Err(ConfChangeError::NotJoint),
            (false, true) if is_simple => return Err(ConfChangeError::SimpleInJoint),
            (false, true) => return Err(ConfChangeError::AlreadyJoint),
            (false, false) => {}
        }
        for single in change.changes.iter().filter(|single| single.node_id != 0) {
            match single.change_type() {
                ConfChangeType::ConfChangeAddNode => next.is_voter.insert(single.node_id, true),
                ConfChangeType::ConfChangeAddLearnerNode => next.is_voter.insert(single.node_id, false),
                ConfChangeType::ConfChangeRemoveNode => next.is_voter.remove(&single.node_id),
                ConfChangeType::ConfChangeUpdateNode => None,
            };
        }
        if !is_simple {
            next.outgoing = self.ids(true).into_iter().collect();
            next.auto_leave = change.transition() != ConfChangeTransition::JointExplicit;
        }
        if next.ids(true).is_empty() { Err(ConfChangeError::NoVotersLeft) } else { Ok(next) }
    }
}

#[test]
fn random_changes_give_the_configurations_of_the_model() {
    let mut rng = Rng(1);
    let mut model = Model { is_voter: [(1, true)].into(), ..Model::default() };
    let mut node = RawNode::new(plain(), MemoryStorage::with_conf_state(model.conf_state())).unwrap();
    for step in 0..3000 {
        let changes = (0..rng.below(4))
            .map(|_| ConfChangeSingle { change_type: rng.below(4) as i32, node_id: rng.below(5) })
            .collect();
        let change = ConfChangeV2 { changes, transition: rng.pick(&[0, 0, 0, 1, 2]), ..ConfChangeV2::default() };
        let expected = model.after(&change).map(|next| {
            model = next;
            model.conf_state()
        });
        assert_eq!(node.apply_conf_change(change.clone()), expected, "step {step}: {change:?}");
        assert_eq!(node.conf_state(), model.conf_state());
        assert_eq!(node.basic_status().is_learner, model.conf_state().learners.contains(&1));
    }
}

#[test]
fn a_simple_change_affects_at_most_one_voter() {
    let inflights = Inflights::new(1, u64::MAX);
    let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    let (config, progress) = restore(&conf_state, 7, &inflights).unwrap();
    let changer = Changer { config: &config, progress: &progress, last_index: 7, inflights: &inflights };
    for (changes, expected) in [
        ("v4 l10 l5", Some("voters=(1 2 3 4) learners=(5 a)")),
        ("r1 l4", Some("voters=(2 3) learners=(4)")),
        ("v4 r4 v1", Some("voters=(1 2 3)")),
        ("v4 v5", None),
        ("r1 l2", None),
        ("r1 v4", None),
    ] {
        let changed = changer.simple(&change(changes).changes);
        let expected = expected.map(str::to_owned).ok_or(ConfChangeError::MoreThanOneVoter);
        assert_eq!(changed.map(|(config, _)| config.to_string()), expected, "{changes}");
    }
}

#[test]
#[should_panic(expected = "tracked members differ")]
fn a_change_stops_the_member_if_the_progress_does_not_fit_the_configuration() {
    let inflights = Inflights::new(1, u64::MAX);
    let (config, _) = restore(&ConfState { voters: vec![1], ..ConfState::default() }, 7, &inflights).unwrap();
    let changer = Changer { config: &config, progress: &BTreeMap::new(), last_index: 7, inflights: &inflights };
    drop(changer.change(&change("v2")));
}

#[test]
fn joint_quorums_of_up_to_four_voters_follow_their_definition() {
    let set = |bits: u64| (0..4).filter(|id| bits >> id & 1 == 1).collect::<MajorityConfig>();
    for (incoming, outgoing) in (1..16_u64).flat_map(|incoming| [0, 1, 6, 7, 15].map(|outgoing| (incoming, outgoing))) {
        let config = JointConfig { incoming: set(incoming), outgoing: set(outgoing) };
        assert_eq!(config.incoming.len(), incoming.count_ones() as usize);
        assert!((0..4).all(|id| config.contains(id) == set(incoming | outgoing).contains(id)));
        let is_quorum = |includes: &dyn Fn(u64) -> bool| {
            let is_majority = |set: &MajorityConfig| 2 * set.iter().filter(|id| includes(*id)).count() > set.len();
            is_majority(&config.incoming) && (outgoing == 0 || is_majority(&config.outgoing))
        };
        for case in 0..81_u64 {
            // As a vote, 0 is none, 1 a refusal and 2 a grant.
            let answer = |id: u64| case / 3_u64.pow(id as u32) % 3;
            let committed = (0..3).rfind(|index| is_quorum(&|id| answer(id) >= *index));
            assert_eq!(Some(config.committed_index(|id| Some(answer(id)))), committed, "{config}, case {case}");
            let votes = (0..4).filter(|id| answer(*id) > 0).map(|id| (id, answer(id) == 2)).collect();
            let result = match (is_quorum(&|id| answer(id) == 2), is_quorum(&|id| answer(id) != 1)) {
                (true, _) => VoteResult::Won,
                (false, true) => VoteResult::Pending,
                (false, false) => VoteResult::Lost,
            };
            assert_eq!(config.vote_result(&votes), result, "{config}, {votes:?}");
        }
    }
}

#[test]
fn quorums_are_described_in_the_notation_of_etcd() {
    let mut config = JointConfig { incoming: [1, 2, 3].into_iter().collect(), ..JointConfig::default() };
    assert_eq!([4, 4, 5].map(|id| config.outgoing.insert(id)), [true, false, true]);
    assert_eq!([5, 5].map(|id| config.outgoing.remove(id)), [true, false]);
    let acked = BTreeMap::from([(1, 100), (2, 101), (4, 100)]);
    let expected = [
        "        idx",
        "x>      100    (id=1)",
        "xxx>    101    (id=2)",
        "?         0    (id=3)",
        "x>      100    (id=4)",
    ];
    assert_eq!(config.describe(|id| acked.get(&id).copied()).lines().collect::<Vec<_>>(), expected);
    assert_eq!(JointConfig::default().describe(Some), "<empty majority quorum>");
    assert_eq!(config.vote_result(&BTreeMap::new()).to_string(), "VotePending");
}

#[test]
fn a_change_in_the_old_format_keeps_its_context() {
    let old = ConfChange { change_type: 3, node_id: 4, context: "urls".into(), id: 0 };
    assert_eq!(AnyConfChange::from(old).into_v2(), ConfChangeV2 { context: "urls".into(), ..change("l4") });
}

/// Whether each change has entered the log as such, and not as an empty entry.
fn propose(node: &mut Driven, changes: &[&str]) -> Vec<bool> {
    let first = node.basic_status().last_index + 1;
    changes.iter().for_each(|text| node.propose_conf_change(change(text)).unwrap());
    node.entries_from(first).unwrap().iter().map(|entry| entry.entry_type() != EntryType::EntryNormal).collect()
}

#[test]
fn a_conf_change_is_pending_from_its_proposal_until_it_is_applied() {
    let mut node = Driven::leader(plain(), &[1, 2]);
    node.propose("put".into()).unwrap();
    assert!(!node.has_pending_conf_change());
    assert_eq!(propose(&mut node, &["", "l3", "l4"]), [false, true, false]);
    node.run();
    for (index, is_pending) in [(8, true), (9, false), (10, false)] {
        node.acknowledge(2, index);
        assert_eq!(node.has_pending_conf_change(), is_pending, "{index} is applied");
    }
    assert!(!Driven::follower(plain()).has_pending_conf_change());

    let mut unchecked = Driven::leader(Config { disable_conf_change_validation: true, ..plain() }, &[1, 2]);
    assert_eq!(propose(&mut unchecked, &["", "l3", "l4"]), [true; 3]);
}

#[test]
fn a_leader_that_is_no_voter_any_more_steps_down_if_it_is_configured_to() {
    for step_down_on_removal in [false, true] {
        for (text, is_voter) in [("r1", false), ("l1", false), ("r2", true)] {
            let mut node = Driven::leader(Config { step_down_on_removal, ..plain() }, &[1, 2, 3]);
            node.apply_conf_change(change(text)).unwrap();
            assert_eq!(node.role() == RoleName::Leader, is_voter || !step_down_on_removal, "{text}");
        }
    }
}

#[test]
fn a_leader_acts_on_a_new_configuration_at_once() {
    let mut node = Driven::leader(plain(), &[1, 2, 3, 4]);
    node.propose("put".into()).unwrap();
    node.run();
    node.acknowledge(2, 7);
    assert_eq!(node.commit(), 6);
    node.apply_conf_change(change("r4")).unwrap();
    assert_eq!(appends(&node.run(), 3), [(7, 0, 7)], "two of three are a quorum");
    node.apply_conf_change(change("l5")).unwrap();
    assert_eq!(kinds(&node.run()), [(5, MessageType::MsgApp)]);

    node.transfer_leader(3);
    for (text, transferee) in [("r5", 3), ("l3", 0)] {
        node.apply_conf_change(change(text)).unwrap();
        assert_eq!(node.basic_status().lead_transferee, transferee, "after {text}");
    }
}
