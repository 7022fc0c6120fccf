//! Each condition under which a read skips damage (README, "Skipping damage"), with a log on either side of it.

use proto::walpb;
use wal::{Contents, WalError, read_beside_database};

use crate::common::sketch::{IDENTITY, Sketch, check_rows, dir};
use crate::common::{read, record, with_each_read_failing};

fn read_log(log: &Sketch, applied_index: u64) -> Result<Contents, WalError> {
    read_beside_database(&log.disk, dir(), &walpb::Snapshot::default(), applied_index)
}

/// Each row has a log, the last entry of the database, and the outcome.
#[track_caller]
fn check_after(snapshot: &walpb::Snapshot, rows: &[(&str, u64, &str)]) {
    check_rows(rows.iter().map(|&(text, applied_index, expected)| {
        let log = Sketch::new(text);
        (text, log.describe(read_beside_database(&log.disk, dir(), snapshot, applied_index)), expected)
    }));
}

#[track_caller]
fn check(rows: &[(&str, u64, &str)]) {
    check_after(&walpb::Snapshot::default(), rows);
}

#[test]
fn the_database_must_have_each_entry_that_is_in_doubt() {
    check(&[
        ("1/1 s1/1 1/2! 1/3 1/4 s1/4", 4, "1/1 (1/2) 1/3 1/4 s1/4, skipped 1/2!, lost 2, thinned 3"),
        ("1/1 s1/1 1/2! 1/3 1/4 s1/4", 2, "1/1 (1/2) 1/3 1/4 s1/4, skipped 1/2!, lost 2, thinned 2"),
        ("1/1 s1/1 1/2! 1/3 1/4 s1/4", 1, "mismatch at 1/2!"),
        ("1/1 s1/1 1/2% 1/3 s1/3", 2, "1/1 (1/2) 1/3 s1/3, skipped 1/2%, lost 2, thinned 2"),
        // Without the checksum of its predecessor, the entry 3 can't be checked.
        ("1/1 s1/1 1/2# 1/3 1/4 s1/4", 3, "1/1 (1/2) (1/3) 1/4 s1/4, skipped 1/2#, lost 3, thinned 3"),
        ("1/1 s1/1 1/2# 1/3 1/4 s1/4", 2, "corrupt at 1/2#"),
        // A gap may have replaced any entry that was not committed before it.
        ("1/1 s1/1 s2/1! 2/2 s2/2", 0, "1/1 2/2 s2/2, skipped s2/1!"),
        ("1/1 s1/0 s2/1! 2/2 s2/2", 0, "mismatch at s2/1!"),
        ("1/1 2/2 s2/1 2/3! 2/4 s2/4", 3, "1/1 (1/2) (1/3) 2/4 s2/4, skipped 2/3!, lost 3, thinned 3"),
        // A later leader has replaced all that was in doubt.
        ("1/1! 1/2 s2/0 2/1 s2/1", 0, "2/1 s2/1, skipped 1/1!"),
    ]);
}

#[test]
fn the_snapshot_makes_up_for_the_entries_up_to_its_index() {
    check_after(
        &record(2, 3),
        &[
            ("3/1 3/2! s3/2 p3/2 3/3 s3/3", 0, "3/3 s3/3, skipped 3/2!"),
            ("3/1 3/2 s3/2 p3/2 3/3! 3/4 3/5 s3/5", 5, "(3/3) 3/4 3/5 s3/5, skipped 3/3!, lost 3, thinned 2"),
            ("3/1 3/2 s3/2 p3/2 3/3! 3/4 3/5 s3/5", 2, "mismatch at 3/3!"),
            // The snapshot was received, so only its record, or the name of the segment, says which entry came before.
            ("p3/2 s3/2 3/3! s3/3", 3, "(3/3) s3/3, skipped 3/3!, lost 3, thinned 1"),
            ("3/1 | head s3/1 3/2! s3/2 p3/2", 2, "s3/2, skipped 3/2!"),
        ],
    );
}

#[test]
fn the_hard_state_and_the_end_of_the_log_must_be_certain() {
    check(&[
        ("1/1 s1/1 1/2! 1/3", 3, "mismatch at 1/2!"),
        ("1/1 s1/1 1/2! 1/3 p1/1", 3, "mismatch at 1/2!"),
        ("1/1 s1/1 1/2! s1/2", 2, "1/1 (1/2) s1/2, skipped 1/2!, lost 2, thinned 2"),
        ("1/1 s1/1 1/2% s1/2", 2, "1/1 (1/2) s1/2, skipped 1/2%, lost 2, thinned 2"),
        ("1/1 s1/1 1/2! s1/1", 2, "mismatch at 1/2!"),
        ("1/1 s1/1 1/2! s1/3", 3, "mismatch at 1/2!"),
        ("1/1 s1/1 1/2! 1/3! s1/2", 3, "mismatch at 1/2!"),
        ("1/1 s1/1 1/2! s1/1 1/3! s1/2", 3, "mismatch at 1/2!"),
        ("1/1 s1/1 1/2! | head s1/2", 2, "1/1 (1/2) s1/2, skipped 1/2!, lost 2, thinned 2"),
        ("1/1 s1/1 1/2! 1/3! | head s1/2", 3, "mismatch at 1/2!"),
        // Without its first record, a segment may follow any number of lost ones.
        ("1/1 s1/1 | crc! meta s1/2", 2, "mismatch at crc!"),
        ("1/1 s1/1 | crc~9 meta s1/2", 2, "corrupt at crc~9"),
        ("1/1 s1/1 | crc~9 | head s1/2", 2, "corrupt at crc~9"),
    ]);
}

/// The damaged frames have 40 bytes each, and no frame has less than 16.
#[test]
fn gaps_stand_for_no_more_entries_than_fit_into_them() {
    check(&[
        ("1/1! 1/3 s1/3", 9, "(0/1) (0/2) 1/3 s1/3, skipped 1/1!, lost 2, thinned 3"),
        ("1/1! 1/4 s1/4", 9, "mismatch at 1/1!"),
        ("1/1! s1/0 1/2! 1/6 s1/6", 9, "(0/1) (0/2) (0/3) (0/4) (0/5) 1/6 s1/6, skipped 1/1!, lost 5, thinned 6"),
        ("1/1! s1/0 1/2! 1/7 s1/7", 9, "mismatch at 1/1!"),
    ]);
}

#[test]
fn a_record_whose_data_do_not_fit_its_type_is_a_gap() {
    for other_type in [1, 3, 4, 5, 9] {
        let expected = format!("1/1 (1/2) 1/3 s1/3, skipped 1/2~{other_type}, lost 2, thinned 2");
        check(&[(&format!("1/1 s1/1 1/2~{other_type} 1/3 s1/3"), 2, &expected)]);
    }
    check(&[("1/1 s1/1 s1/1~2 1/2 s1/2", 0, "1/1 1/2 s1/2, skipped s1/1~2")]);
}

#[test]
fn the_segments_must_be_of_one_log_with_known_ids() {
    check(&[
        ("crc meta! p0/0 1/1 s1/1", 1, "mismatch at meta!"),
        ("crc meta! p0/0 1/1 s1/1 | head", 0, "1/1 s1/1, skipped meta!"),
        ("crc# meta p0/0 1/1 s1/1", 0, "1/1 s1/1, skipped crc#"),
        ("1/1! 1/2 s1/2 | crc other 1/3 s1/3", 3, "mismatch at 1/1!"),
        ("1/1 s1/1 | crc! meta 1/2 s1/2", 0, "1/1 1/2 s1/2, skipped crc!"),
        ("1/1 s1/1 1/2- | head 1/3 s1/3", 3, "mismatch at crc"),
        ("1/1 s1/1 1/2? | head 1/3 s1/3", 2, "1/1 (1/2) 1/3 s1/3, skipped 1/2?, lost 2, thinned 2"),
        ("1/1! 1/2 s1/2 zeros | head 1/3 zeros", 1, "(0/1) 1/2 1/3 s1/2, skipped 1/1!, lost 1, thinned 1"),
        // A file of zeros does not tell how many records it has had.
        ("1/1 s1/1 | crc? meta? 1/2? | head 1/3 s1/3", 3, "mismatch at crc"),
    ]);
    // The IDs may come from a segment that is not read.
    check_after(&record(2, 1), &[("1/1 s1/1 | crc meta! 1/2 s1/2 p1/2", 2, "s1/2, skipped meta!")]);
}

#[test]
fn a_hole_ends_the_log_unless_something_necessary_is_behind_it() {
    let text = "1/1 s1/1 1/2*9000? 1/3 1/4 s1/4 p1/1 zeros zeros zeros";
    check(&[
        (text, 1, "1/1 s1/1"),
        (text, 2, "1/1 s1/1"),
        (text, 3, "1/1 (1/2) (1/3) 1/4 s1/4, skipped 1/2*9000?, lost 3, thinned 3"),
        // Only the hole is skipped, and the database already has the last entry before it.
        ("1/1 s1/1 1/2*900? s1/1 2/2 s2/2", 1, "1/1 s1/1"),
    ]);
    check_after(
        &record(1, 1),
        &[(text, 1, "corrupt at 1/2*9000?"), (text, 3, "(1/2) (1/3) 1/4 s1/4, skipped 1/2*9000?, lost 3, thinned 2")],
    );
}

#[test]
fn an_interrupted_write_ends_a_damaged_log_only_after_the_entries_of_the_database() {
    let skipped = "skipped 1/1!, lost 1, thinned 2";
    check(&[
        ("1/1! 1/2 s1/2 1/3^", 2, &format!("(0/1) 1/2 s1/2, {skipped}, torn 1/3^")),
        ("1/1! 1/2 s1/2 1/3^", 3, "mismatch at 1/1!"),
        ("1/1! 1/2 s1/2 1/3*900^ 1/4 1/5 s1/5", 2, &format!("(0/1) 1/2 s1/2, {skipped}, torn 1/3*900^")),
        ("1/1! 1/2 s1/2 1/3*900? 1/4 1/5 s1/5", 2, &format!("(0/1) 1/2 s1/2, {skipped}")),
        ("1/1! 1/2 s1/2 s1/2! 1/3 s1/3 1/4^", 2, &format!("(0/1) 1/2 1/3 s1/3, {skipped}, torn 1/4^")),
        ("1/1! 1/2 s1/2 | head 1/3 1/4^", 2, &format!("(0/1) 1/2 1/3 s1/2, {skipped}, torn 1/4^")),
        // No interrupted write looks like these.
        ("1/1! 1/2 s1/2 1/3!", 2, "mismatch at 1/1!"),
        ("1/1! 1/2 s1/2 1/3^ | head", 2, "mismatch at 1/1!"),
        ("1/1! 1/2 s1/2 | crc meta^", 2, "mismatch at 1/1!"),
    ]);
    // If the whole log can be read, nothing is cut off.
    check(&[("1/1! 1/2 s1/2 1/3*900^ s1/2 2/3 s2/3", 2, &format!("(0/1) 1/2 2/3 s2/3, {skipped}"))]);
}

#[test]
fn an_interrupted_write_ends_a_damaged_log_only_after_the_committed_record_of_the_snapshot() {
    check_after(
        &record(2, 1),
        &[
            ("1/1! 1/2 s1/2 p1/2 1/3^", 2, "s1/2, skipped 1/1!, torn 1/3^"),
            ("1/1! 1/2 s1/1 p1/2 1/3^", 2, "mismatch at 1/1!"),
            ("1/1! 1/2 s1/2 1/3*900^ 1/4 1/5 s1/5 p1/2", 2, "mismatch at 1/1!"),
        ],
    );
}

#[test]
fn records_within_a_damaged_value_are_not_taken_for_the_log() {
    let inner = Sketch::new("9/1 9/2 s9/2 9/3");
    // With some of these, the inner frames are aligned like the outer ones.
    for shift in 0..16 {
        let value = [vec![1; shift], read(&inner.disk, &inner.files[0]), vec![1; 3]].concat();
        let log = Sketch::with_value("1/1 s1/1 1/2*value! 1/3 s1/3", &value);
        let expected = "1/1 (1/2) 1/3 s1/3, skipped 1/2*value!, lost 2, thinned 2";
        assert_eq!(log.describe(read_log(&log, 2)), expected, "shifted by {shift}");
    }
}

#[test]
fn the_reader_of_a_skipped_log_gets_all_bytes_that_it_has_lost() {
    let log = Sketch::new("1/1 1/2 s1/1 1/3! 1/4 s1/4");
    let skipped = read_log(&log, 4).unwrap().skipped.unwrap();
    let damaged = &read(&log.disk, &log.files[0])[log.frame("1/3!").range.clone()];
    assert_eq!(skipped.remains, [damaged, b"data of 1/2"]);
    assert_eq!(log.describe_error(&skipped.refuse("it has v2 keys")), "corrupt at 1/3!");
}

#[test]
fn a_failed_read_is_never_taken_for_damage() {
    let log = Sketch::new("1/1 s1/1 1/2! 1/3 s1/3 | head 1/4 s1/4 s1/4! 1/5 s1/4 1/6^");
    let expected = log.describe(read_log(&log, 3));
    assert_eq!(expected, "1/1 (1/2) 1/3 1/4 1/5 s1/4, skipped 1/2!, lost 2, thinned 3, torn 1/6^");
    let run = |disk: &disk::MemDisk| read_beside_database(disk, dir(), &walpb::Snapshot::default(), 3);
    for (number, outcome) in with_each_read_failing(&log.disk, run).into_iter().enumerate() {
        if !outcome.as_ref().is_err_and(WalError::is_io) {
            assert_eq!(log.describe(outcome), expected, "read {number}");
        }
    }
}

#[test]
fn the_ids_come_from_the_first_segment_in_which_they_are_intact() {
    for (text, expected) in [
        ("head | crc other", Some(IDENTITY)),
        ("crc other! | head", Some(IDENTITY)),
        ("crc? meta", Some(IDENTITY)),
        ("crc meta! 1/1 | crc meta% 1/2", None),
    ] {
        assert_eq!(wal::identity(&Sketch::new(text).disk, dir()), expected, "{text}");
    }
}
