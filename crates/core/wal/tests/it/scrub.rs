//! The scrub names each damaged segment, and the snapshot that makes it obsolete.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, Fault, File, Lock, MemDisk, Metadata, Open, Operation};
use wal::{LogDamage, LogScrub};

use crate::common::shared;
use crate::common::sketch::{Sketch, dir};

fn start(log: &Sketch, durable_index: u64) -> LogScrub {
    LogScrub::new(shared(&log.disk), dir().into(), durable_index)
}

fn finish(scrub: &mut LogScrub) {
    assert!((0..1000).any(|_| !scrub.step(50).unwrap()), "the scrub does not end");
}

/// Each expected finding is a part of its text, and the index from which it is obsolete.
#[track_caller]
fn check(mut scrub: LogScrub, expected: &[(&str, Option<u64>)]) {
    finish(&mut scrub);
    let found = scrub.damage();
    assert_eq!(found.len(), expected.len(), "{found:?}");
    for (damage, (text, obsolete_from)) in found.iter().zip(expected) {
        assert!(damage.text.contains(text), "{damage:?} lacks {text:?}");
        assert_eq!(damage.obsolete_from, *obsolete_from, "{damage:?}");
    }
}

#[test]
fn each_damaged_segment_is_reported_once() {
    let scrub = |text, durable_index| start(&Sketch::new(text), durable_index);
    check(scrub("1/1 | head 1/2 | head 1/3 zeros", 3), &[]);
    check(scrub("1/1 | head 1/2! 1/3 | head 1/4", 4), &[("crc mismatch", Some(4))]);
    check(scrub("1/1! | head 1/2 | head 1/3!", 3), &[("crc mismatch", Some(2)), ("crc mismatch", None)]);
    check(scrub("1/1 1/2- | head 1/3", 3), &[("lacks its end", Some(3))]);
    check(scrub("1/1 | zeros | head 1/2", 2), &[("has no records", Some(2))]);
    check(scrub("crc- meta% 1/1 | head", 1), &[("crc mismatch", Some(2))]);
    check(scrub("1/1~5 | head 1/2", 2), &[("unreadable data", Some(2))]);
    // Only in the last segment can a write still be under way.
    check(scrub("1/1 1/2^", 1), &[]);
    check(scrub("1/1 1/2^ | head 1/3", 3), &[("unexpected EOF", Some(3))]);
}

#[test]
fn the_log_must_reach_its_durable_index() {
    for (text, highest_index) in [("1/1 1/2 s1/9", 2), ("1/1 p2/7 s2/7", 7), ("1/1 1/2 1/3 2/2", 3)] {
        let log = Sketch::new(text);
        let mut scrub = start(&log, highest_index);
        finish(&mut scrub);
        assert_eq!((scrub.highest_index(), scrub.damage()), (highest_index, &[][..]), "{text}");
        check(start(&log, highest_index + 1), &[("ends before entry", None)]);
    }
    // The name of the last segment stands for the entries that were purged.
    let log = Sketch::new("1/1 1/2 | head");
    log.disk.remove_file(&log.files[0]).unwrap();
    check(start(&log, 2), &[]);
    check(start(&log, 3), &[("ends before entry 3", None)]);
}

#[test]
fn purged_segments_are_no_damage_and_other_missing_ones_are() {
    let without = |numbers: &[usize], steps_before| {
        let log = Sketch::new("1/1 1/2 | head 1/3 | head 1/4");
        let mut scrub = start(&log, 4);
        (0..steps_before).for_each(|_| assert!(scrub.step(50).unwrap()));
        numbers.iter().for_each(|number| log.disk.remove_file(&log.files[*number]).unwrap());
        scrub
    };
    check(without(&[0], 1), &[]);
    check(without(&[0, 1], 1), &[]);
    check(without(&[1], 0), &[("is missing", Some(4))]);
    check(without(&[0, 1, 2], 1), &[("the last segment", None)]);
}

#[test]
fn a_segment_that_cannot_be_opened_twice_is_damaged_unless_it_has_just_been_purged() {
    let failing = |times, error| {
        let log = Sketch::new("1/1 | head 1/2");
        // The first read lists the directory.
        log.disk.inject(Fault { operation: Operation::Read, after: 1, times, error });
        start(&log, 2)
    };
    check(failing(1, ErrorKind::Other), &[]);
    check(failing(2, ErrorKind::Other), &[("cannot open", Some(2))]);
    check(failing(2, ErrorKind::NotFound), &[]);
}

#[test]
fn a_step_ends_with_the_record_that_uses_up_its_bytes() {
    let entries: String = (1..=9).map(|index| format!("1/{index} ")).collect();
    let log = Sketch::new(&entries);
    let bytes_of_two = log.frame("1/2").range.end - log.frame("1/1").range.start;
    let mut scrub = start(&log, 9);
    assert!(scrub.step(log.frame("1/1").range.end as u64).unwrap());
    for highest_index in [1, 3, 5, 7] {
        assert_eq!(scrub.highest_index(), highest_index);
        assert!(scrub.step(bytes_of_two as u64).unwrap());
    }
}

#[test]
fn damage_matters_until_a_snapshot_reaches_the_next_segment() {
    let needed =
        |obsolete_from| [4, 5, 6].map(|index| LogDamage { text: String::new(), obsolete_from }.is_needed(index));
    assert_eq!(needed(Some(5)), [true, false, false]);
    assert_eq!(needed(None), [true; 3]);
}

/// A disk or file that can only be read, and whose cache differs from the device.
struct Cached<T> {
    cache: T,
    device: T,
}

fn read_only<T>() -> io::Result<T> {
    Err(ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for Cached<MemDisk> {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Cached { cache: self.cache.open(path, how)?, device: self.device.open(path, how)? }))
    }
    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.cache.metadata(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.cache.list(dir)
    }
    fn create_dir_all(&self, _: &Path, _: u32) -> io::Result<()> {
        read_only()
    }
    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }
    fn remove_file(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }
}

impl File for Cached<Arc<dyn File>> {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.cache.read_at(offset, buf)
    }
    fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.device.read_at(offset, buf)
    }
    fn len(&self) -> io::Result<u64> {
        self.cache.len()
    }
    fn write_all_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        read_only()
    }
    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }
    fn sync_all(&self) -> io::Result<()> {
        read_only()
    }
    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }
    fn allocate(&self, _: u64) -> io::Result<()> {
        read_only()
    }
    fn try_lock(&self, _: Lock) -> io::Result<bool> {
        read_only()
    }
}

#[test]
fn the_scrub_finds_damage_that_the_cache_hides() {
    let disk = |device| Arc::new(Cached { cache: Sketch::new("1/1 1/2").disk, device: Sketch::new(device).disk });
    assert_eq!(wal::read_all(&*disk("1/1! 1/2"), dir(), &Default::default()).unwrap().entries.len(), 2);
    check(LogScrub::new(disk("1/1! 1/2"), dir().into(), 2), &[("crc mismatch", None)]);
    // After a short read from the device, the cache has to do.
    check(LogScrub::new(disk("1/1"), dir().into(), 2), &[]);
}
