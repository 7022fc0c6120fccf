//! Starts that rewrite the log: `--force-new-cluster`, and a database that is ahead of the log's commit index.

use datadir::boot::{BootError, BootNote, BootOptions};
use datadir::boot::{DbFault, has_replaced_tail};
use disk::MemDisk;
use prost::Message;
use proto::raftpb::ConfChangeType::{ConfChangeAddLearnerNode, ConfChangeAddNode, ConfChangeRemoveNode};
use proto::raftpb::{ConfChange, HardState};
use state::Version;
use state::members::{ChangeContext, Member};

use crate::crafted::*;

fn force(disk: &MemDisk) -> Result<Vec<BootNote>, BootError> {
    boot_with(disk, |usual| BootOptions { force_new_cluster: true, ..usual }).map(|booted| booted.notes)
}

#[test]
fn a_new_cluster_keeps_what_is_certainly_committed_and_removes_the_others() {
    let three = History::founded_by(&[1, 2, 3]).put("a", "1").put("a", "2").put("a", "3");
    let changed = three.up_to(3).change(ConfChangeRemoveNode, 2).change(ConfChangeAddLearnerNode, 4).put("a", "1");
    let growing = five_entries().up_to(3).change(ConfChangeAddNode, 2).put("a", "late");
    let cases: [(&History, u64, u64, &[u64]); 6] = [
        (&three, 4, 4, &[2, 3]),
        (&three, 6, 6, &[2, 3]),
        (&changed, 5, 5, &[3, 4]),
        // A sole voter has committed all that it has synced, up to a change of the members.
        (&five_entries(), 2, 5, &[]),
        (&growing, 1, 3, &[]),
        (&growing, 4, 4, &[2]),
    ];
    for (history, commit, kept, removed) in cases {
        let disk = history.directory(commit, 1);
        let dropped = history.entries.len() as u64 - kept;
        assert_eq!(
            force(&disk).unwrap(),
            Vec::from_iter((dropped > 0).then_some(BootNote::Discarded { entries: dropped }))
        );
        let (_, log) = read_log(&disk);
        let commit = kept + removed.len() as u64;
        assert_eq!(log.hard_state, HardState { term: 2, vote: 1, commit });
        let (old, added) = log.entries[..commit as usize].split_at(kept as usize);
        assert_eq!(old, history.up_to(kept).entries);
        let changes = added.iter().map(|entry| ConfChange::decode(&entry.data[..]).unwrap());
        let changes = Vec::from_iter(changes.map(|change| (change.change_type(), change.node_id)));
        assert_eq!(changes, Vec::from_iter(removed.iter().map(|id| (ConfChangeRemoveNode, *id))));
    }
}

#[test]
fn a_member_that_is_not_in_its_own_log_adds_itself_at_a_free_default_url() {
    for (taken, expected) in
        [("http://m2:2380", "http://localhost:2380"), ("http://localhost:2380", "http://localhost:7001")]
    {
        let member = Member { id: 2, peer_urls: vec![taken.into()], ..Member::default() };
        let founder = ChangeContext { member, is_promote: false };
        let disk = History::founded_by(&[]).change_with(ConfChangeAddNode, founder).directory(1, 1);
        force(&disk).unwrap();
        let change = ConfChange::decode(&read_log(&disk).1.entries[1].data[..]).unwrap();
        let member = Member { id: 1, peer_urls: vec![expected.into()], ..Member::default() };
        assert_eq!((change.change_type(), change.node_id), (ConfChangeAddNode, 1));
        assert_eq!(ChangeContext::from_json(&change.context).unwrap(), ChangeContext { member, is_promote: false });
    }
}

#[test]
fn only_a_committed_removal_of_the_member_itself_stops_a_new_cluster() {
    for (removed, commit, is_refused) in [(1, 4, true), (1, 3, false), (2, 4, false)] {
        let disk = History::founded_by(&[1, 2]).empty().change(ConfChangeRemoveNode, removed).directory(commit, 2);
        let refusal = force(&disk).err().map(|error| matches!(error, BootError::ForcedAfterRemoval { .. }));
        assert_eq!(refusal, is_refused.then_some(true), "{removed} at commit {commit}");
    }
}

#[test]
fn a_raised_commit_index_brings_the_term_of_its_entry_and_keeps_only_a_vote_of_that_term() {
    let history = five_entries().in_term(4).empty();
    for (term, expected) in [(1, (2, 0)), (2, (2, 1)), (3, (3, 1))] {
        let disk = empty_dir();
        history.write_log_with(&disk, 0, HardState { term, vote: 1, commit: 1 });
        five_entries().write_database(&disk);
        drop(boot(&disk).unwrap());
        assert_eq!(read_log(&disk).1.hard_state, HardState { term: expected.0, vote: expected.1, commit: 5 });
    }
}

#[test]
fn a_deposed_leader_goes_on_from_a_database_that_has_replaced_its_last_entries() {
    let founded = History::founded_by(&[1, 2, 3]);
    let cases = [
        (founded.clone().empty(), false),
        (founded.clone().v2("PUT", "/0/a"), false),
        (founded.v2("PUT", "/1/a"), true),
    ];
    for (common, uses_v2_keys) in cases {
        let disk = empty_dir();
        common.clone().put("a", "lost").put("b", "lost").write_log(&disk, 0, 4);
        let state = common.clone().in_term(3).put("a", "committed").write_database(&disk);
        assert!(has_replaced_tail(&read_log(&disk).1, &state));
        assert!(!has_replaced_tail(&read_log(&disk).1, &common.clone().empty().write_database(&empty_dir())));
        drop(state);
        match boot(&disk).map(|booted| booted.notes) {
            Err(BootError::DbUnfit { fault: DbFault::Damaged { why }, .. }) if uses_v2_keys => {
                assert!(why.ends_with("keys of the v2 API"), "{why}");
            }
            notes => {
                assert_eq!(notes.unwrap(), [BootNote::SkippedEntries { last_index: 6, consistent_index: 5 }]);
                let (snapshot_index, log) = read_log(&disk);
                assert_eq!((snapshot_index, log.hard_state), (5, HardState { term: 3, vote: 0, commit: 5 }));
                assert!(!uses_v2_keys);
            }
        }
    }
}

#[test]
fn a_forced_member_takes_the_members_from_its_log_and_the_rest_from_a_newer_database_of_3_4() {
    let history = History::founded_by(&[1, 2]).of_release(Version::V3_4).put("a", "1").put("a", "2");
    let disk = empty_dir();
    history.up_to(3).write_log(&disk, 0, 2);
    history.write_database(&disk);
    assert_eq!(force(&disk).unwrap(), [BootNote::SkippedEntries { last_index: 3, consistent_index: 4 }]);
    let record = wal::valid_snapshot_records(&disk, dir().wal()).unwrap().pop().unwrap();
    assert_eq!((record.index, record.term, record.conf_state.unwrap().voters), (4, 2, vec![1, 2]));
}
