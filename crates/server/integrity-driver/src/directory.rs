//! Detects files that are deleted or replaced under a running member. The member would keep writing to the old files,
//! and lose everything when it stops.

use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use nonpoison::Mutex;
use wal::MemberDir;

/// An idle member applies nothing, so a file also counts as foreign if the member has not opened it after this many
/// checks.
const IDLE_CHECKS_MAX: u32 = 3;

pub(crate) struct DirectoryWatch {
    log_dir: PathBuf,
    /// The device and the inode, which distinguish the directory from a new one with the same name.
    log_dir_identity: Option<(u64, u64)>,
    /// It has the log too, unless that is in `--wal-dir`.
    member_dir: PathBuf,
    database: PathBuf,
    open_database: Mutex<OpenDatabase>,
    newest_segment: Mutex<OsString>,
    open_segment: Mutex<OpenSegment>,
    lacks_database: AtomicBool,
}

/// Distinguishes a copy that has replaced the last segment from a segment that the member has created itself.
#[derive(Default)]
struct OpenSegment {
    identity: Option<(u64, u64)>,
    /// A file that was not open at the previous check. The member may just have been about to open it.
    doubted: Option<(u64, u64)>,
}

/// Distinguishes a file that has replaced the database from a snapshot that the member has installed itself.
#[derive(Default)]
struct OpenDatabase {
    identity: Option<(u64, u64)>,
    /// The applied index at the time when the file at this path was first found not to be open.
    doubted_at: Option<u64>,
    /// The number of checks since then during which no snapshot was being installed.
    idle_checks: u32,
}

/// What is missing. If several things are, it is the first of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Missing {
    /// The log, or the directory of the other files.
    Log,
    Database,
    /// The segment that the member appends to.
    LastSegment,
}

impl DirectoryWatch {
    pub fn new(dir: &MemberDir) -> DirectoryWatch {
        DirectoryWatch {
            log_dir: dir.wal().to_owned(),
            log_dir_identity: identity(dir.wal()).ok(),
            member_dir: dir.member(),
            database: dir.db(),
            open_database: Mutex::new(OpenDatabase { identity: identity(&dir.db()).ok(), ..OpenDatabase::default() }),
            newest_segment: Mutex::default(),
            open_segment: Mutex::default(),
            lacks_database: AtomicBool::new(false),
        }
    }

    /// Checks whether something is missing. Errors other than a missing file prove nothing, because the process may
    /// just be out of file descriptors.
    pub fn look(&self, applied_index: u64, is_installing: bool) -> Option<Missing> {
        if self.is_log_gone() {
            return Some(Missing::Log);
        }
        let lacks_database = identity(&self.database)
            .map_or_else(|error| is_gone(&error), |found| self.is_foreign(found, applied_index, is_installing));
        self.lacks_database.store(lacks_database, Ordering::Relaxed);
        if lacks_database {
            return Some(Missing::Database);
        }
        let found = self.list_newest_segment().ok()??;
        let before = std::mem::replace(&mut *self.newest_segment.lock(), found.clone());
        let is_replaced = identity(&self.log_dir.join(&found)).is_ok_and(|found| self.is_copy_of_segment(found));
        (found < before || is_replaced).then_some(Missing::LastSegment)
    }

    fn is_copy_of_segment(&self, found: (u64, u64)) -> bool {
        let mut open = self.open_segment.lock();
        if open.identity == Some(found) || is_written(found).unwrap_or(true) {
            *open = OpenSegment { identity: Some(found), doubted: None };
            return false;
        }
        let is_sure = open.doubted == Some(found);
        open.doubted = (!is_sure).then_some(found);
        is_sure
    }

    /// The applier has opened a snapshot that it installs before it applies anything more.
    fn is_foreign(&self, found: (u64, u64), applied_index: u64, is_installing: bool) -> bool {
        let mut open = self.open_database.lock();
        if open.identity == Some(found) || is_written(found).unwrap_or(true) {
            *open = OpenDatabase { identity: Some(found), ..OpenDatabase::default() };
            return false;
        }
        open.idle_checks = if is_installing { 0 } else { open.idle_checks.saturating_add(1) };
        applied_index > *open.doubted_at.get_or_insert(applied_index) || open.idle_checks > IDLE_CHECKS_MAX
    }

    pub fn is_log_gone(&self) -> bool {
        if identity(&self.member_dir).is_err_and(|error| is_gone(&error)) {
            return true;
        }
        let is_replaced = |found| self.log_dir_identity.is_some_and(|known| known != found);
        identity(&self.log_dir).map_or_else(|error| is_gone(&error), is_replaced)
            || self.list_newest_segment().is_ok_and(|newest| newest.is_none())
    }

    /// A repair has installed another file.
    pub fn note_new_database(&self) {
        self.lacks_database.store(false, Ordering::Relaxed);
    }

    /// As of the last [`DirectoryWatch::look`].
    pub fn lacks_database(&self) -> bool {
        self.lacks_database.load(Ordering::Relaxed)
    }

    fn list_newest_segment(&self) -> io::Result<Option<OsString>> {
        let names: Vec<OsString> =
            fs::read_dir(&self.log_dir)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<_>>()?;
        Ok(names.into_iter().filter(|name| name.to_str().is_some_and(wal::is_segment_name)).max())
    }
}

pub(crate) fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(path).map(|found| (found.dev(), found.ino()))
}

/// Whether this process has the file open for writing. The scrub opens files by their names too, but only to read them.
pub(crate) fn is_written(file: (u64, u64)) -> io::Result<bool> {
    os::process::has_open_for_writing(file)
}

fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}
