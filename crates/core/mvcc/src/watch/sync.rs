//! Unsynced watchers read history in slices.
//!
//! A slice starts at the next revision of the first watcher in the queue and covers a bounded number of revisions and
//! bytes. All watchers whose next revision is inside share it. A served watcher is served again only after all others
//! in the queue, so a watcher far behind does not delay one that is nearly synced.

use std::collections::{BTreeSet, VecDeque};

use super::encode::EventEncoder;
use super::hub::{Hub, StreamId};
use super::publish::{Hit, by_watcher};
use super::response::{ResponseKind, StreamResponse};
use super::stream::WatchEntry;
use super::watcher::{Phase, Watcher};
use crate::event::Event;
use crate::view::View;

/// The unsynced watchers, ordered by next revision and in a queue.
#[derive(Debug, Default)]
pub(super) struct SyncQueue {
    by_next: BTreeSet<(i64, u32)>,
    this_round: VecDeque<u32>,
    next_round: VecDeque<u32>,
    round: u64,
}

impl SyncQueue {
    pub(super) fn leave(&mut self, number: u32, next: i64) {
        self.by_next.remove(&(next, number));
    }
}

/// A part of the history.
struct HistorySlice {
    from: i64,
    events: Vec<Event>,
    /// The last revision that the slice covers completely.
    to: i64,
}

impl Hub {
    /// Whether unsynced watchers can be served, so that [`Hub::sync`] should be called.
    pub fn needs_sync(&self) -> bool {
        !self.sync_queue.by_next.is_empty()
    }

    /// Serves one slice of history to unsynced watchers. `view` should be the newest. Fails only if the database
    /// cannot be read.
    pub fn sync(&mut self, view: &View) -> crate::Result<()> {
        self.end_compacted(view.compact_revision());
        let Some(from) = self.next_in_line() else {
            return Ok(());
        };
        if from > view.revision() {
            // the view is older than what they have received already; with the next one they are synced
            self.catch_up(&HistorySlice { from, events: Vec::new(), to: from - 1 }, view, &[]);
            return Ok(());
        }
        let slice = self.read(view, from)?;
        let hits = self.slice_hits(&slice);
        let mut encoder = EventEncoder::new(&slice.events, view);
        let (mut left_out, mut result) = (Vec::new(), Ok(()));
        for share in by_watcher(&hits) {
            let number = share[0].0;
            let full = self.watchers.get(number).is_some_and(|w| self.is_full(w.stream));
            let sent = if full { Ok(()) } else { self.send_events(share, &mut encoder, Some(view.revision())) };
            if full || sent.is_err() {
                left_out.push(number);
            }
            result = result.and(sent);
        }
        self.catch_up(&slice, view, &left_out);
        result
    }

    /// Adds an unsynced watcher to the queue.
    pub(super) fn enqueue(&mut self, number: u32) {
        let Some(watcher) = self.watchers.get_mut(number) else {
            return;
        };
        self.sync_queue.by_next.insert((watcher.next, number));
        if !watcher.queued {
            watcher.queued = true;
            self.sync_queue.this_round.push_back(number);
        }
    }

    /// Returns a watcher to the queue after its stream has space again.
    pub(super) fn unpark(&mut self, number: u32, stream: StreamId) {
        if self.watchers.get(number).is_some_and(|w| w.stream == stream && w.phase == Phase::Parked) {
            self.watchers.set_phase(number, Phase::Unsynced);
            self.enqueue(number);
        }
    }

    fn park(&mut self, number: u32) {
        let Some(watcher) = self.watchers.get_mut(number) else {
            return;
        };
        watcher.queued = false;
        let (next, stream) = (watcher.next, watcher.stream);
        self.sync_queue.leave(number, next);
        self.watchers.set_phase(number, Phase::Parked);
        if let Some(stream) = self.streams.get_mut(&stream) {
            stream.parked.push(number);
        }
    }

    /// The first revision of the next slice.
    fn next_in_line(&mut self) -> Option<i64> {
        if self.sync_queue.by_next.is_empty() {
            return None;
        }
        loop {
            if self.sync_queue.this_round.is_empty() {
                if self.sync_queue.next_round.is_empty() {
                    return None;
                }
                std::mem::swap(&mut self.sync_queue.this_round, &mut self.sync_queue.next_round);
                self.sync_queue.round += 1;
            }
            let number = self.sync_queue.this_round.pop_front()?;
            let Some(watcher) = self.watchers.get_mut(number).filter(|w| w.queued) else {
                continue;
            };
            if watcher.phase != Phase::Unsynced {
                watcher.queued = false;
                continue;
            }
            let (next, served, stream) = (watcher.next, watcher.served, watcher.stream);
            if self.is_full(stream) {
                self.park(number);
                continue;
            }
            self.sync_queue.next_round.push_back(number);
            if served < self.sync_queue.round {
                return Some(next);
            }
        }
    }

    fn read(&self, view: &View, from: i64) -> crate::Result<HistorySlice> {
        let (mut events, mut bytes, mut revisions, mut to) = (Vec::new(), 0, 0, from - 1);
        for event in view.events(from)? {
            let event: Event = event?;
            let revision = event.revision.main;
            if revision != to {
                if revisions == self.config.slice_revisions || bytes >= self.config.slice_bytes {
                    return Ok(HistorySlice { from, events, to });
                }
                revisions += 1;
                to = revision;
            }
            bytes += event.kv.key.len() + event.record.len();
            events.push(event);
        }
        Ok(HistorySlice { from, events, to: view.revision() })
    }

    fn slice_hits(&self, slice: &HistorySlice) -> Vec<Hit> {
        let mut hits = Vec::new();
        let mut found = Vec::new();
        for (number, event) in (0u32..).zip(&slice.events) {
            self.watchers.unsynced.find_all(&event.kv.key, &mut found);
            for watcher in found.drain(..) {
                let takes_part = |w: &Watcher| {
                    w.phase == Phase::Unsynced && (slice.from..=event.revision.main).contains(&w.next) && w.wants(event)
                };
                if self.watchers.get(watcher).is_some_and(takes_part) {
                    hits.push((watcher, number));
                }
            }
        }
        hits.sort_unstable();
        hits
    }

    /// Moves all watchers that shared the slice to its end, except those in `left_out` (sorted), whose stream had no
    /// space.
    fn catch_up(&mut self, slice: &HistorySlice, view: &View, left_out: &[u32]) {
        let taken = self.sync_queue.by_next.range((slice.from, 0)..=(slice.to.max(slice.from), u32::MAX));
        let part: Vec<(i64, u32)> = taken.copied().collect();
        let (next, now) = (slice.to.max(slice.from - 1) + 1, view.revision());
        for (old, number) in part {
            if left_out.binary_search(&number).is_ok() {
                self.park(number);
                continue;
            }
            let Some(watcher) = self.watchers.get_mut(number) else {
                continue;
            };
            watcher.served = self.sync_queue.round;
            watcher.next = watcher.next.max(next);
            let next = watcher.next;
            self.sync_queue.by_next.remove(&(old, number));
            if next > now && next > self.revision {
                self.watchers.set_phase(number, Phase::Synced);
            } else {
                self.sync_queue.by_next.insert((next, number));
            }
        }
    }

    /// Ends the watchers whose next revision is compacted.
    fn end_compacted(&mut self, compacted: i64) {
        while let Some((next, number)) = self.sync_queue.by_next.first().copied().filter(|(next, _)| *next < compacted)
        {
            let Some(watcher) = self.remove_watcher(number) else {
                self.sync_queue.leave(number, next);
                continue;
            };
            if let Some(stream) = self.streams.get_mut(&watcher.stream) {
                stream.ids.insert(watcher.id, WatchEntry::Ended);
            }
            let mut output = StreamResponse::control(ResponseKind::Compacted, watcher.id, 0);
            output.head.canceled = true;
            output.head.compact_revision = compacted;
            self.push(watcher.stream, output);
        }
    }
}
