//! Finds the files that a member keeps about its database, from any path of the database.
//!
//! They lie in the directory above it, or beside a copy that was set aside. Only their content decides whether they
//! belong to it, so another file with such a name is never used, and never changed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::Disk;
use node::verdict::{self, Verdict};
use wal::{MemberDir, layout};

use super::live;

/// The file that has the checksums of the last commit.
pub(super) fn checksums_of(disk: &Arc<dyn Disk>, db: &Path) -> Option<PathBuf> {
    let mut candidates = directories(disk.as_ref(), db).into_iter().map(|dir| dir.join(layout::CHECKSUMS.text));
    candidates.find(|path| is_file(disk.as_ref(), path) && live::open_checked(disk, db, path).is_some())
}

/// The file of checksums that a tool updates when it changes the member's database. A verdict lasts only while there
/// are checksums of that database, so the tool then also replaces damaged ones. Otherwise it creates none.
pub(super) fn checksums_to_update(disk: &Arc<dyn Disk>, dir: &MemberDir) -> Option<PathBuf> {
    let path = dir.checksums();
    let are_valid = live::open_checked(disk, &dir.db(), &path).is_some();
    (are_valid || verdict::read(disk.as_ref(), dir).may_differ()).then_some(path)
}

/// A warning, if the member has found that this database differs from those of other members.
pub(super) fn difference_of(disk: &dyn Disk, db: &Path) -> Option<String> {
    const ADVICE: &str = "It may still be the only right copy, so compare its keys with those of the other members";
    let is_member_database = disk.aliases(db).iter().any(|path| path.ends_with(layout::DB.text));
    let finding = |dir: &PathBuf| {
        let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let was_set_aside = layout::DIFFERED.number_in(name).is_some() && is_member_database;
        match verdict::read_in(disk, dir, db) {
            Verdict::Differs(facts) if !facts.differing_ids.is_empty() => {
                let ids: Vec<String> = facts.differing_ids.iter().map(|id| format!("{id:x}")).collect();
                Some(format!("its member has found that its data differs from that of {}", ids.join(", ")))
            }
            verdict if verdict.may_differ() && is_member_database => {
                Some("its member has found that its data differs from that of other members".to_owned())
            }
            _ if was_set_aside => Some("its member has set it aside, because it differed from other data".to_owned()),
            _ => None,
        }
    };
    let finding = directories(disk, db).iter().find_map(finding)?;
    Some(format!("the database may be wrong: {finding}. {ADVICE}"))
}

/// Where the member's files may be.
fn directories(disk: &dyn Disk, db: &Path) -> Vec<PathBuf> {
    let mut dirs = Vec::new();
    for alias in disk.aliases(db) {
        for dir in alias.ancestors().skip(1).take(2) {
            if !dirs.iter().any(|known| known == dir) {
                dirs.push(dir.to_owned());
            }
        }
    }
    dirs
}

/// Opening a pipe would block.
fn is_file(disk: &dyn Disk, path: &Path) -> bool {
    disk.metadata(path).is_ok_and(|found| found.len > 0)
}
