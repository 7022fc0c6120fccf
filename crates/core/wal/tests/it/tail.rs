//! Following a log while it is written.

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, MemDisk};
use proto::raftpb::{ConfState, Entry, HardState};
use proto::walpb;
use wal::{Options, Tail, Wal};

use crate::common::shared;
use crate::common::sketch::{Sketch, check_rows, dir, words};

struct Log {
    disk: Arc<dyn Disk>,
    wal: Wal,
}

impl Log {
    fn new() -> Log {
        let disk: Arc<dyn Disk> = Arc::new(MemDisk::new(0));
        let options = Options { segment_bytes: 4 << 10 };
        Log { wal: Wal::create(disk.clone(), Path::new("/wal"), 1, 1, options).expect("it is created"), disk }
    }

    fn append(&mut self, term: u64, indexes: std::ops::RangeInclusive<u64>, commit: u64) {
        let entry = |index| Entry { term, index, data: vec![index as u8; 100].into(), ..Entry::default() };
        self.wal
            .save(&HardState { term, vote: 1, commit }, &indexes.map(entry).collect::<Vec<_>>())
            .expect("it is saved");
        self.wal.sync().expect("it is synced");
    }

    fn tail(&self, first: u64) -> Tail {
        Tail::new(self.disk.clone(), "/wal".into(), first)
    }
}

/// Index and term of the entries up to the applied one, as far as the log has them.
fn read(tail: &mut Tail, index: u64, term: u64) -> Vec<(u64, u64)> {
    let next = || (tail.next_index() <= index).then(|| tail.next_entry(index, term).expect("the log is intact"))?;
    std::iter::from_fn(next).map(|entry| (entry.index, entry.term)).collect()
}

#[test]
fn a_tail_follows_across_segments_without_a_commit_in_the_log() {
    let mut log = Log::new();
    let mut tail = log.tail(1);
    for first in (1..200).step_by(10) {
        log.append(1, first..=first + 9, 0);
        assert_eq!(read(&mut tail, first + 9, 1), (first..=first + 9).map(|index| (index, 1)).collect::<Vec<_>>());
    }
    assert!(log.disk.list(Path::new("/wal")).unwrap().len() > 4);
    assert_eq!(read(&mut log.tail(199), 200, 1), [(199, 1), (200, 1)]);
}

#[test]
fn a_replaced_entry_is_never_returned() {
    let mut log = Log::new();
    let mut tail = log.tail(1);
    log.append(1, 1..=60, 1);
    assert_eq!(read(&mut tail, 1, 1), [(1, 1)]);
    log.append(2, 3..=4, 1);
    assert_eq!(read(&mut tail, 4, 2), [(2, 1), (3, 2), (4, 2)]);
    assert_eq!(read(&mut log.tail(2), 4, 2), [(2, 1), (3, 2), (4, 2)]);
}

#[test]
fn a_received_snapshot_ends_the_entries_before_it() {
    let mut log = Log::new();
    log.append(1, 1..=5, 2);
    let conf_state = Some(ConfState { voters: vec![1], ..ConfState::default() });
    log.wal.save_snapshot(&walpb::Snapshot { index: 4, term: 2, conf_state }).unwrap();
    log.wal.save(&HardState { term: 2, vote: 0, commit: 4 }, &[]).unwrap();
    log.wal.sync().unwrap();
    assert_eq!(read(&mut log.tail(1), 4, 2), [(1, 1), (2, 1)], "3 and 4 of term 1 were never committed");
    log.append(2, 5..=6, 6);
    assert_eq!(read(&mut log.tail(3), 6, 2), []);
    assert_eq!(read(&mut log.tail(5), 6, 2), [(5, 2), (6, 2)]);
}

#[test]
fn purged_entries_are_missing() {
    let mut log = Log::new();
    (1..100).for_each(|index| log.append(1, index..=index, index));
    let oldest = log.disk.list(Path::new("/wal")).unwrap().into_iter().find(|name| name.ends_with(".wal")).unwrap();
    log.disk.remove_file(&Path::new("/wal").join(oldest)).unwrap();
    assert_eq!(read(&mut log.tail(1), 99, 1), []);
}

/// What a tail returns from `first` on, if the entry 9 of term 9 is applied. So only the log itself can confirm entries.
fn follow(log: &Sketch, first: u64) -> String {
    let mut tail = Tail::new(shared(&log.disk), dir().into(), first);
    let mut entries = Vec::new();
    loop {
        match tail.next_entry(9, 9) {
            Ok(Some(entry)) => entries.push(entry),
            Ok(None) => return words(&entries),
            Err(error) => return format!("{}, {}", words(&entries), log.describe_error(&error)),
        }
    }
}

#[test]
fn a_tail_returns_only_entries_that_are_certainly_committed() {
    let rows = [
        ("1/1 1/2 s1/1", 1, "1/1"),
        ("1/1 1/2 | head s1/2", 1, "1/1 1/2"),
        ("1/1 1/2 1/3 2/2 s2/2", 3, ""),
        ("1/8 9/9", 8, "1/8 9/9"),
        ("1/8 8/9", 8, ""),
        // The member's own snapshots invalidate nothing.
        ("1/1 1/2 1/3 p1/2 s1/3", 1, "1/1 1/2 1/3"),
        ("1/1 1/2 1/3 p1/2 s1/3", 3, "1/3"),
        ("1/1 1/2 1/3 s1/1 p2/2 s2/2", 1, "1/1"),
        ("1/1 1/2 s1/2 p2/5 2/6 s2/6", 2, ""),
        // A damaged record may have replaced the entries that were not committed before it.
        ("1/1 1/2 s1/1 2/2! s2/2", 1, "1/1"),
        ("1/1 1/2 s1/1 2/2~1 s2/2", 1, "1/1"),
        ("1/1 1/2 s1/1 2/2~3 s2/2", 1, "1/1"),
        ("1/1 1/2 s1/1 2/2~5 s2/2", 1, "1/1, corrupt at 2/2~5"),
        ("1/1 1/2 s1/2 s1/2! 1/3 s1/3", 1, "1/1 1/2 1/3"),
        ("1/1 1/2 s1/1~2 s1/2", 1, "1/1 1/2"),
        // Only a single record within a segment is skipped.
        ("1/1 s1/1 1/2! 1/3! 1/4 s1/4", 1, "1/1, mismatch at 1/2!"),
        ("1/1 s1/1 1/2!", 1, "1/1, mismatch at 1/2!"),
        ("1/1 s1/1 1/2- | head 2/2 s2/2", 1, "1/1, mismatch at crc"),
    ];
    check_rows(rows.map(|(text, first, expected)| (text, follow(&Sketch::new(text), first), expected)));
}

#[test]
fn a_tail_stops_before_a_segment_that_goes_missing() {
    let log = Sketch::new("1/1 s1/1 | head 1/2 s1/2 | head 1/3 s1/3 | head 1/4 s1/4");
    let mut tail = Tail::new(shared(&log.disk), dir().into(), 1);
    assert!(tail.next_entry(4, 1).unwrap().is_some());
    log.disk.remove_file(&log.files[2]).unwrap();
    assert_eq!(read(&mut tail, 4, 1), [(2, 1)]);
}

#[test]
fn a_tail_reads_a_long_log_in_batches() {
    let log = Sketch::new(&(1..=30).map(|index| format!("1/{index}*100000 s1/{index} ")).collect::<String>());
    let mut tail = Tail::new(shared(&log.disk), dir().into(), 1);
    assert_eq!(read(&mut tail, 1, 1), [(1, 1)]);
    let bytes_read = log.disk.counters().bytes_read;
    assert!(bytes_read < 2_000_000, "{bytes_read} bytes were read for the first entry");
    assert_eq!(read(&mut tail, 30, 1).len(), 29);
}
