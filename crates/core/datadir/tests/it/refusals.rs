//! Why a member does not start: which file is to blame, and what the operator is told to do.

use std::io::ErrorKind;
use std::path::Path;

use datadir::boot::{BootError, BootNote, BootOptions};
use datadir::boot::{DbFault, LogCoverage, refuse_lost_log};
use disk::{Disk, Fault, MemDisk, Operation};
use proto::raftpb::ConfChangeType::{ConfChangeAddNode, ConfChangeRemoveNode};
use state::Version;
use wal::CommitMark;

use crate::crafted::*;
use crate::tools::write;

fn refusal(disk: &MemDisk) -> BootError {
    boot(disk).err().expect("a directory to be refused")
}

/// A repair follows damage of the database, and a replacement damage of the log.
#[test]
fn each_refusal_blames_the_database_or_the_log_or_neither() {
    let blame = |change: &dyn Fn(&MemDisk)| {
        let disk = five_entries().directory(5, 2);
        change(&disk);
        let error = refusal(&disk);
        assert!(!error.has_newer_database(), "{error}");
        (error.is_database_damage(), error.is_log_damage(), matches!(error, BootError::DbUnfit { .. }))
    };
    let put = |disk: &MemDisk, bucket: &str, key: &'static str, value: &'static str| {
        edit_database(disk, |tx| tx.put(bucket.as_bytes(), key.into(), value.into()).unwrap());
    };
    let (database, log, neither) = ((true, false, true), (false, true, false), (false, false, false));
    assert_eq!(blame(&|disk| write(disk, DB, b"no database")), database);
    assert_eq!(blame(&|disk| put(disk, "members", "1", "{")), database);
    assert_eq!(blame(&|disk| put(disk, "key", "no revision", "")), database);
    assert_eq!(blame(&|disk| put(disk, "meta", "storageVersion", "3.8.0")), neither);
    assert_eq!(blame(&|disk| damage(disk, SEGMENT, "needle", 1)), log);
    assert_eq!(blame(&|disk| drop(CommitMark::open(shared(disk), dir(), OWN, 6, 6))), log);
    assert_eq!(blame(&|disk| disk.remove_dir_all(dir().wal()).unwrap()), neither);
    assert!(refusal(&five_entries().directory(6, 5)).is_log_damage());

    let without_log = empty_dir();
    write(&without_log, DB, b"no database");
    let error = refusal(&without_log);
    assert!(matches!(error, BootError::DbUnfit { log: LogCoverage::Nothing, .. }) && !error.is_database_damage());
    assert!(error.to_string().starts_with("database file"), "{error}");
    assert!(BootError::State(state::Error::Corrupt { bucket: "key", what: String::new() }).is_database_damage());
}

#[test]
fn a_failed_read_is_never_taken_for_a_missing_or_damaged_file() {
    let disk = five_entries().directory(5, 5);
    disk.remove_dir_all(dir().wal()).unwrap();
    let with_snapshot_file = empty_dir();
    write(&with_snapshot_file, "/data/member/snap/1.snap", b"");
    for sound in [disk, with_snapshot_file] {
        for after in 0..12 {
            let disk = sound.fork(after);
            disk.inject(Fault { operation: Operation::Read, after, times: 1, error: ErrorKind::Other });
            let error = refuse_lost_log(&shared(&disk), Path::new("/data"), None).unwrap_err();
            assert!(!matches!(error, BootError::DbUnfit { .. }), "read {after}: {error}");
        }
    }
}

#[test]
fn only_files_with_data_show_that_a_log_is_lost() {
    let check = |disk: &MemDisk, wal_dir: Option<&str>| {
        disk.set_read_only(true);
        refuse_lost_log(&shared(disk), Path::new("/data"), wal_dir.map(Path::new)).err().map(|error| error.to_string())
    };
    assert_eq!(check(&MemDisk::new(1), None), None);
    let unused = empty_dir();
    History::founded_by(&[]).write_database(&unused);
    assert_eq!(check(&unused, None), None);

    let used = empty_dir();
    History::founded_by(&[1]).write_database(&used);
    let text = check(&used, Some("/fast")).unwrap();
    assert!(text.contains("with entries up to 1") && text.contains("specify it with --wal-dir"), "{text}");
    assert!(text.ends_with("(etcdutl snapshot restore --skip-hash-check)"), "{text}");
}

#[test]
fn a_database_is_of_another_cluster_if_it_has_never_had_a_certain_member_of_the_log() {
    let (own, other) = (History::founded_by(&[1, 2]), History::founded_by(&[1, 3]));
    let later = own.clone().change(ConfChangeAddNode, 4);
    for (case, log, snapshot_index, database, is_foreign) in [
        ("another founder", &own, 0, other.clone(), true),
        ("another member in the snapshot", &own, 2, other.clone(), true),
        ("the founder is not applied yet", &own, 0, own.up_to(1), false),
        ("the founder was removed", &later, 0, own.clone().change(ConfChangeRemoveNode, 2), false),
        ("a later addition may be refused", &later, 0, own.clone().empty(), false),
        ("3.5 does not keep its members reliably", &own, 0, other.of_release(Version::V3_5), false),
        ("it has no members at all", &own, 0, History::founded_by(&[]).in_term(1).empty().empty(), false),
    ] {
        let disk = empty_dir();
        log.write_log(&disk, snapshot_index, log.entries.len() as u64);
        database.write_database(&disk);
        disk.remove_file(&dir().checksums()).unwrap();
        let why = boot(&disk).err().map(|error| match error {
            BootError::DbUnfit { fault: DbFault::Damaged { why }, .. } => why,
            other => panic!("{case}: {other}"),
        });
        let expected = "it is of another cluster, since it has never had the member 2 of the log";
        assert_eq!(why.as_deref(), is_foreign.then_some(expected), "{case}");
    }
}

#[test]
fn a_lost_entry_stops_the_start_at_any_sign_of_v2_keys() {
    let with = |history: History, snapshot_index| {
        let history = history.put("b", "needle").put("c", "1");
        let (disk, last) = (empty_dir(), history.entries.len() as u64);
        history.write_log(&disk, snapshot_index, last);
        history.write_database(&disk);
        damage(&disk, SEGMENT, "needle", 1);
        disk
    };
    let founded = || History::founded_by(&[1]);
    assert!(boot(&with(founded().v2("PUT", "/0/version"), 0)).is_ok());
    for path in ["/1/a", "/2/users/a"] {
        let text = refusal(&with(founded().v2("PUT", path), 0)).to_string();
        assert!(text.contains("may have changed a key of the v2 API"), "{path}: {text}");

        // Only a snapshot file without a record has the key.
        let disk = with(founded().empty(), 0);
        let snapshot = founded().v2("PUT", path).snapshot().0;
        wal::SnapFiles::new(shared(&disk), &dir().snap()).save(&snapshot).unwrap();
        assert!(refusal(&disk).to_string().contains("may have changed a key of the v2 API"), "{path}");
    }
}

#[test]
fn a_start_removes_what_an_interrupted_repair_has_left() {
    let disk = five_entries().directory(5, 5);
    let leftovers = ["checksums.new", "key-index.new.tmp"].map(|name| format!("/data/member/{name}"));
    leftovers.iter().for_each(|path| write(&disk, path, b"half"));
    assert_eq!(boot(&disk).unwrap().notes, []);
    assert!(leftovers.iter().all(|path| !disk.exists(Path::new(path)).unwrap()));
    assert_eq!(dir().kept(&disk), []);
}

#[test]
fn a_mark_at_the_end_of_a_copied_log_is_no_sign_of_an_older_copy() {
    for (commit, expected) in [(5, vec![]), (6, vec![BootNote::OlderLog { last_index: 5, commit: 6 }])] {
        let disk = five_entries().directory(5, 5);
        CommitMark::open(shared(&disk), dir(), OWN, commit, commit);
        assert_eq!(boot_with(&disk, |usual| BootOptions { force_new_cluster: true, ..usual }).unwrap().notes, expected);
    }
}

#[test]
fn a_joining_member_needs_both_ids() {
    for (cluster_id, id, is_accepted) in [(9, 1, true), (0, 1, false), (9, 0, false)] {
        let own = state::members::Member { id, peer_urls: vec!["http://localhost:2380".into()], ..Default::default() };
        let cluster_versions = vec![(2, "3.0.0".to_owned())];
        let existing =
            datadir::boot::ExistingCluster { cluster_id, members: vec![own], cluster_versions, ..Default::default() };
        let joined = boot_with(&MemDisk::new(1), |usual| BootOptions { join: Some(existing), ..usual });
        let refusal = joined.err().map(|error| error.to_string().ends_with("the cluster ID or the member ID is 0"));
        assert_eq!(refusal, (!is_accepted).then_some(true));
    }
}
