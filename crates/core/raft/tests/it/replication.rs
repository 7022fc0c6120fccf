//! What a leader sends to a member in each state of its progress, and what it takes into its log.

use proto::raftpb::MessageType::*;
use proto::raftpb::{Entry, Message};
use raft::tracker::ProgressState;
use raft::{Config, Error, LOCAL_APPEND_THREAD, SnapshotStatus, StorageError};
use std::assert_matches;

use crate::driven::{Driven, appends, entries, kinds, message, plain, snapshot};

fn state_of(node: &Driven, peer: u64) -> (ProgressState, u64) {
    let progress = node.progress(peer).unwrap();
    (progress.state, progress.next)
}

/// The leader has committed the entry 12, and compacted its log up to 9. It has sent that snapshot to the member 3.
fn leader_that_sends_a_snapshot() -> Driven {
    let mut node = Driven::elected(Config { max_size_per_message: 0, ..plain() }, &[1, 2, 3]);
    node.propose_batch(vec!["x".into(); 6]).unwrap();
    node.run();
    node.acknowledge(2, 12);
    node.compact(9);
    assert_eq!(kinds(&node.receive(message(MsgHeartbeatResp, 3, 2))), [(3, MsgSnap)]);
    assert_eq!(state_of(&node, 3), (WAITING, 10));
    node
}

const WAITING: ProgressState = ProgressState::Snapshot { pending: 9 };

#[test]
fn an_acknowledgement_ends_the_wait_for_a_snapshot_if_the_log_continues_it() {
    for (index, state, expected) in [
        (8, (WAITING, 10), vec![]),
        (9, (ProgressState::Replicate, 13), vec![(9, 1, 12), (10, 1, 12), (11, 1, 12)]),
        (11, (ProgressState::Replicate, 13), vec![(11, 1, 12)]),
    ] {
        let mut node = leader_that_sends_a_snapshot();
        assert_eq!(appends(&node.acknowledge(3, index), 3), expected, "after {index}");
        assert_eq!(state_of(&node, 3), state);
    }
}

#[test]
fn a_report_about_a_snapshot_decides_where_probing_goes_on() {
    for (status, next) in [(SnapshotStatus::Finish, 10), (SnapshotStatus::Failure, 1)] {
        let mut node = leader_that_sends_a_snapshot();
        node.report_unreachable(3);
        assert_eq!(state_of(&node, 3), (WAITING, 10));
        node.report_snapshot(3, status);
        assert_eq!(state_of(&node, 3), (ProgressState::Probe, next));
    }
}

#[test]
fn committed_entries_can_take_the_place_of_a_snapshot() {
    for (prev, last, state, expected) in [
        (6, 8, (WAITING, 10), vec![(6, 2, 8)]),
        (9, 9, (WAITING, 10), vec![(9, 0, 9)]),
        (6, 9, (ProgressState::Replicate, 13), vec![(6, 3, 9), (9, 1, 12), (10, 1, 12), (11, 1, 12)]),
        (7, 12, (ProgressState::Replicate, 13), vec![(7, 5, 12)]),
    ] {
        let mut node = leader_that_sends_a_snapshot();
        node.send_committed(3, (prev, 2), entries(2, prev + 1..=last));
        let sent = node.run();
        assert_eq!((appends(&sent, 3), state_of(&node, 3)), (expected, state), "after {prev} up to {last}");
        assert_eq!((sent[0].term, sent[0].log_term), (2, 2));
    }
    let mut node = leader_that_sends_a_snapshot();
    node.send_committed(2, (6, 2), entries(2, 7..=9));
    assert!(!node.has_ready(), "the member 2 waits for no snapshot");
}

#[test]
fn only_a_leader_knows_the_progress_of_members() {
    let (leader, follower) = (Driven::leader(plain(), &[1, 2]), Driven::follower(plain()));
    assert_eq!([1, 2, 3].map(|id| leader.progress(id).map(|progress| progress.matched)), [Some(6), Some(6), None]);
    assert_eq!((follower.progress(1), follower.status().progress.len()), (None, 0));
}

#[test]
fn a_response_to_a_heartbeat_brings_an_append_only_if_something_is_unknown() {
    let mut node = Driven::leader(plain(), &[1, 2, 3]);
    let respond = |node: &mut Driven| appends(&node.receive(message(MsgHeartbeatResp, 2, 2)), 2);
    assert_eq!(respond(&mut node), []);
    node.report_unreachable(2);
    assert_eq!(respond(&mut node), [(6, 0, 6)]);
    // Only the answer to this probe ends the probing, although it acknowledges nothing new.
    for (index, state) in [(5, ProgressState::Probe), (6, ProgressState::Replicate)] {
        node.acknowledge(2, index);
        assert_eq!(state_of(&node, 2), (state, 7));
    }
    node.propose("x".into()).unwrap();
    node.run();
    assert_eq!(respond(&mut node), [(7, 0, 6)]);
}

#[test]
fn a_late_member_learns_the_commit_index_with_its_acknowledgement_and_only_once() {
    let mut node = Driven::elected(plain(), &[1, 2, 3]);
    assert_eq!(appends(&node.acknowledge(2, 6), 3), [], "its probe is pending");
    assert_eq!(appends(&node.acknowledge(3, 6), 3), [(6, 0, 6)]);
    node.propose("x".into()).unwrap();
    node.run();
    assert_eq!(appends(&node.acknowledge(2, 7), 3), [(7, 0, 7)]);
    assert_eq!(node.acknowledge(3, 7), []);
}

#[test]
fn a_rejection_without_a_term_is_followed_to_its_hint() {
    let mut node = Driven::leader(plain(), &[1, 2]);
    node.propose_batch(vec!["x".into(); 4]).unwrap();
    node.run();
    // It loses its office and wins it again, so that it knows nothing of the other log.
    node.receive(Message { log_term: 1, index: 1, ..message(MsgVote, 2, 3) });
    node.campaign();
    node.run();
    assert_eq!(appends(&node.receive(message(MsgVoteResp, 2, 4)), 2), [(10, 1, 6)]);
    // Members of etcd 3.4 send no term.
    let rejection = Message { index: 10, reject: true, reject_hint: 8, ..message(MsgAppResp, 2, 4) };
    assert_eq!(appends(&node.receive(rejection), 2), [(8, 3, 6)]);
}

#[test]
fn uncommitted_proposals_may_fill_their_limit_exactly() {
    let mut node = Driven::leader(Config { max_uncommitted_size: 10, ..plain() }, &[1, 2]);
    let offer = |node: &mut Driven, sizes: &[usize]| -> Vec<bool> {
        sizes.iter().map(|bytes| node.propose(vec![0; *bytes].into()).is_ok()).collect()
    };
    assert_eq!(offer(&mut node, &[4, 7, 6, 1]), [true, false, true, false]);
    node.run();
    node.acknowledge(2, 7);
    assert_eq!(offer(&mut node, &[5, 4]), [false, true]);
    node.run();
    node.acknowledge(2, 9);
    assert_eq!(offer(&mut node, &[30, 0, 1]), [true, true, false], "a single proposal and empty ones always fit");
}

#[test]
fn a_bound_proposal_becomes_an_entry_of_its_term_or_of_none() {
    let proposal = |from, term| Message { entries: vec![Entry::default()], ..message(MsgProp, from, term) };
    let mut leader = Driven::leader(plain(), &[1, 2, 3]);
    leader.propose_bound(vec!["put".into()]).unwrap();
    assert_eq!(leader.entries_from(7), Ok(vec![Entry { term: 2, index: 7, data: "put".into(), ..Entry::default() }]));
    assert_eq!(leader.entries_from(5), Err(StorageError::Compacted));
    assert_eq!([0, 1, 2, 3].map(|term| leader.step_peer(proposal(2, term)).is_ok()), [true, false, true, false]);
    assert_eq!((leader.basic_status().last_index, leader.term()), (9, 2));

    let mut follower = Driven::follower(plain());
    follower.propose_bound(vec!["put".into()]).unwrap();
    assert_eq!(follower.step_peer(proposal(3, 1)), Err(Error::ProposalDropped));
    follower.step_peer(proposal(3, 0)).unwrap();
    let sent: Vec<_> = follower.run().iter().map(|it| (it.msg_type(), it.from, it.to, it.term)).collect();
    assert_eq!(sent, [(MsgProp, 1, 2, 1), (MsgProp, 3, 2, 0)]);
}

#[test]
fn requests_that_return_to_their_sender_are_served_whatever_term_a_read_has() {
    let mut node = Driven::leader(plain(), &[1]);
    let entries = vec![Entry { data: "mine".into(), ..Entry::default() }];
    node.receive(Message { entries: entries.clone(), ..message(MsgProp, 1, 0) });
    for (from, term) in [(1, 1), (1, 9), (0, 0)] {
        assert_eq!(node.receive(Message { entries: entries.clone(), ..message(MsgReadIndex, from, term) }), []);
        assert_eq!(node.reads.pop().map(|read| (read.index, read.context)), Some((7, "mine".into())));
    }
    assert_eq!(node.term(), 2);
}

#[test]
fn a_received_snapshot_is_unstable_and_prevents_a_campaign_until_it_is_written() {
    let mut node = Driven::follower(plain());
    node.step_peer(Message { snapshot: Some(snapshot(9, &[1, 2]).into()), ..message(MsgSnap, 2, 1) }).unwrap();
    node.campaign();
    assert_eq!((node.unstable_snapshot(), node.term()), (Some(9), 1));
    node.run();
    node.campaign();
    assert_eq!((node.unstable_snapshot(), node.term(), node.basic_status().applied), (None, 2, 9));
}

#[test]
fn a_node_says_when_committed_entries_wait_for_earlier_ones() {
    let mut node = Driven::follower(Config { max_committed_size_per_ready: 1, ..plain() });
    let append = Message { log_term: 1, index: 5, entries: entries(1, 6..=7), commit: 7, ..message(MsgApp, 2, 1) };
    node.step_peer(append).unwrap();
    for is_limited in [true, false] {
        let ready = node.ready();
        assert_eq!((ready.committed_entries.len(), node.is_apply_limited()), (1, is_limited));
        node.storage_mut().append(&ready.entries).unwrap();
        node.advance();
    }
}

#[test]
fn terms_and_indexes_are_accepted_up_to_the_largest_signed_number() {
    const LARGEST: u64 = i64::MAX as u64;
    for (number, is_accepted) in [(LARGEST, true), (LARGEST + 1, false)] {
        let with_snapshot = Message { snapshot: Some(snapshot(number, &[1, 2]).into()), ..message(MsgSnap, 2, 1) };
        for received in [message(MsgHeartbeat, 2, number), with_snapshot] {
            assert_eq!(Driven::follower(plain()).step_peer(received).is_ok(), is_accepted, "{number}");
        }
    }
}

#[test]
fn a_message_is_refused_if_its_sender_cannot_have_sent_it() {
    let mut node = Driven::follower(plain());
    for msg_type in [MsgStorageAppendResp, MsgStorageApplyResp] {
        assert_eq!(node.step_peer(message(msg_type, 2, 1)), Err(Error::StepLocalMessage));
    }
    for malformed in [
        message(MsgHeartbeat, 1, 1),
        message(MsgHeartbeat, LOCAL_APPEND_THREAD, 1),
        message(MsgPreVoteResp, 2, 0),
        Message { log_term: 2, index: 5, ..message(MsgApp, 2, 1) },
        Message { snapshot: Some(snapshot(0, &[1]).into()), ..message(MsgSnap, 2, 1) },
    ] {
        assert_matches!(node.step(malformed.clone()), Err(Error::MalformedMessage(_)), "{malformed:?}");
    }
    assert!(!node.has_ready());
}
