//! Shrinking the file step by step between commits.

use bolt::Db;

use crate::backend::file_view::FileView;
use crate::error::Result;

/// Steps without a smaller file after which shrinking pauses. Moved pages become free one commit later, so the first
/// steps may gain nothing; and under constant writes every commit leaves a few pages to move, so shrinking would never
/// end.
const IDLE_STEPS_MAX: u32 = 3;
/// Steps that use their whole budget continue until they have moved this many pages without a gain. Otherwise a view
/// that is open briefly would end a series of small steps.
const IDLE_PAGES_MAX: u64 = 768;

/// How far shrinking has come since it last started.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShrinkProgress {
    /// The smallest file size so far.
    lowest: u64,
    /// Steps since the high-water mark last fell or a part of the excess was truncated.
    idle: u32,
    /// Pages that those steps have moved.
    idle_pages: u64,
}

impl ShrinkProgress {
    pub fn new(size: u64) -> ShrinkProgress {
        ShrinkProgress { lowest: size, idle: 0, idle_pages: 0 }
    }

    fn step(self, shrink: &bolt::ShrinkResult) -> ShrinkProgress {
        if shrink.new_size < self.lowest || shrink.excess > 0 {
            return ShrinkProgress::new(shrink.new_size.min(self.lowest));
        }
        ShrinkProgress { idle: self.idle + 1, idle_pages: self.idle_pages + shrink.moved, ..self }
    }
}

/// One step of shrinking the file. Run it like a commit job, and in order with the commit jobs.
pub struct ShrinkJob {
    db: Db,
    pages_max: u64,
    progress: ShrinkProgress,
}

impl ShrinkJob {
    pub(crate) fn new(db: Db, pages_max: u64, progress: ShrinkProgress) -> ShrinkJob {
        ShrinkJob { db, pages_max, progress }
    }

    /// Moves pages towards the start, commits, and truncates the file as far as no open view needs its end. Blocks on
    /// the disk.
    pub fn run(self) -> Result<Shrunk> {
        let shrink = self.db.shrink(self.pages_max)?;
        let progress = self.progress.step(&shrink);
        let has_more = shrink.moved >= self.pages_max && progress.idle_pages < IDLE_PAGES_MAX;
        let is_done = shrink.done || (progress.idle >= IDLE_STEPS_MAX && !has_more);
        Ok(Shrunk { file: FileView::pin(&self.db)?, shrink, progress, is_done })
    }
}

/// The result of a [`ShrinkJob`].
pub struct Shrunk {
    pub(crate) file: FileView,
    shrink: bolt::ShrinkResult,
    pub(crate) progress: ShrinkProgress,
    is_done: bool,
}

impl Shrunk {
    /// File size in bytes after the step.
    pub fn size(&self) -> u64 {
        self.file.size()
    }

    /// Whether another step would gain little now: no free pages are left in front, an open view holds the rest, or
    /// the last steps did not make the file smaller.
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Whether an open view prevents freed space from being returned. A later step can gain more.
    pub fn is_held(&self) -> bool {
        self.shrink.blocked_by_txid.is_some()
    }
}
