//! When a node campaigns, votes and steps down, to the tick.

use proto::raftpb::Message;
use proto::raftpb::MessageType::{self, *};
use raft::RoleName::{Candidate, Follower, Leader, PreCandidate};
use raft::{Config, ReadOnlyOption};

use crate::driven::{Driven, kinds, message, plain};

fn with_pre_vote() -> Config {
    Config { pre_vote: true, ..plain() }
}

fn with_check_quorum() -> Config {
    Config { check_quorum: true, ..plain() }
}

/// From a member whose log is as long as the node's.
fn request(msg_type: MessageType, from: u64, term: u64) -> Message {
    Message { log_term: 1, index: 5, ..message(msg_type, from, term) }
}

fn refusal(msg_type: MessageType, from: u64, term: u64) -> Message {
    Message { reject: true, ..message(msg_type, from, term) }
}

/// Whether it is granted, and the term of the response.
fn ask(node: &mut Driven, request: Message) -> Option<(bool, u64)> {
    node.receive(request).pop().map(|response| (!response.reject, response.term))
}

fn ticks_until_campaign(node: &mut Driven) -> Option<usize> {
    (1..=50).find(|_| !node.wait(1).is_empty())
}

#[test]
fn a_campaign_begins_after_the_timeout_and_the_delay() {
    for (campaign_delay_ticks, expected) in [(0, 12), (7, 19)] {
        let mut node = Driven::follower(Config { campaign_delay_ticks, ..plain() });
        node.set_randomized_election_timeout(12);
        assert_eq!(ticks_until_campaign(&mut node), Some(expected));
    }
}

#[test]
fn members_with_the_same_seed_have_different_timeouts_whatever_the_seed_is() {
    for seed in [0, u64::MAX] {
        let timeouts = |id| {
            let mut node = Driven::new(Config { id, seed, ..plain() }, &[1, 2, 3]);
            [(); 10].map(|()| ticks_until_campaign(&mut node))
        };
        assert_ne!(timeouts(1), timeouts(2), "seed {seed}");
    }
}

#[test]
fn only_a_granted_real_vote_delays_the_own_campaign() {
    let behind = |request| Message { index: 4, ..request };
    for (request, remaining_ticks) in [
        (request(MsgVote, 2, 1), 15),
        (request(MsgPreVote, 2, 2), 6),
        (behind(request(MsgVote, 2, 1)), 6),
        (behind(request(MsgVote, 2, 2)), 6),
    ] {
        let mut node = Driven::new(plain(), &[1, 2, 3]);
        node.set_randomized_election_timeout(15);
        node.wait(9);
        node.receive(request.clone());
        assert_eq!(ticks_until_campaign(&mut node), Some(remaining_ticks), "{request:?}");
    }
}

#[test]
fn a_member_has_one_vote_in_a_term_and_answers_any_pre_vote_for_a_later_one() {
    let mut node = Driven::new(plain(), &[1, 2, 3]);
    for (msg_type, from, term, expected, vote) in [
        (MsgPreVote, 3, 2, Some((true, 2)), 0),
        (MsgVote, 2, 2, Some((true, 2)), 2),
        (MsgVote, 2, 2, Some((true, 2)), 2),
        (MsgVote, 3, 2, Some((false, 2)), 2),
        (MsgPreVote, 3, 2, Some((false, 2)), 2),
        (MsgPreVote, 3, 3, Some((true, 3)), 2),
        (MsgPreVote, 3, 1, Some((false, 2)), 2),
        (MsgVote, 3, 1, None, 2),
    ] {
        assert_eq!(ask(&mut node, request(msg_type, from, term)), expected, "{msg_type:?} of {from} in {term}");
        assert_eq!(node.basic_status().hard_state.vote, vote);
    }
    assert_eq!(ask(&mut Driven::follower(plain()), request(MsgVote, 3, 1)), Some((false, 1)), "the term has a leader");
}

#[test]
fn the_lease_of_a_leader_lasts_for_one_election_timeout() {
    for (config, ticks, is_answered) in [
        (with_check_quorum(), 9, false),
        (with_check_quorum(), 10, true),
        (with_check_quorum(), 11, true),
        (plain(), 0, true),
    ] {
        let mut node = Driven::follower(config);
        node.set_randomized_election_timeout(19);
        node.wait(ticks);
        assert_eq!(ask(&mut node, request(MsgVote, 3, 2)), is_answered.then_some((true, 2)), "after {ticks} ticks");
    }
}

#[test]
fn a_follower_that_forgets_its_leader_votes_at_once_unless_reads_rely_on_the_lease() {
    for (read_only_option, forgets) in [(ReadOnlyOption::Safe, true), (ReadOnlyOption::LeaseBased, false)] {
        let mut node = Driven::follower(Config { read_only_option, ..with_check_quorum() });
        node.forget_leader();
        assert_eq!(node.has_ready(), forgets);
        assert_eq!(node.basic_status().soft_state.leader, if forgets { 0 } else { 2 });
        assert_eq!(ask(&mut node, request(MsgVote, 3, 2)).is_some(), forgets);
    }
}

#[test]
fn a_leader_of_an_earlier_term_is_told_so_if_elections_could_not_depose_it() {
    for (config, is_told) in [(plain(), false), (with_pre_vote(), true), (with_check_quorum(), true)] {
        let mut node = Driven::new(config, &[1, 2, 3]);
        node.receive(message(MsgHeartbeat, 2, 3));
        for stale in [MsgHeartbeat, MsgApp] {
            let sent = node.receive(message(stale, 3, 2));
            let told: Vec<_> = sent.iter().map(|it| (it.to, it.msg_type(), it.term)).collect();
            assert_eq!(told, is_told.then_some((3, MsgAppResp, 3)).as_slice());
        }
    }
}

#[test]
fn a_pre_vote_is_decided_by_a_majority_or_by_a_higher_term() {
    for (responses, role, term) in [
        (vec![message(MsgPreVoteResp, 2, 2)], Candidate, 2),
        (vec![refusal(MsgPreVoteResp, 2, 1)], PreCandidate, 1),
        (vec![refusal(MsgPreVoteResp, 2, 1), refusal(MsgPreVoteResp, 3, 1)], Follower, 1),
        // These have never seen an election.
        (vec![refusal(MsgPreVoteResp, 2, 0), refusal(MsgPreVoteResp, 3, 0)], Follower, 1),
        (vec![refusal(MsgPreVoteResp, 2, 4)], Follower, 4),
        // A late pre-vote is no vote.
        (vec![message(MsgPreVoteResp, 2, 2), message(MsgPreVoteResp, 3, 2)], Candidate, 2),
        (vec![message(MsgVoteResp, 2, 1)], PreCandidate, 1),
        (vec![message(MsgHeartbeat, 2, 1)], Follower, 1),
    ] {
        let mut node = Driven::new(with_pre_vote(), &[1, 2, 3]);
        node.campaign();
        assert_eq!(kinds(&node.run()), [(2, MsgPreVote), (3, MsgPreVote)]);
        assert_eq!(node.propose("x".into()), Err(raft::Error::ProposalDropped));
        responses.iter().for_each(|response| drop(node.receive(response.clone())));
        assert_eq!((node.role(), node.term()), (role, term), "{responses:?}");
    }
}

#[test]
fn of_two_simultaneous_pre_candidates_the_one_with_the_higher_id_gives_up() {
    for (rival, last_index, role) in [(1, 5, Follower), (3, 5, PreCandidate), (1, 4, PreCandidate)] {
        let mut node = Driven::new(Config { id: 2, ..with_pre_vote() }, &[1, 2, 3]);
        node.campaign();
        node.receive(Message { to: 2, index: last_index, ..request(MsgPreVote, rival, 2) });
        assert_eq!(node.role(), role, "against {rival} with the last index {last_index}");
    }
    let mut candidate = Driven::new(Config { id: 2, ..plain() }, &[1, 2, 3]);
    candidate.campaign();
    candidate.receive(Message { to: 2, ..request(MsgPreVote, 1, 3) });
    assert_eq!(candidate.role(), Candidate);
}

#[test]
fn votes_still_count_after_their_election_has_timed_out() {
    let mut node = Driven::new(with_pre_vote(), &[1, 2, 3, 4, 5]);
    node.campaign();
    node.run();
    [2, 3].into_iter().for_each(|peer| drop(node.receive(message(MsgPreVoteResp, peer, 2))));
    assert_eq!(node.role(), Candidate);
    for (response, role) in [
        (message(MsgVoteResp, 2, 2), PreCandidate),
        (refusal(MsgVoteResp, 3, 2), PreCandidate),
        (message(MsgVoteResp, 4, 2), Leader),
    ] {
        node.campaign();
        node.run();
        node.receive(response);
        assert_eq!((node.role(), node.term()), (role, 2));
    }
}

#[test]
fn a_barred_member_steps_down_and_does_not_campaign_but_votes() {
    let mut node = Driven::leader(plain(), &[1, 2, 3]);
    node.set_barred(false);
    assert_eq!(node.role(), Leader);
    node.set_barred(true);
    node.campaign();
    assert_eq!((ticks_until_campaign(&mut node), node.role(), node.term()), (None, Follower, 2));
    assert_eq!(ask(&mut node, Message { log_term: 2, index: 6, ..message(MsgVote, 2, 3) }), Some((true, 3)));
    node.set_barred(false);
    assert!(ticks_until_campaign(&mut node).is_some());

    let mut follower = Driven::follower(plain());
    follower.set_barred(true);
    assert_eq!(follower.basic_status().soft_state.leader, 2);
}

#[test]
fn the_handover_term_is_that_of_the_last_election_that_a_leader_has_asked_for() {
    let requested = |msg_type, term| Message { context: "CampaignTransfer".into(), ..request(msg_type, 3, term) };
    let mut node = Driven::follower(plain());
    for (received, handover_term) in [
        (request(MsgVote, 3, 2), 0),
        (requested(MsgPreVote, 3), 0),
        (requested(MsgVote, 3), 3),
        (requested(MsgVote, 2), 3),
        (message(MsgTimeoutNow, 3, 3), 4),
    ] {
        node.receive(received);
        assert_eq!(node.handover_term(), handover_term);
    }
    node.campaign();
    assert_eq!((node.term(), node.handover_term()), (5, 4));
}

#[test]
fn a_leader_sends_heartbeats_at_their_interval() {
    let mut node = Driven::leader(Config { heartbeat_ticks: 3, ..plain() }, &[1, 2]);
    let beats: Vec<u64> = (1..=12).filter(|_| kinds(&node.wait(1)) == [(2, MsgHeartbeat)]).collect();
    assert_eq!(beats, [3, 6, 9, 12]);
}

#[test]
fn a_leader_stays_only_while_a_quorum_is_active_in_each_election_timeout() {
    let signs_of_life: [fn(&mut Driven); 4] = [
        |node| node.report_active(2),
        |node| drop(node.receive(message(MsgHeartbeatResp, 2, 2))),
        |node| drop(node.acknowledge(2, 6)),
        |node| drop(node.receive(refusal(MsgAppResp, 2, 2))),
    ];
    for (number, sign_of_life) in signs_of_life.into_iter().enumerate() {
        let mut node = Driven::leader(with_check_quorum(), &[1, 2, 3]);
        node.wait(10);
        sign_of_life(&mut node);
        node.wait(19);
        assert_eq!(node.role(), Leader, "case {number}");
        assert_eq!((node.wait(1), node.role()), (vec![], Follower), "case {number}");
    }
}

#[test]
fn a_transfer_begins_when_its_target_has_the_whole_log() {
    let mut node = Driven::leader(plain(), &[1, 2, 3]);
    node.propose_batch(vec!["a".into(), "b".into()]).unwrap();
    node.run();
    node.wait(5);
    node.transfer_leader(2);
    for (peer, index, is_asked) in [(2, 7, false), (3, 8, false), (2, 8, true)] {
        let asked: Vec<_> =
            kinds(&node.acknowledge(peer, index)).into_iter().filter(|it| it.1 == MsgTimeoutNow).collect();
        assert_eq!(asked, is_asked.then_some((2, MsgTimeoutNow)).as_slice(), "{peer} has {index}");
    }
    // A repeated request does not give it more time.
    node.wait(9);
    node.transfer_leader(2);
    assert_eq!(node.basic_status().lead_transferee, 2);
    node.wait(1);
    assert_eq!(node.basic_status().lead_transferee, 0);

    node.transfer_leader(3);
    node.transfer_leader(1);
    assert_eq!(node.basic_status().lead_transferee, 0, "a transfer to the leader ends the other one");
}
