//! The log.

use super::{BoxError, Round};
use disk::{Disk, MemDisk};
use proto::raftpb::{Entry, HardState};
use std::path::Path;
use std::sync::Arc;
use wal::{Options, Wal};

const BATCH: u64 = 32;

pub fn append() -> Result<Round, BoxError> {
    let disk: Arc<dyn Disk> = Arc::new(MemDisk::new(1));
    let mut wal = Wal::create(disk, Path::new("/wal"), 1, 2, Options::default())?;
    let mut last = 0;
    Ok(Box::new(move || {
        let entry = |index| Entry { term: 1, index, data: vec![b'v'; 300].into(), ..Default::default() };
        let entries: Vec<Entry> = (last + 1..=last + BATCH).map(entry).collect();
        last += BATCH;
        wal.save(&HardState { term: 1, vote: 1, commit: last - BATCH }, &entries)?;
        Ok(wal.sync()?)
    }))
}
