//! An archive in a folder, which several machines may share.
//!
//! An object gets its name only when it is complete and synced. Files and folders that are made here belong to their
//! owner alone; `object_store` would leave that to the umask, so this store does not use it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use archive::store::{Listed, Store, StoreError};
use bytes::Bytes;
use nonpoison::Mutex;

use crate::failure::Action;
use crate::{check_name, check_size, is_name};

/// The folder of files that are still being written. No object can have this name.
const INCOMING: &str = ".incoming";
/// The age at which a file in `INCOMING` counts as left by a crash. Removing one too early only fails its creation.
const LEFTOVER_AGE: Duration = Duration::from_hours(1);

/// A network share that hangs must not keep a member from starting.
const FIRST_LOOK_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct FolderStore {
    root: PathBuf,
    /// The innermost mount point on the way to `root` that this process has seen.
    mount: Mutex<PathBuf>,
}

impl FolderStore {
    pub fn new(path: &Path) -> Result<FolderStore, String> {
        let root = std::path::absolute(path).map_err(|error| error.to_string())?;
        let ((sender, is_file), looked_at) = (mpsc::channel(), root.clone());
        // The receiver is gone after the timeout. Without a thread, the first call reports the mistake.
        drop(std::thread::Builder::new().spawn(move || sender.send(looked_at.exists() && !looked_at.is_dir())));
        if is_file.recv_timeout(FIRST_LOOK_TIMEOUT) == Ok(true) {
            return Err("it is a file, not a directory".into());
        }
        Ok(FolderStore { root, mount: Mutex::default() })
    }

    fn path(&self, name: &str) -> Result<PathBuf, StoreError> {
        self.check_mount()?;
        check_name(name).map(|()| self.root.join(name))
    }

    /// Checks that the network share is still mounted. Otherwise its objects would seem lost, and new ones would be
    /// written to the disk below the mount point.
    fn check_mount(&self) -> Result<(), StoreError> {
        let now = self.root.ancestors().find(|path| os::file_system::is_mount_point(path)).unwrap_or(Path::new(""));
        let mut known = self.mount.lock();
        if !now.starts_with(&*known) {
            return Err(StoreError::Unavailable(format!("nothing is mounted at {} any more", known.display())));
        }
        now.clone_into(&mut known);
        Ok(())
    }

    /// Returns whether the file is new.
    fn write(&self, path: &Path, content: &[u8]) -> io::Result<bool> {
        let (incoming, folder) = (self.root.join(INCOMING), path.parent().unwrap_or(&self.root));
        create_folder(&incoming)?;
        remove_leftovers(&incoming)?;
        let mut file = tempfile::NamedTempFile::new_in(&incoming)?;
        file.write_all(content)?;
        file.as_file().sync_all()?;
        create_folder(folder)?;
        let is_new = match file.persist_noclobber(path) {
            Ok(_) => true,
            Err(failure) if failure.error.kind() == ErrorKind::AlreadyExists => false,
            Err(failure) => return Err(failure.error),
        };
        // Sync even if the file or directory already existed, because its creator may have stopped before the sync.
        path.ancestors().skip(1).take_while(|folder| folder.starts_with(&self.root)).try_for_each(sync_folder)?;
        Ok(is_new)
    }

    fn walk(&self, folder: &str, after: Option<&str>, listed: &mut Vec<Listed>) -> io::Result<()> {
        let Some(entries) = unless_missing(fs::read_dir(self.root.join(folder)))? else { return Ok(()) };
        for entry in entries {
            let entry = entry?;
            let name = format!("{folder}/{}", entry.file_name().to_string_lossy());
            if !is_name(&name) {
                continue;
            }
            if entry.file_type()?.is_dir() {
                self.walk(&name, after, listed)?;
            } else if after.is_none_or(|after| name.as_str() > after) {
                let file = unless_missing(fs::metadata(entry.path()))?.filter(fs::Metadata::is_file);
                listed.extend(file.map(|file| Listed { name, size_bytes: file.len() }));
            }
        }
        Ok(())
    }
}

impl Store for FolderStore {
    fn create(&self, name: &str, content: Bytes) -> Result<(), StoreError> {
        let path = self.path(name)?;
        let is_new = self.write(&path, &content).map_err(failed(Action::Create, &path))?;
        if is_new { Ok(()) } else { Err(StoreError::Exists(name.into())) }
    }

    fn get(&self, name: &str) -> Result<Bytes, StoreError> {
        let path = self.path(name)?;
        let missing = || StoreError::Missing(name.into());
        let file = unless_missing(fs::metadata(&path)).map_err(failed(Action::Read, &path))?;
        check_size(name, file.filter(fs::Metadata::is_file).ok_or_else(missing)?.len())?;
        unless_missing(fs::read(&path)).map_err(failed(Action::Read, &path))?.map(Bytes::from).ok_or_else(missing)
    }

    fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, StoreError> {
        let folder = folder.trim_end_matches('/');
        let path = self.path(folder)?;
        let mut listed = Vec::new();
        self.walk(folder, after, &mut listed).map_err(failed(Action::List, &path))?;
        listed.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(listed)
    }

    /// Not synced: an object that comes back after a crash is deleted again.
    fn delete(&self, name: &str) -> Result<(), StoreError> {
        let path = self.path(name)?;
        unless_missing(fs::remove_file(&path)).map_err(failed(Action::Delete, &path))?;
        // Inner folders go with their last object. Removing one that is not empty fails, as intended.
        for folder in path.ancestors().skip(1).take(name.matches('/').count().saturating_sub(1)) {
            drop(fs::remove_dir(folder));
        }
        Ok(())
    }
}

fn create_folder(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| !path.is_dir()) else { return Ok(()) };
    create_folder(parent)?;
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => sync_folder(parent),
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    match File::open(path)?.sync_all() {
        // Some network file systems cannot sync a folder; their server makes a new name durable by itself.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        other => other,
    }
}

fn remove_leftovers(incoming: &Path) -> io::Result<()> {
    for entry in fs::read_dir(incoming)? {
        let entry = entry?;
        let modified = entry.metadata().and_then(|file| file.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > LEFTOVER_AGE)) {
            // A leftover that stays only takes space.
            drop(fs::remove_file(entry.path()));
        }
    }
    Ok(())
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

fn failed(action: Action, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    move |error| {
        let text = action.failed(&path.display().to_string(), &error.to_string());
        match error.kind() {
            ErrorKind::PermissionDenied | ErrorKind::NotADirectory | ErrorKind::ReadOnlyFilesystem => {
                StoreError::Refused(text)
            }
            _ => StoreError::Unavailable(text),
        }
    }
}
