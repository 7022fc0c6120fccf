//! Snapshot records, snapshot files, and which of them a start uses.

use std::assert_matches;
use std::io::ErrorKind;
use std::path::Path;

use disk::{Disk, MemDisk, Operation};
use prost::Message;
use proto::raftpb::{Snapshot, SnapshotMetadata};
use proto::{snappb, walpb};
use wal::{LogStart, SnapFiles, WalError, read_all, valid_snapshot_records};

use crate::common::sketch::{Sketch, check_rows, dir, words};
use crate::common::{fail, read, record, shared, write};

fn snapshot(index: u64) -> Snapshot {
    let metadata = SnapshotMetadata { conf_state: record(index, 1).conf_state, index, term: 1 };
    Snapshot { data: format!("tree {index}").into(), metadata: Some(metadata) }
}

fn files(disk: &MemDisk, indexes: &[u64]) -> SnapFiles {
    disk.create_dir_all(Path::new("/snap"), 0o700).unwrap();
    let files = SnapFiles::new(shared(disk), Path::new("/snap"));
    for &index in indexes {
        assert_eq!(files.save(&snapshot(index)).unwrap(), Some(files.path(1, index)));
    }
    files
}

fn indexes(records: &[walpb::Snapshot]) -> Vec<u64> {
    records.iter().map(|record| record.index).collect()
}

#[test]
fn valid_records_are_the_committed_ones_that_damage_has_left() {
    let rows = [
        ("1/1 1/2 p1/1 p1/2 s1/1", "[0, 1]"),
        ("1/1 s1/1 p1/1 1/2^", "[0, 1]"),
        // What is behind a hole counts only if nothing is before it.
        ("1/1 s1/1 1/2*900? s1/2 s1/2 p1/2", "[0]"),
        ("crc meta 1/1*900? s1/1 s1/1 p1/1", "[1]"),
        ("crc meta 1/1", "[]"),
        // A later segment is preferred if it has a record.
        ("1/1! s1/1 p1/1 | head 1/2 s1/2 p1/2", "[2]"),
        ("1/1! s1/1 p1/1 | head 1/2 s1/2", "[0, 1]"),
        ("1/1! 1/2 p1/1 p1/2 s1/1", "[0, 1]"),
        ("1/1! s1/1 p1/1 1/2^", "[0, 1]"),
        ("1/1! s1/1 p1/1 1/2!", "mismatch at 1/1!"),
        ("1/1~5 s1/1 p1/1", "[0, 1]"),
        // The first record is the same in all logs.
        ("crc meta p0/0! 1/1 s1/1", "[0]"),
        ("crc meta p0/0! 1/1 s1/1 p1/1", "[1]"),
        ("crc meta p0/0! 1/1 s1/0", "mismatch at p0/0!"),
    ];
    let outcome = |log: &Sketch| match valid_snapshot_records(&log.disk, dir()) {
        Ok(records) => format!("{:?}", indexes(&records)),
        Err(error) => log.describe_error(&error),
    };
    check_rows(rows.map(|(text, expected)| (text, outcome(&Sketch::new(text)), expected)));

    let purged = Sketch::new("1/1 | head s1/1 p1/1! 1/2 s1/2");
    purged.disk.remove_file(&purged.files[0]).unwrap();
    assert_eq!(outcome(&purged), "mismatch at p1/1!");
}

#[test]
fn a_start_reads_only_the_segments_from_its_snapshot_file_on() {
    let text = "1/1 s1/1 p1/1 | head 1/2 s1/2 p1/2 | head 1/3 s1/3 p1/3 | head 1/4 s1/4";
    for (saved, expected) in [
        (&[1, 2, 3][..], &[3][..]),
        (&[1, 2], &[2, 3]),
        // The newest file lacks its record.
        (&[2, 4], &[2, 3]),
        (&[2, 4, 5], &[0, 1, 2, 3]),
        (&[], &[0, 1, 2, 3]),
    ] {
        let log = Sketch::new(text);
        assert_eq!(indexes(&files(&log.disk, saved).records_for_start(dir()).unwrap()), expected, "{saved:?}");
    }
}

#[test]
fn a_log_is_read_from_the_newest_readable_file_or_else_from_the_newest_record() {
    let start = |text, saved: &[u64], damaged: &[u64]| {
        let log = Sketch::new(text);
        let files = files(&log.disk, saved);
        damaged.iter().for_each(|index| log.disk.corrupt(&files.path(1, *index), 12, 1).unwrap());
        let names = log.disk.list(Path::new("/snap")).unwrap();
        let (start, contents) = files.read_log(dir(), |at| read_all(&log.disk, dir(), at)).unwrap();
        assert_eq!(log.disk.list(Path::new("/snap")).unwrap(), names, "no file is renamed");
        format!("{} {:?}: {}", start.record.index, String::from_utf8_lossy(&start.json), words(&contents.entries))
    };
    let text = "1/1 1/2 1/3 s1/3 p1/1 p1/2";
    assert_eq!(start(text, &[1, 2, 3], &[]), r#"2 "tree 2": 1/3"#);
    assert_eq!(start(text, &[1], &[]), r#"1 "tree 1": 1/2 1/3"#);
    assert_eq!(start(text, &[1, 2], &[2]), r#"1 "tree 1": 1/2 1/3"#);
    assert_eq!(start(text, &[], &[]), r#"2 "": 1/3"#);
    // A received snapshot has left a gap after the file.
    assert_eq!(start("1/1 s1/1 p1/1 p1/5 1/6 s1/6", &[1], &[]), r#"5 "": 1/6"#);
}

#[test]
fn only_damage_makes_a_read_try_a_newer_record() {
    let tried = |newest_index, error: fn() -> WalError| {
        let mut tried = Vec::new();
        let outcome = LogStart::of_file(snapshot(5)).read(&[record(newest_index, 1), record(2, 1)], |at| {
            tried.push(at.index);
            Err::<(), _>(error())
        });
        assert!(outcome.is_err());
        tried
    };
    let damage = || WalError::EndsEarly { last_index: 0 };
    assert_eq!([4, 5, 6].map(|index| tried(index, damage)), [vec![5], vec![5], vec![5, 6]]);
    assert_eq!(tried(6, || WalError::Stopped), [5]);
}

#[test]
fn a_start_gives_back_the_file_that_it_was_made_of() {
    assert_eq!(LogStart::of_file(snapshot(5)).to_file(), snapshot(5));
}

#[test]
fn a_file_is_an_envelope_with_the_checksum_of_the_snapshot() {
    let disk = MemDisk::new(0);
    let files = files(&disk, &[]);
    for saved in [snapshot(5), Snapshot { data: Default::default(), ..snapshot(6) }] {
        let data = saved.encode_to_vec();
        let expected = snappb::Snapshot { crc: crc32c::crc32c(&data), data: data.into() }.encode_to_vec();
        assert_eq!(read(&disk, &files.save(&saved).unwrap().unwrap()), expected);
    }
}

#[test]
fn a_bad_file_is_refused_with_its_reason() {
    let disk = MemDisk::new(0);
    let files = files(&disk, &[]);
    let envelope = |crc, data: &[u8]| snappb::Snapshot { crc, data: data.to_vec().into() }.encode_to_vec();
    let sealed = |data: &[u8]| envelope(crc32c::crc32c(data), data);
    for (bytes, expected) in [
        (Vec::new(), "empty snapshot"),
        (envelope(0, b"x"), "empty snapshot"),
        (envelope(1, b""), "empty snapshot"),
        (vec![0xff], "unreadable envelope"),
        (envelope(1, b"x"), "crc mismatch"),
        (sealed(&[0xff]), "unreadable snapshot"),
        (sealed(&Snapshot { metadata: None, ..snapshot(1) }.encode_to_vec()), "snapshot without metadata"),
    ] {
        write(&disk, &files.path(1, 1), &bytes);
        let error = files.read(&files.path(1, 1)).unwrap_err();
        assert_matches!(error, WalError::BadSnapshot { reason, .. } if reason == expected, "{bytes:?}: {error}");
    }
}

#[test]
fn the_newest_file_is_that_of_the_highest_term_and_known_names_get_no_warning() {
    let disk = MemDisk::new(0);
    assert_eq!(files(&disk, &[]).newest_path().unwrap(), None);
    let files = files(&disk, &[9, 17]);
    assert_eq!(files.newest_path().unwrap(), Some("/snap/0000000000000001-0000000000000011.snap".into()));
    for name in ["db", "db.tmp.1", "tmp7", "0000000000000020.snap.db", "z.snap", "db2"] {
        write(&disk, &Path::new("/snap").join(name), b"x");
    }
    assert_eq!(files.load_newest().unwrap().ignored_names, ["db2", "z.snap"]);
    write(&disk, &files.path(2, 3), b"unreadable");
    assert_eq!(files.newest_path().unwrap(), Some(files.path(2, 3)));
}

#[test]
fn received_databases_before_an_index_are_removed_also_if_another_thread_is_faster() {
    let release = |error: Option<ErrorKind>| {
        let disk = MemDisk::new(0);
        let files = files(&disk, &[1]);
        (1..=4).for_each(|index| write(&disk, &files.received_db(index), b"x"));
        error.into_iter().for_each(|error| fail(&disk, Operation::Name, 0, error));
        files.release_dbs_before(3).ok()
    };
    let names = [1, 2].map(|index| format!("{index:016x}.snap.db"));
    assert_eq!(release(None).unwrap(), names);
    assert_eq!(release(Some(ErrorKind::NotFound)).unwrap(), names[1..]);
    assert_eq!(release(Some(ErrorKind::PermissionDenied)), None);
}
