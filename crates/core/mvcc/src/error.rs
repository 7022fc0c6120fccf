//! Errors: those caused by the request, which the client sees, and those of the disk, which stop the member.

use proto::errors::ClientError;

/// The result type of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// Why an operation failed. The first two depend only on the replicated state and are the same on every member.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The requested revision is older than the compacted one; for a compaction, not newer.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// The requested revision is newer than the current one.
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    /// Reading or writing the bolt file failed.
    #[error("backend: {0}")]
    Bolt(#[from] bolt::Error),
    /// The bolt file contains data that etcd would not write.
    #[error("database, bucket {bucket}: {what}")]
    Corrupt { bucket: &'static str, what: String },
}

impl Error {
    /// Whether the content of the file has caused it.
    pub fn is_damage(&self) -> bool {
        match self {
            Error::Bolt(error) => error.is_corruption(),
            Error::Corrupt { .. } => true,
            Error::Compacted | Error::FutureRevision => false,
        }
    }

    /// The error for the client; `None` if the failure is this member's own.
    pub fn client(&self) -> Option<ClientError> {
        match self {
            Error::Compacted => Some(ClientError::Compacted),
            Error::FutureRevision => Some(ClientError::FutureRev),
            Error::Bolt(_) | Error::Corrupt { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_the_fault_of_the_client_or_of_the_file_or_of_neither() {
        let failed_read = bolt::Error::Io { action: "read", source: std::io::Error::other("failed").into() };
        for (error, client, is_damage) in [
            (Error::Compacted, Some(ClientError::Compacted), false),
            (Error::FutureRevision, Some(ClientError::FutureRev), false),
            (Error::Corrupt { bucket: "key", what: String::new() }, None, true),
            (bolt::Error::Corrupt { page: 2, reason: String::new() }.into(), None, true),
            (failed_read.into(), None, false),
        ] {
            assert_eq!((error.client(), error.is_damage()), (client, is_damage), "{error}");
            assert!(client.is_none_or(|client| client.text() == error.to_string()));
        }
    }
}
