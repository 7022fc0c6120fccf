//! Marks a data directory while a command creates it. No member starts on a marked directory, and the next such command
//! removes what an interrupted one has left.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Disk, File, Lock, Open};
use wal::{MemberDir, layout};

use super::{ToolError, io_error};

/// The marker is locked while this exists.
pub(super) struct Unfinished<'a> {
    disk: &'a dyn Disk,
    dir: &'a MemberDir,
    had_data_dir: bool,
    _lock: Arc<dyn File>,
}

pub(crate) fn is_marked(disk: &dyn Disk, data_dir: &Path) -> bool {
    // A problem with the directory is reported by the next step.
    disk.exists(&marker(data_dir)).unwrap_or(false)
}

/// Whether an interrupted command was creating this log. One outside the marked directory may have become another
/// member's since, so it never counts.
pub(super) fn owns_log(disk: &dyn Disk, dir: &MemberDir) -> bool {
    dir.wal() == dir.path(layout::WAL) && is_marked(disk, dir.data_dir())
}

fn marker(data_dir: &Path) -> PathBuf {
    MemberDir::new(data_dir, None).path(layout::UNFINISHED_RESTORE)
}

fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), ToolError> {
    match disk.remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error("cannot remove", dir)(error)),
        _ => Ok(()),
    }
}

impl<'a> Unfinished<'a> {
    /// Runs `create` on a marked directory, which must have no member unless it is marked already. A failure leaves
    /// nothing behind.
    pub fn create<T, E: From<ToolError>>(
        disk: &'a dyn Disk,
        dir: &'a MemberDir,
        create: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let unfinished = Unfinished::begin(disk, dir)?;
        let created = dir.prepare(disk).map_err(|error| ToolError::from(error).into()).and_then(|_| create());
        match &created {
            Ok(_) => unfinished.unmark()?,
            // Only the first error is reported. Whatever can't be removed stays marked as unfinished.
            Err(_) => drop(unfinished.undo()),
        }
        created
    }

    fn begin(disk: &'a dyn Disk, dir: &'a MemberDir) -> Result<Unfinished<'a>, ToolError> {
        let (data_dir, path) = (dir.data_dir(), marker(dir.data_dir()));
        let had_data_dir = disk.exists(data_dir).unwrap_or(true);
        dir.create_data_dir(disk)?;
        let file = disk.open(&path, Open::Create { mode: 0o600 }).map_err(io_error("cannot create", &path))?;
        if !file.try_lock(Lock::FlockExclusive).map_err(io_error("cannot lock", &path))? {
            return Err(ToolError::BeingCreated { path: data_dir.to_owned() });
        }
        remove(disk, &dir.member())?;
        file.sync_all().and_then(|()| disk.sync_dir(data_dir)).map_err(io_error("cannot write", &path))?;
        Ok(Unfinished { disk, dir, had_data_dir, _lock: file })
    }

    fn unmark(&self) -> Result<(), ToolError> {
        let path = marker(self.dir.data_dir());
        self.disk
            .remove_file(&path)
            .and_then(|()| self.disk.sync_dir(self.dir.data_dir()))
            .map_err(io_error("cannot remove", &path))
    }

    fn undo(&self) -> Result<(), ToolError> {
        remove(self.disk, &self.dir.member())?;
        self.unmark()?;
        if self.had_data_dir { Ok(()) } else { remove(self.disk, self.dir.data_dir()) }
    }
}
