//! Writing a file under a temporary name and then renaming it, so that readers never see a part of it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::{Disk, File, Open};

/// Replaces the file at `path` with `content`. After a crash, it has either the old or the new content.
pub fn replace_file(disk: &dyn Disk, path: &Path, temporary: &Path, mode: u32, content: &[u8]) -> io::Result<()> {
    write_and_rename(disk, path, temporary, mode, |file| {
        file.write_all_at(0, content)?;
        file.sync_all()
    })?;
    disk.sync_dir(path.parent().unwrap_or(Path::new("")))
}

/// Lets `write` fill an empty file at `temporary`, and then renames that file to `path`. The umask applies to `mode`.
///
/// This syncs nothing: a caller that needs durability syncs the file in `write`, and the directory afterwards. After a
/// failure the temporary file stays, and the next call reuses it.
pub fn write_and_rename<T>(
    disk: &dyn Disk,
    path: &Path,
    temporary: &Path,
    mode: u32,
    write: impl FnOnce(Arc<dyn File>) -> io::Result<T>,
) -> io::Result<T> {
    let file = disk.open(temporary, Open::Create { mode })?;
    file.set_len(0)?;
    let written = write(file)?;
    disk.rename(temporary, path)?;
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemDisk;

    fn content(disk: &MemDisk, path: &Path) -> Vec<u8> {
        let file = disk.open(path, Open::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(0, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_failed_write_changes_nothing_and_a_replacement_survives_a_power_loss() {
        let (path, temporary) = (Path::new("/file"), Path::new("/file.tmp"));
        for seed in 0..20 {
            let disk = MemDisk::new(seed);
            replace_file(&disk, path, temporary, 0o600, b"old").unwrap();
            let fail = |file: Arc<dyn File>| -> io::Result<()> {
                file.write_all_at(0, b"a long leftover")?;
                Err(io::ErrorKind::StorageFull.into())
            };
            assert!(write_and_rename(&disk, path, temporary, 0o600, fail).is_err());
            assert_eq!(content(&disk, path), b"old");

            replace_file(&disk, path, temporary, 0o600, b"new").unwrap();
            let disk = disk.power_loss();
            assert_eq!(content(&disk, path), b"new", "seed {seed}");
            assert_eq!(disk.metadata(path).unwrap().mode, 0o600);
            assert!(!disk.exists(temporary).unwrap());
        }
    }
}
