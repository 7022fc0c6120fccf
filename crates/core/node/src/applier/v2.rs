//! Watchers of the v2 tree. Their events are returned together with the batch that causes them.

use std::sync::Arc;

use state::v2::{Tree, V2Error, WatchHandle, WatchId, WatchPoll};

use super::Applier;
use crate::event::Now;

/// An event for a watcher of the v2 tree; `None` if the watcher has ended.
pub type V2WatchEvent = Option<Arc<state::v2::Event>>;

/// Collects the watchers' events. Must run after each entry, because the limits of a watcher's queue apply to one
/// entry.
pub(super) fn collect_watch_events(tree: &mut Tree, events: &mut Vec<(WatchId, V2WatchEvent)>) {
    for id in tree.take_ready_watches() {
        loop {
            match tree.poll_watch(id) {
                WatchPoll::Event(event) => events.push((id, Some(event))),
                WatchPoll::Pending => break,
                WatchPoll::Ended => {
                    events.push((id, None));
                    break;
                }
            }
        }
    }
}

/// Sets the tree's clock, rounded up by a millisecond: no entry was proposed later, so that no response shows a longer
/// TTL than requested.
pub(super) fn update_clock(tree: &mut Tree, now: Now) {
    let millis = i64::try_from(now.unix_millis).unwrap_or(i64::MAX).saturating_add(1);
    tree.set_clock(millis.saturating_mul(1_000_000));
}

impl Applier {
    /// Starts to watch the v2 tree ([`state::v2::Tree::watch`]). [`Self::take_v2_events`] returns events that already
    /// exist.
    pub fn watch_v2(&mut self, path: &str, recursive: bool, stream: bool, since: u64) -> Result<WatchHandle, V2Error> {
        self.state.v2_tree().watch(path, recursive, stream, since)
    }

    /// Ends a watcher of the v2 tree.
    pub fn unwatch_v2(&mut self, id: WatchId) {
        self.state.v2_tree().unwatch(id);
    }

    /// The new events for watchers of the v2 tree. The end of a watcher comes last.
    pub fn take_v2_events(&mut self) -> Vec<(WatchId, V2WatchEvent)> {
        let mut events = std::mem::take(&mut self.take_v2_events);
        collect_watch_events(self.state.v2_tree(), &mut events);
        events
    }
}
