//! Periodic progress notifications, for watchers that received nothing else since the last tick.

use std::time::Duration;

use super::hub::{Hub, StreamId};
use super::response::{ResponseKind, StreamResponse};
use super::stream::WatchEntry;

impl Hub {
    /// When to call [`Hub::tick`] next.
    pub fn next_tick(&self) -> Option<Duration> {
        self.ticks.first().map(|(at, _)| *at)
    }

    /// Sends the progress notifications that are due.
    pub fn tick(&mut self, now: Duration) {
        self.skip(self.route.quiet(0));
        while let Some((at, id)) = self.ticks.first().copied().filter(|(at, _)| *at <= now) {
            self.ticks.remove(&(at, id));
            let Some(stream) = self.streams.get_mut(&id) else {
                continue;
            };
            stream.tick_at = now + stream.tick_every.max(Duration::from_millis(1));
            self.ticks.insert((stream.tick_at, id));
            self.tick_stream(id);
        }
    }

    fn tick_stream(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id).filter(|stream| !stream.full) else {
            return;
        };
        let live = |entry: &WatchEntry| match entry {
            WatchEntry::Live(number) => Some(*number),
            WatchEntry::Ended => None,
        };
        let numbers: Vec<u32> = stream.ids.values().filter_map(live).collect();
        for number in numbers {
            let Some(watcher) = self.watchers.get_mut(number).filter(|w| w.progress_notify) else {
                continue;
            };
            let was_quiet = std::mem::replace(&mut watcher.quiet, true);
            let watch_id = watcher.id;
            let synced = self.watchers.get(number).is_some_and(|w| self.is_up_to_date(w));
            if was_quiet && synced {
                self.push(id, StreamResponse::control(ResponseKind::Progress, watch_id, self.revision));
            }
        }
    }
}
