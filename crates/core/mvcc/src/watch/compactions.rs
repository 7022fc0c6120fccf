//! Keeps a compaction from cancelling the watchers that are behind.
//!
//! etcd queues up to 128 responses of any size for a stream, and a compaction can't take those away. A queue of the hub is
//! short, because the store has the events anyway. So the hub gets the history that a compaction is about to delete, and
//! *rescues* from it what its watchers still need: their queues then grow beyond the usual limits, as far as they get memory.
//! Nothing is read or held for this until a compaction makes it necessary.

use std::ops::Range;

use super::hub::Hub;
use super::response::{ResponseKind, StreamResponse};
use super::stream::WatchEntry;
use super::watcher::Phase;
use crate::view::View;

/// A compaction, with a view that still has the history that it deletes.
#[derive(Clone, Debug)]
pub(super) struct Compaction {
    pub(super) revision: i64,
    pub(super) before: View,
}

/// The compactions from whose history a hub may still have to rescue events, oldest first.
#[derive(Debug, Default)]
pub(super) struct Compactions {
    /// See [`Router::note_compaction`](super::Router::note_compaction). `None` before its first call.
    pub(super) announced: Option<i64>,
    pub(super) open: Vec<Compaction>,
}

impl Compaction {
    fn deleted(&self) -> Range<i64> {
        self.before.compact_revision()..self.revision
    }
}

impl Compactions {
    /// A view with this revision, if it is compacted and can still be rescued.
    #[inline]
    pub(super) fn view_with(&self, revision: i64) -> Option<&View> {
        self.open.iter().find(|compaction| compaction.deleted().contains(&revision)).map(|it| &it.before)
    }

    /// Whether the view shows a compaction whose history has yet to reach the hub.
    pub(super) fn is_pending(&self, view: &View) -> bool {
        self.announced.is_some_and(|announced| announced < view.compact_revision())
    }
}

impl Hub {
    /// Call this after [`Router::note_compaction`](super::Router::note_compaction), and then [`Hub::sync`] as long as it is
    /// needed. Until then, the hub prevents the reuse of pages.
    pub fn take_compactions(&mut self) {
        let known = self.compactions.open.len();
        self.route.take_compactions(&mut self.compactions);
        if self.compactions.open.len() == known {
            return;
        }
        let mut rescued = Vec::new();
        for (id, stream) in &mut self.streams {
            let before = rescued.len();
            stream.parked.retain(|number| {
                let watcher = self.watchers.get(*number).filter(|watcher| watcher.phase == Phase::Parked);
                let is_rescued = watcher.is_some_and(|watcher| self.compactions.view_with(watcher.next).is_some());
                rescued.extend(is_rescued.then_some((*id, *number)));
                !is_rescued
            });
            // The last refusal of memory may be long ago.
            stream.lacks_memory &= rescued.len() == before;
        }
        rescued.sort_by_key(|(id, _)| *id);
        rescued.into_iter().for_each(|(id, number)| self.unpark(number, id));
        self.release_compactions();
    }

    /// Drops the history that no watcher can use any more.
    pub(super) fn release_compactions(&mut self) {
        if self.compactions.open.is_empty() {
            return;
        }
        self.skip(self.route.quiet(0));
        self.compactions.open.retain(|compaction| {
            // A watcher may yet fall behind with a batch that is on its way.
            let lacks_batches = self.revision + 1 < compaction.revision;
            lacks_batches || self.sync_queue.has_watcher_before(compaction.revision)
        });
    }

    /// Ends a watcher whose next revision is compacted.
    pub(super) fn end_compacted(&mut self, number: u32, compacted: i64) {
        let Some(watcher) = self.remove_watcher(number) else { return };
        if let Some(stream) = self.streams.get_mut(&watcher.stream) {
            stream.ids.insert(watcher.id, WatchEntry::Ended);
            stream.ended += 1;
        }
        let mut output = StreamResponse::control(ResponseKind::Compacted, watcher.id, 0);
        output.head.canceled = true;
        output.head.compact_revision = compacted;
        self.push(watcher.stream, output);
    }
}
