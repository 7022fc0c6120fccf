//! Why an archive cannot be written or read.

use std::path::{Path, PathBuf};

use crate::store::StoreError;
use crate::time::Time;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("there is no archive at this location")]
    NoArchive,
    #[error("the archive has no complete full snapshot yet")]
    NoSnapshot,
    #[error("the object {name} is damaged: {reason}")]
    Damaged { name: String, reason: String },
    #[error("the object {name} has format version {version}, which needs a newer release")]
    TooNew { name: String, version: u8 },
    #[error("the archive is encrypted with the key {needed}, but no key was given")]
    KeyMissing { needed: String },
    #[error("the archive is encrypted with the key {needed}, but the key {given} was given")]
    WrongKey { needed: String, given: String },
    #[error("a key was given, but the archive is not encrypted; an encrypted archive needs a new location")]
    NotEncrypted,
    #[error("the archive belongs to cluster {theirs:x}, not to this cluster {ours:x}; choose another location")]
    OtherCluster { theirs: u64, ours: u64 },
    #[error(
        "the archive continues another history than this member's ({0}); a restored or recreated cluster needs a new \
         location"
    )]
    OtherHistory(String),
    #[error("the store overwrites objects although it was asked not to; an archive needs conditional writes")]
    Unconditional,
    #[error("{wanted} is before the oldest full snapshot, which has revision {revision} and is from {time}")]
    TooEarly { wanted: String, revision: i64, time: Time },
    #[error("revision {wanted} is not in the archive; the newest is {newest}")]
    TooLate { wanted: i64, newest: i64 },
    #[error("the archive has a gap after revision {revision} of {time}; {}", after_gap(*resumes))]
    Gap { revision: i64, time: Time, resumes: Option<i64> },
    #[error("a full snapshot made no progress for two minutes and was given up")]
    Stalled,
    #[error("{source}; the archive can be restored up to revision {revision} of {time}")]
    Interrupted { source: Box<Error>, revision: i64, time: Time },
    #[error("the archive does not restore to what the cluster had: {0}")]
    Diverged(String),
    #[error("cannot {action} {}: {}", path.display(), gotext::io_error_text(source))]
    Io { action: &'static str, path: PathBuf, source: std::io::Error },
    #[error("cannot read the log: {0}")]
    Log(#[from] wal::WalError),
    #[error(transparent)]
    State(#[from] state::Error),
    #[error(transparent)]
    Database(#[from] mvcc::Error),
}

fn after_gap(resumes: Option<i64>) -> String {
    match resumes {
        Some(revision) => format!("it goes on with revision {revision}"),
        None => "later changes cannot be restored, because no complete snapshot follows".to_owned(),
    }
}

impl Error {
    pub(crate) fn damaged(name: &str, reason: impl ToString) -> Error {
        Error::Damaged { name: name.to_owned(), reason: reason.to_string() }
    }

    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Error {
        let path = path.to_owned();
        move |source| Error::Io { action, path, source }
    }

    /// Whether an object is missing or has wrong content, so that another attempt will not help.
    pub fn is_damage(&self) -> bool {
        match self {
            Error::Interrupted { source, .. } => source.is_damage(),
            other => matches!(other, Error::Damaged { .. } | Error::Store(StoreError::Missing(_))),
        }
    }

    /// Whether intact objects lead to a wrong database. A failure of the local disk says nothing about the archive.
    pub(crate) fn is_wrong_state(&self) -> bool {
        match self {
            Error::Database(error) | Error::State(state::Error::Store(error)) => {
                !matches!(error, mvcc::Error::Bolt(bolt::Error::Io { .. }))
            }
            other => matches!(other, Error::Diverged(_) | Error::State(_)),
        }
    }

    /// Whether the archive needs another key, or none.
    pub fn is_about_key(&self) -> bool {
        matches!(self, Error::KeyMissing { .. } | Error::WrongKey { .. } | Error::NotEncrypted)
    }
}
