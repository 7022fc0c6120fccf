//! Reads a database without its lock, so also while its member runs. The checksums show whether the result is whole.

use std::io;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, File, Lock, Metadata, Open};

use super::ToolError;

/// An attempt to open the files fails if the member resizes the database or rewrites the checksums at that moment.
const OPEN_ATTEMPTS: usize = 5;
/// Only a member that writes pages faster than they can be copied needs more than a few.
const ROUNDS_MAX: usize = 1000;

pub(super) fn unlocked(disk: &Arc<dyn Disk>) -> Arc<dyn Disk> {
    Arc::new(Unlocked(disk.clone()))
}

/// The last commit of a database, if this file has its checksums. Pages may change while it is open.
pub(super) fn open_checked(disk: &Arc<dyn Disk>, db: &Path, checksums: &Path) -> Option<bolt::Db> {
    let unlocked = unlocked(disk);
    let options = bolt::Options { read_only: true, checksums: Some(checksums.to_owned()), ..bolt::Options::default() };
    // A caller that continues without checksums gets the same errors again, and reports them.
    let open = || bolt::Db::open(unlocked.clone(), db, options.clone()).ok();
    (0..OPEN_ATTEMPTS).find_map(|_| open().filter(|db| db.note().is_some()))
}

/// Writes one commit of the database to `target`, without a damaged page. Returns the damage that it has corrected.
pub(super) fn copy(
    disk: &Arc<dyn Disk>,
    db: &Path,
    checksums: &Path,
    target: &dyn File,
) -> Result<Option<bolt::Damage>, ToolError> {
    let mut copy = bolt::LiveCopy::default();
    for _ in 0..ROUNDS_MAX {
        if let Some(source) = open_checked(disk, db, checksums)
            && copy.advance(&source.read(), target)?
        {
            return Ok(copy.corrected());
        }
    }
    Err(ToolError::Changing { path: db.to_owned() })
}

/// Whether another process writes to the database.
pub(super) fn is_in_use(disk: &dyn Disk, db: &Path) -> bool {
    matches!(disk.open(db, Open::Read).and_then(|file| file.try_lock(Lock::FlockShared)), Ok(false))
}

/// A disk that can only be read, and on which every lock seems to be free.
struct Unlocked<T>(T);

fn refuse<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for Unlocked<Arc<dyn Disk>> {
    fn open(&self, path: &Path, _: Open) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Unlocked(self.0.open(path, Open::Read)?)))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.0.metadata(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn create_dir_all(&self, _: &Path, _: u32) -> io::Result<()> {
        refuse()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        refuse()
    }
}

impl File for Unlocked<Arc<dyn File>> {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buf)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn try_lock(&self, _: Lock) -> io::Result<bool> {
        Ok(true)
    }

    fn write_all_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        refuse()
    }

    fn sync_data(&self) -> io::Result<()> {
        refuse()
    }

    fn sync_all(&self) -> io::Result<()> {
        refuse()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        refuse()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        refuse()
    }
}

#[cfg(test)]
mod tests {
    use disk::MemDisk;

    use super::*;

    #[test]
    fn the_unlocked_disk_reads_a_locked_file_and_changes_nothing() {
        let (disk, dir, path) = (MemDisk::new(1), Path::new("/d"), Path::new("/d/file"));
        disk.create_dir_all(dir, 0o700).unwrap();
        let owner = disk.open(path, Open::Create { mode: 0o600 }).unwrap();
        owner.write_all_at(0, b"data").unwrap();
        assert!(!is_in_use(&disk, path));
        assert!(owner.try_lock(Lock::FlockExclusive).unwrap() && is_in_use(&disk, path));

        let unlocked = Unlocked(Arc::new(disk.clone()) as Arc<dyn Disk>);
        let (file, mut read) = (unlocked.open(path, Open::Write).unwrap(), [0; 9]);
        assert!(file.try_lock(Lock::FlockShared).unwrap());
        assert_eq!((file.read_at(1, &mut read).unwrap(), &read[..3], file.len().unwrap()), (3, &b"ata"[..], 4));
        assert_eq!((unlocked.list(dir).unwrap(), unlocked.metadata(path).unwrap().len), (vec!["file".to_owned()], 4));

        let operations = disk.operations();
        let changes = [
            unlocked.create_dir_all(Path::new("/other"), 0o700),
            unlocked.rename(path, Path::new("/d/other")),
            unlocked.remove_file(path),
            unlocked.remove_dir_all(dir),
            unlocked.sync_dir(dir),
            file.write_all_at(0, b"x"),
            file.sync_data(),
            file.sync_all(),
            file.set_len(0),
            file.allocate(9),
        ];
        assert_eq!(
            changes.map(|result| result.map_err(|error| error.kind())),
            [Err(io::ErrorKind::ReadOnlyFilesystem); 10]
        );
        assert_eq!(disk.operations(), operations);
    }
}
