//! Shared parts of the tests: entries and access to whole files.

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, Open};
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

pub fn shared(disk: &disk::MemDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}
