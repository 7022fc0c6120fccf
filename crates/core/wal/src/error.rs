//! Errors of logs and snapshot files, for the operator.

use std::io;
use std::path::{Path, PathBuf};

/// Texts are the same as in etcd if it has one.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    #[error("cannot {action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },

    /// The damage cannot be the result of an interrupted write.
    #[error("wal: {} is corrupt at offset {offset}: {reason}", file.display())]
    Corrupt { file: PathBuf, offset: u64, reason: String },

    /// A record's checksum does not match, and the record is not torn.
    #[error("wal: crc mismatch in {} at offset {offset}: record says {expected:08x}, computed {computed:08x}", file.display())]
    CrcMismatch { file: PathBuf, offset: u64, expected: u32, computed: u32 },

    /// The last segment ends with an incomplete record. [`crate::repair`] truncates it.
    #[error("unexpected EOF in {} at offset {offset}", file.display())]
    UnexpectedEof { file: PathBuf, offset: u64 },

    /// The caller knows of later entries.
    #[error("wal: the log ends at entry {last_index}, before a committed one")]
    EndsEarly { last_index: u64 },

    #[error("wal: conflicting metadata found in {} at offset {offset}", file.display())]
    MetadataConflict { file: PathBuf, offset: u64 },

    /// No segment reaches back far enough, or one is missing.
    #[error("wal: file not found in {} for index {index}", dir.display())]
    FileNotFound { dir: PathBuf, index: u64 },

    #[error("wal: snapshot not found (index {index}, term {term})")]
    SnapshotNotFound { index: u64, term: u64 },

    #[error("wal: snapshot mismatch at index {index}: wanted term {wanted}, found {found}")]
    SnapshotMismatch { index: u64, wanted: u64, found: u64 },

    #[error("wal: slice bounds out of range: entry {entry} in {} at offset {offset} follows a gap after {last}", file.display())]
    SliceOutOfRange { file: PathBuf, offset: u64, entry: u64, last: u64 },

    #[error("fileutil: file already locked: {}", file.display())]
    Locked { file: PathBuf },

    /// The directory already contains a log.
    #[error("file already exists: {}", dir.display())]
    Exists { dir: PathBuf },

    /// An earlier write or sync has failed, so the content of the file is unknown.
    #[error("the log stopped after an earlier write or sync failed")]
    Stopped,

    /// A snapshot record with an index above 0 lacks its ConfState.
    #[error("snapshot record at index {index} has no ConfState")]
    NoConfState { index: u64 },

    /// A `.snap` file with invalid content.
    #[error("snap: {reason} in {}", file.display())]
    BadSnapshot { file: PathBuf, reason: &'static str },
}

impl WalError {
    /// Whether the device has failed, rather than its content being invalid.
    pub fn is_io(&self) -> bool {
        matches!(self, WalError::Io { .. } | WalError::Stopped)
    }

    /// Whether the content of the files has caused it.
    pub fn is_damage(&self) -> bool {
        use WalError::{Exists, Io, Locked, NoConfState, Stopped};
        !matches!(self, Io { .. } | Locked { .. } | Exists { .. } | Stopped | NoConfState { .. })
    }

    /// The file and the offset of a damaged record.
    pub(crate) fn position(&self) -> Option<(PathBuf, u64)> {
        match self {
            WalError::Corrupt { file, offset, .. }
            | WalError::CrcMismatch { file, offset, .. }
            | WalError::UnexpectedEof { file, offset }
            | WalError::MetadataConflict { file, offset } => Some((file.clone(), *offset)),
            _ => None,
        }
    }

    /// Whether a file or directory that was in use has vanished.
    pub fn is_gone(&self) -> bool {
        self.io().is_some_and(|error| matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory))
    }

    /// The underlying I/O error, if any.
    pub fn io(&self) -> Option<&io::Error> {
        match self {
            WalError::Io { source, .. } => Some(source),
            _ => None,
        }
    }
}

/// Adds the failed action and the path to an I/O error.
pub(crate) trait Context<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, WalError>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, action: &'static str, path: &Path) -> Result<T, WalError> {
        self.map_err(|source| WalError::Io { action, path: path.to_path_buf(), source })
    }
}
