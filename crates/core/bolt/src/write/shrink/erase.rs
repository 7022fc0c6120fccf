//! Overwrites unused pages with zeros, so that deleted data leaves the file.
//!
//! Pages in use have no deleted data: Quorate and bbolt write each page as a whole, and pad it with zeros.

use super::Budget;
use crate::db::{Shared, Writer};
use crate::error::{During, Result};
use crate::write::WriteTx;
use crate::write::commit::{commit_with_writer, poison};
use crate::write::plan::CommitOptions;

/// Erases the next unused pages from `first` on. Returns the page to go on with, or `None` at the end of the file.
pub(super) fn step(tx: &WriteTx, writer: &mut Writer, first: u64, budget: Budget) -> Result<Option<u64>> {
    let shared = tx.shared();
    // No reader needs a free page, but the older meta page may. Right after a commit it doesn't, because the pages that a
    // commit replaces are still pending. This commit also makes the last truncation durable.
    let commit =
        commit_with_writer(tx, writer, &CommitOptions { force: true, ..CommitOptions::default() }, &mut |_| {})?;
    assert_eq!(commit.txid, tx.base.txid() + 1, "the older meta page may still need free pages");
    // Pages beyond the high-water mark were free when the mark was lowered.
    let high_water = shared.published().meta.high_water;
    let mut unused = (first..writer.written_end).filter(|id| *id >= high_water || writer.free.is_free(*id));
    let mut page = vec![0; shared.store.page_size];
    let mut has_written = false;
    for id in unused.by_ref().take(budget.pages.max(1) as usize) {
        has_written |= erase_page(shared, id, &mut page)?;
    }
    let next = unused.next();
    if has_written {
        shared.store.file.sync_data().during("sync erased pages").inspect_err(|_| poison(shared, writer))?;
    }
    Ok(next)
}

/// Returns whether it wrote anything. A page of zeros is skipped, because it may be a hole in the file, which a full
/// disk could not fill.
fn erase_page(shared: &Shared, id: u64, page: &mut [u8]) -> Result<bool> {
    let (file, offset) = (&shared.store.file, id * page.len() as u64);
    // An unreadable page may contain anything, so erase it. The write also makes most devices replace a bad sector.
    let is_blank = file.read_at(offset, page).is_ok_and(|len| page[..len].iter().all(|byte| *byte == 0));
    if !is_blank {
        page.fill(0);
        file.write_all_at(offset, page).during("erase a page")?;
    }
    Ok(!is_blank)
}
