//! Why a member cannot start, for the operator; with etcd's text if it has one.

use std::io;
use std::path::{Path, PathBuf};

use wal::WalError;

use super::{DbFault, Leftover, LogCoverage};

/// The advice for the case that no other voter relies on the missing entries.
const GO_ON_ALONE: &str = ", or was copied before the database. This member is the only voter: to go on from its database, \
                           start it once with `--force-new-cluster`";

#[derive(Debug, thiserror::Error)]
pub enum BootError {
    #[error("{what} {}: {source}", path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
    /// Another process has locked the database or the log. etcd waits forever; here the caller may retry.
    #[error("another process holds {}", path.display())]
    Locked { path: PathBuf },
    #[error("couldn't find local name {name:?} in the initial cluster configuration")]
    NameNotInCluster { name: String },
    /// `kind` is `initial` or `discovery`.
    #[error("{kind} cluster {cluster} has duplicate url")]
    DuplicateUrl { kind: &'static str, cluster: String },
    #[error("error setting up initial cluster: URL scheme must be http, https, unix, or unixs: ")]
    NoUrl,
    #[error(
        "--initial-cluster has {missing} but missing from --initial-advertise-peer-urls={advertised} \
         ({why})"
    )]
    NotAdvertised { missing: String, advertised: String, why: String },
    #[error("--initial-advertise-peer-urls has {advertised} but missing from --initial-cluster={cluster}")]
    NotInCluster { advertised: String, cluster: String },
    /// The member was already part of the running cluster and has lost its data.
    #[error("member {member:x} has already been bootstrapped")]
    AlreadyBootstrapped { member: u64 },
    /// The ID that `--initial-cluster-state new` derives is not the one that `member add` has chosen.
    #[error(
        "member ID mismatch: a running cluster has added this peer URL as member {member:x}, but this member was started as \
         one of a new cluster"
    )]
    AddedToExisting { member: u64 },
    #[error(
        "cluster ID mismatch: the running cluster {cluster:x} waits for this member, but it was started as one of a new cluster"
    )]
    ExpectedByOtherCluster { cluster: u64 },
    /// The member has no data of the cluster, and its ID is that of a removed one.
    #[error("member {member:x} can never join: the member has been permanently removed from the cluster")]
    RemovedBeforeJoining { member: u64 },
    /// None of the existing members has responded. Returned by the caller, which sends the requests.
    #[error("cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs")]
    NoClusterInfo,
    /// The initial cluster differs from the running one.
    #[error("error validating peerURLs {cluster}: {reason}")]
    PeerUrlsInvalid { cluster: String, reason: String },
    /// This member does not support the cluster's version, or no member reports one.
    #[error("incompatible with current running cluster")]
    Incompatible,
    #[error("membership: too many learner members in cluster")]
    TooManyLearners,
    /// Other files show that the member has run before, but its log is missing.
    #[error(
        "found {remains}, but no write-ahead log in {}. {}; {}", wal.display(), where_else(elsewhere.as_deref()), remains.advice()
    )]
    LogMissing { remains: Leftover, wal: PathBuf, elsewhere: Option<PathBuf> },
    /// There is a log, but no matching database.
    #[error("{}database file ({}) of the backend {fault}. {log}", recovering(*log), path.display())]
    DbUnfit { path: PathBuf, fault: DbFault, log: LogCoverage },
    /// New entries at indexes that the database already contains would be acknowledged but not applied.
    #[error(
        "the database is at entry {consistent_index}, but the write-ahead log in {} ends at {last_index}: \
         the log is truncated{}", wal.display(), if *is_alone { GO_ON_ALONE } else { "" }
    )]
    LogBehindDb { wal: PathBuf, consistent_index: u64, last_index: u64, is_alone: bool },
    /// Committed entries are missing; other members may count on them.
    #[error(
        "tocommit({commit}) is out of range [lastIndex({last_index})] in {}. \
         Was the raft log corrupted, truncated, or lost?", wal.display()
    )]
    CommitBeyondLog { wal: PathBuf, commit: u64, last_index: u64 },
    /// Committed entries are missing, according to the [`wal::CommitMark`].
    #[error(
        "{} says that entry {commit} was committed and synced, but the write-ahead log ends at {last_index}: \
         the log is truncated. If you have overwritten it with an older copy on purpose, go on with `rm {}`",
        mark.display(), mark.display()
    )]
    LogBehindMark { mark: PathBuf, commit: u64, last_index: u64 },
    /// Committed entries are missing, according to a leader.
    #[error("the log lacks entries that this member has acknowledged, as {} records", mark.display())]
    LostEntries { mark: PathBuf },
    /// The data directory can no longer be used. The caller exits cleanly.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    #[error(
        "--force-new-cluster cannot use a member that was removed from its cluster; keep this directory, and make a new \
         cluster from it with `etcdutl recover {}`", data_dir.display()
    )]
    ForcedAfterRemoval { data_dir: PathBuf },
    #[error("a restore or backup into {} has not finished; wait for it, or run it again", data_dir.display())]
    UnfinishedRestore { data_dir: PathBuf },
    #[error("{0}")]
    Log(String),
    #[error(transparent)]
    Wal(WalError),
    #[error(transparent)]
    State(state::Error),
}

impl BootError {
    /// Whether another member's database would let this one start, since its log is intact.
    pub fn is_database_damage(&self) -> bool {
        match self {
            BootError::DbUnfit { log, .. } => matches!(log, LogCoverage::Everything | LogCoverage::After(_)),
            BootError::State(error) => error.is_damage(),
            _ => false,
        }
    }

    /// Whether the database that can't be used may have the only copy of some entries.
    pub fn has_newer_database(&self) -> bool {
        matches!(self, BootError::DbUnfit { fault: DbFault::Ahead { .. }, .. })
    }

    /// Whether the log lacks records that the member has written. It may have promised things that it no longer knows, so
    /// it must not vote under its ID again.
    pub fn is_log_damage(&self) -> bool {
        match self {
            BootError::Wal(error) => error.is_damage(),
            BootError::LogBehindDb { .. } | BootError::LogBehindMark { .. } => true,
            BootError::CommitBeyondLog { .. } | BootError::LostEntries { .. } => true,
            _ => false,
        }
    }
}

impl From<WalError> for BootError {
    fn from(error: WalError) -> Self {
        match error {
            WalError::Locked { file } => BootError::Locked { path: file },
            other => BootError::Wal(other),
        }
    }
}

/// etcd's text, because people search for it.
fn recovering(log: LogCoverage) -> &'static str {
    if matches!(log, LogCoverage::After(_)) { "failed to recover v3 backend from snapshot: " } else { "" }
}

fn where_else(elsewhere: Option<&Path>) -> String {
    match elsewhere {
        Some(dir) => format!("Found a log in {}: omit --wal-dir, or move the log", dir.display()),
        None => "If the log is in another directory, specify it with --wal-dir".to_owned(),
    }
}
