//! The file system of the machine.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

use crate::{Disk, File, FileId, Lock, Metadata, Open};

/// The files and directories of the machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match how {
            Open::Read => &mut options,
            Open::Write => options.write(true),
            Open::Create { mode } => options.write(true).create(true).mode(mode),
            Open::CreateNew { mode } => options.write(true).create_new(true).mode(mode),
        };
        Ok(Arc::new(RealFile { file: options.open(path)?, scattered: OnceLock::new(), direct: OnceLock::new() }))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let found = fs::metadata(path)?;
        let is_dir = found.is_dir();
        let len = if is_dir { 0 } else { found.len() };
        Ok(Metadata { len, is_dir, mode: found.permissions().mode() & 0o7777 })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir_all(&self, dir: &Path, mode: u32) -> io::Result<()> {
        fs::DirBuilder::new().recursive(true).mode(mode).create(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir_all(dir)
    }

    fn aliases(&self, path: &Path) -> Vec<PathBuf> {
        /// The most symbolic links that are followed. Linux has the same limit.
        const LINKS_MAX: usize = 40;
        let target = |link: &PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
        let mut aliases: Vec<PathBuf> = std::iter::successors(Some(path.to_owned()), target).take(LINKS_MAX).collect();
        // A path that can't be resolved has no further names.
        let Ok(canonical) = fs::canonicalize(path) else { return aliases };
        let by_shell = std::env::var_os("PWD").map(|dir| Path::new(&dir).join(path));
        aliases.extend(by_shell.filter(|alias| fs::canonicalize(alias).is_ok_and(|found| found == canonical)));
        aliases.push(canonical);
        aliases
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        fs::File::open(dir)?.sync_all()
    }

    fn hard_link(&self, existing: &Path, new: &Path) -> io::Result<()> {
        // A link to a symbolic link would not keep the content.
        fs::hard_link(fs::canonicalize(existing)?, new)
    }

    fn file_id(&self, path: &Path) -> io::Result<FileId> {
        let found = fs::metadata(path)?;
        let created = found.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        Ok(FileId { inode: found.ino(), created_unix_nanos: created.as_nanos() as u64 })
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        os::file_system::free_bytes(path)
    }
}

struct RealFile {
    file: fs::File,
    /// The same file without readahead, once that was needed. `None` if it could not be opened, which only costs reads.
    scattered: OnceLock<Option<fs::File>>,
    /// The same file without the page cache, once that was needed.
    direct: OnceLock<fs::File>,
}

impl RealFile {
    fn for_scattered_reads(&self) -> &fs::File {
        let scattered = self.scattered.get_or_init(|| os::file::reopen_without_readahead(&self.file).ok());
        scattered.as_ref().unwrap_or(&self.file)
    }

    /// A failure is not remembered, because reads of the cache would hide damage on the device.
    fn for_direct_reads(&self) -> io::Result<&fs::File> {
        match self.direct.get() {
            Some(direct) => Ok(direct),
            None => os::file::reopen_direct(&self.file).map(|direct| self.direct.get_or_init(|| direct)),
        }
    }
}

impl File for RealFile {
    fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        match self.for_direct_reads().and_then(|direct| os::file::read_direct(direct, offset, buf)) {
            Ok(got) if got == buf.len() => Ok(got),
            Err(error) if error.raw_os_error() == Some(os::errno::EIO) => Err(error),
            // The file ends here, or its file system has no direct reads.
            Ok(_) | Err(_) => self.read_at(offset, buf),
        }
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        read_fully(&self.file, offset, buf)
    }

    fn read_scattered_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        read_fully(self.for_scattered_reads(), offset, buf)
    }

    fn prefetch(&self, offset: u64, len: u64) {
        os::file::prefetch(&self.file, offset, len);
    }

    fn would_wait_at(&self, offset: u64) -> bool {
        os::file::would_wait_at(self.for_scattered_reads(), offset)
    }

    fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        self.file.write_all_at(buf, offset)
    }

    fn start_write_back(&self) {
        os::file::start_write_back(&self.file);
    }

    fn await_write_back(&self, len: u64) -> io::Result<()> {
        os::file::await_write_back(&self.file, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        if len == 0 || os::file::allocate(&self.file, len)? {
            return Ok(());
        }
        if self.len()? < len { self.set_len(len) } else { Ok(()) }
    }

    fn try_lock(&self, lock: Lock) -> io::Result<bool> {
        match lock {
            Lock::OpenFileDescription => os::file::try_lock_description(&self.file),
            Lock::FlockExclusive => os::file::try_flock_exclusive(&self.file),
            Lock::FlockShared => os::file::try_flock_shared(&self.file),
        }
    }
}

/// Reads until the buffer is full or the file ends.
fn read_fully(file: &fs::File, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
    let mut done = 0;
    while done < buf.len() {
        match file.read_at(&mut buf[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(n) => done += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(done)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(dir: &Path, name: &str) -> Arc<dyn File> {
        RealDisk.open(&dir.join(name), Open::Create { mode: 0o600 }).unwrap()
    }

    #[test]
    fn allocates_zeros_and_keeps_modes() {
        let dir = tempfile::tempdir().unwrap();
        let file = create(dir.path(), "a");
        file.write_all_at(0, b"abc").unwrap();
        file.allocate(10_000).unwrap();
        file.allocate(5).unwrap();
        assert_eq!(file.len().unwrap(), 10_000);
        let mut buf = [1; 8];
        assert_eq!(file.read_at(0, &mut buf).unwrap(), 8);
        assert_eq!(&buf, b"abc\0\0\0\0\0");
        assert_eq!(file.read_at(9_998, &mut buf).unwrap(), 2);
        assert_eq!(RealDisk.metadata(&dir.path().join("a")).unwrap().mode, 0o600);
        RealDisk.create_dir_all(&dir.path().join("x/y"), 0o700).unwrap();
        assert_eq!(RealDisk.metadata(&dir.path().join("x/y")).unwrap().mode, 0o700);
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["a", "x"]);
        RealDisk.sync_dir(dir.path()).unwrap();
    }

    #[test]
    fn uncached_reads_return_the_same_bytes_with_any_alignment() {
        const BLOCK: usize = crate::UNCACHED_ALIGNMENT;
        let dir = tempfile::tempdir().unwrap();
        let (file, bytes) = (create(dir.path(), "a"), Vec::from_iter((0..3 * BLOCK + 100).map(|at| (at % 251) as u8)));
        file.write_all_at(0, &bytes).unwrap();
        for offset in [0, 1, BLOCK, 3 * BLOCK] {
            for (shift, len) in [(0, BLOCK), (0, 4 * BLOCK), (0, 10), (1, BLOCK)] {
                let mut memory = vec![0; 6 * BLOCK];
                let start = memory.as_ptr().align_offset(BLOCK) + shift;
                let got = file.read_uncached_at(offset as u64, &mut memory[start..start + len]).unwrap();
                let expected = &bytes[offset..bytes.len().min(offset + len)];
                assert!(memory[start..start + got] == *expected, "{len} bytes from {offset}, shifted by {shift}");
            }
        }
    }

    #[test]
    fn the_two_kinds_of_lock_do_not_see_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let (one, two) = (create(dir.path(), "a"), create(dir.path(), "a"));
        assert!(one.try_lock(Lock::OpenFileDescription).unwrap());
        assert!(!two.try_lock(Lock::OpenFileDescription).unwrap());
        assert!(two.try_lock(Lock::FlockExclusive).unwrap());
        assert!(!one.try_lock(Lock::FlockShared).unwrap());
        drop(one);
        assert!(two.try_lock(Lock::OpenFileDescription).unwrap());
    }

    #[test]
    fn a_file_opened_for_reading_refuses_writes() {
        let dir = tempfile::tempdir().unwrap();
        create(dir.path(), "a");
        let file = RealDisk.open(&dir.path().join("a"), Open::Read).unwrap();
        assert!(file.write_all_at(0, b"x").is_err());
        let again = RealDisk.open(&dir.path().join("a"), Open::CreateNew { mode: 0o600 });
        assert_eq!(again.err().map(|e| e.kind()), Some(io::ErrorKind::AlreadyExists));
    }
}
