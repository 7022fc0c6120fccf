//! Moves the end of the file into free pages, and truncates it.
//!
//! A step locates the last pages of the file in the trees and rewrites them with an ordinary commit. The free list
//! allocates the lowest pages first, so the copies are closer to the start. When no reader needs the old copies any
//! more, a later step publishes a lower high-water mark, and another one writes the same to the second meta page; only
//! then is the file truncated. So both meta pages always describe a complete state.

use super::moves::{Moves, Trees, retired_pages};
use crate::db::{Shared, Writer};
use crate::error::{During, Result};
use crate::read::ReadTx;
use crate::write::commit::commit_with_writer;
use crate::write::plan::CommitOptions;
use crate::write::{FreeList, WriteTx};

/// The result of one step of shrinking.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShrinkResult {
    /// The number of pages moved towards the start.
    pub moved: u64,
    /// High-water mark times page size after the step.
    pub new_size: u64,
    /// Bytes at the end of the file that nothing needs any more. Later steps truncate them.
    pub excess: u64,
    /// Whether the step changed nothing and another one would not help now: there is no free space in front, or a
    /// reader needs the remaining pages.
    pub done: bool,
    /// The transaction id of the reader that prevents pages from being freed.
    pub blocked_by_txid: Option<u64>,
}

/// A step truncates at most this many times its budget. A disk that has to discard gigabytes at once blocks the log's
/// syncs for seconds.
const TRUNCATED_PER_MOVED: u64 = 4;

impl WriteTx {
    /// Performs one step of shrinking, in place of the changes of this transaction.
    pub(crate) fn shrink(self, budget_pages: u64) -> Result<ShrinkResult> {
        self.maintain(|tx, writer| shrink_step(tx, writer, budget_pages))
    }
}

fn shrink_step(tx: WriteTx, writer: &mut Writer, budget_pages: u64) -> Result<ShrinkResult> {
    let shared = &tx.shared().clone();
    let base = *tx.base.meta();
    failpoint::hit!("defragBeforeCopy");
    let moved = move_tail(&tx, writer, budget_pages)?;
    // the transaction's own pin would keep the last pages in use
    drop(tx);
    let unused = unused_pages(shared, writer);
    let truncated = unused.min(budget_pages.max(1).saturating_mul(TRUNCATED_PER_MOVED));
    if truncated > 0 {
        truncate_file(shared, writer, truncated)?;
    }
    if truncated < unused {
        // Sync now. Otherwise a journaling file system would collect the truncated parts and discard them all at once.
        shared.store.file.sync_data().during("sync the length of the database")?;
    }
    let published = shared.published();
    Ok(ShrinkResult {
        moved,
        new_size: published.meta.size(),
        excess: (unused - truncated) * shared.store.page_size as u64,
        done: published.meta.txid == base.txid && truncated == 0,
        blocked_by_txid: if writer.free.pending_pages() > 0 { published.pins.keys().next().copied() } else { None },
    })
}

/// Commits as many moves as possible, or else a lower high-water mark, or the same one in the other meta page.
fn move_tail(tx: &WriteTx, writer: &mut Writer, budget_pages: u64) -> Result<u64> {
    let base = *tx.base.meta();
    let force = writer.metas.high_water_max() != Some(base.high_water);
    let mut budget = budget_pages;
    loop {
        let (moves, ids_below) = find_moves(&tx.base, &writer.free, budget)?;
        let pages = moves.pages;
        let options =
            CommitOptions { changes: moves.into_changes(), trim: true, force, ids_below, ..CommitOptions::default() };
        let commit = commit_with_writer(tx, writer, &options, &mut |_| {})?;
        if commit.txid != base.txid || pages == 0 {
            return Ok(pages);
        }
        // the copies did not fit in front; fewer may
        budget = budget.min(pages) / 2;
    }
}

/// The number of written pages after the last one that a meta page or a reader needs.
fn unused_pages(shared: &Shared, writer: &Writer) -> u64 {
    let Some(metas_end) = writer.metas.high_water_max() else { return 0 };
    let readers_end = shared.published().pins.values().map(|pins| pins.high_water).max();
    writer.written_end.saturating_sub(metas_end.max(readers_end.unwrap_or(0)))
}

/// Removes the last `pages` written pages.
fn truncate_file(shared: &Shared, writer: &mut Writer, pages: u64) -> Result<()> {
    let end = writer.written_end - pages;
    let len = end * shared.store.page_size as u64;
    failpoint::hit!("defragBeforeRename");
    shared.store.file.set_len(len).during("cut the database")?;
    writer.file_len = len;
    writer.written_end = end;
    shared.published().counters.file_len = len;
    Ok(())
}

/// Selects pages from the end of the file, limited by the budget and the free space in front. Also returns the lowest
/// one, before which all copies must be.
fn find_moves(base: &ReadTx, free: &FreeList, budget: u64) -> Result<(Moves, Option<u64>)> {
    let mut moves = Moves::default();
    if budget == 0 {
        return Ok((moves, None));
    }
    let trees = Trees::of(base)?;
    let retired = retired_pages(base, free)?;
    let mut available = free.clone();
    let mut lowest = None;
    let mut end = base.meta().high_water;
    while moves.pages < budget && end > 2 {
        let last = end - 1;
        if free.is_free(last) || retired.binary_search(&last).is_ok() {
            end = last;
            continue;
        }
        let Some(found) = trees.page_ending_at(last)? else { break };
        if !moves.fits_before(&found, &mut available) {
            break;
        }
        end = found.id;
        lowest = Some(found.id);
        moves.add(found);
    }
    Ok((moves, lowest))
}
