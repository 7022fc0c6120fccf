//! The sizes of records and segments.

use std::path::Path;

use disk::MemDisk;
use proto::raftpb::{Entry, HardState};
use wal::{Options, RECORD_BYTES_OLD_READERS, Wal, record_len};

use crate::common::{entry, shared};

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
