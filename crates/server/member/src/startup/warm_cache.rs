//! Brings the database into the system's cache after a start, as etcd does.
//!
//! A start reads little of the file, and look-ups read only their leaves. So after a reboot, the first lists and hashes would wait
//! for the device once for each leaf.

use disk::{Disk, Open, RealDisk};
use std::io;
use std::path::{Path, PathBuf};
use telemetry::logging;

/// Only this much is in flight at a time, so that a sync of the log never waits long behind it.
const STEP_BYTES: u64 = 1 << 20;

/// Begins in the background, unless the database would take more than half of the memory.
pub fn start(db: PathBuf) {
    let bytes_max = os::memory::limit_bytes().unwrap_or(0) / 2;
    let fetch_or_warn = move || fetch(&RealDisk, &db, bytes_max).unwrap_or_else(|error| warn(&error));
    if let Err(error) = runtime::spawn("warm-cache", fetch_or_warn) {
        warn(&error);
    }
}

/// A failure only leaves the cache cold, so the member goes on.
fn warn(error: &io::Error) {
    let fields = [("error", error.to_string().into())];
    logging::warn("failed to read the database ahead; the first large reads may be slow", &fields);
}

fn fetch(disk: &dyn Disk, path: &Path, bytes_max: u64) -> io::Result<()> {
    let file = disk.open(path, Open::Read)?;
    let len = file.len()?;
    if len > bytes_max {
        return Ok(());
    }
    for start in (0..len).step_by(STEP_BYTES as usize) {
        let end = len.min(start + STEP_BYTES);
        file.prefetch(start, end - start);
        // Waits until the step has arrived.
        file.read_scattered_at(end - 1, &mut [0])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::MemDisk;

    #[test]
    fn fetches_the_whole_file_if_it_fits() {
        let (disk, path, len) = (MemDisk::new(1), Path::new("/db"), 5 * STEP_BYTES / 2);
        let file = disk.open(path, Open::Create { mode: 0o600 }).unwrap();
        file.set_len(len).unwrap();
        let cold_pages = || (0..len).step_by(4096).filter(|offset| file.would_wait_at(*offset)).count() as u64;
        disk.empty_cache();
        fetch(&disk, path, len - 1).unwrap();
        assert_eq!(cold_pages(), len / 4096);
        fetch(&disk, path, len).unwrap();
        assert_eq!(cold_pages(), 0);
    }
}
