//! Returns the unused space of a file to the disk, in small steps between the commits. Each step is an ordinary commit.
//!
//! `repack` merges leaves that are partly empty. `tail` moves the last pages into free ones, and truncates the file. If the
//! last page has more overflow pages than fit into any gap, `gaps` joins gaps. A [`Shrinker`] chooses among them.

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

/// Moving ends after so many steps without a gain. Moved pages become free one commit later, so the first step gains nothing.
/// Under constant writes, every commit leaves a few pages to move.
const IDLE_STEPS_MAX: u32 = 3;
/// The steps go on beside a reader until it holds so many of the pages that they have replaced, or this part of the file.
const HELD_PAGES_MAX: u64 = 768;
const FILE_PER_HELD: u64 = 32;
/// A step takes at most this part of the disk's free space.
const FREE_PER_GROWTH: u64 = 4;

/// How much work the space is worth.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShrinkGoal {
    /// Returns free pages. The work is in proportion to the gain.
    #[default]
    FreePages,
    /// Makes the file about as small as a new one. Reads all of it.
    Smallest,
}

impl ShrinkGoal {
    /// The number of free pages that is not worth joining gaps, in a file of so many pages.
    fn tolerated_pages(self, pages: u64) -> u64 {
        match self {
            ShrinkGoal::FreePages => (pages / 4).max(1024),
            ShrinkGoal::Smallest => (pages / 32).max(16),
        }
    }
}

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
    /// About so many pages are read or moved.
    pages: u64,
    /// The file may grow up to this high-water mark.
    high_water_max: u64,
}

/// The state of a series of steps.
#[derive(Clone, Debug, Default)]
pub struct Shrinker {
    goal: ShrinkGoal,
    repack_at: Option<repack::Position>,
    /// The pages whose gaps are not joined yet; `None` until that is needed. It only gets shorter, so the series ends.
    unjoined: Option<Range<u64>>,
    tail: Tail,
    /// Readers of earlier commits hold pages that the series wants to reuse.
    txid: u64,
    /// The pages that were written since there was last no such reader.
    held_pages: u64,
    /// Whether the next step needs the pages that the last one has replaced.
    awaits_readers: bool,
    borrowed_bytes: u64,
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
    /// Makes the series include what the commits so far have freed. It keeps the higher goal, and each request for that one
    /// goes through all leaves anew.
    pub fn request(&mut self, db: &Db, goal: ShrinkGoal) {
        if goal == ShrinkGoal::Smallest {
            self.goal = goal;
            self.repack_at = Some(repack::Position::default());
            self.unjoined = None;
        }
        self.tail = Tail::default();
        self.txid = db.stats().txid;
    }

    /// By so much the steps have let the file grow. Later ones return that.
    pub fn borrowed_bytes(&self) -> u64 {
        self.borrowed_bytes
    }

    /// Reads or moves about `budget_pages` pages. `free_bytes` is the free space of the disk, if that is known.
    pub fn step(&mut self, db: &Db, budget_pages: u64, free_bytes: Option<u64>) -> Result<ShrinkProgress> {
        let before = db.stats();
        let is_held = before.oldest_pin.is_some_and(|pin| pin < self.txid);
        if !is_held {
            self.held_pages = 0;
        } else if self.must_wait(&before) {
            return Ok(ShrinkProgress::Held);
        }
        let size_max = before.size + free_bytes.unwrap_or(u64::MAX) / FREE_PER_GROWTH;
        let budget = Budget { pages: budget_pages, high_water_max: size_max / before.page_size };
        let progress = self.work(db, budget, is_held)?;
        let after = db.stats();
        if after.txid != before.txid {
            self.txid = after.txid;
        }
        self.held_pages += after.pages_written - before.pages_written;
        self.borrowed_bytes = (self.borrowed_bytes + after.size).saturating_sub(before.size);
        Ok(progress)
    }

    fn must_wait(&self, stats: &Stats) -> bool {
        let held_pages_max = HELD_PAGES_MAX.max(stats.size / stats.page_size / FILE_PER_HELD);
        self.awaits_readers || self.borrowed_bytes > 0 || self.held_pages >= held_pages_max
    }

    fn work(&mut self, db: &Db, budget: Budget, is_held: bool) -> Result<ShrinkProgress> {
        if let Some(position) = &self.repack_at {
            self.repack_at = db.write()?.maintain(|tx, writer| repack::step(&tx, writer, position, budget))?;
            self.awaits_readers = false;
        } else if self.tail.is_stuck && db.write()?.maintain(|tx, writer| self.join_gaps(&tx, writer, budget))? {
            self.tail = Tail::default();
        } else if self.tail.is_done {
            return Ok(ShrinkProgress::Done);
        } else {
            let result = db.shrink(budget.pages)?;
            // What a step fails to gain beside a reader says nothing about the next one.
            if !is_held {
                self.tail.note(&result, &db.stats());
            }
            self.awaits_readers = result.moved < budget.pages || self.tail.is_stuck;
        }
        Ok(ShrinkProgress::More)
    }

    /// Returns false if that is not worth it, or has reached the end of the file.
    fn join_gaps(&mut self, tx: &WriteTx, writer: &mut Writer, budget: Budget) -> Result<bool> {
        let high_water = tx.base.meta().high_water;
        let tolerated = self.goal.tolerated_pages(high_water);
        // It ends well below the point at which it begins, so that the next series does not repeat it for a small gain.
        if writer.free.free_pages() <= if self.unjoined.is_some() { tolerated / 2 } else { tolerated } {
            return Ok(false);
        }
        // All pages after the first joined gap are moved, so a few early gaps stay.
        let start = || writer.free.free_ids().nth((tolerated / 4) as usize).unwrap_or(high_water);
        let unjoined = self.unjoined.get_or_insert_with(|| start()..high_water);
        gaps::step(tx, writer, unjoined, budget)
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
