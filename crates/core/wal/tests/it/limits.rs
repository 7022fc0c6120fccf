//! The sizes of records and segments.

use std::path::Path;

use disk::MemDisk;
use proto::raftpb::{Entry, HardState};
use wal::{Options, RECORD_BYTES_OLD_READERS, Wal, record_len};

use crate::common::{entry, read, shared};

#[test]
fn the_largest_entry_that_is_allowed_fits_the_limit_of_old_readers() {
    /// `maxWALEntrySizeLimit` in the decoder of etcd 3.4. It applies to a record with its padding.
    const ETCD_LIMIT: u64 = 10 * 1024 * 1024;
    let data = vec![1; RECORD_BYTES_OLD_READERS - 1 - record_len(&Entry::default())];
    let largest = Entry { entry_type: 1, ..entry(u64::MAX >> 1, u64::MAX >> 1, data) };
    assert_eq!(record_len(&largest), RECORD_BYTES_OLD_READERS - 1);
    let mut wal = Wal::create(shared(&MemDisk::new(0)), Path::new("/wal"), 1, 1, Options::default()).unwrap();
    let start = wal.end();
    wal.save(&HardState::default(), &[largest]).unwrap();
    let padded = wal.end() - start - 8;
    assert!(padded < ETCD_LIMIT, "{padded} bytes");
    assert!(padded > ETCD_LIMIT - 64, "only {padded} bytes are allowed");
}

#[test]
fn a_segment_grows_beyond_its_size_while_the_directory_is_away() {
    let (disk, here, away) = (shared(&MemDisk::new(0)), Path::new("/wal"), Path::new("/away"));
    let options = Options { segment_bytes: 4096 };
    let mut wal = Wal::create(disk.clone(), here, 1, 1, options).unwrap();
    let entries: Vec<Entry> = (1..=9).map(|index| entry(index, 1, vec![index as u8; 3000])).collect();
    wal.prepare_next().unwrap();
    disk.rename(here, away).unwrap();
    for entry in entries.chunks(1) {
        if entry[0].index == 6 {
            disk.rename(away, here).unwrap();
        }
        wal.save(&HardState::default(), entry).unwrap();
    }
    wal.close().unwrap();
    assert_eq!(Wal::open(disk, here, &Default::default(), options).unwrap().contents.entries, entries);
}

#[test]
fn zeros_are_written_ahead_of_small_syncs_only_and_never_beyond_the_segment() {
    const SEGMENT_BYTES: u64 = 700_000;
    for (entry_bytes, syncs, writes_of_zeros) in [(4000, 100, 1..=20), (4000, 173, 1..=30), (100_000, 6, 0..=0)] {
        let disk = MemDisk::new(0);
        let mut wal =
            Wal::create(shared(&disk), Path::new("/wal"), 1, 1, Options { segment_bytes: SEGMENT_BYTES }).unwrap();
        let writes_before = disk.counters().writes;
        for index in 1..=syncs {
            wal.save(&HardState::default(), &[entry(index, 1, vec![7; entry_bytes])]).unwrap();
            wal.sync().unwrap();
        }
        let writes = disk.counters().writes - writes_before;
        assert!(writes_of_zeros.contains(&(writes - syncs)), "{writes} writes for {syncs} of {entry_bytes} bytes");
        let (path, end) = wal.position();
        let file = read(&disk, &path);
        assert_eq!(file.len() as u64, SEGMENT_BYTES);
        assert!(file[end as usize..].iter().all(|byte| *byte == 0));
        drop(wal);
        let opened = Wal::open(shared(&disk), Path::new("/wal"), &Default::default(), Options::default()).unwrap();
        assert_eq!(opened.contents.entries.len() as u64, syncs);
    }
}
