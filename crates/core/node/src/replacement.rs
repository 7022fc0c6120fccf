//! Puts a database from another member in the place of the member's own, and decides whether the old one is kept.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::Disk;
use mvcc::{Bucket, Image, MetaKey, Revision};
use prost::Message;
use proto::mvccpb::KeyValue;
use wal::aside::Reason;
use wal::{MemberDir, layout};

use crate::verdict;

/// Two histories that have diverged differ in all later revisions, so the newest ones are enough.
const COMPARED_REVISIONS: i64 = 1000;

/// Why the old database must be kept when the leader's snapshot in `received` replaces it, if at all. `doubt` is what the
/// comparisons with other members suggest.
pub fn reason_to_keep(
    disk: &Arc<dyn Disk>,
    dir: &MemberDir,
    old: &Image,
    received: &Path,
    doubt: Option<Reason>,
) -> Option<Reason> {
    if doubt == Some(Reason::Differed) || verdict::read(disk.as_ref(), dir).may_differ() {
        return Some(Reason::Differed);
    }
    // Damage does not prove that the histories differ. Damage in the received database is detected when it is opened.
    if lacks_writes_of(disk, received, old).unwrap_or(false) { Some(Reason::Diverged) } else { doubt }
}

/// Whether the database in `received` contradicts the keys of `own`. Raft assumes that a snapshot includes everything
/// that the member has committed. That is false if a majority has lost these entries, as after the rollback of a
/// machine.
///
/// The last record of a key up to the member's revision is what that key was at this revision. That holds after a compaction
/// too, which removes older records first.
fn lacks_writes_of(disk: &Arc<dyn Disk>, received: &Path, own: &Image) -> mvcc::Result<bool> {
    let read_only = bolt::Options { read_only: true, page_cache_bytes: 1 << 20, ..bolt::Options::default() };
    let tx = bolt::Db::open(disk.clone(), received, read_only)?.read();
    let bucket = |bucket: Bucket| tx.bucket(bucket.name().as_bytes());
    let (Some(records), Some(meta)) = (bucket(Bucket::Key)?, bucket(Bucket::Meta)?) else { return Ok(false) };
    let compacted = meta.get(MetaKey::ScheduledCompact.bytes())?.and_then(|bytes| Revision::from_bytes(&bytes));
    let mut reached = compacted.map_or(1, |revision| revision.main.max(1));
    let mut is_equal = BTreeMap::new();
    let mut cursor = records.cursor();
    let first = Revision { main: (own.revision() - COMPARED_REVISIONS).max(0), sub: 0 }.to_bytes();
    let mut pair = cursor.seek(&first)?;
    while let Some((name, record)) = pair {
        let revision = name.get(..first.len()).and_then(Revision::from_bytes);
        let (Some(revision), Ok(theirs)) = (revision, KeyValue::decode(record)) else { return Ok(false) };
        reached = reached.max(revision.main);
        if revision.main > own.revision() {
            break;
        }
        // A record without a key only raises the revision.
        if !theirs.key.is_empty() {
            let is_deletion = name.len() > first.len();
            let ours = own.get_kv(&theirs.key, own.revision())?;
            is_equal.insert(theirs.key.to_vec(), ours.map_or(is_deletion, |ours| ours == theirs));
        }
        pair = cursor.next()?;
    }
    Ok(reached < own.revision() || is_equal.into_values().any(|is_equal| !is_equal))
}

/// Keeps a copy of the database, and returns its location. A copy that is only a precaution is skipped if it can't be
/// made.
pub(crate) fn keep(
    disk: &dyn Disk,
    dir: &MemberDir,
    reason: Reason,
    now_unix_secs: u64,
) -> io::Result<Option<PathBuf>> {
    match dir.keep_database(disk, reason, now_unix_secs) {
        Err(error) if reason.is_precaution() => {
            tracing::warn!(%error, "cannot keep the old database as a precaution");
            Ok(None)
        }
        kept => kept.map(Some),
    }
}

/// Durably replaces the database with the file `new` beside it. The stored verdict is removed too, because it was about
/// the old database.
pub(crate) fn replace(disk: &dyn Disk, dir: &MemberDir, new: &Path) -> io::Result<()> {
    disk.rename(new, &dir.db())?;
    disk.sync_dir(&dir.snap())?;
    remove_durably(disk, dir, layout::VERDICT).map(drop)
}

/// [`keep`] and [`replace`] for the leader's snapshot.
pub fn install_received(
    disk: &dyn Disk,
    dir: &MemberDir,
    received: &Path,
    reason: Option<Reason>,
    now_unix_secs: u64,
) -> io::Result<()> {
    if let Some(copy) = reason.map(|reason| keep(disk, dir, reason, now_unix_secs)).transpose()?.flatten() {
        let path = copy.join(layout::DB.text).display().to_string();
        if reason == Some(Reason::Diverged) {
            tracing::error!(
                path,
                "keeping the old database, since the snapshot of the leader lacks writes that it has"
            );
        } else {
            tracing::warn!(path, "keeping the old database, since the snapshot of the leader may have other data");
        }
    }
    replace(disk, dir, received)
}

/// Deletes the old databases that are only kept as a precaution, if their disk is short of space.
pub fn make_room(disk: &dyn Disk, dir: &MemberDir, now_unix_secs: u64) {
    match dir.make_room(disk, now_unix_secs) {
        Ok(deleted) => deleted.iter().for_each(|path| {
            tracing::warn!(path = %path.display(), "deleted a database that was kept as a precaution, to free space");
        }),
        Err(error) => tracing::debug!(%error, "failed to delete a database that was kept as a precaution"),
    }
}

/// Removes one of the member's files or directories, and syncs its parent. Returns whether it existed.
pub fn remove_durably(disk: &dyn Disk, dir: &MemberDir, name: layout::Name) -> io::Result<bool> {
    let path = dir.path(name);
    match disk.metadata(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        Ok(found) if found.is_dir => disk.remove_dir_all(&path)?,
        _ => disk.remove_file(&path)?,
    }
    disk.sync_dir(&dir.parent(name.parent)).map(|()| true)
}

/// Reads the index of the last entry that the database at `path` has applied; 0 if it has applied none.
pub fn consistent_index(disk: &Arc<dyn Disk>, path: &Path) -> mvcc::Result<u64> {
    let read_only = bolt::Options { read_only: true, ..bolt::Options::default() };
    let tx = bolt::Db::open(disk.clone(), path, read_only)?.read();
    let Some(meta) = tx.bucket(Bucket::Meta.name().as_bytes())? else { return Ok(0) };
    let value = meta.get(MetaKey::ConsistentIndex.bytes())?;
    Ok(value.and_then(|bytes| Some(u64::from_be_bytes(bytes[..].try_into().ok()?))).unwrap_or(0))
}
