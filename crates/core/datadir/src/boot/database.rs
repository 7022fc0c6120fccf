//! Checks the database of a starting member: whether it exists and is complete, and whether the log can replace
//! missing data.
//!
//! A log without a snapshot contains everything, so a missing database can be rebuilt from it. After the first
//! snapshot, older entries are only in the database.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::Disk;
use node::replacement::{self, consistent_index};
use state::{State, StateOptions};
use wal::aside::Reason;
use wal::{MemberDir, SnapFiles, layout};

use super::{BootError, BootNote, DbFault, Leftover, LogCoverage, stale};

/// The state of the database file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DbFileState {
    Missing,
    Empty,
    Filled,
}

fn db_file_state(disk: &dyn Disk, path: &Path) -> Result<DbFileState, BootError> {
    match disk.metadata(path) {
        Ok(found) if found.len == 0 => Ok(DbFileState::Empty),
        Ok(_) => Ok(DbFileState::Filled),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(DbFileState::Missing),
        Err(source) => Err(BootError::Io { what: "cannot stat", path: path.to_owned(), source }),
    }
}

/// Opens the database for a log that begins after `snapshot_index`. If it is too old, installs the database received
/// with that snapshot; if the log contains all entries since the first, creates a missing database.
pub(super) fn open_for_log(
    options: &StateOptions,
    dir: &MemberDir,
    snapshot_index: u64,
    unix_secs: u64,
    notes: &mut Vec<BootNote>,
) -> Result<State, BootError> {
    let (disk, path) = (options.disk.as_ref(), &options.db_path);
    let log = LogCoverage::after(snapshot_index);
    let open = || State::open(options.clone()).map_err(|error| of_state(error, path, log));
    let received = SnapFiles::new(options.disk.clone(), &dir.snap()).received_db(snapshot_index);
    let mut reason = None;
    let fault = match db_file_state(disk, path)? {
        DbFileState::Filled => {
            let state = open()?;
            let index = state.consistent().index;
            if index >= snapshot_index {
                return Ok(state);
            }
            // Whether the leader was verified is no longer known.
            let doubt = state.store().is_verified().then_some(Reason::Overwritten);
            reason = replacement::reason_to_keep(&options.disk, dir, state.image(), &received, doubt);
            DbFault::Behind { index }
        }
        found if log == LogCoverage::Everything => {
            if found == DbFileState::Empty {
                recreate(options).map_err(|error| of_state(error, path, log))?;
            }
            stale::forget_database(disk, dir, notes)?;
            notes.push(BootNote::RebuildsDb { path: path.clone() });
            return open();
        }
        DbFileState::Missing => DbFault::Missing,
        DbFileState::Empty => DbFault::Empty,
    };
    if db_file_state(disk, &received)? != DbFileState::Filled {
        return Err(BootError::DbUnfit { path: path.clone(), fault, log });
    }
    replacement::install_received(disk, dir, &received, reason, unix_secs).map_err(|source| BootError::Io {
        what: "cannot install",
        path: received,
        source,
    })?;
    notes.push(BootNote::InstalledDb { index: snapshot_index });
    open()
}

fn recreate(options: &StateOptions) -> state::Result<()> {
    let replacing = bolt::Options { replace_empty: true, ..bolt::Options::default() };
    let made = bolt::Db::open(options.disk.clone(), &options.db_path, replacing);
    made.map(drop).map_err(|error| state::Error::Store(error.into()))
}

/// Opens the database of a member without a log.
pub(super) fn open_without_log(options: &StateOptions) -> Result<State, BootError> {
    State::open(options.clone()).map_err(|error| of_state(error, &options.db_path, LogCoverage::Nothing))
}

/// If there is no log, fails if other files show that there was one. A member that started with a new log would skip
/// its first entries as already applied, or lose the old ones.
pub fn refuse_lost_log(disk: &Arc<dyn Disk>, data_dir: &Path, wal_dir: Option<&Path>) -> Result<(), BootError> {
    refuse_unfinished(disk.as_ref(), data_dir)?;
    let dir = MemberDir::new(data_dir, wal_dir);
    let Some(leftover) = find_leftover(disk, &dir)? else { return Ok(()) };
    let usual = MemberDir::new(data_dir, None).wal().to_owned();
    let is_there = dir.wal() != usual && wal::exists(disk.as_ref(), &usual).unwrap_or(false);
    Err(BootError::LogMissing { remains: leftover, wal: dir.wal().to_owned(), elsewhere: is_there.then_some(usual) })
}

pub(super) fn refuse_unfinished(disk: &dyn Disk, data_dir: &Path) -> Result<(), BootError> {
    match crate::restore::unfinished::is_marked(disk, data_dir) {
        true => Err(BootError::UnfinishedRestore { data_dir: data_dir.to_owned() }),
        false => Ok(()),
    }
}

fn find_leftover(disk: &Arc<dyn Disk>, dir: &MemberDir) -> Result<Option<Leftover>, BootError> {
    let path = dir.db();
    let index = match db_file_state(disk.as_ref(), &path)? {
        DbFileState::Missing => 0,
        DbFileState::Empty => return Ok(Some(Leftover::EmptyDb { path })),
        DbFileState::Filled => {
            consistent_index(disk, &path).map_err(|error| of_store(error, &path, LogCoverage::Nothing))?
        }
    };
    if index > 0 {
        return Ok(Some(Leftover::Db { path, index }));
    }
    Ok(snapshot_file(disk.as_ref(), &dir.snap())?.map(|path| Leftover::Other { path }))
}

/// A snapshot file, which is only created after a log.
fn snapshot_file(disk: &dyn Disk, snap: &Path) -> Result<Option<PathBuf>, BootError> {
    match disk.list(snap) {
        Ok(names) => Ok(names.into_iter().find(|name| layout::SNAPSHOT.matches(name)).map(|name| snap.join(name))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(source) => Err(BootError::Io { what: "cannot list", path: snap.to_owned(), source }),
    }
}

fn of_state(error: state::Error, path: &Path, log: LogCoverage) -> BootError {
    match error {
        state::Error::Store(error) => of_store(error, path, log),
        damage if damage.is_damage() => damaged(path, &damage, log),
        other => BootError::State(other),
    }
}

/// A locked database has its own error, because the caller may wait for it. A damaged one is named.
fn of_store(error: mvcc::Error, path: &Path, log: LogCoverage) -> BootError {
    match error {
        mvcc::Error::Bolt(bolt::Error::Locked) => BootError::Locked { path: path.to_owned() },
        mvcc::Error::Bolt(damage) if damage.is_corruption() => damaged(path, &damage, log),
        damage if damage.is_damage() => damaged(path, &damage, log),
        other => BootError::State(other.into()),
    }
}

fn damaged(path: &Path, why: &dyn std::error::Error, log: LogCoverage) -> BootError {
    BootError::DbUnfit { path: path.to_owned(), fault: DbFault::Damaged { why: why.to_string() }, log }
}
