//! Facts about a path and the file system that holds it.

use std::io;
use std::path::Path;

use rustix::fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags};

/// The space that a user without privileges may fill. `None` if it is unknown: some network and FUSE file systems report
/// no size at all.
pub fn free_bytes(path: &Path) -> Option<u64> {
    let space = rustix::fs::statvfs(path).ok().filter(|space| space.f_blocks > 0)?;
    Some(space.f_bavail.saturating_mul(space.f_frsize))
}

/// `None` if it is unknown: some file systems report no inodes at all.
pub fn free_inodes(path: &Path) -> Option<u64> {
    rustix::fs::statvfs(path).ok().filter(|space| space.f_files > 0).map(|space| space.f_favail)
}

/// Whether the files there are known to be lost when the machine stops.
pub fn is_in_memory(path: &Path) -> bool {
    // From statfs(2) of Linux.
    const TMPFS_MAGIC: i128 = 0x0102_1994;
    const RAMFS_MAGIC: i128 = 0x8584_58f6;
    rustix::fs::statfs(path).is_ok_and(|found| [TMPFS_MAGIC, RAMFS_MAGIC].contains(&i128::from(found.f_type)))
}

pub fn is_mount_point(path: &Path) -> bool {
    let found = rustix::fs::statx(CWD, path, AtFlags::empty(), StatxFlags::TYPE);
    found.is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// Fails as a write by this process would, without opening the file.
pub fn check_writable(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS)?)
}

/// Whether the path names a descriptor of this process instead of a file.
pub fn names_descriptor(path: &Path) -> bool {
    ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc/self/fd"].iter().any(|name| path.starts_with(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_without_a_size_is_not_full() {
        assert_eq!(free_bytes(Path::new("/proc")), None);
        assert_eq!(free_inodes(Path::new("/proc")), None);
        assert!(free_bytes(tempfile::tempdir().unwrap().path()).is_some());
    }
}
