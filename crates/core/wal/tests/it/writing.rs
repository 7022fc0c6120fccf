//! What the writer reports, and when it writes, syncs and begins a segment.

use std::assert_matches;
use std::io::ErrorKind;
use std::path::Path;

use disk::{Disk, MemDisk, Operation};
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use wal::{InitialRecords, Options, Wal, WalError, read_all};

use crate::common::sketch::{IDENTITY, Sketch, dir};
use crate::common::{entry, fail, read, record, shared, state};

fn create(segment_bytes: u64) -> (MemDisk, Wal) {
    let (disk, options) = (MemDisk::new(0), Options { segment_bytes });
    let wal = Wal::create(shared(&disk), dir(), IDENTITY.node_id, IDENTITY.cluster_id, options).unwrap();
    (disk, wal)
}

fn sized(index: u64, bytes: usize) -> [Entry; 1] {
    [entry(index, 1, vec![b'x'; bytes])]
}

fn entries_in_files(disk: &MemDisk) -> usize {
    read_all(disk, dir(), &Default::default()).unwrap().entries.len()
}

#[test]
fn segments_have_the_names_and_bytes_of_the_format() {
    let (disk, mut wal) = create(4096);
    wal.save(&HardState::default(), &sized(1, 127)).unwrap();
    wal.begin_segment().unwrap();
    wal.save(&state(1, IDENTITY.node_id, 1), &[sized(2, 128), sized(3, 0)].concat()).unwrap();
    wal.begin_segment().unwrap();
    wal.sync().unwrap();
    let expected = Sketch::new("1/1*127 | head 1/2*128 1/3*0 s1/1 | head s1/1");
    assert_eq!(disk.list(dir()).unwrap(), expected.disk.list(dir()).unwrap());
    for file in &expected.files {
        let mut bytes = read(&expected.disk, file);
        if *file == wal.position().0 {
            assert_eq!((wal.sequence(), wal.end()), (2, bytes.len() as u64));
            bytes.resize(4096, 0);
        }
        assert_eq!(read(&disk, file), bytes, "{file:?}");
    }
}

#[test]
fn a_sync_is_necessary_for_entries_and_for_another_term_or_vote() {
    let (_, mut wal) = create(4096);
    for (hard_state, entries, must_sync) in [
        (state(1, 0, 0), &[][..], true),
        (state(1, 2, 0), &[], true),
        (state(1, 2, 0), &sized(1, 5), true),
        (state(1, 2, 1), &[], false),
        (HardState::default(), &[], false),
        (HardState::default(), &sized(2, 5), true),
        (state(2, 2, 1), &sized(3, 5), true),
    ] {
        let expected = if hard_state == HardState::default() { wal.hard_state() } else { hard_state };
        assert_eq!(wal.save(&hard_state, entries).unwrap(), must_sync, "{hard_state:?}, {entries:?}");
        assert_eq!(wal.hard_state(), expected);
    }
}

#[test]
fn one_sync_covers_all_bytes_saved_since_the_last_one() {
    let (disk, mut wal) = create(4096);
    let (start, syncs) = (wal.end(), disk.counters().syncs);
    for index in 1..=3 {
        wal.save(&state(1, 1, 0), &sized(index, 50)).unwrap();
        assert_eq!(wal.unsynced_bytes(), wal.end() - start);
    }
    assert_eq!(entries_in_files(&disk), 0);
    wal.flush().unwrap();
    assert_eq!((entries_in_files(&disk), wal.unsynced_bytes(), disk.counters().syncs), (3, wal.end() - start, syncs));
    for _ in 0..2 {
        wal.sync().unwrap();
        assert_eq!((wal.unsynced_bytes(), disk.counters().syncs), (0, syncs + 1));
    }
}

#[test]
fn a_large_batch_does_not_wait_in_memory_for_its_sync() {
    let (disk, mut wal) = create(8 << 20);
    (1..=10).for_each(|index| _ = wal.save(&HardState::default(), &sized(index, 600_000)).unwrap());
    assert!(entries_in_files(&disk) >= 5);
}

#[test]
fn the_save_that_fills_a_segment_begins_the_next_one() {
    let filled = Sketch::new("1/1*500").frame("1/1*500").range.end as u64;
    for (segment_bytes, sequence) in [(filled + 1, 0), (filled, 1)] {
        let (_, mut wal) = create(segment_bytes);
        wal.save(&HardState::default(), &sized(1, 500)).unwrap();
        assert_eq!(wal.sequence(), sequence, "{segment_bytes} bytes");
    }
}

#[test]
fn the_last_index_follows_entries_and_snapshots_also_across_a_restart() {
    let (disk, mut wal) = create(4096);
    wal.save(&state(1, 1, 2), &[sized(1, 5), sized(2, 5), sized(3, 5)].concat()).unwrap();
    // Only the record of an empty log needs no members.
    wal.save_snapshot(&walpb::Snapshot::default()).unwrap();
    for (index, last_index) in [(2, 3), (8, 8)] {
        wal.save_snapshot(&record(index, 1)).unwrap();
        assert_eq!((wal.last_index(), wal.unsynced_bytes()), (last_index, 0));
    }
    drop(wal);
    let wal = Wal::open(shared(&disk.power_loss()), dir(), &record(8, 1), Options::default()).unwrap().wal;
    assert_eq!((wal.last_index(), wal.hard_state()), (8, state(1, 1, 2)));
}

#[test]
fn the_next_segment_is_prepared_in_two_alternating_files_and_removed_at_the_end() {
    let (disk, mut wal) = create(4096);
    let prepared =
        || -> Vec<String> { disk.list(dir()).unwrap().into_iter().filter(|n| n.ends_with(".tmp")).collect() };
    for name in ["0.tmp", "1.tmp", "0.tmp", "1.tmp"] {
        assert!(!wal.has_next());
        wal.prepare_next().unwrap();
        wal.prepare_next().unwrap();
        assert!(wal.has_next());
        assert_eq!(prepared(), [name]);
        assert_eq!(disk.metadata(&dir().join(name)).unwrap().len, 4096);
        wal.begin_segment().unwrap();
    }
    wal.prepare_next().unwrap();
    wal.close().unwrap();
    assert!(prepared().is_empty());
}

#[test]
fn a_failed_preparation_has_no_effect_and_a_failed_new_segment_stops_the_log() {
    let (disk, mut wal) = create(4096);
    fail(&disk, Operation::Write, 1, ErrorKind::StorageFull);
    assert!(wal.prepare_next().unwrap_err().is_io());
    assert!(!wal.has_next());
    wal.begin_segment().unwrap();

    fail(&disk, Operation::Name, 0, ErrorKind::PermissionDenied);
    assert!(wal.begin_segment().unwrap_err().is_io());
    for outcome in [wal.flush(), wal.prepare_next(), wal.begin_segment(), wal.save_snapshot(&record(1, 1))] {
        assert_matches!(outcome, Err(WalError::Stopped));
    }
}

#[test]
fn a_new_log_is_durable_with_its_initial_records_wherever_it_is_created() {
    let initial =
        InitialRecords { hard_state: state(1, 0, 1), entries: sized(1, 5).into(), snapshot: Some(record(1, 1)) };
    for (existing, path) in [("/", "/a/wal"), ("/", "/a/wal/"), ("/a/wal", "/a/wal"), ("/a/wal.tmp/old", "/a/wal")] {
        let (disk, path) = (MemDisk::new(0), Path::new(path));
        disk.create_dir_all(Path::new(existing), 0o700).unwrap();
        Path::new(existing).ancestors().for_each(|dir| disk.sync_dir(dir).unwrap());
        let wal = Wal::create_with(shared(&disk), path, 1, 2, &initial, Options { segment_bytes: 4096 }).unwrap();
        let name = "0000000000000000-0000000000000000.wal";
        assert_eq!(wal.position().0, path.join(name));
        for seed in 0..8 {
            let disk = disk.fork(seed).power_loss();
            assert_eq!(disk.list(path).unwrap(), [name], "{path:?} beside {existing}");
            assert_eq!(wal::verify(&disk, path, &record(1, 1)).unwrap(), initial.hard_state);
        }
    }
}
