//! Streams a committed state as a database file, for snapshots.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use super::ReadTx;
use crate::error::Result;
use crate::page::Meta;
use crate::page_store::Source;

const CHUNK_PAGES_BYTES: u64 = 128 << 10;

/// Returns the file image of a read transaction: both meta pages, then page 2 up to the high-water mark as in the
/// file. If the database has checksums, it fails rather than return a damaged page of the transaction, and returns zeros for
/// the pages that were free or replaced by then, which may have deleted values.
pub struct SnapshotStream {
    tx: ReadTx,
    offset: u64,
    /// The replaced pages that are still to come. `None` before the first page after the meta pages.
    replaced: Option<VecDeque<u64>>,
}

impl SnapshotStream {
    pub(crate) fn new(tx: ReadTx) -> SnapshotStream {
        SnapshotStream { tx, offset: 0, replaced: None }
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
        let (store, first, txid) = (&self.tx.shared().store, self.offset / page_size, self.tx.txid());
        let find_replaced = || store.checksums.as_ref().map(|all| all.replaced_up_to(txid)).unwrap_or_default().into();
        let replaced = self.replaced.get_or_insert_with(find_replaced);
        store.read_any(first, &mut chunk, Source::System, txid)?;
        for (id, page) in (first..).zip(chunk.chunks_mut(page_size as usize)) {
            if replaced.pop_front_if(|next| *next == id).is_some() {
                page.fill(0);
            }
        }
        self.offset += len;
        Ok(Some(chunk.freeze()))
    }

    /// Page 0 contains the transaction's meta data, page 1 the same with the previous transaction id.
    pub(super) fn meta_page(&self, slot: u64) -> Bytes {
        let meta = *self.tx.meta();
        Meta { txid: meta.txid.saturating_sub(slot), stamp: 0, seal: 0, ..meta }.encode(slot)
    }
}
