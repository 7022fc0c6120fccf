//! The content of a snapshot: the file as of one commit.

use bytes::Bytes;

use crate::backend::file_view::FileView;
use crate::error::Result;
use crate::store::EntryId;

/// The bolt file as of one commit, for streaming to a peer or a client. Pins that commit, so the caller must limit the
/// number and age of sources.
#[derive(Clone)]
pub struct SnapshotSource {
    file: FileView,
    last: EntryId,
}

impl SnapshotSource {
    pub(crate) fn new(file: FileView, last: EntryId) -> SnapshotSource {
        SnapshotSource { file, last }
    }

    /// The last entry that the content covers.
    pub fn last(&self) -> EntryId {
        self.last
    }

    /// Length of the content in bytes.
    pub fn len(&self) -> u64 {
        self.file.tx().size()
    }

    /// Always false: a database file is never empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Streams the content from its start.
    pub fn stream(&self) -> SnapshotChunks {
        SnapshotChunks { stream: self.file.tx().stream() }
    }
}

/// The content of a snapshot in chunks.
pub struct SnapshotChunks {
    stream: bolt::SnapshotStream,
}

impl SnapshotChunks {
    /// Bytes not returned yet.
    pub fn remaining(&self) -> u64 {
        self.stream.remaining()
    }

    /// The next chunk; `None` at the end. Blocks on the disk.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        Ok(self.stream.next_chunk()?)
    }
}
