//! Removes Quorate's own files once the files of etcd that they describe have been replaced.
//!
//! The checksums, the key index, the commit mark and the times for the archive are checked whenever they are read. The files
//! here can only be checked before the member writes to its database and its log again.

use bolt::Origin;
use disk::Disk;
use node::replacement::remove_durably;
use proto::etcdserverpb::Metadata;
use wal::layout::{self, Name, Owner, Parent};
use wal::{LogSpan, MemberDir};

use super::{BootError, BootNote};

/// Whether the database is the one that the member's checksums describe.
pub fn origin(disk: &dyn Disk, dir: &MemberDir) -> Origin {
    Origin::of(disk, &dir.db(), &dir.checksums())
}

/// Removes the files about the previous member, when a member begins a new log.
pub(super) fn forget_member(disk: &dyn Disk, dir: &MemberDir, notes: &mut Vec<BootNote>) -> Result<(), BootError> {
    let own = layout::NAMES.iter().filter(|name| (name.parent, name.owner) == (Parent::Member, Owner::Quorate));
    forget(disk, dir, own.copied(), notes)
}

/// Removes the files about the previous database, if the checksums belong to another one. This must happen now: the
/// database gets new checksums, so the next start could not detect the replacement.
pub(super) fn forget_database(disk: &dyn Disk, dir: &MemberDir, notes: &mut Vec<BootNote>) -> Result<(), BootError> {
    forget(disk, dir, [layout::VERDICT, layout::SETTINGS], notes)
}

/// Removes the marks that are about another log than the one with these IDs and this end.
pub(super) fn forget_other_logs(
    disk: &dyn Disk,
    dir: &MemberDir,
    (identity, last_index): (Metadata, u64),
    notes: &mut Vec<BootNote>,
) -> Result<(), BootError> {
    let is_stale = |name: &Name| LogSpan::is_stale(disk, &dir.path(*name), identity, last_index);
    forget(disk, dir, [layout::LOST_ENTRIES, layout::DISPUTED_REMOVAL].into_iter().filter(is_stale), notes)
}

fn forget(
    disk: &dyn Disk,
    dir: &MemberDir,
    names: impl IntoIterator<Item = Name>,
    notes: &mut Vec<BootNote>,
) -> Result<(), BootError> {
    for name in names {
        let path = dir.path(name);
        match remove_durably(disk, dir, name) {
            Ok(was_there) => notes.extend(was_there.then_some(BootNote::Stale { path })),
            Err(source) => return Err(BootError::Io { what: "cannot remove", path, source }),
        }
    }
    Ok(())
}

/// Removes the files that an interrupted repair or defragmentation has made for a database that is gone.
pub(super) fn remove_temp_files(disk: &dyn Disk, dir: &MemberDir) {
    for name in [layout::CHECKSUMS, layout::KEY_INDEX] {
        for extension in ["new", "new.tmp"] {
            let temp_path = dir.path(name).with_added_extension(extension);
            // A failure is ignored, because a leftover file only takes space.
            let _stays =
                disk.exists(&temp_path).and_then(|exists| if exists { disk.remove_file(&temp_path) } else { Ok(()) });
        }
    }
}
