//! The directory of a member: paths, modes, clean-up at the start, and purging.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Disk, File, Lock, Open};

use crate::error::Context;
use crate::layout::{self, Name, Parent};
use crate::open::lock_file;
use crate::{WalError, names};

/// The mode of all directories of a member.
pub(crate) const DIR_MODE: u32 = 0o700;

/// The paths in a data directory.
#[derive(Clone, Debug)]
pub struct MemberDir {
    data_dir: PathBuf,
    wal_dir: PathBuf,
}

/// The result of preparing a directory.
#[derive(Clone, Debug, Default)]
pub struct PreparedDir {
    /// Existing directories with another mode than 0700, which deserve a warning.
    pub open_modes: Vec<(PathBuf, u32)>,
    /// Removed leftovers of an earlier process.
    pub removed: Vec<PathBuf>,
}

impl MemberDir {
    /// `wal_dir` is an optional separate directory for the log.
    pub fn new(data_dir: &Path, wal_dir: Option<&Path>) -> MemberDir {
        let wal_dir = wal_dir.filter(|dir| !dir.as_os_str().is_empty());
        MemberDir {
            data_dir: data_dir.to_path_buf(),
            wal_dir: wal_dir
                .map_or_else(|| data_dir.join(layout::MEMBER.text).join(layout::WAL.text), Path::to_path_buf),
        }
    }

    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    pub fn parent(&self, parent: Parent) -> PathBuf {
        match parent {
            Parent::DataDir => self.data_dir.clone(),
            Parent::Member => self.member(),
            Parent::Snap => self.snap(),
            Parent::Log => self.wal_dir.clone(),
        }
    }

    /// For a name without a `*`. The log's directory is [`MemberDir::wal`], which may be elsewhere.
    pub fn path(&self, name: Name) -> PathBuf {
        self.parent(name.parent).join(name.text)
    }

    pub fn member(&self) -> PathBuf {
        self.path(layout::MEMBER)
    }

    pub fn wal(&self) -> &Path {
        &self.wal_dir
    }

    pub fn snap(&self) -> PathBuf {
        self.path(layout::SNAP)
    }

    /// The bbolt file with the v3 state.
    pub fn db(&self) -> PathBuf {
        self.path(layout::DB)
    }

    /// The key index file. It is outside `snap`, where etcd warns of unknown files.
    pub fn key_index(&self) -> PathBuf {
        self.path(layout::KEY_INDEX)
    }

    /// The checksums of the database's pages.
    pub fn checksums(&self) -> PathBuf {
        self.path(layout::CHECKSUMS)
    }

    /// The temporary file of the `n`-th defragmentation.
    pub fn db_tmp(&self, n: u64) -> PathBuf {
        self.snap().join(layout::DEFRAGMENTED_DB.with(n))
    }

    /// The temporary file of a database that is being received.
    pub fn receiving(&self, n: u64) -> PathBuf {
        self.snap().join(layout::INCOMPLETE.with(n))
    }

    /// Durably creates only the data directory, if it is missing.
    pub fn create_data_dir(&self, disk: &dyn Disk) -> Result<(), WalError> {
        if disk.exists(&self.data_dir).context("stat", &self.data_dir)? {
            return Ok(());
        }
        create_dir_durably(disk, &self.data_dir, DIR_MODE)
    }

    /// Durably creates the directories (0700), checks that they are writable, and removes incomplete files of an
    /// earlier process. Fails with `Locked` while another process uses the directory. The directory of the log is
    /// created together with the log.
    pub fn prepare(&self, disk: &dyn Disk) -> Result<PreparedDir, WalError> {
        let mut prepared = PreparedDir::default();
        let mut found_dirs = Vec::new();
        for dir in [self.data_dir.clone(), self.member(), self.snap()] {
            match disk.metadata(&dir) {
                Ok(found) => {
                    if found.mode & 0o777 != DIR_MODE {
                        prepared.open_modes.push((dir.clone(), found.mode));
                    }
                    found_dirs.push(dir.clone());
                }
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    create_dir_durably(disk, &dir, DIR_MODE)?;
                }
                Err(error) => return Err(error).context("stat", &dir),
            }
            check_writable(disk, &dir)?;
        }
        if disk.exists(&self.wal_dir).context("stat", &self.wal_dir)? {
            let mode = disk.metadata(&self.wal_dir).context("stat", &self.wal_dir)?.mode;
            if mode & 0o777 != DIR_MODE {
                prepared.open_modes.push((self.wal_dir.clone(), mode));
            }
        }
        self.check_unused(disk)?;
        // An earlier process may have created them but crashed before that was durable. A process that waits for
        // the lock does not get here, so it does not disturb the running one with syncs.
        for dir in &found_dirs {
            sync_parent(disk, dir)?;
        }
        self.clean_up(disk, &mut prepared.removed)?;
        Ok(prepared)
    }

    /// Fails with `Locked` while another process writes the log. Otherwise a process that waits for the directory
    /// would remove files that the running one is still writing.
    fn check_unused(&self, disk: &dyn Disk) -> Result<(), WalError> {
        if !disk.exists(&self.wal_dir).context("stat", &self.wal_dir)? {
            return Ok(());
        }
        let (segments, _) = names::list(disk, &self.wal_dir)?;
        let Some(last) = segments.last() else { return Ok(()) };
        let path = self.wal_dir.join(last.file_name());
        let file = disk.open(&path, Open::Write).context("open", &path)?;
        lock_file(&*file, &path)
    }

    fn clean_up(&self, disk: &dyn Disk, removed: &mut Vec<PathBuf>) -> Result<(), WalError> {
        let snap = self.snap();
        for name in disk.list(&snap).context("list", &snap)? {
            if [layout::INCOMPLETE, layout::DEFRAGMENTED_DB].iter().any(|it| it.matches(&name)) || name == "db.tmp" {
                let path = snap.join(name);
                disk.remove_file(&path).context("remove", &path)?;
                removed.push(path);
            }
        }
        Ok(())
    }

    /// The number of segments that end before `index`, and that of the others.
    pub fn segments_around(&self, disk: &dyn Disk, index: u64) -> Result<(usize, usize), WalError> {
        let (segments, _) = names::list(disk, &self.wal_dir)?;
        let later = names::from_index(&segments, index).unwrap_or(&segments).len();
        Ok((segments.len() - later, later))
    }

    /// Removes the snapshot files except the newest `keep` (0 = keep all). Returns the removed paths.
    pub fn purge_snapshots(&self, disk: &dyn Disk, keep: usize) -> Result<Vec<PathBuf>, WalError> {
        let dir = self.snap();
        let mut files = disk.list(&dir).context("list", &dir)?;
        files.retain(|name| name.strip_suffix(".snap").and_then(names::parse_pair).is_some());
        let removed: Vec<PathBuf> = surplus(&files, keep).iter().map(|name| dir.join(name)).collect();
        for path in &removed {
            disk.remove_file(path).context("remove", path)?;
        }
        if !removed.is_empty() {
            disk.sync_dir(&dir).context("sync", &dir)?;
        }
        Ok(removed)
    }

    /// Removes up to `count` of the oldest segments, except the newest `keep` (0 = keep all), and stops at a locked
    /// one. Returns the removed paths, or `Locked` if another program evidently holds the oldest.
    pub fn purge_segments(&self, disk: &dyn Disk, keep: usize, count: usize) -> Result<Vec<PathBuf>, WalError> {
        let (segments, _) = names::list(disk, &self.wal_dir)?;
        let paths: Vec<PathBuf> =
            surplus(&segments, keep).iter().map(|name| self.wal_dir.join(name.file_name())).collect();
        let mut removed = Vec::new();
        for path in paths.iter().take(count) {
            let Some(_lock) = try_lock(disk, path)? else { break };
            disk.remove_file(path).context("remove", path)?;
            removed.push(path.clone());
        }
        if !removed.is_empty() {
            disk.sync_dir(&self.wal_dir).context("sync", &self.wal_dir)?;
        } else if let [oldest, next, ..] = &paths[..] {
            // The log releases its segments oldest first, and may be doing so right now. That is why the locks are
            // tested in this order.
            if count > 0 && try_lock(disk, next)?.is_some() && try_lock(disk, oldest)?.is_none() {
                return Err(WalError::Locked { file: oldest.clone() });
            }
        }
        Ok(removed)
    }
}

/// All but the last `keep`; none for 0.
fn surplus<T>(files: &[T], keep: usize) -> &[T] {
    if keep == 0 { &[] } else { &files[..files.len().saturating_sub(keep)] }
}

fn try_lock(disk: &dyn Disk, path: &Path) -> Result<Option<Arc<dyn File>>, WalError> {
    let file = disk.open(path, Open::Write).context("open", path)?;
    Ok(file.try_lock(Lock::OpenFileDescription).context("lock", path)?.then_some(file))
}

/// Writes and removes a file, to detect an unwritable directory immediately.
fn check_writable(disk: &dyn Disk, dir: &Path) -> Result<(), WalError> {
    let path = dir.join(".touch");
    drop(disk.open(&path, Open::Create { mode: 0o600 }).context("write to the directory of", &path)?);
    disk.remove_file(&path).context("remove", &path)
}

/// Makes the name of a directory durable. Ignores errors for directories that another user created, which we may be
/// unable to sync: parents without read permission, read-only file systems, and file systems that do not support it
/// (the directory may be a mount point).
pub(crate) fn sync_parent(disk: &dyn Disk, dir: &Path) -> Result<(), WalError> {
    use std::io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    match disk.sync_dir(&parent(dir)) {
        Err(error) if matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | InvalidInput | Unsupported) => {
            Ok(())
        }
        outcome => outcome.context("sync the parent of", dir),
    }
}

/// The parent directory. For a relative path without one, the current directory.
pub(crate) fn parent(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_path_buf(),
        Some(_) => PathBuf::from("."),
        None => PathBuf::from("/"),
    }
}

/// Creates a directory and its missing parents. Each is durable before it is used.
pub(crate) fn create_dir_durably(disk: &dyn Disk, dir: &Path, mode: u32) -> Result<(), WalError> {
    let mut missing = Vec::new();
    let mut at = dir.to_path_buf();
    while !disk.exists(&at).context("stat", &at)? {
        let above = parent(&at);
        missing.push(at);
        at = above;
    }
    for dir in missing.iter().rev() {
        disk.create_dir_all(dir, mode).context("create", dir)?;
        let above = parent(dir);
        disk.sync_dir(&above).context("sync", &above)?;
    }
    Ok(())
}
