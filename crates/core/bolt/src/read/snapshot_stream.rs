//! Streams a committed state as a database file, for snapshots.

use bytes::{Bytes, BytesMut};

use super::ReadTx;
use crate::error::Result;
use crate::page::Meta;
use crate::page_store::Source;

const CHUNK_PAGES_BYTES: u64 = 128 << 10;

/// Returns the file image of a read transaction: both meta pages, then page 2 up to the high-water mark as in the
/// file. It fails rather than return a damaged page of the transaction; free pages may contain anything.
pub struct SnapshotStream {
    tx: ReadTx,
    offset: u64,
}

impl SnapshotStream {
    pub(crate) fn new(tx: ReadTx) -> SnapshotStream {
        SnapshotStream { tx, offset: 0 }
    }

    /// The length of the whole image.
    pub fn len(&self) -> u64 {
        self.tx.size()
    }

    pub fn is_empty(&self) -> bool {
        false
    }

    /// Bytes not returned yet.
    pub fn remaining(&self) -> u64 {
        self.len() - self.offset
    }

    /// The next chunk; `None` at the end.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        let page_size = u64::from(self.tx.meta().page_size);
        if self.remaining() == 0 {
            return Ok(None);
        }
        if self.offset < 2 * page_size {
            let slot = self.offset / page_size;
            self.offset += page_size;
            return Ok(Some(self.meta_page(slot)));
        }
        let len = CHUNK_PAGES_BYTES.max(page_size).min(self.remaining());
        let mut chunk = BytesMut::zeroed(len as usize);
        self.tx.shared().store.read_any(self.offset / page_size, &mut chunk, Source::System, self.tx.txid())?;
        self.offset += len;
        Ok(Some(chunk.freeze()))
    }

    /// Page 0 contains the transaction's meta data, page 1 the same with the previous transaction id.
    pub(super) fn meta_page(&self, slot: u64) -> Bytes {
        let meta = *self.tx.meta();
        Meta { txid: meta.txid.saturating_sub(slot), stamp: 0, seal: 0, ..meta }.encode(slot)
    }
}
