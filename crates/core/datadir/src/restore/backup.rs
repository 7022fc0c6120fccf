//! `backup`: copies a member's v2 tree, and optionally its database, to a directory from which `--force-new-cluster`
//! can start a new cluster.
//!
//! The member may be running, unless its database is copied: the snapshot and log data that are read here are never
//! rewritten.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use disk::Disk;
use mvcc::{Bucket, MetaKey};
use node::replacement::consistent_index;
use proto::raftpb::{Entry, EntryType, HardState};
use proto::walpb;
use state::Command;
use state::v2::{CLUSTER_PREFIX, KEYS_PREFIX};
use wal::{InitialRecords, MemberDir, SnapFiles, Wal, WalError};

use super::file::revision_of;
use super::member_log::MemberLog;
use super::open::{copy_pages, edit_store, read_db};
use super::unfinished::{self, Unfinished};
use super::{Bump, ToolError, io_error};

/// Buckets that the new cluster fills itself.
const OF_CLUSTER: [Bucket; 3] = [Bucket::Members, Bucket::MembersRemoved, Bucket::Cluster];

/// What to copy, and the target directories.
#[derive(Clone)]
pub struct BackupOptions {
    pub disk: Arc<dyn Disk>,
    pub data_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
    pub backup_dir: PathBuf,
    pub backup_wal_dir: Option<PathBuf>,
    /// Whether to copy v3 keys. The member must then not be running.
    pub with_v3: bool,
    /// Whether a copy without any key is wanted, if the member has only v3 keys.
    pub may_be_empty: bool,
    /// Added to the revision of the source, whose history then counts as compacted. 0 keeps both.
    pub bump_revision: i64,
    /// New, unique ids for the member and its cluster.
    pub node_id: u64,
    pub cluster_id: u64,
}

/// The number of entries that were emptied in the copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OmittedEntries {
    pub conf_changes: usize,
    /// Publications of names and client URLs.
    pub attributes: usize,
    pub v3: usize,
}

/// Creates the copy. A failure leaves an incomplete copy behind.
pub fn backup(options: &BackupOptions) -> Result<OmittedEntries, ToolError> {
    let disk = options.disk.as_ref();
    let from = MemberDir::new(&options.data_dir, options.wal_dir.as_deref());
    let to = MemberDir::new(&options.backup_dir, options.backup_wal_dir.as_deref());
    if !wal::exists(disk, from.wal()).map_err(io_error("cannot open", from.wal()))? {
        return Err(ToolError::NoFile { path: from.wal().to_owned() });
    }
    let has_log = disk.exists(to.wal()).map_err(io_error("cannot stat", to.wal()))?
        && wal::exists(disk, to.wal()).unwrap_or(true);
    if has_log && !unfinished::owns_log(disk, &to) {
        return Err(ToolError::Wal(WalError::Exists { dir: to.wal().to_owned() }));
    }
    // The database stays locked until the end, so that no server can change the other files either.
    let database = if options.with_v3 { Some(read_db(&options.disk, &from.db())?) } else { None };
    let records = wal::valid_snapshot_records(disk, from.wal())?;
    // Without a file, only the whole log has the v2 tree.
    let start = SnapFiles::new(options.disk.clone(), &from.snap()).newest_start(&records)?.unwrap_or_default();
    let (start, mut contents) = start.read(&records, |at| wal::read_all(disk, from.wal(), at))?;
    let mut entries = contents.entries.clone();
    let left_out = omit_entries(&mut entries, options.with_v3)?;
    // A member records its commit index only with its next write. The log contains all entries to which it has
    // responded, and `--force-new-cluster` only keeps committed ones.
    if let Some(last) = contents.entries.last() {
        contents.hard_state.commit = contents.hard_state.commit.max(last.index);
    }
    let log = MemberLog { start, contents };
    let write = || {
        match &database {
            Some(database) => copy_database(options, database, &log, &to.db())?,
            None => database_without_keys(options, &from, &log, &to)?,
        }
        SnapFiles::new(options.disk.clone(), &to.snap()).save(&log.start.to_file())?;
        // Use the record of the snapshot file, if there is one. The record in the source's log contains no members up
        // to 3.4.
        let record = Some(log.start.record.clone()).filter(|record| record.index > 0);
        write_log(options, to.wal(), log.contents.hard_state, entries, record)
    };
    // Files that something else has put there must not be removed.
    if disk.exists(&to.member()).unwrap_or(true) && !unfinished::is_marked(disk, to.data_dir()) {
        to.prepare(disk)?;
        write()?;
    } else {
        Unfinished::create(disk, &to, write)?;
    }
    Ok(left_out)
}

/// Empties entries that the new cluster must not apply. They keep their indexes.
fn omit_entries(entries: &mut [Entry], with_v3: bool) -> Result<OmittedEntries, ToolError> {
    let mut left_out = OmittedEntries::default();
    for entry in entries {
        let decoded = state::command::decode(entry)?;
        let count = match &decoded.command {
            Command::ConfChange(_) => &mut left_out.conf_changes,
            Command::V2(request) if request.method == "PUT" && is_attributes(&request.path) => &mut left_out.attributes,
            Command::ClusterMemberAttrSet(_) => &mut left_out.attributes,
            // The members' own requests have no caller.
            _ if !with_v3 && decoded.caller.is_some() => &mut left_out.v3,
            _ => continue,
        };
        *count += 1;
        *entry = Entry { entry_type: EntryType::EntryNormal as i32, data: Bytes::new(), ..*entry };
    }
    Ok(left_out)
}

fn is_attributes(path: &str) -> bool {
    let member = path.strip_prefix(CLUSTER_PREFIX).and_then(|path| path.strip_prefix("/members/"));
    member.is_some_and(|member| member.ends_with("/attributes"))
}

fn copy_database(options: &BackupOptions, from: &bolt::Db, log: &MemberLog, to: &Path) -> Result<(), ToolError> {
    let disk = &options.disk;
    copy_pages(disk.as_ref(), &from.read(), to)?;
    if options.bump_revision > 0 {
        // Transactions compare revisions, so they must be applied before the revision is raised.
        if log.is_ahead_of(consistent_index(disk, to)?) {
            let mut replay = log.open(disk, to)?;
            replay.apply()?;
            replay.commit()?;
        }
        edit_store(disk, to, |store| Bump::By(options.bump_revision).apply(store))?;
    }
    let copy = bolt::Db::open(options.disk.clone(), to, bolt::Options::default())?;
    let mut tx = copy.write()?;
    let existing = tx.buckets()?;
    for bucket in
        OF_CLUSTER.map(|bucket| bucket.name().as_bytes()).iter().filter(|name| existing.iter().any(|b| b == *name))
    {
        tx.delete_bucket(bucket)?;
    }
    tx.commit()?;
    Ok(())
}

/// Fails if the copy would lack all keys of the member.
fn database_without_keys(
    options: &BackupOptions,
    from: &MemberDir,
    log: &MemberLog,
    to: &MemberDir,
) -> Result<(), ToolError> {
    let revision = revision_of(&options.disk, &from.db());
    let is_v3_write = |entry: &Entry| {
        state::command::decode(entry).is_ok_and(|decoded| matches!(decoded.command, Command::Put(_) | Command::Txn(_)))
    };
    let may_have_v3_keys = !matches!(revision, Ok(1)) || log.contents.entries.iter().any(is_v3_write);
    if may_have_v3_keys && !options.may_be_empty && !has_v2_keys(options, log, &to.db_tmp(0))? {
        return Err(revision.err().unwrap_or(ToolError::OnlyV3Keys));
    }
    empty_database(options, &to.db(), log.contents.hard_state.commit)?;
    if options.bump_revision > 0 {
        // The v2 keys can be saved even if the database is damaged.
        let bump = Bump::To(revision.unwrap_or(1).saturating_add(options.bump_revision));
        edit_store(&options.disk, &to.db(), |store| bump.apply(store))?;
    }
    Ok(())
}

/// Replays the log as the first start of the copy would, on a temporary database.
fn has_v2_keys(options: &BackupOptions, log: &MemberLog, temporary: &Path) -> Result<bool, ToolError> {
    empty_database(options, temporary, log.contents.hard_state.commit)?;
    let mut replay = log.open(&options.disk, temporary)?;
    replay.apply()?;
    let has_keys = !replay.state.v2_view().is_empty_below(KEYS_PREFIX);
    options.disk.remove_file(temporary).map_err(io_error("cannot remove", temporary))?;
    Ok(has_keys)
}

/// A database that contains no keys but has all entries marked as applied. In the format of 3.4, which later releases
/// accept.
fn empty_database(options: &BackupOptions, path: &Path, commit: u64) -> Result<(), ToolError> {
    let database = bolt::Db::open(options.disk.clone(), path, bolt::Options::default())?;
    let mut tx = database.write()?;
    let meta = Bucket::Meta.name().as_bytes();
    tx.create_bucket_if_missing(meta)?;
    tx.put(
        meta,
        Bytes::from_static(MetaKey::ConsistentIndex.name().as_bytes()),
        Bytes::copy_from_slice(&commit.to_be_bytes()),
    )?;
    tx.commit()?;
    Ok(())
}

fn write_log(
    options: &BackupOptions,
    dir: &Path,
    hard_state: HardState,
    entries: Vec<Entry>,
    snapshot: Option<walpb::Snapshot>,
) -> Result<(), ToolError> {
    let initial = InitialRecords { hard_state, entries, snapshot };
    let (node, cluster) = (options.node_id, options.cluster_id);
    Wal::create_with(options.disk.clone(), dir, node, cluster, &initial, wal::Options::default())?.close()?;
    Ok(())
}
