//! Read transactions: consistent views of one committed state.

mod bucket;
mod cursor;
mod live_copy;
mod prefetch;
mod readahead;
mod salvage;
mod scrub;
mod sequential_lookup;
mod snapshot_stream;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::db::Shared;
use crate::error::Result;
use crate::page::{Meta, Page};

pub use bucket::Bucket;
pub(crate) use bucket::Root;
pub use cursor::Cursor;
pub use live_copy::LiveCopy;
pub use salvage::UnreadablePage;
pub use sequential_lookup::SequentialLookup;
pub use snapshot_stream::SnapshotStream;

/// One committed state. Its pages are not overwritten while any clone exists. Opening and cloning are O(1).
#[derive(Clone)]
pub struct ReadTx {
    pin: Arc<Pin>,
}

/// Counts as an open reader until it is dropped.
struct Pin {
    shared: Arc<Shared>,
    meta: Meta,
}

impl Drop for Pin {
    fn drop(&mut self) {
        self.shared.unpin(&self.meta);
    }
}

impl ReadTx {
    /// `meta` must already be pinned.
    pub(crate) fn pinned(shared: Arc<Shared>, meta: Meta) -> ReadTx {
        ReadTx { pin: Arc::new(Pin { shared, meta }) }
    }

    pub(crate) fn meta(&self) -> &Meta {
        &self.pin.meta
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.pin.shared
    }

    /// The id of the commit that created this state.
    pub fn txid(&self) -> u64 {
        self.meta().txid
    }

    /// High-water mark times page size: the length of [`ReadTx::stream`].
    pub fn size(&self) -> u64 {
        self.meta().size()
    }

    /// The number of open readers, including this one. Clones count once.
    pub fn open_readers(&self) -> u64 {
        self.shared().published().pins.values().map(|pins| pins.count).sum()
    }

    /// The memory of the database's cache of pages.
    pub fn cache_bytes(&self) -> usize {
        self.shared().store.cache.used_bytes()
    }

    /// The bucket with this name; `None` if absent.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>> {
        self.top().nested(name)
    }

    /// The sorted names of the top-level buckets.
    pub fn buckets(&self) -> Result<Vec<Bytes>> {
        let mut names = Vec::new();
        let mut cursor = self.top().cursor();
        let mut at = cursor.first()?;
        while let Some((name, _)) = at {
            if cursor.is_bucket() {
                names.push(name);
            }
            at = cursor.next()?;
        }
        Ok(names)
    }

    /// Streams the state as a database file of exactly [`ReadTx::size`] bytes.
    pub fn stream(&self) -> SnapshotStream {
        SnapshotStream::new(self.clone())
    }

    /// Passes the state as a database file to `sink` in chunks.
    pub fn copy_to(&self, sink: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let mut stream = self.stream();
        while let Some(chunk) = stream.next_chunk()? {
            sink(&chunk)?;
        }
        Ok(())
    }

    /// The tree of top-level buckets.
    pub(crate) fn top(&self) -> Bucket {
        Bucket::new(self.clone(), Root::Page(self.meta().root), self.meta().sequence)
    }

    pub(crate) fn page(&self, id: u64) -> Result<Page> {
        self.shared().store.page(id, self.meta().high_water)
    }

    /// A page from the cache.
    pub(crate) fn cached_page(&self, id: u64) -> Option<Page> {
        self.shared().store.cache.get(id)
    }

    /// Reads a page that is not in the cache, and caches it.
    pub(crate) fn load_page(&self, id: u64) -> Result<Page> {
        self.shared().store.load_page(id, self.meta().high_water)
    }

    /// The bytes of up to `pages` pages from `id` on, bypassing the cache.
    pub(crate) fn read_pages(&self, id: u64, pages: u64) -> Result<Bytes> {
        self.read_pages_into(BytesMut::new(), id, pages)
    }

    /// Like [`ReadTx::read_pages`]. The content of `buffer` is overwritten.
    pub(crate) fn read_pages_into(&self, buffer: BytesMut, id: u64, pages: u64) -> Result<Bytes> {
        self.shared().store.read_pages(buffer, id, pages, self.meta().high_water)
    }
}
