//! Creates the data directory of one member of a new cluster, from a snapshot file or from any other database.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Disk, Open};
use mvcc::{Bucket, EntryId, Store};
use node::cluster_id;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use state::members::{Member, id_text, restored_cluster_id};
use state::{State, StateOptions, V2Snapshot};
use wal::layout::{self, Owner, Parent};
use wal::{InitialRecords, MemberDir, SnapFiles, Wal};

use super::companions::{checksums_of, difference_of};
use super::lag::{CatchUp, LogBeside};
use super::open::{edit_store, open_db};
use super::snapshot_file::{SnapshotFile, StoredHash};
use super::unfinished::{self, Unfinished};
use super::{Bump, Bumped, ToolError, io_error, live};
use crate::boot::{InitialMember, bootstrap_entries, find_own_member, initial_members};

/// The initial term of a restored member.
const TERM: u64 = 1;

/// What to restore, and the identity of the member.
#[derive(Clone)]
pub struct RestoreOptions {
    pub disk: Arc<dyn Disk>,
    pub snapshot: PathBuf,
    pub data_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
    pub name: String,
    pub initial_cluster: Vec<InitialMember>,
    pub initial_cluster_token: String,
    pub peer_urls: Vec<String>,
    pub skip_hash_check: bool,
    pub bump: Bump,
}

/// The initial state of a restored directory.
#[derive(Clone, Debug)]
pub struct Restored {
    pub cluster_id: u64,
    pub members: Vec<Member>,
    pub bumped: Option<Bumped>,
    /// Whether the old cluster had several members, which the new one may accept because it has their ids again.
    pub repeats_ids: bool,
    /// How many entries were applied from the log beside the database.
    pub log_entries: u64,
    /// What the operator must know about the source.
    pub warnings: Vec<String>,
}

/// Creates the directory, or none. The database of a member also gets the writes of the log beside it.
pub fn restore(options: &RestoreOptions) -> Result<Restored, ToolError> {
    let member_count = check(options)?.1.len();
    let (disk, source) = (&options.disk, &options.snapshot);
    let mut warnings = Vec::from_iter(difference_of(disk.as_ref(), source));
    if live::is_in_use(disk.as_ref(), source) {
        let text =
            "a member runs on this file, which may lack its latest writes; `etcdctl snapshot save` gets them all";
        warnings.push(text.to_owned());
    }
    // The database of a member has no hash at its end, but its pages have checksums.
    let checksums = checksums_of(disk, source).filter(|_| options.skip_hash_check);
    if checksums.is_none() {
        check_header(disk, source)?;
    }
    // The log is read first, so that it still reaches back to the copy if its member runs.
    let log = if options.skip_hash_check { LogBeside::read(disk, source) } else { LogBeside::None };
    let mut caught_up = CatchUp::default();
    let restored = restore_with(options, |db| {
        if let Some(checksums) = &checksums {
            let corrected = copy_by_checksums(options, checksums, db)?;
            warnings.extend(corrected.map(|damage| format!("{damage}; the restored database has the right content")));
        } else if copy_checked(options, db)? {
            // Whoever has put a snapshot file in the place of a database wants the state of that file.
            return Ok(());
        }
        log.catch_up(disk, db, member_count).map(|result| caught_up = result)
    })?;
    warnings.extend(caught_up.warning);
    Ok(Restored { warnings, log_entries: caught_up.entries, ..restored })
}

/// Like [`restore`], but `write_db` creates the database at the given path, after the options have been checked.
pub fn restore_with<E: From<ToolError>>(
    options: &RestoreOptions,
    write_db: impl FnOnce(&Path) -> Result<(), E>,
) -> Result<Restored, E> {
    let (dir, initial_members, own) = check(options)?;
    Unfinished::create(options.disk.as_ref(), &dir, || {
        write_db(&dir.db())?;
        Ok(complete(options, &dir, initial_members, own)?)
    })
}

/// Fails like [`restore`] for wrong options, and changes nothing. Returns the id that etcd derives for the new
/// cluster.
pub fn check_restore(options: &RestoreOptions) -> Result<u64, ToolError> {
    Ok(cluster_id(&check(options)?.1.iter().map(|member| member.id).collect::<Vec<_>>()))
}

/// Returns the directory to create, the members of the new cluster, and the id of this one.
fn check(options: &RestoreOptions) -> Result<(MemberDir, Vec<Member>, u64), ToolError> {
    let dir = MemberDir::new(&options.data_dir, options.wal_dir.as_deref());
    refuse_existing(options, &dir)?;
    let initial_members = initial_members(&options.initial_cluster, &options.initial_cluster_token)?;
    let own = find_own_member(&initial_members, &options.name, &options.peer_urls)?.id;
    Ok((dir, initial_members, own))
}

/// Turns a directory that contains only a database into a member's data directory.
fn complete(options: &RestoreOptions, dir: &MemberDir, members: Vec<Member>, own: u64) -> Result<Restored, ToolError> {
    let last = EntryId { term: TERM, index: members.len() as u64 };
    let ((bumped, old_ids), store) = edit_store(&options.disk, &dir.db(), |store| {
        let old_ids = replace_members(store, &members, last)?;
        Ok((options.bump.apply(store)?, old_ids))
    })?;
    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    let by_default = bumped.filter(|_| options.bump == Bump::Default);
    let cluster_id = by_default.map_or(cluster_id(&ids), |bumped| restored_cluster_id(cluster_id(&ids), bumped.to));
    write_log(&options.disk, dir, store, &members, Metadata { node_id: own, cluster_id }, last)?;
    let has_old_id = ids.iter().any(|id| old_ids.contains(&id_text(*id).into()));
    let repeats_ids = has_old_id && old_ids.len() > 1 && by_default.is_none();
    Ok(Restored { cluster_id, members, bumped, repeats_ids, log_entries: 0, warnings: Vec::new() })
}

fn refuse_existing(options: &RestoreOptions, dir: &MemberDir) -> Result<(), ToolError> {
    let disk = &options.disk;
    let not_empty = || ToolError::DataDirNotEmpty { path: options.data_dir.clone() };
    // Such a path names nothing now, but may name a member's directory once its missing parts are created.
    let leaves_missing_dir = |path: &Path| path.ends_with("..") && !disk.exists(path).unwrap_or(false);
    if options.data_dir.ancestors().chain(dir.wal().ancestors()).any(leaves_missing_dir) {
        return Err(not_empty());
    }
    // Scripts delete only `member`, because etcd leaves nothing beside it. What Quorate has left there stays as it is.
    let is_leftover =
        |name: &String| layout::find(Parent::DataDir, name).is_some_and(|row| row.owner == Owner::Quorate);
    match disk.list(&options.data_dir) {
        Ok(names) if names.iter().all(is_leftover) || unfinished::is_marked(disk.as_ref(), &options.data_dir) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Ok(_) | Err(_) => return Err(not_empty()),
    }
    match disk.exists(dir.wal()) {
        Ok(false) => Ok(()),
        Ok(true) if unfinished::owns_log(disk.as_ref(), dir) => Ok(()),
        Ok(true) => Err(ToolError::WalDirExists { path: dir.wal().to_owned() }),
        Err(source) => Err(io_error("cannot stat", dir.wal())(source)),
    }
}

/// Checks the header and the length of the file.
fn check_header(disk: &Arc<dyn Disk>, path: &Path) -> Result<(), ToolError> {
    match open_db(disk, path, bolt::Options { read_only: true, ..bolt::Options::default() }) {
        Err(refusal @ (ToolError::InvalidDatabase { .. } | ToolError::NoFile { .. })) => Err(refusal),
        // A locked file is accepted here, because the copy is checked again.
        _ => Ok(()),
    }
}

/// Returns the damage that the copy has corrected.
fn copy_by_checksums(options: &RestoreOptions, checksums: &Path, to: &Path) -> Result<Option<bolt::Damage>, ToolError> {
    let target = options.disk.open(to, Open::CreateNew { mode: 0o600 }).map_err(io_error("cannot create", to))?;
    let corrected = live::copy(&options.disk, &options.snapshot, checksums, target.as_ref())?;
    target.sync_all().map_err(io_error("cannot sync", to))?;
    Ok(corrected)
}

/// Copies the database without the checksum at its end, and verifies it unless `skip_hash_check` is set. Returns
/// whether the checksum is right.
fn copy_checked(options: &RestoreOptions, to: &Path) -> Result<bool, ToolError> {
    let source = SnapshotFile::open(options.disk.as_ref(), &options.snapshot, Open::Read)?;
    if !source.has_hash() && !options.skip_hash_check {
        return Err(ToolError::NoChecksum);
    }
    let hash = source.copy_database(options.disk.as_ref(), to)?;
    if options.skip_hash_check { Ok(matches!(hash, StoredHash::Right)) } else { hash.require_right().map(|()| true) }
}

/// Also sets the applied entry to the last bootstrap entry. Returns the ids of the old members as text.
fn replace_members(store: &mut Store, initial_members: &[Member], last: EntryId) -> mvcc::Result<Vec<bytes::Bytes>> {
    let old = [Bucket::Members, Bucket::MembersRemoved].map(|bucket| store.image().scan(bucket, b"", None));
    let old_ids = old.into_iter().flatten().map(|pair| pair.map(|(id, _)| id)).collect::<mvcc::Result<_>>()?;
    let mut edit = store.offline();
    edit.clear(Bucket::Members)?;
    edit.clear(Bucket::MembersRemoved)?;
    for member in initial_members {
        edit.put_raw(Bucket::Members, id_text(member.id).as_bytes(), &member.to_json());
    }
    // The new cluster decides its own version: a higher one would keep older releases from starting after `etcdutl migrate`.
    edit.delete_raw(Bucket::Cluster, Bucket::CLUSTER_VERSION);
    edit.force_applied(last);
    Ok(old_ids)
}

/// Writes the snapshot file first, then the log with the bootstrap entries and the record of the snapshot.
fn write_log(
    disk: &Arc<dyn Disk>,
    dir: &MemberDir,
    store: Store,
    initial_members: &[Member],
    Metadata { node_id: own, cluster_id }: Metadata,
    last: EntryId,
) -> Result<(), ToolError> {
    let conf_state =
        ConfState { voters: initial_members.iter().map(|member| member.id).collect(), ..ConfState::default() };
    let EntryId { term, index } = last;
    let v2_snapshot = Some(V2Snapshot { index, term, json: bytes::Bytes::new() });
    let state_options = StateOptions { v2_snapshot, ..StateOptions::new(disk.clone(), dir.db(), own) };
    let data = State::on_store(store, &state_options)?.snapshot_json();
    let metadata = SnapshotMetadata { conf_state: Some(conf_state.clone()), index, term };
    SnapFiles::new(disk.clone(), &dir.snap()).save(&Snapshot { data, metadata: Some(metadata) })?;
    let initial = InitialRecords {
        hard_state: HardState { term, vote: initial_members.first().map_or(0, |member| member.id), commit: index },
        entries: bootstrap_entries(initial_members),
        snapshot: Some(walpb::Snapshot { index, term, conf_state: Some(conf_state) }),
    };
    Wal::create_with(disk.clone(), dir.wal(), own, cluster_id, &initial, wal::Options::default())?.close()?;
    Ok(())
}
