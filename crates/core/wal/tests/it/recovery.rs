//! What a recovery can still take from a log that no member starts from.

use wal::{Remains, read_after_damage};

use crate::common::sketch::{Sketch, check_rows, dir, length_word, words};
use crate::common::{read, record, with_each_read_failing, write};

fn remains(log: &Sketch) -> String {
    let remains = Remains::read(&log.disk, dir()).unwrap();
    assert!(remains.entries.iter().all(|(index, entry)| *index == entry.index));
    format!("{}, commit {}", words(remains.entries.values()), remains.commit)
}

#[test]
fn each_entry_remains_that_continues_the_checksum_of_its_predecessor() {
    let rows = [
        ("1/1 1/2 s1/2 1/3 s1/1 zeros", "1/1 1/2 1/3, commit 2"),
        ("1/1 1/2 1/3 2/2", "1/1 2/2, commit 0"),
        ("1/1 1/2! 1/3 s1/1 s1/3!", "1/1 1/3, commit 1"),
        ("1/1 1/2% 1/3", "1/1 1/3, commit 0"),
        ("1/1 1/2! 1/3! 1/4", "1/1 1/4, commit 0"),
        ("1/1 1/2# 1/3 1/4", "1/1 1/4, commit 0"),
        ("1/1 1/2*900? 1/3 1/4", "1/1 1/4, commit 0"),
        ("1/1 1/2- | head 1/3 | crc# meta 1/4", "1/1 1/3 1/4, commit 0"),
        // The checksum does not cover the type of a record.
        ("1/1 1/2 s1/1~2", "1/1 1/2, commit 0"),
        ("1/1 1/2~5 1/3 s1/3~1", "1/1 1/3, commit 0"),
        ("1/1 0/2", "1/1, commit 0"),
    ];
    check_rows(rows.map(|(text, expected)| (text, remains(&Sketch::new(text)), expected)));
}

#[test]
fn records_within_a_value_are_no_remains() {
    let inner = Sketch::new("9/1 9/2 s9/2 9/3");
    // With some of these, the inner frames are aligned like the outer ones.
    for shift in 0..8 {
        let value = [vec![1; shift], read(&inner.disk, &inner.files[0]), vec![1; 3]].concat();
        assert_eq!(remains(&Sketch::with_value("1/1 1/2*value", &value)), "1/1 1/2, commit 0");
        assert_eq!(remains(&Sketch::with_value("1/1 1/2*value! 1/3", &value)), "1/1 1/3, commit 0");
    }
}

#[test]
fn a_record_that_claims_to_reach_beyond_its_successors_hides_none_of_them() {
    let log = Sketch::new("1/1 1/2 1/3 1/4 zeros");
    let mut bytes = read(&log.disk, &log.files[0]);
    let start = log.frame("1/2").range.start;
    // An entry with the checksum 1 and 120 bytes of data.
    let head = [&length_word(126)[..], &[0x08, 2, 0x10, 1, 0x1a, 120]].concat();
    bytes[start..start + head.len()].copy_from_slice(&head);
    write(&log.disk, &log.files[0], &bytes);
    assert_eq!(remains(&log), "1/1 1/4, commit 0");
}

#[test]
fn the_end_of_a_log_is_salvaged_only_if_it_has_all_entries_after_the_given_one() {
    let rows = [
        ("2/1 2/2 2/3 s2/3", "2/3 s2/3"),
        ("2/1# 2/2 2/3 3/4 s3/3", "2/3 3/4 s3/3"),
        ("2/1# s2/1 2/2 s2/2", "s2/2"),
        ("2/1# s2/1 s2/1 2/2 2/3 2/4^", "2/3 s2/1, torn 2/4^"),
        ("2/1 s2/1# | head 2/2# s2/2 2/3", "2/3 s0/0"),
        ("2/1 | head 2/2 s2/2# | head 2/3 s2/3", "2/3 s2/3"),
        ("2/1 2/2# 2/3 2/4", "nothing"),
        ("2/1 2/2 2/3! 2/4 2/5 2/6", "nothing"),
        ("2/1 2/2 2/3 2/4!", "nothing"),
        ("2/1 s2/1", "nothing"),
        // The entry 2 of term 2 has replaced these.
        ("1/1 1/2 1/3", "nothing"),
        ("crc meta! 2/1 2/2 2/3", "nothing"),
    ];
    check_rows(rows.map(|(text, expected)| {
        let log = Sketch::new(text);
        let salvaged = read_after_damage(&log.disk, dir(), &record(2, 2)).transpose();
        (text, salvaged.map_or("nothing".to_owned(), |outcome| log.describe(outcome)), expected)
    }));
}

#[test]
fn a_failed_read_does_not_shorten_what_is_salvaged() {
    let log = Sketch::new("1/1# s1/1 1/2 | head 1/3 s1/3");
    let mut refusals = 0;
    for outcome in with_each_read_failing(&log.disk, |disk| read_after_damage(disk, dir(), &record(1, 1))) {
        match outcome {
            Ok(Some(salvaged)) => assert_eq!(log.describe(Ok(salvaged)), "1/2 1/3 s1/3"),
            Ok(None) => refusals += 1,
            Err(error) => assert!(error.is_io(), "{error}"),
        }
    }
    // The search for the IDs reports no errors. It can do without a segment, but not without the list of them.
    assert!(refusals <= 1, "{refusals} failed reads were taken for damage");
}
