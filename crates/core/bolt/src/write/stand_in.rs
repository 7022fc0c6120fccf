//! Lets a commit replace a leaf that it can't read, if the caller knows what must remain of it.

use bytes::Bytes;

use super::node::Node;
use super::{FreeList, WriteTx};
use crate::check::Walk;
use crate::db::Shared;
use crate::error::{Error, Result};
use crate::page::Page;
use crate::read::{ReadTx, UnreadablePage};

impl WriteTx {
    /// Supplies the content of an unreadable leaf. If a change of this transaction reaches the leaf, the commit assumes
    /// that it has these pairs, and frees it. The pairs must be in key order, and must be among those that the leaf
    /// had.
    pub fn stand_in_for(&mut self, leaf: &UnreadablePage, pairs: &[(Bytes, Bytes)]) -> Result<()> {
        assert!(leaf.is_leaf, "page {} may be a branch", leaf.id);
        let writer = self.writer.as_ref().ok_or(Error::WriterBusy)?;
        if leaf.is_in_use(&self.base) {
            let overflow = overflow_pages(&self.base, &writer.free, leaf.id)?;
            let node = Node::leaf_of(pairs);
            self.stand_ins.push(Page::decode(leaf.id, node.encode(leaf.id, overflow, node.size()))?);
        }
        Ok(())
    }

    /// Promises that each key that is put into this bucket is greater than all existing keys. New keys then go into a
    /// new leaf if the last leaf is unreadable.
    pub fn set_ascending(&mut self, bucket: &'static [u8]) {
        self.ascending_bucket = Some(bucket);
    }
}

/// The header of a damaged leaf may be wrong. Its overflow pages are those after it that are neither free nor in a tree.
fn overflow_pages(base: &ReadTx, free: &FreeList, id: u64) -> Result<u32> {
    let (store, pending) = (&base.shared().store, free.pending_ids());
    let may_be_overflow = |page: &u64| {
        // A page with a header of its own may be below an unreadable branch, where the walk does not get.
        let has_header = || store.read_header(*page).is_ok_and(|header| header.id == *page);
        !free.is_free(*page) && pending.binary_search(page).is_err() && !has_header()
    };
    let mut following = (id + 1..base.meta().high_water).take_while(may_be_overflow).peekable();
    if following.peek().is_none() {
        return Ok(0);
    }
    let (walk, _) = Walk::run(store, base.meta())?;
    Ok(following.take_while(|page| !walk.is_used(*page)).count() as u32)
}

/// The pages of unreadable leaves that are among the ascending ids `freed`.
pub(super) fn replaced_pages(stand_ins: &[Page], freed: &[u64]) -> Vec<u64> {
    let pages = stand_ins.iter().flat_map(|page| page.id()..page.id() + page.header().pages());
    pages.filter(|id| freed.binary_search(id).is_ok()).collect()
}

/// From the commit `txid` on, these pages do not count as damage. They are erased, because snapshots copy free pages
/// too.
pub(super) fn discard(shared: &Shared, pages: &[u64], txid: u64) {
    let store = &shared.store;
    for id in pages {
        store.checksums.iter().for_each(|checksums| checksums.discard(*id, txid));
        if let Err(error) = store.file.write_all_at(id * store.page_size as u64, &vec![0; store.page_size]) {
            tracing::warn!(page = id, %error, "failed to erase a damaged page that is no longer in use");
        }
    }
}
