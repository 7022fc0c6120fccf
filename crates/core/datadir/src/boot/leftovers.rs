//! Incomplete data directories, described for the operator who has to repair them.

use std::fmt;
use std::path::PathBuf;

/// What is wrong with a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DbFault {
    Missing,
    Empty,
    /// The file cannot be read.
    Damaged {
        why: String,
    },
    /// The file's last entry is older than the first one in the log.
    Behind {
        index: u64,
    },
    /// The file comes from elsewhere, and has entries beyond the end of a log that is whole.
    Ahead {
        index: u64,
        last_index: u64,
    },
}

impl fmt::Display for DbFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DbFault::Missing => f.write_str("is missing"),
            DbFault::Empty => f.write_str("is empty"),
            DbFault::Damaged { why } => write!(f, "can't be read: {why}"),
            DbFault::Behind { index } => write!(f, "is at entry {index}"),
            DbFault::Ahead { index, last_index } => {
                write!(f, "is not this member's own: it is at entry {index}, but the log ends at {last_index}")
            }
        }
    }
}

/// Which entries the log contains, and could therefore replace in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogCoverage {
    /// All entries since the first.
    Everything,
    /// The entries after the snapshot at this index.
    After(u64),
    /// There is no log.
    Nothing,
}

impl LogCoverage {
    pub fn after(snapshot_index: u64) -> LogCoverage {
        if snapshot_index == 0 { LogCoverage::Everything } else { LogCoverage::After(snapshot_index) }
    }
}

impl fmt::Display for LogCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogCoverage::Everything => {
                f.write_str("The log begins with the first entry. Unless it or the file is from a backup, move the file away, and the next start rebuilds it")
            }
            LogCoverage::After(index) => write!(
                f,
                "The log contains only the entries after {index}. Put the file back as it was when the member last ran. Or, if the \
                 other members are a majority, run `etcdctl member replace NAME`. Only if they are not, create a new cluster \
                 with `etcdutl recover`"
            ),
            LogCoverage::Nothing => f.write_str("There is no log either. If this member never ran, remove the file"),
        }
    }
}

/// A file which shows that there was a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leftover {
    /// A database with applied entries. It would treat the first entries of a new log as already applied.
    Db {
        path: PathBuf,
        index: u64,
    },
    EmptyDb {
        path: PathBuf,
    },
    /// A snapshot file.
    Other {
        path: PathBuf,
    },
}

impl Leftover {
    /// What to do if the log is permanently lost.
    pub(super) fn advice(&self) -> &'static str {
        match self {
            Leftover::Db { .. } => {
                "if it is lost and the other members are a majority, replace this member. Only if no other member is left, create a new \
                 cluster from the database (etcdutl snapshot restore --skip-hash-check)"
            }
            Leftover::EmptyDb { .. } => "if this member never ran, remove the file",
            Leftover::Other { .. } => {
                "if it is lost and the other members are a majority, replace this member. Only if no other member is left, restore a \
                 backup, or move the directory `member` away to start without data"
            }
        }
    }
}

impl fmt::Display for Leftover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Leftover::Db { path, index } => write!(f, "{} with entries up to {index}", path.display()),
            Leftover::EmptyDb { path } => write!(f, "an empty {}", path.display()),
            Leftover::Other { path } => write!(f, "{}", path.display()),
        }
    }
}
