//! The fuzz targets, shared by `cargo fuzz` (`fuzz/`) and the seeded loop in `fuzz_decoders.rs`. Any input must give
//! an error or a working log, without a panic.

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, MemDisk, Open};
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use wal::{Options, SnapFiles, Wal, read_all, repair, valid_snapshot_records, verify};

const OPTIONS: Options = Options { segment_bytes: 8192 };
const DIR: &str = "/wal";

fn put(disk: &MemDisk, path: &str, bytes: &[u8]) {
    let file = disk.open(Path::new(path), Open::Create { mode: 0o600 }).expect("MemDisk creates");
    file.write_all_at(0, bytes).expect("MemDisk writes");
}

/// One or two segments. The first byte determines where they are divided. Returns whether the log could be opened.
pub fn log(bytes: &[u8]) -> bool {
    let Some((&parting, bytes)) = bytes.split_first() else { return false };
    let disk = MemDisk::new(0);
    disk.create_dir_all(Path::new(DIR), 0o700).expect("MemDisk creates");
    let parting = if parting == 0 { bytes.len() } else { bytes.len() * usize::from(parting) / 256 / 8 * 8 };
    let (first, second) = bytes.split_at(parting);
    put(&disk, "/wal/0000000000000000-0000000000000000.wal", first);
    if !second.is_empty() {
        put(&disk, "/wal/0000000000000001-0000000000000001.wal", second);
    }
    let dir = Path::new(DIR);
    let at = walpb::Snapshot::default();
    // errors are expected here
    drop(valid_snapshot_records(&disk, dir));
    drop(verify(&disk, dir, &walpb::Snapshot { index: 2, term: 1, conf_state: None }));
    drop(repair(&disk.fork(1), dir));
    let read_only = read_all(&disk, dir, &at);

    let Ok(opened) = Wal::open(Arc::new(disk.clone()), dir, &at, OPTIONS) else { return false };
    let before = opened.contents.entries;
    let read_only = read_only.expect("a log that can be opened for appending must be readable");
    assert_eq!(read_only.entries, before);
    assert_eq!(read_only.torn_at.is_some(), opened.repaired.is_some());

    let mut wal = opened.wal;
    let term = before.iter().map(|entry| entry.term).max().unwrap_or(0).max(wal.hard_state().term).max(1);
    let next = Entry { entry_type: 0, term, index: before.len() as u64 + 1, data: vec![1; 600].into() };
    let state = HardState { term, vote: 1, commit: 1 };
    wal.save(&state, std::slice::from_ref(&next)).expect("an opened log must be writable");
    wal.sync().expect("an opened log can be synced");
    drop(wal);
    let after = Wal::open(Arc::new(disk), dir, &at, OPTIONS).expect("our own log must be readable").contents;
    assert_eq!(after.hard_state, state);
    assert_eq!(after.entries[..before.len()], before);
    assert_eq!(after.entries[before.len()..], [next]);
    true
}

/// A snapshot file. Returns whether it could be read.
pub fn snap(bytes: &[u8]) -> bool {
    let disk = MemDisk::new(0);
    disk.create_dir_all(Path::new("/snap"), 0o700).expect("MemDisk creates");
    put(&disk, "/snap/0000000000000001-0000000000000002.snap", bytes);
    let files = SnapFiles::new(Arc::new(disk), Path::new("/snap"));
    let loaded = files.load_newest().expect("damaged files are renamed");
    assert_eq!(loaded.snapshot.is_some(), loaded.broken.is_empty());
    if let Some(snapshot) = loaded.snapshot
        && let Some(path) = files.save(&snapshot).expect("a decoded snapshot can be saved")
    {
        assert_eq!(files.read(&path).expect("our own file must be readable"), snapshot);
    }
    loaded.broken.is_empty()
}
