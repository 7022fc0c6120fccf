//! What a restore makes of its source, and what it tells the operator about it.

use std::assert_matches;
use std::path::Path;

use datadir::boot::InitialMember;
use datadir::restore::{Bump, RestoreOptions, ToolError, check_restore, lag_of, restore};
use disk::{Disk, MemDisk};
use proto::etcdserverpb::V2Request;
use proto::raftpb::{ConfChangeType, EntryType, HardState};
use sha2::{Digest, Sha256};
use state::{State, StateOptions, Version};
use wal::MemberDir;

use crate::crafted::*;
use crate::tools::{read, write};

fn url(name: &str) -> Vec<String> {
    vec![format!("http://{name}:2380")]
}

/// For the member `a` of a cluster with `b`.
fn options(disk: &MemDisk, source: &str) -> RestoreOptions {
    RestoreOptions {
        disk: shared(disk),
        snapshot: source.into(),
        data_dir: "/new".into(),
        wal_dir: None,
        name: "a".into(),
        initial_cluster: ["a", "b"].map(|name| InitialMember { name: name.into(), peer_urls: url(name) }).to_vec(),
        initial_cluster_token: "token".into(),
        peer_urls: url("a"),
        skip_hash_check: true,
        bump: Bump::None,
    }
}

fn restored_state(disk: &MemDisk) -> State {
    State::open(StateOptions::new(shared(disk), "/new/member/snap/db", 1)).unwrap()
}

fn value_of_b(disk: &MemDisk) -> bytes::Bytes {
    restored_state(disk).image().get_kv(b"b", 0).unwrap().unwrap().value
}

fn save(history: &History) -> MemDisk {
    let (disk, bytes) = (MemDisk::new(1), history.snapshot().1);
    write(&disk, "/saved", &[&bytes[..], &Sha256::digest(&bytes)].concat());
    disk
}

#[test]
fn the_new_log_has_founded_the_cluster_and_the_database_is_copied_whole() {
    // The file is copied in pieces of a megabyte.
    let large = "v".repeat(1_200_000);
    let disk = save(&five_entries().put("b", &large));
    let options = RestoreOptions { skip_hash_check: false, ..options(&disk, "/saved") };
    let cluster_id = check_restore(&options).unwrap();
    assert!(!disk.exists(Path::new("/new")).unwrap());
    let restored = restore(&options).unwrap();
    assert_eq!((restored.cluster_id, restored.bumped, restored.warnings), (cluster_id, None, vec![]));

    let ids = Vec::from_iter(restored.members.iter().map(|member| member.id));
    let new = MemberDir::new(Path::new("/new"), None);
    let record = wal::valid_snapshot_records(&disk, new.wal()).unwrap().pop().unwrap();
    let log = wal::read_all(&disk, new.wal(), &record).unwrap();
    assert_eq!((log.identity.cluster_id, log.hard_state), (cluster_id, HardState { term: 1, vote: ids[0], commit: 2 }));
    assert_eq!((record.index, record.conf_state.unwrap().voters), (2, ids));
    assert!(value_of_b(&disk) == large);
}

#[test]
fn a_wrong_hash_is_ignored_only_on_request() {
    let disk = save(&five_entries());
    disk.corrupt(Path::new("/saved"), read(&disk, "/saved").len() as u64 - 1, 1).unwrap();
    let checked = restore(&RestoreOptions { skip_hash_check: false, ..options(&disk, "/saved") });
    assert_matches!(checked, Err(ToolError::WrongChecksum { .. }));
    assert!(!disk.exists(Path::new("/new")).unwrap());
    restore(&options(&disk, "/saved")).unwrap();
    assert_eq!(value_of_b(&disk), "needle");
}

#[test]
fn a_record_that_a_start_would_refuse_fails_the_restore() {
    let revision = mvcc::Revision::first_of(3).to_bytes();
    for (key, record) in [(&revision[..], &b"\x0a\x09a"[..]), (b"no revision", b"\x0a\x01a")] {
        let disk = empty_dir();
        write(&disk, DB, &five_entries().snapshot().1);
        edit_database(&disk, |tx| tx.put(b"key", key.to_vec().into(), record.to_vec().into()).unwrap());
        let bytes = read(&disk, DB);
        write(&disk, "/saved", &[&bytes[..], &Sha256::digest(&bytes)].concat());
        let refusal = restore(&options(&disk, "/saved")).unwrap_err().to_string();
        let at_start = State::open(StateOptions::new(shared(&disk), DB, 1)).err().unwrap();
        assert_eq!(refusal, at_start.to_string());
        assert!(!disk.exists(Path::new("/new")).unwrap());
    }
}

#[test]
fn a_database_of_3_4_stays_without_a_term() {
    for (release, term) in [(Version::V3_4, 0), (Version::V3_5, 1)] {
        let disk = save(&five_entries().of_release(release));
        restore(&options(&disk, "/saved")).unwrap();
        assert_eq!(restored_state(&disk).consistent(), mvcc::EntryId { term, index: 2 });
    }
}

#[test]
fn an_id_of_the_old_cluster_is_reported_if_that_had_several_members() {
    let own = node::member_id(&url("a"), "token", None);
    let removed = History::founded_by(&[7, own]).change(ConfChangeType::ConfChangeRemoveNode, own);
    let [alone, among_others, absent] = [&[own][..], &[own, 7, 8], &[7, 8]].map(History::founded_by);
    for (history, expected) in [(alone, false), (among_others, true), (absent, false), (removed, true)] {
        assert_eq!(restore(&options(&save(&history), "/saved")).unwrap().repeats_ids, expected);
    }
}

#[test]
fn a_target_is_refused_unless_it_is_certainly_empty() {
    let disk = save(&five_entries());
    let into_file = RestoreOptions { data_dir: "/saved".into(), ..options(&disk, "/saved") };
    assert_matches!(check_restore(&into_file), Err(ToolError::DataDirNotEmpty { .. }));
    disk.create_dir_all(Path::new("/new"), 0o700).unwrap();
    assert_matches!(restore(&options(&disk, "/nothing")), Err(ToolError::NoFile { .. }));
    assert!(disk.exists(Path::new("/new")).unwrap(), "a failure removes only what the restore has created");
    restore(&options(&disk, "/saved")).unwrap();
}

#[test]
fn the_database_of_a_member_is_restored_by_its_checksums() {
    let disk = empty_dir();
    five_entries().write_log(&disk, 0, 5);
    let running = five_entries().write_database(&disk);
    let warnings = restore(&options(&disk, DB)).unwrap().warnings;
    assert!(warnings.len() == 1 && warnings[0].starts_with("a member runs on this file"), "{warnings:?}");
    disk.remove_dir_all(Path::new("/new")).unwrap();
    drop(running);

    let (correctable, broken) = (disk.fork(1), disk);
    damage(&correctable, DB, "needle", 1);
    let warnings = restore(&options(&correctable, DB)).unwrap().warnings;
    assert!(warnings.len() == 1 && warnings[0].ends_with("has the right content"), "{warnings:?}");
    assert_eq!(value_of_b(&correctable), "needle");
    damage(&broken, DB, "needle", 5);
    assert_matches!(restore(&options(&broken, DB)), Err(ToolError::Bolt(error)) if error.is_corruption());
}

#[test]
fn a_database_that_has_differed_from_others_gets_a_warning() {
    let of_others = "differs from that of other members";
    for (differing_ids, source, expected) in [
        (Some(&[0xa, 0xb][..]), DB, Some("differs from that of a, b")),
        (Some(&[]), DB, Some(of_others)),
        (Some(&[]), "/data/member/copy", None),
        (None, DB, None),
        (None, "/data/differed-5/db", Some("has set it aside")),
        (None, "/data/differed-5/other", None),
        (None, "/data/replaced-5/db", None),
    ] {
        let disk = five_entries().directory(5, 5);
        if let Some(ids) = differing_ids {
            store_verdict(&disk, ids);
        }
        disk.create_dir_all(Path::new(source).parent().unwrap(), 0o700).unwrap();
        write(&disk, source, &read(&disk, DB));
        let warnings = restore(&options(&disk, source)).unwrap().warnings;
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{source}: {warnings:?}");
        assert!(expected.is_none_or(|text| warnings[0].contains(text)), "{source}: {warnings:?}");
    }
}

#[test]
fn a_log_is_mentioned_if_it_has_writes_beyond_the_database() {
    let without_writes = five_entries().empty().v2("PUT", "/1/a").change(ConfChangeType::ConfChangeAddNode, 2);
    for (snapshot_index, applied, lags) in [(0, 4, true), (0, 5, false), (5, 5, false), (6, 5, true), (4, 8, false)] {
        let disk = empty_dir();
        without_writes.write_log(&disk, snapshot_index, 8);
        without_writes.up_to(applied).write_database(&disk);
        let text = "the log in /data/member/wal has writes that the database lacks; `etcdutl recover /data` also reads the log";
        assert_eq!(
            lag_of(&shared(&disk), Path::new(DB)).as_deref(),
            lags.then_some(text),
            "{snapshot_index} {applied}"
        );
    }
}

#[test]
fn the_advice_about_the_log_fits_where_it_is() {
    let disk = five_entries().directory(5, 4);
    let lag = |path: &str| lag_of(&shared(&disk), Path::new(path));
    disk.rename(Path::new("/data/member"), Path::new("/member")).unwrap();
    assert!(lag("member/snap/db").unwrap().ends_with("`etcdutl recover .` also reads the log"));
    disk.rename(Path::new("/member"), Path::new("/copy")).unwrap();
    assert!(lag("/copy/snap/db").unwrap().ends_with("once /copy is DIR/member"));
    disk.remove_dir_all(Path::new("/copy/wal")).unwrap();
    assert!(lag("/copy/snap/db").unwrap().starts_with("the log of this member is elsewhere"));
    disk.remove_file(Path::new("/copy/checksums")).unwrap();
    assert_eq!(lag("/copy/snap/db"), None);
    disk.rename(Path::new("/copy"), Path::new("/member")).unwrap();
    assert!(lag("/member/snap/db").unwrap().starts_with("the log of this member is elsewhere"));
}

fn for_one_member(disk: &MemDisk) -> RestoreOptions {
    let initial_cluster = vec![InitialMember { name: "a".into(), peer_urls: url("a") }];
    RestoreOptions { initial_cluster, ..options(disk, DB) }
}

#[test]
fn one_member_gets_the_writes_of_the_log_beside_the_database() {
    let history = five_entries().put("b", "committed").put("b", "acknowledged");
    for (snapshot_index, commit, is_running) in [(0, 7, false), (0, 6, false), (4, 6, false), (4, 7, true)] {
        let disk = empty_dir();
        history.write_log(&disk, snapshot_index, commit);
        let open_database = history.up_to(4).write_database(&disk);
        let _running = is_running.then_some(open_database);
        let source = read(&disk, DB);
        let restored = restore(&for_one_member(&disk)).unwrap();
        assert_eq!((restored.log_entries, restored.warnings.len()), (3, usize::from(is_running)));
        assert_eq!(value_of_b(&disk), "acknowledged");
        assert_eq!(restored_state(&disk).image().revision(), 7);
        assert!(read(&disk, DB) == source, "the source must not change");
    }
}

#[test]
fn a_write_that_another_leader_may_have_dropped_is_not_restored_unasked() {
    let history = History::founded_by(&[1, 2, 3]).put("b", "old").put("b", "committed").delete("b");
    for (commit, is_refused) in [(5, true), (6, false)] {
        let disk = empty_dir();
        history.write_log(&disk, 0, commit);
        history.up_to(4).write_database(&disk);
        let refusal = restore(&for_one_member(&disk)).err().map(|error| error.to_string());
        assert_eq!(
            refusal.as_ref().map(|text| text.ends_with("or may have failed")),
            is_refused.then_some(true),
            "{refusal:?}"
        );
        assert_eq!(disk.exists(Path::new("/new")).unwrap(), !is_refused);
    }
}

#[test]
fn the_log_leaves_a_database_of_3_4_without_a_term() {
    let version =
        V2Request { id: 1, method: "PUT".into(), path: "/0/version".into(), val: "3.4.0".into(), ..Default::default() };
    let history = five_entries().of_release(Version::V3_4);
    let disk =
        history.entry(EntryType::EntryNormal, state::v2::encode_request(&version)).put("b", "last").directory(7, 6);
    restore(&for_one_member(&disk)).unwrap();
    assert_eq!(value_of_b(&disk), "last");
    assert_eq!(restored_state(&disk).consistent(), mvcc::EntryId { term: 0, index: 1 });
}

#[test]
fn writes_of_the_log_that_cannot_be_restored_stop_the_restore() {
    let for_two = five_entries().directory(5, 4);
    let with_gap = empty_dir();
    five_entries().write_log(&with_gap, 5, 5);
    five_entries().up_to(3).write_database(&with_gap);
    for (options, why) in [
        (options(&for_two, DB), "all members must get the same data"),
        (
            for_one_member(&with_gap),
            "they can't be applied: the database ends at entry 3, but the log begins after entry 5",
        ),
    ] {
        let refusal = restore(&options).unwrap_err().to_string();
        assert_eq!(refusal, format!("the log in /data/member/wal has writes that the database lacks, and {why}"));
        assert!(!options.disk.exists(Path::new("/new")).unwrap());
    }
}

#[test]
fn a_log_is_not_applied_to_a_snapshot_file_or_to_the_database_of_another_log() {
    let longer = five_entries().put("b", "later");
    let beside_snapshot = empty_dir();
    longer.write_log(&beside_snapshot, 0, 6);
    write(&beside_snapshot, DB, &read(&save(&five_entries()), "/saved"));
    assert!(restore(&for_one_member(&beside_snapshot)).unwrap().warnings.is_empty());
    assert_eq!(value_of_b(&beside_snapshot), "needle");

    let mixed = empty_dir();
    longer.write_log(&mixed, 0, 6);
    History::founded_by(&[1]).in_term(3).put("b", "other").write_database(&mixed);
    let warnings = restore(&for_one_member(&mixed)).unwrap().warnings;
    assert!(warnings.len() == 1 && warnings[0].contains("because it belongs to another log"), "{warnings:?}");
    assert_eq!(value_of_b(&mixed), "other");
}

#[test]
fn only_the_default_raise_changes_the_cluster_id_and_alike_for_all_members() {
    let restored = |history: &History, name: &str, bump| {
        let disk = save(history);
        let options = RestoreOptions { name: name.into(), peer_urls: url(name), bump, ..options(&disk, "/saved") };
        let restored = restore(&options).unwrap();
        let in_log = wal::identity(&disk, Path::new("/new/member/wal")).unwrap();
        assert_eq!(in_log.cluster_id, restored.cluster_id);
        (restored.cluster_id, restored_state(&disk).image().revision())
    };
    let history = five_entries();
    let of_etcd = node::cluster_id(&["a", "b"].map(|name| node::member_id(&url(name), "token", None)));
    assert_eq!(restored(&history, "a", Bump::None), (of_etcd, 5));
    assert_eq!(restored(&history, "a", Bump::By(1_000_000_000)), (of_etcd, 1_000_000_005));
    let (by_default, revision) = restored(&history, "a", Bump::Default);
    assert!(by_default != of_etcd && revision == 1_000_000_005);
    assert_eq!(restored(&history, "b", Bump::Default), (by_default, revision));
    assert_ne!(restored(&history.up_to(4), "b", Bump::Default).0, by_default, "another file");
}
