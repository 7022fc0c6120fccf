//! Offline information about a database file.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::{Disk, Open};
use mvcc::{Bucket, HashKv, HashRule, MetaKey, Revision};
use proto::mvccpb::KeyValue;
use wal::MemberDir;

use super::companions::checksums_to_update;
use super::open::{check_pages, open_db, read_db, read_store};
use super::snapshot_file::check_hash;
use super::{ToolError, io_error, live};

/// The key of a record is a revision; a tombstone has one more byte.
const REVISION_BYTES: usize = 17;

/// The result of `snapshot status`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileStatus {
    /// The hash over all pairs in all buckets.
    pub hash: u32,
    /// Main revision of the last record.
    pub revision: i64,
    /// Existing keys, as reported from 3.6 on.
    pub total_keys: u64,
    /// Pairs in all buckets, as reported up to 3.5.
    pub total_pairs: u64,
    /// Size up to the high-water mark, in bytes.
    pub total_size: u64,
    /// Empty if the file contains no storage version.
    pub version: String,
}

/// Bytes of a database up to its high-water mark, and those of them that hold data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DbSize {
    pub bytes: u64,
    pub in_use: u64,
}

impl DbSize {
    fn of(db: &bolt::Db) -> DbSize {
        let stats = db.stats();
        DbSize { bytes: stats.size, in_use: stats.in_use }
    }
}

/// Checks the structure of the file, and the checksum at its end if it has one. Reads all of it, and does not change it.
pub fn status(disk: Arc<dyn Disk>, path: &Path) -> Result<FileStatus, ToolError> {
    let db = read_db(&disk, path)?;
    let tx = db.read();
    check_pages(&tx)?;
    check_hash(&disk, path)?;
    let mut status = FileStatus {
        hash: 0,
        revision: 0,
        total_keys: 0,
        total_pairs: 0,
        total_size: tx.size(),
        version: String::new(),
    };
    for name in tx.buckets()? {
        let Some(bucket) = tx.bucket(&name)? else { continue };
        walk_bucket(&name, &bucket, &mut status)?;
    }
    Ok(status)
}

fn walk_bucket(name: &[u8], bucket: &bolt::Bucket, status: &mut FileStatus) -> Result<(), ToolError> {
    status.hash = crc32c::crc32c_append(status.hash, name);
    let mut alive = HashSet::new();
    let mut cursor = bucket.cursor().with_readahead();
    let mut pair = cursor.first()?;
    while let Some((key, value)) = pair {
        status.hash = crc32c::crc32c_append(status.hash, &key);
        status.hash = crc32c::crc32c_append(status.hash, &value);
        status.total_pairs += 1;
        if name == Bucket::Key.name().as_bytes() {
            walk_record(&key, value, &mut alive, status)?;
        } else if name == Bucket::Meta.name().as_bytes() && key == MetaKey::StorageVersion.bytes() {
            status.version = String::from_utf8_lossy(&value).into_owned();
        }
        pair = cursor.next()?;
    }
    status.total_keys += alive.len() as u64;
    Ok(())
}

fn walk_record(
    key: &[u8],
    value: Bytes,
    alive: &mut HashSet<Box<[u8]>>,
    status: &mut FileStatus,
) -> Result<(), ToolError> {
    let corrupt = |what: String| mvcc::Error::Corrupt { bucket: Bucket::Key.name(), what };
    let (revision, mark) = key.split_at_checked(REVISION_BYTES).unwrap_or((key, b""));
    let revision = Revision::from_bytes(revision).ok_or_else(|| corrupt(format!("{key:?} is not a valid revision")))?;
    status.revision = revision.main;
    let kv = <KeyValue as prost::Message>::decode(value).map_err(|error| corrupt(error.to_string()))?;
    if mark == b"t" {
        alive.remove(&kv.key[..]);
    } else {
        // A copy, because the key would keep its pages in memory.
        alive.insert(kv.key[..].into());
    }
    Ok(())
}

/// The revision at which a member would start with this file. Reads only a few pages, also while a member runs on it.
pub fn revision_of(disk: &Arc<dyn Disk>, path: &Path) -> Result<i64, ToolError> {
    let read = || -> Result<i64, ToolError> {
        let options = bolt::Options { read_only: true, ..bolt::Options::default() };
        let tx = open_db(&live::unlocked(disk), path, options)?.read();
        let mut revisions = Vec::new();
        if let Some(records) = tx.bucket(Bucket::Key.name().as_bytes())? {
            revisions.extend(records.cursor().last()?.map(|(key, _)| key));
        }
        // A compaction may have dropped the last record.
        if let Some(meta) = tx.bucket(Bucket::Meta.name().as_bytes())? {
            revisions.extend(meta.get(MetaKey::ScheduledCompact.bytes())?);
            revisions.extend(meta.get(MetaKey::FinishedCompact.bytes())?);
        }
        let parsed = revisions.iter().filter_map(|bytes| Revision::from_bytes(bytes.get(..REVISION_BYTES)?));
        Ok(parsed.map(|revision| revision.main).fold(1, i64::max))
    };
    // A running member may reuse a page meanwhile.
    read().or_else(|_| read()).or_else(|_| read())
}

/// HashKV at `revision` (0 = newest), equal to the response of a server with this file. Does not change the file.
pub fn hash_kv(disk: Arc<dyn Disk>, path: &Path, revision: i64) -> Result<HashKv, ToolError> {
    let store = read_store(&disk, path)?;
    Ok(store.image().hash_kv(revision, HashRule::V3_7)?)
}

/// Rewrites the database of a data directory without free pages.
///
/// `begins` is called with the sizes before the defragmentation. The sizes after it are returned.
pub fn defragment(
    disk: Arc<dyn Disk>,
    data_dir: &Path,
    mut begins: impl FnMut(DbSize),
) -> Result<(DbSize, DbSize), ToolError> {
    let dir = MemberDir::new(data_dir, None);
    let (path, temporary) = (dir.db(), dir.db_tmp(0));
    let checksums = checksums_to_update(&disk, &dir);
    let db = open_db(&disk, &path, bolt::Options { checksums, ..bolt::Options::default() })?;
    let before = DbSize::of(&db);
    begins(before);
    if disk.exists(&temporary).map_err(io_error("cannot stat", &temporary))? {
        disk.remove_file(&temporary).map_err(io_error("cannot remove", &temporary))?;
    }
    // The copy has the same records, so it is as verified as the original.
    let note = db.note();
    let new_checksums = dir.checksums().with_added_extension("new");
    let has_checksums = note.is_some();
    let options = bolt::Options { checksums: has_checksums.then(|| new_checksums.clone()), ..bolt::Options::default() };
    let compacted = bolt::Db::open(disk.clone(), &temporary, options)?;
    bolt::compact_into(&db.read(), &compacted)?;
    compacted.save_checksums(note.unwrap_or_default())?;
    let after = DbSize::of(&compacted);
    drop(compacted);
    let file = disk.open(&temporary, Open::Write).map_err(io_error("cannot open", &temporary))?;
    // The file has grown in large steps.
    file.set_len(after.bytes).map_err(io_error("cannot truncate", &temporary))?;
    file.sync_all().map_err(io_error("cannot sync", &temporary))?;
    disk.rename(&temporary, &path).map_err(io_error("cannot rename", &temporary))?;
    disk.sync_dir(&dir.snap()).map_err(io_error("cannot sync", &path))?;
    if has_checksums && disk.exists(&new_checksums).map_err(io_error("cannot stat", &new_checksums))? {
        disk.rename(&new_checksums, &dir.checksums()).map_err(io_error("cannot rename", &new_checksums))?;
    }
    drop(db);
    Ok((before, after))
}
