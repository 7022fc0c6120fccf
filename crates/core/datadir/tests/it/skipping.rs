//! Starts with a damaged entry in the log that the database has applied.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use crate::tools::{read, set_v2, write};
use datadir::boot::BootOptions;
use disk::MemDisk;
use node::{Config, Event, LogRead};
use state::Version;

const LOG: &str = "/data/member/wal/0000000000000000-0000000000000000.wal";
const DB: &str = "/data/member/snap/db";
const KEYS: usize = 30;

fn small(disk: &MemDisk, config: Config) -> BootOptions {
    BootOptions { wal_segment_bytes: 1 << 16, ..options(Arc::new(disk.clone()), config) }
}

fn value(n: usize) -> String {
    format!("value-{n}-end")
}

/// A member that knows its cluster version, with [`KEYS`] keys.
fn filled(options: BootOptions) -> Member {
    let mut member = Member::start(options).unwrap();
    member.wait(Duration::from_secs(10));
    for n in 0..KEYS {
        member.put(&format!("k{n}"), &value(n), 0).unwrap();
    }
    member
}

fn flip(disk: &MemDisk, text: &str) {
    let offset = read(disk, LOG).windows(text.len()).position(|part| part == text.as_bytes()).unwrap();
    disk.corrupt(Path::new(LOG), offset as u64 + 1, 4).unwrap();
}

fn refusal(options: BootOptions) -> String {
    Member::start(options).err().expect("the start must fail").to_string()
}

#[test]
fn the_member_starts_with_all_its_keys_whichever_entry_is_damaged() {
    for (snapshot_count, force_new_cluster) in [(10_000, false), (12, false), (10_000, true)] {
        let config = || Config { snapshot_count, ..config() };
        let sound = MemDisk::new(1);
        let member = filled(small(&sound, config()));
        let term = member.booted.node.status().term;
        member.stop();
        for damaged in 0..KEYS {
            let disk = sound.fork(2);
            flip(&disk, &value(damaged));
            let mut member = Member::start(BootOptions { force_new_cluster, ..small(&disk, config()) }).unwrap();
            assert_eq!(member.booted.node.status().term, term + 1);
            member.put("after", "1", 0).unwrap();
            drop(member);
            let member = Member::start(small(&disk.power_loss(), config())).unwrap();
            assert!((0..KEYS).all(|n| member.get(&format!("k{n}")) == Some(value(n))), "entry {damaged}");
            assert_eq!((member.get("after").as_deref(), member.revision()), (Some("1"), KEYS as i64 + 2));
        }
    }
}

#[test]
fn a_peer_gets_neither_the_damaged_entry_nor_a_substitute() {
    let disk = MemDisk::new(2);
    let member = filled(small(&disk, config()));
    let damaged_index = member.booted.applier.applied_index() - 9;
    member.stop();
    flip(&disk, &value(KEYS - 10));
    let mut member = Member::start(small(&disk, config())).unwrap();
    assert_eq!(member.booted.node.log_term(damaged_index), None, "raft has the entry");
    let applied = member.booted.applier.state().applied();
    let request = LogRead { peer: 2, first: 1, applied: (applied.index, applied.term), bytes: 1 << 20 };
    let Event::LogRead { entries, .. } = member.booted.log_reader.read(request) else { panic!("another event") };
    assert!(entries.iter().all(|entry| entry.index < damaged_index));
}

#[test]
fn an_entry_that_the_database_lacks_stops_the_start() {
    let disk = MemDisk::new(3);
    filled(small(&disk, config())).stop();
    let older = read(&disk, DB);
    let mut member = Member::start(small(&disk, config())).unwrap();
    member.put("late", "only-in-the-log", 0).unwrap();
    member.put("later", "1", 0).unwrap();
    member.stop();
    write(&disk, DB, &older);
    flip(&disk, "only-in-the-log");
    assert!(refusal(small(&disk, config())).contains("crc mismatch"));
}

/// The database has no v2 keys, so it does not make up for their entries.
#[test]
fn an_entry_that_may_have_a_v2_key_stops_the_start() {
    let sound = MemDisk::new(4);
    let mut member = filled(small(&sound, config()));
    set_v2(&mut member, "/1/only", "v2-value");
    member.put("later", "1", 0).unwrap();
    member.stop();
    for text in ["v2-value", "PUT", "/1/only", "value-3-end"] {
        let disk = sound.fork(1);
        flip(&disk, text);
        assert!(refusal(small(&disk, config())).contains("may have changed a key of the v2 API"), "{text}");
    }
}

/// The first entry adds the member, and a later one has its name.
#[test]
fn the_database_of_3_5_has_the_members_of_lost_entries() {
    let old =
        |disk: &MemDisk, snapshot_count| small(disk, Config { compat: Version::V3_5, snapshot_count, ..config() });
    let members = |member: &Member| {
        let state = member.booted.applier.state();
        (state.members().to_proto(), state.conf_state(), state.versions())
    };
    let sound = MemDisk::new(5);
    let member = filled(old(&sound, 10_000));
    let right = members(&member);
    member.stop();
    for text in ["peerURLs", "3.5.0", &value(3)] {
        let disk = sound.fork(1);
        flip(&disk, text);
        // The last start has a snapshot after the damage, and takes the members from its tree.
        for snapshot_count in [10_000, 1, 10_000] {
            let mut member = Member::start(old(&disk, snapshot_count)).unwrap();
            member.put("after", "1", 0).unwrap();
            assert_eq!((members(&member), member.get("k3")), (right.clone(), Some(value(3))), "{text}");
            member.stop();
        }
    }
}

#[test]
fn an_entry_that_may_have_changed_the_members_stops_the_start_if_the_database_is_not_reliable() {
    for compat in [Version::V3_4, Version::V3_5] {
        let disk = MemDisk::new(6);
        let old = || small(&disk, Config { compat, ..config() });
        filled(old()).stop();
        if compat == Version::V3_5 {
            let db = bolt::Db::open(Arc::new(disk.clone()), Path::new(DB), bolt::Options::default()).unwrap();
            let mut tx = db.write().unwrap();
            let removed_long_ago = r#"{"id":7,"peerURLs":["http://gone:2380"]}"#;
            tx.put(b"members", "7".into(), removed_long_ago.into()).unwrap();
            tx.commit().unwrap();
        }
        flip(&disk, &value(3));
        assert!(refusal(old()).contains("may have changed the members"), "{compat}");
    }
}

#[test]
fn a_torn_tail_and_a_damaged_head_add_no_doubt() {
    let sound = MemDisk::new(7);
    filled(small(&sound, config())).stop();
    let bytes = read(&sound, LOG);
    let end = (bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1).next_multiple_of(8);
    // The checksum record, and the record of the snapshot at index 0.
    let first_snapshot = bytes.windows(2).position(|head| head == [0x08, 0x05]).unwrap();
    for zeroed in [0..0, 0..16, first_snapshot..first_snapshot + 8] {
        let (disk, mut bytes) = (sound.fork(1), bytes.clone());
        // Only the length word of the last write has reached the disk.
        bytes[end..end + 8].copy_from_slice(&1024_u64.to_le_bytes());
        bytes[zeroed.clone()].fill(0);
        write(&disk, LOG, &bytes);
        flip(&disk, &value(3));
        for _ in 0..2 {
            let mut member = Member::start(small(&disk, config())).unwrap();
            member.put("after", "1", 0).unwrap();
            assert!((0..KEYS).all(|n| member.get(&format!("k{n}")) == Some(value(n))), "{zeroed:?}");
            member.stop();
        }
    }
}
