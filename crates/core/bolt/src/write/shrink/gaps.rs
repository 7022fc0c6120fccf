//! Joins the gaps of free pages by sliding the pages between them towards the start of the file.
//!
//! Each step empties the next part of the file. Its pages move to the lowest free pages, which the previous step has
//! emptied. So one gap travels to the end of the file and absorbs the others. Only the first step needs additional
//! space.

use std::ops::Range;

use super::Budget;
use super::moves::{Moves, Trees, retired_pages};
use crate::db::Writer;
use crate::error::Result;
use crate::read::ReadTx;
use crate::write::{FreeList, WriteTx};

/// Gaps are not worth joining if they total at most the file's pages divided by this number. The next constant is an
/// absolute limit.
const PAGES_PER_TOLERATED: u64 = 32;
const TOLERATED_PAGES_MIN: u64 = 16;

/// The pages whose gaps are worth joining, if any.
pub(super) fn worth_joining(free: &FreeList, high_water: u64) -> Option<Range<u64>> {
    let tolerated = (high_water / PAGES_PER_TOLERATED).max(TOLERATED_PAGES_MIN);
    // Every page after the first joined gap has to move, so leave a few early gaps alone.
    let start = free.free_ids().nth((tolerated / 4) as usize)?;
    (free.free_pages() > tolerated).then_some(start..high_water)
}

/// Empties the first pages of `unjoined`, and removes them from that range.
pub(super) fn step(tx: &WriteTx, writer: &mut Writer, unjoined: &mut Range<u64>, budget: Budget) -> Result<()> {
    let mut pages_max = budget.pages.max(1);
    loop {
        let (moves, end) = find_moves(&tx.base, &writer.free, unjoined.clone(), pages_max)?;
        pages_max = pages_max.min(moves.pages) / 2;
        if tx.rewrite(writer, moves.into_changes(), unjoined.start..end, budget)? || pages_max == 0 {
            unjoined.start = end;
            return Ok(());
        }
    }
}

/// The first used pages of the range, and the end of the gap that their moves leave.
fn find_moves(base: &ReadTx, free: &FreeList, range: Range<u64>, pages_max: u64) -> Result<(Moves, u64)> {
    let trees = Trees::of(base)?;
    let retired = retired_pages(base, free)?;
    let mut moves = Moves::default();
    let mut id = range.start;
    while id < range.end && moves.pages < pages_max {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_file_tolerates_more_gaps() {
        let free = (0..100).map(|n| 10 + 2 * n).collect();
        assert_eq!([300, 100_000].map(|high_water| worth_joining(&free, high_water).is_some()), [true, false]);
    }
}
