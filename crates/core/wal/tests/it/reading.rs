//! What a strict read accepts, takes for an interrupted write, and refuses (README, "Reading").

use std::io::ErrorKind;

use disk::{Disk, MemDisk, Operation};
use proto::raftpb::Entry;
use wal::{Contents, Options, Repaired, Thinning, Wal, WalError, read_all, repair};

use crate::common::sketch::{Sketch, check_rows, dir, length_word};
use crate::common::{fail, read, record, shared, with_each_read_failing, write};

const OPTIONS: Options = Options { segment_bytes: 4096 };

fn outcome(log: &Sketch) -> String {
    log.describe(read_all(&log.disk, dir(), &Default::default()))
}

fn open(disk: &MemDisk, thinning: Thinning, index_min: u64) -> Result<Contents, WalError> {
    Ok(Wal::open_thinned(shared(disk), dir(), &Default::default(), OPTIONS, thinning, index_min)?.contents)
}

#[test]
fn records_must_fit_together() {
    let rows = [
        ("1/1 1/2 1/3 s1/1 2/2 s2/1 s2/2", "1/1 2/2 s2/2"),
        ("1/1 zeros | head 1/2 zeros", "1/1 1/2 s0/0"),
        ("1/1 1/3", "gap at 1/3"),
        ("1/2", "gap at 1/2"),
        ("2/1 1/2", "corrupt at 1/2"),
        ("1/1 s2/1 s1/1", "corrupt at s1/1"),
        ("1/1 s1/1~2", "corrupt at s1/1~2"),
        ("1/1 s7/2~2", "corrupt at s7/2~2"),
        ("1/1 1/2~6", "corrupt at 1/2~6"),
        ("1/1 | crc other", "conflict at other"),
        ("1/1 1/2? 1/3", "corrupt at 1/2?"),
        ("1/1 1/2^", "1/1 s0/0, torn 1/2^"),
        ("1/1 1/2^ | head", "corrupt at 1/2^"),
        ("crc zeros", "corrupt at zeros"),
    ];
    check_rows(rows.map(|(text, expected)| (text, outcome(&Sketch::new(text)), expected)));
}

#[test]
fn a_file_that_ends_within_a_frame_is_torn_if_it_is_the_last_one_and_corrupt_otherwise() {
    for size in 1..=8 {
        let word = format!("1/2*{size}");
        let (last, earlier) = (Sketch::new(&format!("1/1 {word}")), Sketch::new(&format!("1/1 {word} | head")));
        let (bytes, frame) = (read(&last.disk, &last.files[0]), last.frame(&word).range.clone());
        for len in frame.start + 1..frame.end {
            [&last, &earlier].iter().for_each(|log| write(&log.disk, &log.files[0], &bytes[..len]));
            assert_eq!(outcome(&last), format!("1/1 s0/0, torn {word}"), "{len} bytes");
            assert_eq!(outcome(&earlier), format!("corrupt at {word}"), "{len} bytes");
        }
    }
}

#[test]
fn unused_space_may_be_as_short_as_one_length_word() {
    let log = Sketch::new("1/1");
    write(&log.disk, &log.files[0], &[read(&log.disk, &log.files[0]), vec![0; 8]].concat());
    assert_eq!(outcome(&log), "1/1 s0/0");
}

#[test]
fn a_record_is_torn_exactly_if_one_of_its_sectors_was_not_written() {
    for size in (1..1100).step_by(7) {
        let log = Sketch::new(&format!("1/1*{size} 1/2*1500 zeros"));
        let (sound, frame) = (read(&log.disk, &log.files[0]), log.frame("1/2*1500").range.clone());
        let last_byte = sound.iter().rposition(|byte| *byte != 0).unwrap();
        for sector in (frame.start + 8) / 512..=last_byte / 512 {
            let mut bytes = sound.clone();
            bytes[(sector * 512).max(frame.start + 8)..(sector + 1) * 512].fill(0);
            write(&log.disk, &log.files[0], &bytes);
            assert_eq!(outcome(&log), "1/1 s0/0, torn 1/2*1500", "after {size} bytes, sector {sector}");
        }
    }
    // Wherever a record ends, the zeros after it are no part of it.
    for size in 850..950 {
        let word = format!("1/1*{size}!");
        assert_eq!(outcome(&Sketch::new(&format!("{word} zeros"))), format!("mismatch at {word}"));
    }
}

#[test]
fn a_length_word_that_contradicts_its_record_is_no_interrupted_write() {
    for size in (1..1600).step_by(8) {
        let log = Sketch::new(&format!("1/1*{size} 1/2 zeros"));
        let start = log.frame("1/2").range.start;
        // Otherwise the head of the record is in the next sector, which proves nothing about this one.
        let is_head_in_sector = start % 512 + 24 <= 512;
        if !is_head_in_sector {
            continue;
        }
        for promised_bytes in [1000, 100_000] {
            let mut bytes = read(&log.disk, &log.files[0]);
            bytes[start..start + 8].copy_from_slice(&length_word(promised_bytes));
            write(&log.disk, &log.files[0], &bytes);
            assert_eq!(outcome(&log), "corrupt at 1/2", "{promised_bytes} bytes promised at {start}");
        }
    }
}

#[test]
fn a_repair_cuts_off_the_torn_record_and_keeps_a_copy() {
    let log = Sketch::new("1/1 | head 1/2*70000 1/3*140000^ 1/4");
    let (file, offset) = (log.files[1].clone(), log.frame("1/3*140000^").range.start);
    let before = read(&log.disk, &file);
    let broken = file.with_added_extension("broken");
    let repaired = repair(&log.disk, dir()).unwrap();
    assert_eq!(repaired, Some(Repaired { file: file.clone(), offset: offset as u64, broken: broken.clone() }));
    assert!(read(&log.disk, &file) == before[..offset]);
    assert!(read(&log.disk, &broken) == before);
    assert_eq!(repair(&log.disk, dir()).unwrap(), None);

    let damaged = Sketch::new("1/1 1/2! 1/3");
    assert_eq!(damaged.describe_error(&repair(&damaged.disk, dir()).unwrap_err()), "mismatch at 1/2!");
}

#[test]
fn unknown_files_are_reported_and_temporary_ones_are_not() {
    let log = Sketch::new("1/1");
    for name in ["0.tmp", "1-2.wal", "notes"] {
        write(&log.disk, &dir().join(name), b"x");
        assert!(!wal::is_segment_name(name), "{name}");
    }
    assert!(wal::is_segment_name("0000000000000000-0000000000000000.wal"));
    assert_eq!(read_all(&log.disk, dir(), &Default::default()).unwrap().ignored_names, ["1-2.wal", "notes"]);
    assert_eq!(open(&log.disk, Thinning::NONE, 0).unwrap().ignored_names, ["1-2.wal", "notes"]);
}

#[test]
fn a_directory_that_cannot_be_listed_is_not_taken_for_one_without_a_log() {
    let log = Sketch::new("1/1");
    assert!(wal::exists(&log.disk, dir()).unwrap());
    assert!(!wal::exists(&log.disk, &dir().join("missing")).unwrap());
    fail(&log.disk, Operation::Read, 0, ErrorKind::PermissionDenied);
    assert!(wal::exists(&log.disk, dir()).is_err());
}

/// Each entry has 11 bytes of data.
#[test]
fn the_oldest_applied_entries_lose_their_data_until_the_rest_fits() {
    let rows = [
        ("1/1 1/2 1/3 1/4", 4, 44, "1/1 1/2 1/3 1/4 s0/0"),
        ("1/1 1/2 1/3 1/4", 4, 43, "(1/1) 1/2 1/3 1/4 s0/0, thinned 1"),
        ("1/1 1/2 1/3 1/4", 4, 22, "(1/1) (1/2) 1/3 1/4 s0/0, thinned 2"),
        ("1/1 1/2 1/3 1/4", 4, 0, "(1/1) (1/2) (1/3) (1/4) s0/0, thinned 4"),
        ("1/1 1/2 1/3 1/4", 3, 0, "(1/1) (1/2) (1/3) 1/4 s0/0, thinned 3"),
        // The reader needs the data of term 5.
        ("4/1 5/2 6/3 6/4", 4, 11, "(4/1) 5/2 (6/3) 6/4 s0/0, thinned 3"),
        // Replaced entries no longer count.
        ("1/1 1/2 1/3 2/2 2/3", 3, 33, "1/1 2/2 2/3 s0/0"),
        ("1/1 1/2 1/3 2/3 2/4", 4, 33, "(1/1) 1/2 2/3 2/4 s0/0, thinned 1"),
        ("1/1 1/2 1/3 1/4 2/2 2/3", 3, 22, "(1/1) 2/2 2/3 s0/0, thinned 1"),
    ];
    check_rows(rows.map(|(text, index_max, kept_bytes, expected)| {
        let thinning = Thinning { index_max, kept_bytes, needs_data: |entry: &Entry| entry.term == 5 };
        let log = Sketch::new(text);
        (text, log.describe(open(&log.disk, thinning, 0)), expected)
    }));
}

#[test]
fn a_log_must_reach_the_entry_that_the_caller_knows_of() {
    let ends_early = "wal: the log ends at entry 2, before a committed one";
    let rows = [
        ("1/1 1/2", 2, "1/1 1/2 s0/0"),
        ("1/1 1/2", 3, ends_early),
        ("1/1 1/2 1/3^", 3, ends_early),
        ("1/1 1/2 1/3!", 3, "mismatch at 1/3!"),
    ];
    check_rows(rows.map(|(text, index_min, expected)| {
        let log = Sketch::new(text);
        (text, log.describe(open(&log.disk, Thinning::NONE, index_min)), expected)
    }));
}

#[test]
fn a_long_log_is_read_once_and_in_large_blocks() {
    let entries: String = (1..=300).map(|index| format!("1/{index}*3000 ")).collect();
    let log = Sketch::new(&format!("{entries} s1/300 p1/7"));
    let len = log.disk.metadata(&log.files[0]).unwrap().len;
    let before = log.disk.counters();
    let contents = wal::read_beside_database(&log.disk, dir(), &record(7, 1), 300).unwrap();
    assert!(contents.entries.iter().map(|entry| (entry.index, entry.data.len())).eq((8..=300).map(|n| (n, 3000))));
    let after = log.disk.counters();
    assert!(after.reads - before.reads < 20, "{} reads", after.reads - before.reads);
    assert!(after.bytes_read - before.bytes_read < len + len / 10, "{after:?} for {len} bytes");
}

#[test]
fn opening_writes_exactly_the_records_of_the_last_segment_again() {
    let log = Sketch::new("1/1 | head 1/2*1100000 1/3*1100000 1/4 zeros");
    let (bytes, end) = (read(&log.disk, &log.files[1]), log.frame("1/4").range.end);
    let before = log.disk.counters();
    assert_eq!(open(&log.disk, Thinning::NONE, 0).unwrap().entries.len(), 4);
    let after = log.disk.counters();
    assert_eq!(after.bytes_written - before.bytes_written, end as u64);
    assert!(after.writes - before.writes < 10);
    assert!(read(&log.disk, &log.files[1]) == bytes[..end]);
}

#[test]
fn no_failed_read_goes_unnoticed_in_a_sound_log() {
    let log = Sketch::new("1/1 s1/1 | head 1/2 s1/2 p1/2 zeros");
    let opened = with_each_read_failing(&log.disk, |disk| open(disk, Thinning::NONE, 0).err());
    let listed = with_each_read_failing(&log.disk, |disk| wal::valid_snapshot_records(disk, dir()).err());
    for error in opened.into_iter().chain(listed) {
        assert!(error.as_ref().is_some_and(WalError::is_io), "{error:?}");
    }
}

#[test]
fn an_error_says_whether_the_device_or_the_content_is_at_fault() {
    let io = |kind: ErrorKind| WalError::Io { action: "open", path: dir().into(), source: kind.into() };
    for (error, is_io, is_damage, is_gone) in [
        (io(ErrorKind::StorageFull), true, false, false),
        (io(ErrorKind::NotFound), true, false, true),
        (io(ErrorKind::NotADirectory), true, false, true),
        (WalError::Stopped, true, false, false),
        (WalError::Locked { file: dir().into() }, false, false, false),
        (WalError::EndsEarly { last_index: 1 }, false, true, false),
        (WalError::FileNotFound { dir: dir().into(), index: 1 }, false, true, false),
    ] {
        assert_eq!((error.is_io(), error.is_damage(), error.is_gone()), (is_io, is_damage, is_gone), "{error}");
    }
}
