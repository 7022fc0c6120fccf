//! A member remembers the cluster's settings beyond the deletion of their keys.

use std::time::Duration;

use autopilot::stored::{self, Stored};
use disk::MemDisk;
use node::SettingsReader;
use proto::etcdserverpb::InternalRaftRequest;

use crate::common::{Member, start};

fn read(reader: &mut SettingsReader, member: &Member) -> Stored {
    reader.read(member.booted.reader.view().kv()).unwrap().1.stored
}

/// A member of a cluster whose operator has asked for fewer voters, and these settings.
fn shrinking() -> (Member, Stored) {
    let mut member = start(&MemDisk::new(1));
    let wanted = Stored { size: Some(1), shrinks_from: vec![1, 2], ..Stored::default() };
    let (keys, resolved) =
        SettingsReader::new(member.booted.cluster_id).read(member.booted.reader.view().kv()).unwrap();
    member.call(InternalRaftRequest { txn: keys.rewrite(&resolved, &wanted), ..Default::default() }).unwrap();
    (member, wanted)
}

#[test]
fn settings_outlast_a_compacted_deletion_and_a_restart() {
    let (mut member, wanted) = shrinking();
    let id = member.booted.cluster_id;
    let mut reader = SettingsReader::new(id);
    assert_eq!(reader.to_file(), None);
    assert_eq!(read(&mut reader, &member), wanted);
    for key in [stored::record_key(id), stored::SIZE.to_vec()] {
        member.delete(std::str::from_utf8(&key).unwrap()).unwrap();
    }
    member.put("other", "", 0).unwrap();
    member.compact(member.revision(), true);
    member.wait(Duration::from_secs(1));
    assert_eq!(read(&mut SettingsReader::new(id), &member), Stored::default());
    let stored = read(&mut SettingsReader::from_file(id, &reader.to_file().unwrap()), &member);
    assert_eq!(stored, Stored { shrinks_from: Vec::new(), ..wanted });
}

#[test]
fn a_member_that_was_down_finds_a_record_that_is_deleted_or_overwritten() {
    for is_copied_back in [false, true] {
        let (mut member, _) = shrinking();
        let id = member.booted.cluster_id;
        let key = String::from_utf8(stored::record_key(id)).unwrap();
        let view = member.booted.reader.view();
        let withdrawn = view.kv().get_kv(key.as_bytes(), 0).unwrap().unwrap().value;
        let (keys, resolved) = SettingsReader::new(id).read(view.kv()).unwrap();
        let wanted = Stored { size: Some(3), is_paused: true, ..Stored::default() };
        member.call(InternalRaftRequest { txn: keys.rewrite(&resolved, &wanted), ..Default::default() }).unwrap();
        if is_copied_back {
            member.put(&key, std::str::from_utf8(&withdrawn).unwrap(), 0).unwrap();
        } else {
            member.delete(&key).unwrap();
        }
        assert_eq!(read(&mut SettingsReader::new(id), &member), Stored { has_received_copy: is_copied_back, ..wanted });
    }
}

#[test]
fn a_member_that_was_down_removes_no_living_voter_if_the_history_is_compacted() {
    let (mut member, wanted) = shrinking();
    member.put("other", "", 0).unwrap();
    member.compact(member.revision(), true);
    member.wait(Duration::from_secs(1));
    let stored = read(&mut SettingsReader::new(member.booted.cluster_id), &member);
    assert_eq!(stored, Stored { shrinks_from: Vec::new(), ..wanted });
}

#[test]
fn a_member_without_a_file_may_be_restored_and_removes_no_living_voter() {
    let (member, wanted) = shrinking();
    let stored = read(&mut SettingsReader::from_file(member.booted.cluster_id, b""), &member);
    assert_eq!(stored, Stored { shrinks_from: Vec::new(), ..wanted });
}

#[test]
fn the_record_of_another_cluster_shows_that_settings_were_copied() {
    let (mut member, _) = shrinking();
    let id = member.booted.cluster_id;
    member.put(std::str::from_utf8(&stored::record_key(id + 1)).unwrap(), "{}", 0).unwrap();
    assert!(read(&mut SettingsReader::new(id), &member).has_received_copy);
}
