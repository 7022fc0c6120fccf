//! Shared parts of the tests: entries and access to whole files.

pub mod sketch;

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, Fault, MemDisk, Open, Operation};
use proto::raftpb::{ConfState, Entry, HardState};
use proto::walpb;

/// The number of iterations: from the environment variable, or the default.
pub fn rounds(variable: &str, default: u64) -> u64 {
    std::env::var(variable).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

pub fn entry(index: u64, term: u64, data: Vec<u8>) -> Entry {
    Entry { entry_type: 0, term, index, data: data.into() }
}

pub fn state(term: u64, vote: u64, commit: u64) -> HardState {
    HardState { term, vote, commit }
}

pub fn record(index: u64, term: u64) -> walpb::Snapshot {
    let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
    walpb::Snapshot { index, term, conf_state: Some(conf_state) }
}

pub fn read(disk: &dyn Disk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, Open::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

pub fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) {
    let file = disk.open(path, Open::Create { mode: 0o600 }).unwrap();
    file.set_len(0).unwrap();
    file.write_all_at(0, bytes).unwrap();
}

pub fn shared(disk: &MemDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

/// Lets one operation of this kind fail, after this many have succeeded.
pub fn fail(disk: &MemDisk, operation: Operation, after: u64, error: ErrorKind) {
    disk.inject(Fault { operation, after, times: 1, error });
}

/// The outcomes of `run` if its first read fails, if its second read fails, and so on.
pub fn with_each_read_failing<T>(disk: &MemDisk, run: impl Fn(&MemDisk) -> T) -> Vec<T> {
    let before = disk.counters().reads;
    run(disk);
    let outcome = |after| {
        let failing = disk.fork(1);
        fail(&failing, Operation::Read, after, ErrorKind::Other);
        run(&failing)
    };
    (0..disk.counters().reads - before).map(outcome).collect()
}
