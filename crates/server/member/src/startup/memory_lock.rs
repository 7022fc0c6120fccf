//! `--memory-mlock`: keeps the database file in the page cache.
//!
//! The file is mapped and the mapping is locked. Nothing reads through the mapping, so a truncated file or a failing
//! disk can't end the process with SIGBUS.

use super::forwarding::forward_to_inner;
use disk::File;
use nonpoison::Mutex;
use os::memory::LockedMapping;
use std::io;
use std::path::Path;
use std::sync::Arc;
use telemetry::logging;

/// The database file, locked in memory. Each sync adjusts the lock to its size.
pub struct LockedPages {
    inner: Arc<dyn File>,
    /// The same file, for the mapping.
    mapped: std::fs::File,
    pages: Mutex<Option<LockedMapping>>,
}

impl LockedPages {
    /// `inner` is the file at `path`.
    pub fn new(inner: Arc<dyn File>, path: &Path) -> io::Result<LockedPages> {
        let file = LockedPages { inner, mapped: std::fs::File::open(path)?, pages: Mutex::default() };
        file.adjust_lock()?;
        Ok(file)
    }

    /// Adjusts the lock to the size of the file. Fails only if nothing can be locked; later failures are logged.
    fn adjust_lock(&self) -> io::Result<()> {
        let len = usize::try_from(self.inner.len()?).unwrap_or(usize::MAX);
        let mut pages = self.pages.lock();
        match &mut *pages {
            None if len > 0 => {
                let refusal =
                    |why| io::Error::other(format!("--memory-mlock: {len} bytes can't be locked in memory: {why}"));
                *pages = Some(LockedMapping::new(&self.mapped, len).map_err(refusal)?);
            }
            Some(locked) if locked.len_bytes() != len && len > 0 => {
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

#[deny(clippy::missing_trait_methods)]
impl File for LockedPages {
    forward_to_inner!();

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

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::{Disk, Open, RealDisk};

    /// No other test locks memory.
    fn locked() -> u64 {
        os::usage::locked_bytes().expect("the system tells it")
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
            assert_eq!(locked(), len);
        }
        drop(file);
        assert_eq!(locked(), 0);
        let reopened = LockedPages::new(RealDisk.open(&path, Open::Write).expect("a file"), &path).expect("opened");
        assert_eq!(locked(), 8 << 10, "without a sync");
        drop(reopened);
        std::fs::remove_file(&path).expect("removed");
    }
}
