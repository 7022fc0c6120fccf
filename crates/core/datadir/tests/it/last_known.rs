//! What the log alone tells about a member whose database can't be opened.

use datadir::boot::{LastKnown, members_of_log};
use proto::raftpb::ConfChangeType::{
    ConfChangeAddLearnerNode, ConfChangeAddNode, ConfChangeRemoveNode, ConfChangeUpdateNode,
};
use state::members::{ChangeContext, Member};
use wal::{CommitMark, LogStart};

use crate::crafted::*;
use crate::tools::write;

fn changing() -> History {
    let context = |id, urls: &[&str], is_promote| {
        let peer_urls = urls.iter().map(ToString::to_string).collect();
        ChangeContext { member: Member { id, peer_urls, ..Member::default() }, is_promote }
    };
    History::founded_by(&[1, 2])
        .change(ConfChangeAddLearnerNode, 3)
        .change_with(ConfChangeUpdateNode, context(3, &["http://moved:2380"], false))
        .put("b", "needle")
        .change_with(ConfChangeAddNode, context(3, &[], true))
        .change(ConfChangeRemoveNode, 2)
        .change(ConfChangeAddLearnerNode, 4)
}

#[test]
fn the_members_of_a_log_are_those_that_applying_it_would_give() {
    let history = changing();
    let snapshots = Vec::from_iter((1..=8).map(|index| LogStart::of_file(history.up_to(index).snapshot().0)));
    for (end, last) in (1..).zip(&snapshots) {
        let applied = state::v2::Tree::from_json(&last.json).unwrap().view().membership().unwrap();
        let applied = Vec::from_iter(applied.iter().cloned());
        let roles = |members: &[Member]| Vec::from_iter(members.iter().map(|member| (member.id, member.is_learner)));
        assert_eq!(members_of_log(&LogStart::default(), &history.entries[..end]), applied);
        for start in &snapshots[..end] {
            let entries = &history.entries[start.record.index as usize..end];
            assert_eq!(members_of_log(start, entries), applied);
            let without_file = LogStart { record: start.record.clone(), ..LogStart::default() };
            assert_eq!(roles(&members_of_log(&without_file, entries)), roles(&applied));
        }
    }
}

#[test]
fn a_new_database_must_have_the_snapshot_and_the_damaged_entries_of_the_log() {
    let disk = empty_dir();
    changing().write_log(&disk, 3, 8);
    write(&disk, DB, b"no database");
    let known = LastKnown::read(&shared(&disk), &dir()).unwrap();
    assert_eq!((known.member_id, known.cluster_id, known.snapshot_index, known.is_log_whole), (1, 9, 3, false));
    assert_eq!(Vec::from_iter(known.members.iter().map(|member| member.id)), [1, 3, 4]);

    let disk = changing().directory(8, 8);
    CommitMark::open(shared(&disk), dir(), OWN, 8, 8);
    damage(&disk, SEGMENT, "needle", 1);
    let known = LastKnown::read(&shared(&disk), &dir()).unwrap();
    assert_eq!((known.snapshot_index, known.is_log_whole), (5, true));
}
