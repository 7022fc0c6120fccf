//! Reads the files from the device, to find damage before a request does.

use disk::UNCACHED_ALIGNMENT;

use super::ReadTx;
use crate::checksums::Damage;
use crate::error::Result;
use crate::page::{Meta, SEALED_LEN};
use crate::page_store::Source;

impl ReadTx {
    /// The worst damage that any reader of this database has found.
    pub fn damage(&self) -> Option<Damage> {
        self.shared().store.checksums.as_ref()?.damage()
    }

    /// Checks about `bytes` of the file from `offset` on. Returns the offset to go on with, in this state or a later
    /// one, or `None` at the end.
    pub fn scrub(&self, offset: u64, bytes: u64) -> Result<Option<u64>> {
        let page_size = u64::from(self.meta().page_size);
        let first = offset / page_size;
        let end = (first + bytes.div_ceil(page_size)).min(self.meta().high_water);
        let len = (end.saturating_sub(first) * page_size) as usize;
        let mut memory = vec![0; len + UNCACHED_ALIGNMENT];
        let start = memory.as_ptr().align_offset(UNCACHED_ALIGNMENT);
        self.shared().store.read_any(first, &mut memory[start..start + len], Source::Device, self.txid())?;
        Ok((end < self.meta().high_water).then_some(end * page_size))
    }

    /// Whether a start would find this commit, or a later one, with its checksums. If not, the next commit fixes that.
    pub fn scrub_commit(&self) -> bool {
        let store = &self.shared().store;
        let has_commit = |slot: u64| {
            let mut bytes = [0; SEALED_LEN];
            let read = store.file.read_uncached_at(slot * store.page_size as u64, &mut bytes);
            read.ok().and(Meta::decode(&bytes)).is_some_and(|found| found == *self.meta() || found.txid > self.txid())
        };
        // A commit may be writing the page that is read.
        let has_meta_page = [0, 1, 0, 1].into_iter().any(has_commit);
        let Some(checksums) = &store.checksums else { return has_meta_page };
        let end = checksums.file().end();
        let has_checksums = end.is_some_and(|end| end.check().is_ok());
        if !has_checksums {
            checksums.file().discard();
        }
        has_meta_page && has_checksums
    }
}
