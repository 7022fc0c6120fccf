//! Writes a folder. The new files are gathered apart, and replace the old ones only when all are there.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use gotext::io_error_text;
use walkdir::WalkDir;

use super::names::{self, VALUE_SUFFIX};
use super::{STAGING, entries, walk_error};
use crate::{Error, Result};

pub struct FolderWriter {
    root: PathBuf,
    staging: PathBuf,
    /// Whether the old files may be incomplete. The staging folder then stays after a failure, as the sign of that.
    is_damaged: bool,
}

impl FolderWriter {
    /// Whether a folder has anything that [`FolderWriter::finish`] would remove.
    pub fn has_keys(root: &Path) -> bool {
        root.is_dir() && entries(WalkDir::new(root)).next().is_some()
    }

    pub fn create(root: &Path) -> Result<FolderWriter> {
        fs::create_dir_all(root)?;
        let staging = root.join(STAGING);
        let is_damaged = staging.symlink_metadata().is_ok();
        if is_damaged {
            fs::remove_dir_all(&staging)?;
        }
        DirBuilder::new().mode(0o700).create(&staging)?;
        Ok(FolderWriter { root: root.to_owned(), staging, is_damaged })
    }

    /// Keys must come in their order.
    pub fn write(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let name = names::path_of(key);
        let path = self.staging.join(&name);
        let file = File::create_new(&path).or_else(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => {
                path.parent().map_or(Ok(()), make_folder).and_then(|()| File::create_new(&path))
            }
            _ => Err(error),
        });
        file.and_then(|mut file| file.write_all(value)).map_err(|error| match error.kind() {
            ErrorKind::InvalidFilename => Error::of_path(&name, "the key is too long for a path; use another format"),
            _ => Error::of_path(&name, io_error_text(&error)),
        })
    }

    /// Replaces the files that an import would read, and leaves the others, such as those of git. Follows no link.
    /// Returns the number of old files that have no successor.
    pub fn finish(mut self) -> Result<u64> {
        self.is_damaged = true;
        let (mut folders, mut removed) = (Vec::new(), 0);
        for entry in entries(WalkDir::new(&self.root)) {
            let entry = entry.map_err(|error| walk_error(&self.root, &error))?;
            let old = entry.metadata().map_err(|error| walk_error(&self.root, &error))?;
            let new = self.staging.join(entry.path().strip_prefix(&self.root).expect("a walk stays below its root"));
            match new.metadata() {
                Ok(found) if found.file_type() == old.file_type() => inherit_access(&new, &old)?,
                Ok(_) => {}
                Err(_) => removed += u64::from(!old.is_dir()),
            }
            // A walk is done with a folder when it comes to an entry that is no deeper.
            folders.drain((entry.depth() - 1).min(folders.len())..).rev().try_for_each(remove_if_empty)?;
            if entry.file_type().is_dir() { folders.push(entry.into_path()) } else { fs::remove_file(entry.path())? }
        }
        folders.into_iter().rev().try_for_each(remove_if_empty)?;
        move_content(&self.staging, &self.root)?;
        Ok(removed)
    }
}

/// Gives a new file or folder the permissions of the one that it replaces, and its owner and group where that is allowed.
pub fn inherit_access(new: &Path, old: &Metadata) -> io::Result<()> {
    let _only_root_may = chown(new, Some(old.uid()), Some(old.gid())).or_else(|_| chown(new, None, Some(old.gid())));
    fs::set_permissions(new, Permissions::from_mode(old.mode() & 0o777))
}

impl Drop for FolderWriter {
    fn drop(&mut self) {
        if !self.is_damaged {
            // If it stays, an import says so, and the next export removes it.
            let _stays = fs::remove_dir_all(&self.staging);
        }
    }
}

/// A key comes before the keys below it, so its file may have to make way.
fn make_folder(path: &Path) -> io::Result<()> {
    if let Some(file) = path.ancestors().find(|above| above.exists()).filter(|above| above.is_file()) {
        fs::rename(file, beside_folder(file))?;
    }
    fs::create_dir_all(path)
}

fn beside_folder(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(VALUE_SUFFIX);
    name.into()
}

fn remove_if_empty(folder: PathBuf) -> io::Result<()> {
    fs::remove_dir(folder)
        .or_else(|error| if error.kind() == ErrorKind::DirectoryNotEmpty { Ok(()) } else { Err(error) })
}

/// `to` has only ignored files, and folders with them. Removes `from`.
fn move_content(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        match (target.is_dir(), entry.file_type()?.is_dir()) {
            (true, true) => move_content(&entry.path(), &target)?,
            (true, false) => fs::rename(entry.path(), beside_folder(&target))?,
            (false, _) => fs::rename(entry.path(), target)?,
        }
    }
    fs::remove_dir(from)
}
