//! Which blocks the operating system would have in memory. This changes no result; it only lets tests count waits.

use std::collections::BTreeSet;

use super::tree::Ino;

const BLOCK_BYTES: u64 = 4096;

/// Has all blocks until it is emptied.
#[derive(Clone, Default)]
pub(super) struct Cache {
    blocks: Option<BTreeSet<(Ino, u64)>>,
}

impl Cache {
    pub(super) fn empty(&mut self) {
        self.blocks = Some(BTreeSet::new());
    }

    pub(super) fn lacks(&self, ino: Ino, offset: u64) -> bool {
        self.blocks.as_ref().is_some_and(|blocks| !blocks.contains(&(ino, offset / BLOCK_BYTES)))
    }

    /// Returns whether any of these bytes were missing.
    pub(super) fn fetch(&mut self, ino: Ino, offset: u64, len: u64) -> bool {
        let Some(blocks) = &mut self.blocks else { return false };
        let before = blocks.len();
        blocks.extend((offset / BLOCK_BYTES..(offset + len).div_ceil(BLOCK_BYTES)).map(|block| (ino, block)));
        blocks.len() > before
    }
}
