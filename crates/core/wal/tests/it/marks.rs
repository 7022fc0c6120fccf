//! The marks beside the log hold only for the log that they were written for.

use std::path::{Path, PathBuf};

use disk::{Disk, MemDisk};
use proto::etcdserverpb::Metadata;
use wal::{CommitMark, LogSpan, MemberDir, Options, Wal, layout};

use crate::common::{read, shared, write};

const OWN: Metadata = Metadata { node_id: 5, cluster_id: 6 };
const OTHERS: [Metadata; 2] = [Metadata { node_id: 7, ..OWN }, Metadata { cluster_id: 7, ..OWN }];

fn dir() -> MemberDir {
    MemberDir::new(Path::new("/data"), None)
}

fn path() -> PathBuf {
    dir().path(layout::COMMIT_MARK)
}

fn member() -> (MemDisk, Wal) {
    let disk = MemDisk::new(0);
    let options = Options { segment_bytes: 4096 };
    let wal = Wal::create(shared(&disk), dir().wal(), OWN.node_id, OWN.cluster_id, options).unwrap();
    (disk, wal)
}

fn open(disk: &MemDisk, commit: u64, last_index: u64) -> CommitMark {
    CommitMark::open(shared(disk), dir(), OWN, commit, last_index)
}

fn index(disk: &MemDisk) -> Option<u64> {
    CommitMark::read(disk, &dir(), OWN)
}

#[test]
fn the_commit_mark_has_the_documented_bytes() {
    let (disk, mut wal) = member();
    let first = wal.position().0;
    wal.begin_segment().unwrap();
    open(&disk, 300, 300);
    let numbers = |numbers: &[u64]| -> Vec<u8> { numbers.iter().flat_map(|number| number.to_le_bytes()).collect() };
    let mut expected = numbers(&[300]);
    expected.extend(crc32c::crc32c(&numbers(&[OWN.cluster_id, OWN.node_id, 300])).to_le_bytes());
    for segment in [wal.position().0, first] {
        let id = disk.file_id(&segment).unwrap();
        expected.extend(numbers(&[id.inode, id.created_unix_nanos]));
    }
    expected.extend(numbers(&[0; 2 * 6]));
    assert_eq!(read(&disk, &path()), expected);
}

#[test]
fn a_commit_mark_that_is_missing_damaged_or_of_another_member_says_nothing() {
    let (disk, _wal) = member();
    let said = |disk: &MemDisk, identity| {
        let for_any_files = CommitMark::read_for_any_files(disk, &dir(), identity);
        assert_eq!(CommitMark::is_of(disk, &dir(), identity), for_any_files.is_some());
        (CommitMark::read(disk, &dir(), identity), for_any_files)
    };
    assert_eq!(said(&disk, OWN), (None, None));
    open(&disk, 9, 9);
    assert_eq!(said(&disk, OWN), (Some(9), Some(9)));
    assert_eq!(OTHERS.map(|other| said(&disk, other)), [(None, None); 2]);
    let sound = read(&disk, &path());
    for offset in 0..12 {
        let mut flipped = sound.clone();
        flipped[offset] ^= 1;
        for bytes in [&flipped, &sound[..offset]] {
            write(&disk, &path(), bytes);
            assert_eq!(said(&disk, OWN), (None, None), "{bytes:?}");
        }
    }
    write(&disk, &path(), &sound[..12]);
    assert_eq!(said(&disk, OWN), (Some(9), Some(9)), "Quorate 0.2.0 has listed no files");
}

#[test]
fn the_commit_mark_counts_only_while_the_last_segment_is_a_listed_file() {
    let (disk, mut wal) = member();
    let mark = open(&disk, 9, 9);
    let mut segments = vec![wal.position().0];
    for _ in 0..9 {
        wal.begin_segment().unwrap();
        segments.push(wal.position().0);
        assert_eq!(index(&disk), None);
        mark.list_segments();
        assert_eq!(index(&disk), Some(9));
    }

    let copied = disk.fork(1);
    write(&copied, Path::new("/copy"), &read(&disk, &wal.position().0));
    copied.rename(Path::new("/copy"), &wal.position().0).unwrap();
    assert_eq!((index(&copied), CommitMark::read_for_any_files(&copied, &dir(), OWN)), (None, Some(9)));

    for (lost, segment) in (1..).zip(segments.iter().rev()) {
        disk.remove_file(segment).unwrap();
        assert_eq!(index(&disk), (lost < 8).then_some(9), "{lost} segments are lost");
    }
}

#[test]
fn a_start_lowers_the_commit_mark_only_if_the_log_ends_before_it_and_then_durably() {
    for (commit, last_index, expected) in [(12, 15, 12), (5, 15, 10), (5, 10, 10), (5, 9, 5)] {
        let (disk, _wal) = member();
        open(&disk, 3, 3).record(10);
        let syncs = disk.counters().syncs;
        let mark = open(&disk, commit, last_index);
        assert_eq!(index(&disk), Some(expected), "commit {commit}, last index {last_index}");
        assert_eq!(disk.counters().syncs - syncs, u64::from(expected < 10));
        for (recorded, said) in [(expected - 1, expected), (expected + 1, expected + 1)] {
            mark.record(recorded);
            assert_eq!(index(&disk), Some(said));
        }
    }
}

#[test]
fn a_span_is_stale_for_other_ids_and_outside_its_bounds() {
    let (disk, _wal) = member();
    let path = dir().path(layout::LOST_ENTRIES);
    write(&disk, &path, b"an earlier mark that is longer");
    LogSpan { identity: OWN, last_index_min: 10, last_index_max: 12 }.write(&disk, &path).unwrap();
    let disk = disk.power_loss();
    assert_eq!(read(&disk, &path), b"6 5 10 12\n");
    let is_stale = |identity, last_index| LogSpan::is_stale(&disk, &path, identity, last_index);
    assert_eq!([9, 10, 12, 13].map(|last_index| is_stale(OWN, last_index)), [true, false, false, true]);
    assert_eq!(OTHERS.map(|other| is_stale(other, 11)), [true; 2]);
    for damaged in [&b""[..], b"6 5 10", b"6 5 1x 12", b"\xff"] {
        write(&disk, &path, damaged);
        assert!(!is_stale(OWN, 99), "{damaged:?} is no proof");
    }
}
