//! Defragments a file in place, in steps between the commits. Each step is an ordinary commit.
//!
//! A [`Shrinker`] goes through these phases. `repack` merges leaves that are partly empty. `tail` moves the last pages
//! into free ones, and truncates the file. If the last page has more overflow pages than fit into any gap, `gaps` joins
//! the gaps. Finally, `erase` overwrites the remaining free pages.

mod erase;
mod gaps;
mod moves;
mod repack;
mod tail;

use std::ops::Range;

use bytes::Bytes;

use super::WriteTx;
use super::commit::{commit_with_writer, release};
use super::plan::CommitOptions;
use super::tree_editor::Change;
use crate::db::{Db, Writer};
use crate::error::{Error, Result};
use crate::stats::Stats;

pub use tail::ShrinkResult;

/// Moving ends after this many steps without a gain. Moved pages become free one commit later, so the first step gains
/// nothing. Under constant writes, every commit leaves a few pages to move.
const IDLE_STEPS_MAX: u32 = 3;
/// The steps continue while a reader is open, until it holds this many replaced pages, or the fraction of the file
/// given below.
const HELD_PAGES_MAX: u64 = 768;
const FILE_PER_HELD: u64 = 32;
/// A step uses at most the disk's free space divided by this number.
const FREE_PER_GROWTH: u64 = 4;

/// What follows a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShrinkProgress {
    More,
    /// A reader still needs replaced pages. Steps do nothing until it has ended.
    Held,
    Done,
}

/// The limits of one step.
#[derive(Clone, Copy)]
struct Budget {
    /// The approximate number of pages to read or move.
    pages: u64,
    /// The file may grow up to this high-water mark.
    high_water_max: u64,
}

/// The state of a defragmentation. When it is done, the file has nothing that was deleted before its first step.
#[derive(Clone, Debug, Default)]
pub struct Shrinker {
    phase: Phase,
    /// Gaps are joined at most once, so the series ends.
    has_checked_gaps: bool,
    /// Readers of earlier commits hold pages that the series wants to reuse or to erase. `None` before the first step.
    txid: Option<u64>,
    /// The number of pages written since such a reader appeared.
    held_pages: u64,
    /// Whether the next step needs the pages that the last one has replaced.
    awaits_readers: bool,
    borrowed_bytes: u64,
}

#[derive(Clone, Debug)]
enum Phase {
    Repack(repack::Position),
    /// This phase ends only with a step that no reader blocks. So everything that was deleted before the
    /// defragmentation is free afterwards.
    Tail(Tail),
    /// With the pages whose gaps are not joined yet.
    Gaps(Range<u64>),
    /// With the next page.
    Erase(u64),
    Done,
}

impl Default for Phase {
    fn default() -> Phase {
        Phase::Repack(repack::Position::default())
    }
}

/// What the moves from the end of the file have achieved.
#[derive(Clone, Copy, Debug, Default)]
struct Tail {
    /// The fewest free and pending pages so far. The size of the file would also reflect what clients write meanwhile.
    spare_pages_min: Option<u64>,
    idle_steps: u32,
    /// The last page fits nowhere in front.
    is_stuck: bool,
    is_done: bool,
}

impl Shrinker {
    /// The number of bytes by which the steps have grown the file. Later steps release them.
    pub fn borrowed_bytes(&self) -> u64 {
        self.borrowed_bytes
    }

    /// Reads or moves about `budget_pages` pages. `free_bytes` is the free space of the disk, if that is known.
    pub fn step(&mut self, db: &Db, budget_pages: u64, free_bytes: Option<u64>) -> Result<ShrinkProgress> {
        let before = db.stats();
        let txid = *self.txid.get_or_insert(before.txid);
        let is_held = before.oldest_pin.is_some_and(|pin| pin < txid);
        if !is_held {
            self.held_pages = 0;
        } else if self.must_wait(&before) {
            return Ok(ShrinkProgress::Held);
        }
        let size_max = before.size + free_bytes.unwrap_or(u64::MAX) / FREE_PER_GROWTH;
        let budget = Budget { pages: budget_pages, high_water_max: size_max / before.page_size };
        self.phase = self.work(db, budget, is_held)?;
        let after = db.stats();
        if after.txid != before.txid {
            self.txid = Some(after.txid);
        }
        self.held_pages += after.pages_written - before.pages_written;
        self.borrowed_bytes = (self.borrowed_bytes + after.size).saturating_sub(before.size);
        Ok(if matches!(self.phase, Phase::Done) { ShrinkProgress::Done } else { ShrinkProgress::More })
    }

    fn must_wait(&self, stats: &Stats) -> bool {
        let held_pages_max = HELD_PAGES_MAX.max(stats.size / stats.page_size / FILE_PER_HELD);
        self.awaits_readers || self.borrowed_bytes > 0 || self.held_pages >= held_pages_max
    }

    /// Returns the phase of the next step.
    fn work(&mut self, db: &Db, budget: Budget, is_held: bool) -> Result<Phase> {
        self.awaits_readers = matches!(self.phase, Phase::Gaps(_));
        Ok(match self.phase.clone() {
            Phase::Repack(position) => {
                let next = db.write()?.maintain(|tx, writer| repack::step(&tx, writer, &position, budget))?;
                next.map_or(Phase::Tail(Tail::default()), Phase::Repack)
            }
            Phase::Tail(mut tail) => {
                let result = db.shrink(budget.pages)?;
                // If a reader blocked the step, its lack of gain says nothing about the next step.
                if !is_held {
                    tail.note(&result, &db.stats());
                }
                self.awaits_readers = result.moved < budget.pages || tail.is_stuck;
                self.after_tail(db, tail)?
            }
            Phase::Gaps(mut unjoined) => {
                db.write()?.maintain(|tx, writer| gaps::step(&tx, writer, &mut unjoined, budget))?;
                if unjoined.is_empty() { Phase::Tail(Tail::default()) } else { Phase::Gaps(unjoined) }
            }
            Phase::Erase(first) => {
                let next = db.write()?.maintain(|tx, writer| erase::step(&tx, writer, first, budget))?;
                next.map_or(Phase::Done, Phase::Erase)
            }
            Phase::Done => Phase::Done,
        })
    }

    fn after_tail(&mut self, db: &Db, tail: Tail) -> Result<Phase> {
        if tail.is_stuck && !std::mem::replace(&mut self.has_checked_gaps, true) {
            let check =
                |tx: WriteTx, writer: &mut Writer| Ok(gaps::worth_joining(&writer.free, tx.base.meta().high_water));
            if let Some(unjoined) = db.write()?.maintain(check)? {
                return Ok(Phase::Gaps(unjoined));
            }
        }
        Ok(if tail.is_done { Phase::Erase(0) } else { Phase::Tail(tail) })
    }
}

impl Tail {
    fn note(&mut self, result: &ShrinkResult, stats: &Stats) {
        let spare_pages = stats.free_pages + stats.pending_pages;
        let has_gained = result.excess > 0 || self.spare_pages_min.is_none_or(|min| spare_pages < min);
        self.spare_pages_min = Some(self.spare_pages_min.map_or(spare_pages, |min| min.min(spare_pages)));
        self.idle_steps = if has_gained { 0 } else { self.idle_steps + 1 };
        self.is_done = result.done || self.idle_steps >= IDLE_STEPS_MAX;
        self.is_stuck = result.moved == 0 || self.is_done;
    }
}

impl WriteTx {
    /// Runs a step in place of the changes of this transaction. It may use all pages that no reader needs.
    fn maintain<T>(mut self, step: impl FnOnce(WriteTx, &mut Writer) -> Result<T>) -> Result<T> {
        let shared = self.shared().clone();
        let Some(mut writer) = self.writer.take() else { return Err(Error::WriterBusy) };
        release(&shared, &mut writer, self.base.txid());
        let outcome = step(self, &mut writer);
        shared.return_writer(writer);
        outcome
    }

    /// Commits changes that keep the content. Returns false if the file would grow beyond the budget.
    fn rewrite(
        &self,
        writer: &mut Writer,
        changes: Vec<(Bytes, Change)>,
        avoided: Range<u64>,
        budget: Budget,
    ) -> Result<bool> {
        let options =
            CommitOptions { changes, avoided, ids_below: Some(budget.high_water_max), ..CommitOptions::default() };
        Ok(commit_with_writer(self, writer, &options, &mut |_| {})?.txid != self.base.txid())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_may_hold_more_pages_of_a_large_file() {
        let must_wait = |held_pages, file_pages: u64| {
            let stats = Stats { size: file_pages * 4096, page_size: 4096, ..Stats::default() };
            Shrinker { held_pages, ..Shrinker::default() }.must_wait(&stats)
        };
        assert_eq!([100, 2500].map(|held_pages| must_wait(held_pages, 5000)), [false, true]);
        assert_eq!([2500, 100_000].map(|held_pages| must_wait(held_pages, 1_000_000)), [false, true]);
    }

    /// Whether moving is done after each step, given its free and pending pages and its excess.
    fn is_done_after(steps: &[(u64, u64, u64)]) -> Vec<bool> {
        let mut tail = Tail::default();
        let note = |&(free_pages, pending_pages, excess): &(u64, u64, u64)| {
            let result = ShrinkResult { moved: 1, excess, ..ShrinkResult::default() };
            tail.note(&result, &Stats { free_pages, pending_pages, ..Stats::default() });
            assert_eq!(tail.is_stuck, tail.is_done);
            tail.is_done
        };
        steps.iter().map(note).collect()
    }

    #[test]
    fn moving_ends_after_a_few_steps_without_a_gain() {
        let idle = [(5, 5, 0), (9, 1, 0), (0, 20, 0), (0, 15, 0)].repeat(3);
        let last = is_done_after(&idle).iter().position(|is_done| *is_done).unwrap();
        assert!(last > 1, "moved pages become free one commit later");
        // Fewer spare pages than ever before are a gain, and so is a file that is still being cut.
        for gain in [(4, 5, 0), (5, 5, 1)] {
            let steps = [&idle[..last], &[gain], &idle].concat();
            assert_eq!(is_done_after(&steps).iter().position(|is_done| *is_done), Some(2 * last), "{gain:?}");
        }
    }

    #[test]
    fn a_step_that_moves_nothing_is_stuck_but_not_the_last() {
        let after = |done| {
            let mut tail = Tail::default();
            tail.note(&ShrinkResult { done, ..ShrinkResult::default() }, &Stats::default());
            (tail.is_stuck, tail.is_done)
        };
        assert_eq!([after(false), after(true)], [(true, false), (true, true)]);
    }
}
