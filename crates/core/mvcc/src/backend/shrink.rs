//! Shrinking the file step by step between commits.

use bolt::{Db, ShrinkProgress, Shrinker};

use crate::backend::file_view::FileView;
use crate::error::Result;

/// One step of shrinking the file. Run it like a commit job, and in order with the commit jobs.
pub struct ShrinkJob {
    db: Db,
    pages_max: u64,
    shrinker: Box<Shrinker>,
}

impl ShrinkJob {
    pub(crate) fn new(db: Db, pages_max: u64, shrinker: Box<Shrinker>) -> ShrinkJob {
        ShrinkJob { db, pages_max, shrinker }
    }

    /// See [`Shrinker::step`]. Blocks on the disk.
    pub fn run(mut self, free_bytes: Option<u64>) -> Result<Shrunk> {
        let progress = self.shrinker.step(&self.db, self.pages_max, free_bytes)?;
        Ok(Shrunk { file: FileView::pin(&self.db)?, shrinker: self.shrinker, progress })
    }
}

/// The result of a [`ShrinkJob`].
pub struct Shrunk {
    pub(crate) file: FileView,
    pub(crate) shrinker: Box<Shrinker>,
    pub(crate) progress: ShrinkProgress,
}
