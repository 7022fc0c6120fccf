//! Keeps data that a member discards, in directories at the top of its data directory.
//!
//! There are two kinds of copies. A *precaution* is deleted automatically to make room for newer copies, if the disk
//! is short of space, or by a defragmentation. The other kind may be the only copy of the newest data, so only an operator deletes it. A member
//! that has [`KEPT_MAX`] such copies refuses to discard more data.
//!
//! `member`, `snap` and the log may each be on a different file system. So files are handled one by one, and are copied
//! if they can't be linked or renamed.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use disk::{Disk, Open};

use crate::layout::{self, Name, Owner, Parent};
use crate::member::{DIR_MODE, create_dir_durably, parent};
use crate::{MemberDir, SEGMENT_BYTES};

/// The maximum number of copies that only an operator may delete.
pub const KEPT_MAX: usize = 10;
/// The directory of a repair stays for this long, even after its files are deleted, because repairs are counted by
/// their directories.
pub const REPAIR_MEMORY: Duration = Duration::from_hours(24);
/// The log must still be able to begin new segments.
const LOG_RESERVE_BYTES: u64 = 2 * SEGMENT_BYTES;

/// Why data was set aside. [`Reason::name`] has the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Replaced,
    Overwritten,
    Differed,
    Diverged,
    Removed,
}

impl Reason {
    const ALL: [Reason; 5] =
        [Reason::Replaced, Reason::Overwritten, Reason::Differed, Reason::Diverged, Reason::Removed];

    pub fn name(self) -> Name {
        match self {
            Reason::Replaced => layout::REPLACED,
            Reason::Overwritten => layout::OVERWRITTEN,
            Reason::Differed => layout::DIFFERED,
            Reason::Diverged => layout::DIVERGED,
            Reason::Removed => layout::REMOVED,
        }
    }

    pub fn is_precaution(self) -> bool {
        matches!(self, Reason::Replaced | Reason::Overwritten)
    }
}

/// A directory with data that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    pub reason: Reason,
    pub unix_secs: u64,
    pub path: PathBuf,
}

impl Kept {
    pub fn age(&self, now_unix_secs: u64) -> Duration {
        Duration::from_secs(now_unix_secs.saturating_sub(self.unix_secs))
    }

    /// Durably deletes a precaution. The directory of a repair stays for [`REPAIR_MEMORY`].
    pub fn delete(&self, disk: &dyn Disk, now_unix_secs: u64) -> io::Result<()> {
        assert!(self.reason.is_precaution(), "only an operator may delete {}", self.path.display());
        delete_old_copy(disk, self, now_unix_secs)?;
        if disk.exists(&self.path)? { disk.sync_dir(&self.path) } else { disk.sync_dir(&parent(&self.path)) }
    }
}

impl MemberDir {
    /// The copies, oldest first. Empty if the data directory can't be listed.
    pub fn kept(&self, disk: &dyn Disk) -> Vec<Kept> {
        let parse = |name: &String| {
            let of = |reason: Reason| Some((reason, reason.name().number_in(name)?));
            let (reason, unix_secs) = Reason::ALL.into_iter().find_map(of)?;
            // A higher number is not a valid time, and the next copy could not get a higher one.
            u32::try_from(unix_secs).is_ok().then(|| Kept { reason, unix_secs, path: self.data_dir().join(name) })
        };
        let mut kept: Vec<Kept> = disk.list(self.data_dir()).unwrap_or_default().iter().filter_map(parse).collect();
        kept.sort_by_key(|kept| kept.unix_secs);
        kept
    }

    /// How long ago data was set aside for this reason, each time.
    pub fn kept_ages(&self, disk: &dyn Disk, reason: Reason, now_unix_secs: u64) -> Vec<Duration> {
        self.kept(disk).iter().filter(|kept| kept.reason == reason).map(|kept| kept.age(now_unix_secs)).collect()
    }

    /// Fails if the member already has the maximum number of copies that only an operator may delete.
    pub fn check_kept_bound(&self, disk: &dyn Disk) -> io::Result<()> {
        if self.kept(disk).iter().filter(|kept| !kept.reason.is_precaution()).count() < KEPT_MAX {
            return Ok(());
        }
        let dir = self.data_dir().display();
        Err(io::Error::other(format!(
            "{dir} has {KEPT_MAX} directories with old data; delete those that you no longer need"
        )))
    }

    /// Durably creates the directory for another copy. If the new copy is a precaution, all earlier precautions except
    /// the newest are deleted.
    pub fn begin_aside(&self, disk: &dyn Disk, reason: Reason, now_unix_secs: u64) -> io::Result<PathBuf> {
        if reason.is_precaution() {
            for old in self.precautions(disk).iter().rev().skip(1) {
                delete_old_copy(disk, old, now_unix_secs)?;
            }
        } else {
            self.check_kept_bound(disk)?;
        }
        // It sorts last even if the clock was set back.
        let unix_secs = self.kept(disk).last().map_or(now_unix_secs, |last| now_unix_secs.max(last.unix_secs + 1));
        let path = self.data_dir().join(reason.name().with(unix_secs));
        disk.create_dir_all(&path, DIR_MODE)?;
        disk.sync_dir(self.data_dir())?;
        Ok(path)
    }

    /// Durably keeps the database and its checksums, just before they are replaced, and returns the new directory. They stay
    /// in place too, so the member can start whenever it is interrupted. Nobody may write to them meanwhile.
    pub fn keep_database(&self, disk: &dyn Disk, reason: Reason, now_unix_secs: u64) -> io::Result<PathBuf> {
        let target = self.begin_aside(disk, reason, now_unix_secs)?;
        // Checksums without their database are of no use.
        let mut names = [layout::DB, layout::CHECKSUMS]
            .into_iter()
            .take_while(|name| disk.exists(&self.path(*name)).unwrap_or(true));
        let kept = names.try_for_each(|name| link_or_copy(disk, &self.path(name), &target.join(name.text)));
        match kept.and_then(|()| disk.sync_dir(&target)) {
            Ok(()) => Ok(target),
            Err(error) => {
                // The first error is the one to report.
                drop(disk.remove_dir_all(&target));
                Err(error)
            }
        }
    }

    /// Moves the member's files into `target`, which becomes a data directory itself. It can be repeated after an
    /// interruption. The log goes first, so while `target` has none, nothing has been moved.
    pub fn move_aside(&self, disk: &dyn Disk, target: &Path) -> io::Result<()> {
        let target = MemberDir::new(target, None);
        for place in [Parent::Log, Parent::Snap, Parent::Member] {
            let (from, to) = (self.parent(place), target.parent(place));
            let names = match disk.list(&from) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                listed => listed?,
            };
            create_dir_durably(disk, &to, DIR_MODE).map_err(io::Error::other)?;
            // A mount may have other things too, such as `lost+found`.
            let is_moved = |row: &Name| place != Parent::Member || row.owner == Owner::Quorate;
            for name in names.iter().filter(|name| layout::find(place, name).is_some_and(is_moved)) {
                move_file(disk, &from.join(name), &to.join(name))?;
            }
            disk.sync_dir(&to)?;
            disk.sync_dir(&from)?;
        }
        Ok(())
    }

    /// Deletes precautions, the oldest first, until their disk has room for the database to grow and to be replaced.
    /// Returns their directories.
    pub fn make_room(&self, disk: &dyn Disk, now_unix_secs: u64) -> io::Result<Vec<PathBuf>> {
        let mut deleted = Vec::new();
        for old in self.precautions(disk) {
            let database_bytes = disk.metadata(&self.db()).map_or(0, |found| found.len);
            if has_room(disk, self.data_dir(), 2 * database_bytes) {
                break;
            }
            delete_old_copy(disk, &old, now_unix_secs)?;
            deleted.push(old.path);
        }
        for old in self.kept(disk).iter().filter(|old| old.reason.is_precaution() && is_empty(disk, &old.path)) {
            // Wait before deleting it, because a directory that was just created is empty too.
            if old.age(now_unix_secs) >= REPAIR_MEMORY {
                disk.remove_dir_all(&old.path)?;
            }
        }
        Ok(deleted)
    }

    /// The precautions that still have files, oldest first.
    pub fn precautions(&self, disk: &dyn Disk) -> Vec<Kept> {
        self.kept(disk).into_iter().filter(|kept| kept.reason.is_precaution() && !is_empty(disk, &kept.path)).collect()
    }
}

/// Whether the file system of `dir` has room for this many bytes, in addition to the reserve for the log.
pub fn has_room(disk: &dyn Disk, dir: &Path, bytes: u64) -> bool {
    disk.free_bytes(dir).is_none_or(|free| free >= bytes.saturating_add(LOG_RESERVE_BYTES))
}

fn is_empty(disk: &dyn Disk, dir: &Path) -> bool {
    disk.list(dir).is_ok_and(|names| names.is_empty())
}

/// Deletes a copy. It tolerates another thread that deletes the same directory.
fn delete_old_copy(disk: &dyn Disk, old: &Kept, now_unix_secs: u64) -> io::Result<()> {
    let removed = if old.reason == Reason::Replaced && old.age(now_unix_secs) < REPAIR_MEMORY {
        disk.list(&old.path).and_then(|names| names.iter().try_for_each(|name| remove(disk, &old.path.join(name))))
    } else {
        disk.remove_dir_all(&old.path)
    };
    removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn remove(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if disk.metadata(path)?.is_dir { disk.remove_dir_all(path) } else { disk.remove_file(path) }
}

fn link_or_copy(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    disk.hard_link(from, to).or_else(|_| copy(disk, from, to))
}

/// Renames a file, or else durably copies it before it is deleted.
pub fn move_file(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    match disk.rename(from, to) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {
            copy(disk, from, to)?;
            disk.sync_dir(&parent(to))?;
            disk.remove_file(from)
        }
        outcome => outcome,
    }
}

/// The copy gets its name only when it is complete.
fn copy(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    let source = disk.open(from, Open::Read)?;
    if disk.free_bytes(&parent(to)).is_some_and(|free| source.len().is_ok_and(|len| free < len)) {
        let text = format!("{} has no room for a copy of {}", parent(to).display(), from.display());
        return Err(io::Error::new(ErrorKind::StorageFull, text));
    }
    let temporary = to.with_added_extension("tmp");
    let copied = crate::open::copy(disk, &*source, &temporary).map_err(io::Error::other);
    copied.and_then(|()| disk.rename(&temporary, to)).inspect_err(|_| drop(disk.remove_file(&temporary)))
}
