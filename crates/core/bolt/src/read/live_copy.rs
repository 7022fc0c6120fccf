//! Copies a database while another process commits to it.
//!
//! That process does not know of this reader, so it may reuse a page before it has been copied. The checksums show
//! that. Each further round takes a newer commit and copies only the pages that differ, so the rounds get shorter.

use std::collections::BTreeMap;

use disk::File;

use super::ReadTx;
use crate::checksums::{Damage, PageSum};
use crate::error::{During, Error, Result};

const CHUNK_BYTES: usize = 256 << 10;
/// A page counts as damaged if it has failed the same checksum in this many consecutive rounds.
const MISMATCHES_MAX: u32 = 3;

/// The pages that a copy has so far.
#[derive(Default)]
pub struct LiveCopy {
    /// The checksums, indexed by page id.
    sums: Vec<PageSum>,
    /// The pages that the last round could not copy, with their checksums and the number of such rounds.
    mismatches: BTreeMap<u64, (PageSum, u32)>,
    corrected: Option<Damage>,
}

impl LiveCopy {
    /// Brings `target` closer to the state of `tx`, which must have checksums and be opened after the last round.
    /// Returns whether `target` is a database with that state now. Does not sync it.
    pub fn advance(&mut self, tx: &ReadTx, target: &dyn File) -> Result<bool> {
        let store = &tx.shared().store;
        let checksums = store.checksums.as_ref().ok_or(Error::Invalid { reason: "the file has no checksums" })?;
        let wanted = checksums.of_range(0..tx.meta().high_water);
        self.sums.resize(wanted.len(), PageSum::NONE);
        let earlier = std::mem::take(&mut self.mismatches);
        let chunk_pages = CHUNK_BYTES.div_ceil(store.page_size);
        let mut id = 2;
        while id < wanted.len() {
            let is_needed = |id: &usize| wanted[*id] != PageSum::NONE && wanted[*id] != self.sums[*id];
            let pages = (id..wanted.len()).take(chunk_pages).take_while(is_needed).count();
            let offset = (id * store.page_size) as u64;
            // If the file has shrunk, the missing bytes stay zero, and so fail their checksum.
            let mut bytes = vec![0; pages * store.page_size];
            if pages > 0 {
                store.file.read_at(offset, &mut bytes).during("read a page")?;
                for (id, page) in (id..).zip(bytes.chunks_mut(store.page_size)) {
                    self.sums[id] = self.check(id as u64, wanted[id], page, &earlier)?;
                }
                target.write_all_at(offset, &bytes).during("write the copy")?;
            }
            id += pages.max(1);
        }
        let stream = tx.stream();
        target.set_len(tx.size()).during("write the copy")?;
        target.write_all_at(0, &[stream.meta_page(0), stream.meta_page(1)].concat()).during("write the copy")?;
        Ok(self.mismatches.is_empty())
    }

    /// A page of the source with one wrong byte. The copy has the right one.
    pub fn corrected(&self) -> Option<Damage> {
        self.corrected
    }

    /// Returns `sum` if the page has it, or has been corrected.
    fn check(
        &mut self,
        id: u64,
        sum: PageSum,
        page: &mut [u8],
        earlier: &BTreeMap<u64, (PageSum, u32)>,
    ) -> Result<PageSum> {
        if sum.matches(page) {
            return Ok(sum);
        }
        let rounds = 1 + earlier.get(&id).filter(|(missed, _)| *missed == sum).map_or(0, |(_, rounds)| *rounds);
        if rounds < MISMATCHES_MAX {
            self.mismatches.insert(id, (sum, rounds));
            return Ok(PageSum::NONE);
        }
        if !sum.correct(page) {
            return Err(Error::corrupt(id, "it differs from its checksum"));
        }
        self.corrected = Some(Damage { page: id, is_corrected: true });
        Ok(sum)
    }
}
