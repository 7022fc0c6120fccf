//! The messages that two members save each other, and that they don't save unless both have agreed.

use proto::raftpb::MessageType::*;
use proto::raftpb::{Entry, Message};

use crate::driven::{Driven, appends, entries, kinds, message, plain};

fn read_request(from: u64, log_term: u64) -> Message {
    Message { log_term, entries: vec![Entry::default()], ..message(MsgReadIndex, from, 0) }
}

#[test]
fn a_follower_has_shortcuts_with_its_leader_and_a_leader_with_any_member() {
    for (peer, on_follower, on_leader) in [(2, true, true), (3, false, true), (9, false, false)] {
        for (mut node, expected) in
            [(Driven::follower(plain()), on_follower), (Driven::leader(plain(), &[1, 2, 3]), on_leader)]
        {
            node.set_shortcuts(peer, true);
            assert_eq!(node.has_shortcuts(), expected, "{} with {peer}", node.role());
            node.set_shortcuts(peer, false);
            assert!(!node.has_shortcuts());
        }
    }
}

#[test]
fn a_follower_vouches_with_its_term_only_for_its_own_reads() {
    for is_agreed in [false, true] {
        let mut node = Driven::follower(plain());
        node.set_shortcuts(2, is_agreed);
        node.read_index("own".into());
        node.step_peer(read_request(3, 0)).unwrap();
        node.propose("put".into()).unwrap();
        let sent: Vec<_> = node.run().iter().map(|it| (it.msg_type(), it.from, it.term, it.log_term)).collect();
        assert_eq!(sent, [(MsgReadIndex, 1, 0, u64::from(is_agreed)), (MsgReadIndex, 3, 0, 0), (MsgProp, 1, 0, 0)]);
    }
}

#[test]
fn a_read_needs_no_heartbeats_if_its_sender_and_the_leader_are_a_quorum_of_this_term() {
    for (voters, from, log_term, is_confirmed) in [
        (&[1, 2, 3][..], 2, 2, true),
        (&[1, 2], 2, 2, true),
        (&[1, 2, 3], 2, 1, false),
        (&[1, 2, 3], 2, 0, false),
        (&[1, 2, 3], 9, 2, false),
        (&[1, 2, 3, 4, 5], 2, 2, false),
    ] {
        let sent = Driven::leader(plain(), voters).receive(read_request(from, log_term));
        let heartbeats = voters[1..].iter().map(|peer| (*peer, MsgHeartbeat)).collect();
        let expected = if is_confirmed { vec![(from, MsgReadIndexResp)] } else { heartbeats };
        assert_eq!(kinds(&sent), expected, "{from} with term {log_term} among {voters:?}");
    }
}

#[test]
fn only_an_accepted_append_with_nothing_but_a_new_commit_index_gets_no_response() {
    // The follower has the entries up to 8, and 6 is committed.
    for (is_agreed, index, last, commit, is_answered) in [
        (true, 8, 8, 7, false),
        (true, 7, 7, 9, false),
        (false, 8, 8, 7, true),
        (true, 8, 9, 7, true),
        (true, 8, 8, 6, true),
        (true, 8, 8, 5, true),
        (true, 6, 6, 8, true),
        (true, 9, 9, 9, true),
    ] {
        let append = |index, last, commit| Message {
            log_term: 1,
            index,
            entries: entries(1, index + 1..=last),
            commit,
            ..message(MsgApp, 2, 1)
        };
        let mut node = Driven::follower(plain());
        node.receive(append(5, 8, 6));
        node.set_shortcuts(2, is_agreed);
        let sent = node.receive(append(index, last, commit));
        assert_eq!(sent.len(), usize::from(is_answered), "after {index} up to {last}, commit {commit}");
        assert_eq!(node.storage().hard_state().commit, if index > 8 { 6 } else { commit.min(last).max(6) });
    }
}

#[test]
fn consecutive_appends_are_merged_unless_they_are_large() {
    for (second_bytes, merged) in [(1000, vec![(6, 2, 6)]), (512 << 10, vec![(6, 1, 6), (7, 1, 6)])] {
        let mut node = Driven::leader(plain(), &[1, 2, 3]);
        node.set_shortcuts(2, true);
        [1000, second_bytes].into_iter().for_each(|bytes| node.propose(vec![0; bytes].into()).unwrap());
        let sent = node.run();
        assert_eq!(appends(&sent, 2), merged);
        assert_eq!(appends(&sent, 3), [(6, 1, 6), (7, 1, 6)]);
    }
}

#[test]
fn a_merged_append_has_the_newest_commit_index_and_passes_no_other_message() {
    let mut node = Driven::leader(plain(), &[1, 2, 3]);
    node.set_shortcuts(2, true);
    node.propose("a".into()).unwrap();
    node.run();
    node.propose("b".into()).unwrap();
    node.step_peer(Message { index: 7, ..message(MsgAppResp, 3, 2) }).unwrap();
    node.tick();
    node.propose("c".into()).unwrap();
    assert_eq!(appends(&node.run(), 2), [(7, 1, 7), (8, 1, 7)]);

    // An append that repeats entries does not continue the one before it.
    node.propose("d".into()).unwrap();
    node.step_peer(Message { index: 8, reject: true, reject_hint: 6, ..message(MsgAppResp, 2, 2) }).unwrap();
    assert_eq!(appends(&node.run(), 2), [(9, 1, 7), (6, 4, 7)]);
}
