//! Joins gaps of free pages, by moving the pages between them elsewhere, if necessary to the end of the file.
//!
//! The steps of `tail` then fill the joined gap from its start. The next step goes on with what they leave of it. So one gap
//! travels through the file and takes in the others, and each step needs little room.

use std::ops::Range;

use super::Budget;
use super::moves::{Moves, Trees, retired_pages};
use crate::db::Writer;
use crate::error::Result;
use crate::read::ReadTx;
use crate::write::{FreeList, WriteTx};

/// Empties the pages after the first gap of `unjoined`, and removes them from that range. Returns false if it has no gap.
pub(super) fn step(tx: &WriteTx, writer: &mut Writer, unjoined: &mut Range<u64>, budget: Budget) -> Result<bool> {
    unjoined.end = unjoined.end.min(tx.base.meta().high_water);
    let Some(start) = first_gap(&writer.free, unjoined) else { return Ok(false) };
    let mut pages_max = budget.pages.max(1);
    loop {
        let (moves, end) = find_moves(&tx.base, &writer.free, start..unjoined.end, pages_max)?;
        pages_max = pages_max.min(moves.pages) / 2;
        if tx.rewrite(writer, moves.into_changes(), start..end, budget)? || pages_max == 0 {
            unjoined.start = end;
            return Ok(true);
        }
    }
}

/// The start of the first gap that touches the range.
fn first_gap(free: &FreeList, range: &Range<u64>) -> Option<u64> {
    if range.is_empty() {
        return None;
    }
    let before = (0..range.start).rev().take_while(|id| free.is_free(*id)).last();
    before.or_else(|| range.clone().find(|id| free.is_free(*id)))
}

/// The first used pages of the range, and the end of the gap that their moves leave.
fn find_moves(base: &ReadTx, free: &FreeList, range: Range<u64>, pages_max: u64) -> Result<(Moves, u64)> {
    let trees = Trees::of(base)?;
    let retired = retired_pages(base, free)?;
    let mut moves = Moves::default();
    let mut id = range.start;
    while id < range.end && (moves.pages < pages_max || free.is_free(id)) {
        let is_used = !free.is_free(id) && retired.binary_search(&id).is_err();
        match if is_used { trees.page_at(id)? } else { None } {
            Some(found) => {
                id += found.pages;
                moves.add(found);
            }
            None => id += 1,
        }
    }
    Ok((moves, id))
}
