//! Access to files and directories through two small traits: [`Disk`] and [`File`].
//!
//! `RealDisk` is the file system of the machine. `MemDisk` is a seeded in-memory file system that can lose power, tear
//! writes, run full and fail, so that all other crates run the same code in tests and in production. This crate
//! knows no file formats and uses no threads.

mod mem;
mod real;
mod replace;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use mem::{Counters, Fault, MemDisk, Operation, SECTOR};
pub use os::file::DIRECT_ALIGNMENT as UNCACHED_ALIGNMENT;
pub use real::RealDisk;
pub use replace::{replace_file, write_and_rename};

/// How to open a file. Reading is always possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// The file must exist. Writing fails.
    Read,
    /// The file must exist.
    Write,
    /// Creates the file with this mode if it is absent.
    Create { mode: u32 },
    /// Creates the file with this mode. It must not exist.
    CreateNew { mode: u32 },
}

/// The kind of lock. The two mechanisms are independent of each other; like in etcd, log segments use
/// open-file-description locks, and the database uses `flock`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    /// `fcntl(F_OFD_SETLK)` for writing, on the whole file.
    OpenFileDescription,
    /// `flock(LOCK_EX)`.
    FlockExclusive,
    /// `flock(LOCK_SH)`.
    FlockShared,
}

/// Information about a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// Length in bytes; 0 for a directory.
    pub len: u64,
    pub is_dir: bool,
    /// The permission bits.
    pub mode: u32,
}

/// Distinguishes a file from a copy of it, and from a later file with its name. It lasts across reboots and renames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileId {
    pub inode: u64,
    /// File systems reuse the number of an inode at once. 0 if they don't record the time.
    pub created_unix_nanos: u64,
}

/// Directories and file names. Changes of names survive a power failure only after [`Disk::sync_dir`] of the directory
/// that contains them.
pub trait Disk: Send + Sync + 'static {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>>;
    /// Fails with `NotFound` if the path does not exist.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;
    /// The sorted names in a directory.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Creates a directory and its missing parents with this mode. Succeeds if it already exists.
    fn create_dir_all(&self, dir: &Path, mode: u32) -> io::Result<()>;
    /// Replaces an existing file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with its content.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes the names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Gives a file a second name. Many file systems can't, and none can across mounts.
    fn hard_link(&self, _existing: &Path, _new: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn file_id(&self, _path: &Path) -> io::Result<FileId> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The free space of the file system that has this path; `None` if it is not known.
    fn free_bytes(&self, _path: &Path) -> Option<u64> {
        None
    }

    /// This path and others of the same file, whose directories may differ: the targets of symbolic links, and the path
    /// by which the user has reached the working directory.
    fn aliases(&self, path: &Path) -> Vec<PathBuf> {
        vec![path.to_owned()]
    }

    /// Whether the path exists. Returns all errors except absence.
    fn exists(&self, path: &Path) -> io::Result<bool> {
        match self.metadata(path) {
            Ok(_) => Ok(true),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(e) => Err(e),
        }
    }
}

/// An open file with positional reads and writes. Written data survive a power failure only after a sync.
pub trait File: Send + Sync {
    /// Reads up to `buf.len()` bytes. Returns fewer only at the end of the file.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize>;
    /// Writes all of `buf`.
    fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()>;
    /// Makes data and length durable (`fdatasync`).
    fn sync_data(&self) -> io::Result<()>;
    /// Makes data and all metadata durable (`fsync`).
    fn sync_all(&self) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves disk space up to `len`, and extends the file to it with zeros if it is shorter.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Tries to take a lock that lasts as long as this open file. Returns false if another open file holds it.
    fn try_lock(&self, lock: Lock) -> io::Result<bool>;

    /// Like [`File::read_at`], but reads from the device even if the operating system has a copy, where that is possible.
    /// It is cheapest for whole blocks of [`UNCACHED_ALIGNMENT`], in the file and in memory.
    fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.read_at(offset, buf)
    }

    /// Like [`File::read_at`], but keeps the operating system from reading ahead, where that is possible.
    fn read_scattered_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.read_at(offset, buf)
    }

    /// Asks the operating system to fetch these bytes from the device, without waiting for them.
    fn prefetch(&self, _offset: u64, _len: u64) {}

    /// Whether a read of the byte at `offset` would have to wait for the device. False if that is not known.
    fn would_wait_at(&self, _offset: u64) -> bool {
        false
    }

    /// Asks the operating system to send the written bytes to the device now. It neither waits nor makes them durable.
    fn start_write_back(&self) {}

    /// Waits until the device has taken what [`File::start_write_back`] has sent of the first `len` bytes. `len` must not be 0.
    /// After an error the bytes are lost, even if a later sync succeeds.
    fn await_write_back(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    /// Like [`File::write_all_at`], for zeros that are no content and only prepare the space for later writes.
    fn write_padding_at(&self, offset: u64, zeros: &[u8]) -> io::Result<()> {
        self.write_all_at(offset, zeros)
    }

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `buf` or fails with `UnexpectedEof`.
    fn read_exact_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let got = self.read_at(offset, buf)?;
        if got == buf.len() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}
