//! `--memory-mlock`: keeps the database file in the page cache.
//!
//! The file is mapped and the mapping is locked. Nothing reads through the mapping, so a truncated file or a failing
//! disk can't end the process with SIGBUS.

use disk::{File, Lock};
use nonpoison::Mutex;
use rustix::mm::{MapFlags, MremapFlags, ProtFlags, mlock, mmap, mremap, munmap};
use std::ffi::c_void;
use std::io;
use std::path::Path;
use std::ptr::null_mut;
use std::sync::Arc;
use telemetry::logging;

/// The database file, locked from its first sync on.
pub struct LockedPages {
    inner: Arc<dyn File>,
    /// The same file, for the mapping.
    mapped: std::fs::File,
    pages: Mutex<Option<Pages>>,
}

impl LockedPages {
    /// `inner` is the file at `path`.
    pub fn new(inner: Arc<dyn File>, path: &Path) -> io::Result<LockedPages> {
        Ok(LockedPages { inner, mapped: std::fs::File::open(path)?, pages: Mutex::default() })
    }

    /// Adjusts the lock to the size of the file. Fails only if nothing can be locked; later failures are logged.
    fn adjust_lock(&self) -> io::Result<()> {
        let len = usize::try_from(self.inner.len()?).unwrap_or(usize::MAX);
        let mut pages = self.pages.lock();
        match &mut *pages {
            None if len > 0 => {
                let refusal =
                    |why| io::Error::other(format!("--memory-mlock: {len} bytes can't be locked in memory: {why}"));
                *pages = Some(Pages::lock(&self.mapped, len).map_err(refusal)?);
            }
            Some(locked) if locked.len != len && len > 0 => {
                if let Err(why) = locked.resize(len) {
                    let fields = [("size-bytes", len.into()), ("error", why.to_string().into())];
                    logging::warn("failed to lock the database's new pages in memory", &fields);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl File for LockedPages {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.inner.read_at(offset, buf)
    }

    fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        self.inner.write_all_at(offset, buf)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner.sync_data()?;
        self.adjust_lock()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.inner.sync_all()?;
        self.adjust_lock()
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.inner.allocate(len)
    }

    fn try_lock(&self, lock: Lock) -> io::Result<bool> {
        self.inner.try_lock(lock)
    }
}

/// A locked mapping that is never read.
struct Pages {
    address: *mut c_void,
    len: usize,
}

#[expect(unsafe_code, reason = "mappings have no safe interface")]
// SAFETY: the address is only ever given back to the system, which takes it from any thread.
unsafe impl Send for Pages {}

#[expect(unsafe_code, reason = "mappings have no safe interface")]
impl Pages {
    /// `len` is not 0.
    fn lock(file: &std::fs::File, len: usize) -> io::Result<Pages> {
        // SAFETY: the system chooses an address that is free; no reference into the mapping is ever made.
        let address = unsafe { mmap(null_mut(), len, ProtFlags::READ, MapFlags::SHARED, file, 0)? };
        let pages = Pages { address, len };
        // SAFETY: this is the mapping made above, in its whole length.
        unsafe { mlock(address, len)? };
        Ok(pages)
    }

    /// Resizes the mapping. New pages are locked as well.
    fn resize(&mut self, len: usize) -> io::Result<()> {
        // SAFETY: the mapping is ours, has this length, and nothing refers into it, so that it may move.
        self.address = unsafe { mremap(self.address, self.len, len, MremapFlags::MAYMOVE)? };
        self.len = len;
        Ok(())
    }
}

#[expect(unsafe_code, reason = "mappings have no safe interface")]
impl Drop for Pages {
    fn drop(&mut self) {
        // SAFETY: the mapping is ours, has this length, and nothing refers into it. It fails for no mapping that
        // exists.
        unsafe { munmap(self.address, self.len).unwrap_or_default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::{Disk, Open, RealDisk};

    /// The locked memory of this process in kB. No other test locks memory.
    fn locked() -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").expect("a status");
        let line = status.lines().find_map(|line| line.strip_prefix("VmLck:")).expect("a line");
        line.trim().trim_end_matches(" kB").parse().expect("a number")
    }

    #[test]
    fn the_lock_follows_the_size_of_the_file() {
        let path = std::env::temp_dir().join(format!("quorate-resident-{}", std::process::id()));
        let inner = RealDisk.open(&path, Open::Create { mode: 0o600 }).expect("a file");
        let file = LockedPages::new(inner, &path).expect("opened");
        file.sync_data().expect("an empty file");
        assert_eq!(locked(), 0);
        for len in [16 << 10, 48 << 10, 8 << 10] {
            file.set_len(len).expect("a length");
            file.sync_data().expect("locked");
            assert_eq!(locked(), len >> 10);
        }
        drop(file);
        assert_eq!(locked(), 0);
        std::fs::remove_file(&path).expect("removed");
    }
}
