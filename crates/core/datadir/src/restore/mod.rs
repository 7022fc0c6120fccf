//! Offline tools: restoring a snapshot, backup, hash and status of a file, defragmentation, migration, verification.
//! Locks keep a tool from changing the files of a running member. No tool writes beside a file that it only reads.

mod backup;
mod bump;
mod companions;
mod file;
mod lag;
mod live;
mod member_log;
mod migrate;
mod open;
mod snapshot;
mod snapshot_file;
pub(crate) mod unfinished;
mod verify;

pub use backup::{BackupOptions, OmittedEntries, backup};
pub use bump::{Bump, Bumped, USUAL_BUMP, next_bump};
pub use file::{DbSize, FileStatus, defragment, hash_kv, revision_of, status};
pub use lag::{data_dir_of, lag_of};
pub use member_log::{foreign_log_evidence, replay_options};
pub use migrate::{MigrateResult, Obstacle, convert_database, migrate};
pub use snapshot::{RestoreOptions, Restored, check_restore, restore, restore_with};
pub use snapshot_file::{create_snapshot_file, remove_hash};
pub use verify::{Finding, Progress, Severity, VerifyOptions, verify, verify_running};
pub use wal::MemberDir;

use std::io;
use std::path::{Path, PathBuf};

use disk::Disk;
use state::Version;

use crate::boot::BootError;

/// Why a tool has failed; with etcd's text if it has one.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    #[error("{what} {}: {source}", path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
    #[error("stat {}: no such file or directory", path.display())]
    NoFile { path: PathBuf },
    #[error("data-dir \"{}\" not empty or could not be read", path.display())]
    DataDirNotEmpty { path: PathBuf },
    #[error("another command is creating {}", path.display())]
    BeingCreated { path: PathBuf },
    #[error("wal-dir \"{}\" exists", path.display())]
    WalDirExists { path: PathBuf },
    /// The file has no checksum at its end, so `snapshot save` did not create it.
    #[error("snapshot missing hash but --skip-hash-check=false")]
    NoChecksum,
    #[error("expected sha256 {expected:?}, got {got:?}")]
    WrongChecksum { expected: Vec<u8>, got: Vec<u8> },
    #[error("the snapshot file {} is damaged: {why}", path.display())]
    DamagedSnapshot { path: PathBuf, why: &'static str },
    #[error("invalid database: {}: {reason}", path.display())]
    InvalidDatabase { path: PathBuf, reason: String },
    #[error("snapshot file integrity check failed. {problems} errors found.\n{first}")]
    Damaged { problems: usize, first: String },
    #[error("the database ends at entry {applied_index}, but the log begins after entry {start_index}")]
    OlderThanLog { applied_index: u64, start_index: u64 },
    /// `member_dir` has the directories `snap` and `wal`.
    #[error("the log in {} has writes that the database lacks, and {why}", member_dir.join(wal::layout::WAL.text).display())]
    LogIsAhead { member_dir: PathBuf, why: String },
    #[error(
        "the member has only keys of the v3 API, so the copy would be empty; use `etcdctl snapshot save`, or stop the \
         member and add --with-v3; with --with-v3=false, the copy is made all the same"
    )]
    OnlyV3Keys,
    #[error("another process holds {}", path.display())]
    Locked { path: PathBuf },
    #[error("{} changes faster than it can be copied; use `etcdctl snapshot save`", path.display())]
    Changing { path: PathBuf },
    /// Without the log, it is unknown which release its entries require.
    #[error("no write-ahead log in {}; if it is in another directory (--wal-dir), create a symbolic link to it", dir.display())]
    NoLog { dir: PathBuf },
    /// A database of 3.4, or an empty one.
    #[error("missing term information")]
    NoStorageVersion,
    #[error("there is no storage version {target}")]
    NoSuchTarget { target: Version },
    #[error("the log since the last snapshot holds entries that need {needs}, which {target} does not understand")]
    LogTooNew { needs: Version, target: Version },
    #[error(transparent)]
    Cluster(#[from] BootError),
    #[error(transparent)]
    State(#[from] state::Error),
    #[error(transparent)]
    Store(#[from] mvcc::Error),
    #[error(transparent)]
    Bolt(#[from] bolt::Error),
    #[error(transparent)]
    Wal(#[from] wal::WalError),
}

fn must_exist(disk: &dyn Disk, path: &Path) -> Result<(), ToolError> {
    match disk.exists(path) {
        Ok(true) => Ok(()),
        Ok(false) => Err(ToolError::NoFile { path: path.to_owned() }),
        Err(source) => Err(io_error("cannot stat", path)(source)),
    }
}

/// Adds the path and the failed action to an error.
fn io_error<'a>(what: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> ToolError + 'a {
    move |source| ToolError::Io { what, path: path.to_owned(), source }
}
