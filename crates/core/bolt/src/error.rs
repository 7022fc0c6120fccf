//! The errors of this crate.

use std::io;
use std::sync::Arc;

pub type Result<T> = std::result::Result<T, Error>;

/// Why an operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The disk has failed. If that happened while a commit was made durable, the database is poisoned.
    #[error("{action}: {source}")]
    Io { action: &'static str, source: Arc<io::Error> },
    /// The file contains data that no correct writer produces.
    #[error("page {page}: {reason}")]
    Corrupt { page: u64, reason: String },
    /// Neither meta page is valid: the file is not a database, or its start is damaged.
    #[error("invalid database: {reason}")]
    Invalid { reason: &'static str },
    /// Another process has locked the file.
    #[error("the database file is locked by another process")]
    Locked,
    /// An earlier commit failed while it was made durable. The content of the disk is unknown until the file is
    /// reopened.
    #[error("an earlier commit failed, the database takes no more writes")]
    Poisoned,
    /// There can only be one write transaction at a time.
    #[error("another write transaction is open")]
    WriterBusy,
    #[error("the database is open for reading only")]
    ReadOnly,
    #[error("bucket not found")]
    BucketNotFound,
    #[error("bucket name required")]
    BucketNameRequired,
    #[error("key required")]
    KeyRequired,
    #[error("key too large")]
    KeyTooLarge,
    #[error("value too large")]
    ValueTooLarge,
    /// The key is the name of a nested bucket.
    #[error("incompatible value")]
    IncompatibleValue,
}

impl Error {
    pub(crate) fn corrupt(page: u64, reason: impl Into<String>) -> Error {
        Error::Corrupt { page, reason: reason.into() }
    }

    /// Whether the error is caused by the file's content, not by the disk or the caller.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Error::Corrupt { .. } | Error::Invalid { .. })
    }
}

/// Adds the failed action to an I/O error.
pub(crate) trait During<T> {
    fn during(self, action: &'static str) -> Result<T>;
}

impl<T> During<T> for io::Result<T> {
    fn during(self, action: &'static str) -> Result<T> {
        self.map_err(|source| Error::Io { action, source: Arc::new(source) })
    }
}
