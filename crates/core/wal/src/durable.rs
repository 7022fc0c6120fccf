//! Makes the log that was read durable before anything depends on it. An earlier process may have crashed between a
//! write and its sync, or because a sync failed. After a failed sync, the kernel considers the pages clean: they can be
//! read until they are evicted, but a later sync does not write them. So the records are written again and then synced
//! (see the README of this crate).
//!
//! Only the last segment can contain such records, because a segment is synced before the next one gets its name.

use std::path::Path;

use disk::Disk;

use crate::WalError;
use crate::error::Context;
use crate::member::sync_parent;
use crate::reader::Reader;

const BLOCK_BYTES: u64 = 1 << 20;

/// Makes everything durable that the reader has read: the records of the last segment, and the file names of the log.
pub(crate) fn make_durable(disk: &dyn Disk, dir: &Path, reader: &mut Reader<'_>) -> Result<(), WalError> {
    let end = reader.offset();
    if let Some(last) = reader.segment() {
        let mut block = vec![0; BLOCK_BYTES.min(end) as usize];
        let mut offset = 0;
        while offset < end {
            let bytes = &mut block[..BLOCK_BYTES.min(end - offset) as usize];
            last.file.read_exact_at(offset, bytes).context("read", &last.path)?;
            last.file.write_all_at(offset, bytes).context("write", &last.path)?;
            offset += bytes.len() as u64;
        }
        last.file.sync_data().context("sync", &last.path)?;
    }
    // in the meantime, a page may have been evicted and old content written back
    reader.reread_last_segment()?;
    disk.sync_dir(dir).context("sync", dir)?;
    sync_parent(disk, dir)
}
