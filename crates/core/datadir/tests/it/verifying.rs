//! The findings of `etcdutl verify`, for directories with exactly one thing wrong.

use std::assert_matches;
use std::path::Path;

use bytes::Bytes;
use datadir::restore::{Finding, Severity, ToolError, VerifyOptions, verify, verify_running};
use disk::{Disk, MemDisk};
use mvcc::Revision;
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use state::Version;
use wal::CommitMark;

use crate::crafted::*;
use crate::tools::{read, write};

const LACKS_WRITES: &str = "Note meta: the log has writes that the database lacks";
const NO_CHECKSUMS: &str = "Note checksums: there are none";
const RUNS: &str = "Note meta: a member runs on the database";

fn options(disk: &MemDisk, path: &str) -> VerifyOptions {
    VerifyOptions { disk: shared(disk), data_dir: path.into(), wal_dir: None }
}

fn findings(disk: &MemDisk) -> Vec<Finding> {
    verify(&options(disk, "/data"), &mut |_| {}).unwrap()
}

fn findings_while_running(disk: &MemDisk) -> Result<Vec<Finding>, ToolError> {
    verify_running(&options(disk, "/data"), (&shared(&MemDisk::new(2)), Path::new("/scratch")), &mut |_| {})
}

fn line(finding: &Finding) -> String {
    format!("{:?} {}: {}", finding.severity, finding.subject, finding.text)
}

/// The notes and problems must begin with these texts.
#[track_caller]
fn expect(findings: &[Finding], expected: &[&str]) {
    let found: Vec<String> = findings.iter().filter(|finding| finding.severity != Severity::Good).map(line).collect();
    let is_alike = found.len() == expected.len() && found.iter().zip(expected).all(|(line, it)| line.starts_with(it));
    assert!(is_alike, "{found:#?} instead of {expected:#?}");
}

/// The snapshot is at entry 4 of 5.
fn with_snapshot(applied: u64) -> MemDisk {
    let disk = empty_dir();
    five_entries().write_log(&disk, 4, 5);
    five_entries().up_to(applied).write_database(&disk);
    disk
}

#[test]
fn a_sound_directory_is_described_and_not_changed() {
    let disk = with_snapshot(5);
    disk.set_read_only(true);
    let mut subjects = Vec::new();
    let findings = verify(&options(&disk, "/data"), &mut |progress| subjects.push(progress.subject)).unwrap();
    let lines: Vec<String> = findings.iter().map(line).filter(|line| !line.starts_with("Good pages")).collect();
    let expected = [
        "Good snapshots: 1 files",
        "Good log: entries 5 to 5 after the snapshot at 4, committed up to 5",
        "Good checksums: all pages are as they were written",
        "Good keys: 1 keys in 4 records, revision 5, compacted at 0",
        "Good meta: the database is at entry 5 of the log",
    ];
    assert_eq!((lines, subjects), (expected.map(String::from).to_vec(), vec!["log", "pages"]));
}

#[test]
fn the_last_entry_of_the_database_must_be_in_the_log() {
    let history = five_entries();
    expect(&findings(&history.directory(5, 4)), &[LACKS_WRITES]);
    expect(&findings(&history.clone().empty().directory(6, 5)), &[]);
    expect(&findings(&history.directory(4, 5)), &["Note meta: the database is at entry 5, but the commit index"]);
    expect(&findings(&history.directory(6, 5)), &["Problem log: entry 6 is committed, but the log ends at 5"]);
    expect(&findings(&history.clone().of_release(Version::V3_4).directory(5, 5)), &[]);

    let other_term = "Problem meta: the database is at entry 5 of term 3, but that entry in the log has term 2";
    let beyond = "Problem meta: the database is at entry 6, but the log ends at 5";
    for (of_database, expected) in
        [(history.up_to(4).in_term(3).empty(), other_term), (history.clone().empty(), beyond)]
    {
        let disk = empty_dir();
        history.write_log(&disk, 0, 5);
        of_database.write_database(&disk);
        expect(&findings(&disk), &[expected]);
    }
}

#[test]
fn a_database_before_the_snapshot_needs_the_one_that_was_received_with_it() {
    expect(&findings(&with_snapshot(4)), &[LACKS_WRITES]);
    let disk = with_snapshot(3);
    expect(&findings(&disk), &["Problem meta: the database is at entry 3, before the newest snapshot at 4"]);
    expect(&findings_while_running(&disk).unwrap(), &[RUNS]);
    write(&disk, "/data/member/snap/0000000000000004.snap.db", b"");
    expect(&findings(&disk), &[LACKS_WRITES]);
}

#[test]
fn snapshot_files_are_read_unless_they_are_incomplete_or_set_aside() {
    const FILE: &str = "/data/member/snap/0000000000000002-0000000000000004.snap";
    let disk = with_snapshot(5);
    write(&disk, "/data/member/snap/tmp-0000000000000002-0000000000000005.snap", b"half");
    write(&disk, "/data/member/snap/old.snap.broken", b"");
    let set_aside = "Note snapshots: old.snap.broken was set aside";
    expect(&findings(&disk), &[set_aside]);
    assert!(findings(&disk).iter().any(|finding| line(finding) == "Good snapshots: 1 files"));
    write(&disk, FILE, b"no snapshot");
    let findings = findings(&disk);
    expect(&findings, &["Problem snapshots", set_aside, "Note snapshots: no file matches"]);
    assert!(!findings.iter().any(|finding| line(finding).starts_with("Good snapshots")));
}

#[test]
fn the_log_must_reach_its_mark_and_its_terms_must_not_fall() {
    for (mark, expected) in [(5, &[][..]), (6, &["Problem log: it ends at entry 5, but entry 6 was synced"])] {
        let disk = with_snapshot(5);
        CommitMark::open(shared(&disk), dir(), OWN, mark, mark);
        expect(&findings(&disk), expected);
    }
    let falling = five_entries().in_term(4).empty().in_term(3).empty();
    let findings = findings(&falling.directory(5, 5));
    expect(&findings, &["Problem log"]);
    assert!(findings.iter().any(|finding| finding.text.contains("entry 7 has term 3")));
}

#[test]
fn a_copy_of_the_log_that_ends_before_the_mark_is_reported() {
    for (mark, expected) in [(5, &[][..]), (7, &["Note log: it is a copy that ends at entry 5, and lacks"])] {
        let disk = with_snapshot(5);
        CommitMark::open(shared(&disk), dir(), OWN, mark, mark);
        write(&disk, "/data/copy", &read(&disk, SEGMENT));
        disk.rename(Path::new("/data/copy"), Path::new(SEGMENT)).unwrap();
        expect(&findings(&disk), expected);
    }
}

#[test]
fn damage_in_the_log_is_a_problem_even_if_the_database_makes_up_for_it() {
    for (applied, is_made_up_for) in [(2, false), (3, true), (5, true)] {
        let disk = five_entries().directory(5, applied);
        damage(&disk, SEGMENT, "needle", 1);
        let findings = findings(&disk);
        let problems = Vec::from_iter(findings.iter().filter(|finding| finding.severity == Severity::Problem));
        let [problem] = problems[..] else { panic!("{findings:#?}") };
        assert_eq!(
            problem.text.ends_with("; the database has the entries that were there"),
            is_made_up_for,
            "{problem:?}"
        );
    }
}

#[test]
fn a_damaged_page_is_found_also_while_the_member_runs() {
    for (bytes, expected) in [(1, "Problem checksums"), (5, "Problem pages")] {
        let disk = empty_dir();
        five_entries().write_log(&disk, 0, 5);
        let state = five_entries().write_database(&disk);
        assert_matches!(verify(&options(&disk, "/data"), &mut |_| {}), Err(ToolError::Locked { .. }));
        expect(&findings_while_running(&disk).unwrap(), &[RUNS]);
        damage(&disk, DB, "needle", bytes);
        expect(&findings_while_running(&disk).unwrap(), &[RUNS, expected]);
        drop(state);
        expect(&findings(&disk), &[expected]);

        disk.remove_file(&dir().checksums()).unwrap();
        assert_matches!(findings_while_running(&disk), Err(ToolError::Locked { .. }));
    }
}

#[test]
fn the_mark_of_another_member_counts_only_beside_checksums() {
    let disk = History::founded_by(&[1, 2]).directory(2, 2);
    CommitMark::open(shared(&disk), dir(), proto::etcdserverpb::Metadata { node_id: 2, ..OWN }, 2, 2);
    let problem = "Problem log: it is the log of member 1, but the database is that of member 2";
    expect(&findings(&disk), &[problem]);
    expect(&findings_while_running(&disk).unwrap(), &[RUNS, problem]);
    disk.remove_file(&dir().checksums()).unwrap();
    expect(&findings(&disk), &[NO_CHECKSUMS]);
}

#[test]
fn each_table_of_the_database_is_checked() {
    let revision = |main| Revision { main, sub: 0 }.to_bytes().to_vec();
    let cases = [
        ("meta", "storageVersion", b"3.7.9".to_vec(), None),
        ("meta", "storageVersion", b"3.8.0".to_vec(), Some("Problem meta: the storage version is 3.8.0")),
        ("meta", "scheduledCompactRev", revision(2), None),
        ("meta", "finishedCompactRev", revision(2), Some("Problem meta: the finished compaction at 2 is after")),
        ("lease", "12345678", vec![0xff], Some("Problem meta: lease")),
        ("members", "7", b"{".to_vec(), Some("Problem meta: member 7 can't be read")),
    ];
    let sound = five_entries().directory(5, 5);
    for (bucket, key, value, expected) in cases {
        let disk = sound.fork(1);
        edit_database(&disk, |tx| tx.put(bucket.as_bytes(), key.into(), Bytes::from(value)).unwrap());
        expect(&findings(&disk), &Vec::from_iter([NO_CHECKSUMS].into_iter().chain(expected)));
    }
}

#[test]
fn keys_whose_lease_is_gone_are_counted() {
    let leased = |history: History, key: &'static str| {
        history.request(|request| request.put = Some(PutRequest { key: key.into(), lease: 7, ..Default::default() }))
    };
    let granted = five_entries().request(|request| request.lease_grant = Some(LeaseGrantRequest { id: 7, ttl: 9 }));
    let disk = ["x", "y", "z"].into_iter().fold(granted, leased).delete("z").directory(10, 10);
    expect(&findings(&disk), &[]);
    edit_database(&disk, |tx| tx.delete_bucket(b"lease").unwrap());
    expect(&findings(&disk), &[NO_CHECKSUMS, "Note keys: 2 keys refer to a lease that does not exist"]);
}

#[test]
fn a_database_can_be_checked_without_its_log() {
    let disk = five_entries().directory(5, 4);
    store_verdict(&disk, &[2]);
    let (alone, verdict) = ("Note log: not checked", "Problem verdict: the database may be wrong");
    for path in [DB, "/data/member/snap"] {
        let findings = verify(&options(&disk, path), &mut |_| {}).unwrap();
        expect(&findings, &[alone, "Note log: the log in /data/member/wal has writes", verdict]);
    }
    // A data directory goes before a stray database in it.
    write(&disk, "/data/db", &read(&disk, DB));
    expect(&findings(&disk), &[LACKS_WRITES, verdict]);
}

#[test]
fn a_write_that_was_interrupted_is_no_problem() {
    let disk = five_entries().directory(5, 5);
    let mut bytes = read(&disk, SEGMENT);
    let end = (bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1).next_multiple_of(8);
    // Only the length word of the next record has reached the disk.
    bytes[end..end + 8].copy_from_slice(&1024_u64.to_le_bytes());
    write(&disk, SEGMENT, &bytes);
    expect(&findings(&disk), &[&format!("Note log: an incomplete record at offset {end}")]);
}

#[test]
fn damage_before_the_segment_of_the_snapshot_is_called_harmless() {
    let (disk, history) = (empty_dir(), five_entries());
    history.up_to(3).write_log(&disk, 0, 3);
    let mut wal = wal::Wal::open(shared(&disk), dir().wal(), &Default::default(), SMALL_SEGMENTS).unwrap().wal;
    wal.begin_segment().unwrap();
    wal.save(&proto::raftpb::HardState { commit: 5, ..wal.hard_state() }, &history.entries[3..]).unwrap();
    let snapshot = history.snapshot().0;
    wal::SnapFiles::new(shared(&disk), &dir().snap()).save(&snapshot).unwrap();
    wal.save_snapshot(&wal::LogStart::of_file(snapshot).record).unwrap();
    wal.close().unwrap();
    history.write_database(&disk);
    damage(&disk, SEGMENT, "needle", 1);
    let findings = findings(&disk);
    expect(&findings, &["Problem log"]);
    assert!(findings.iter().any(|finding| finding.text.ends_with("; a start does not need that segment")));
}
