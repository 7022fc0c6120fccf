//! Observation of the applier, for metrics. The applier itself reads no clock.

use mvcc::{Image, SweepProgress, SweepStage};
use proto::raftpb::Entry;
use state::Version;

/// Receives the begin and end of each part of an [`crate::Applier`]'s work.
pub trait Observer: Send {
    /// The applier starts to apply entries. Each [`Observer::applied`] ends one entry and begins the next.
    fn applying(&mut self) {}
    /// An entry was applied but is not published yet.
    fn applied(&mut self, _entry: &Entry, _applied: &state::ApplyResult) {}
    /// A slice of a sweep begins.
    fn sweeping(&mut self, _through: SweepStage) {}
    /// The slice has ended. `swept_records` is the number of records swept since the start.
    fn swept(&mut self, _progress: SweepProgress, _swept_records: u64, _image: &Image) {}
    /// A commit has ended. The sizes of the file are those of that commit.
    fn committed(&mut self, _image: &Image) {}
    /// The state was replaced. Its sweep has ended, and the new one counts its swept records from 0.
    fn replaced(&mut self) {}
    /// The storage was migrated to this version.
    fn migrated(&mut self, _version: Version) {}
}

/// Ignores everything.
pub(super) struct NoopObserver;

impl Observer for NoopObserver {}
