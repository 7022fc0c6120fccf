//! Delivery of new batches to synced watchers.

use std::sync::Arc;

use super::encode::EventEncoder;
use super::hub::Hub;
use super::missed::Missed;
use super::responses::{ResponseBuilder, Source};
use super::router::QuietRange;
use super::stream::QueueLimit;
use super::watcher::Phase;
use super::watcher_index::WatchTarget;
use crate::event::EventBatch;
use crate::view::View;

/// A watcher and an event for it: the watcher's number, and the event's index in the current batch or slice.
pub(super) type Hit = (u32, u32);

impl Hub {
    /// Skips revisions that concern no watcher, unless an earlier batch is still missing.
    pub fn skip(&mut self, QuietRange(after, until): QuietRange) {
        if self.revision >= after {
            self.revision = self.revision.max(until);
        }
    }

    /// Sends a batch to the synced watchers. Batches must arrive in order. A known batch is skipped; after a gap, the
    /// watchers fall back to history. Fails only if a previous value cannot be read from disk.
    pub fn publish(&mut self, batch: &Arc<EventBatch>) -> crate::Result<()> {
        let (first, last) = (batch.first_revision(), batch.last_revision());
        let readable = batch.view.revision();
        assert!(last <= readable, "watchers would get revision {last} with a view of revision {readable}");
        if last <= self.revision {
            return Ok(());
        }
        if first > self.revision + 1 {
            self.fall_back(first - 1, |_| true);
        }
        let hits = self.hits(batch);
        self.revision = last;
        let mut encoder = EventEncoder::new(&batch.events, &batch.view);
        let result = by_watcher(&hits).map(|share| self.notify_synced(share, &mut encoder));
        let result = result.fold(Ok(()), crate::Result::and);
        self.respond_to_waiting_progress_requests();
        result
    }

    /// Call this in place of batches that were dropped, in their order. The watchers that they may concern then read
    /// history.
    pub fn skip_dropped_batches(&mut self, missed: &Missed) {
        self.skip(missed.quiet);
        if missed.first > self.revision + 1 {
            self.fall_back(missed.first - 1, |_| true);
        }
        self.fall_back(missed.last, |target| missed.may_concern(target));
        self.respond_to_waiting_progress_requests();
    }

    /// To be called after a snapshot was installed, or if batches were lost and no other may follow soon. Synced
    /// watchers continue in the history of this view, or end if their revision is compacted there. Later batches up to
    /// the revision of the view are skipped.
    pub fn reset(&mut self, view: &View) {
        self.skip(self.route.quiet(0));
        self.fall_back(view.revision(), |_| true);
        self.respond_to_waiting_progress_requests();
    }

    /// Skips the events up to `revision`. Watchers that need them read history.
    fn fall_back(&mut self, revision: i64, is_concerned: impl Fn(&WatchTarget) -> bool) {
        let next = self.revision + 1;
        for number in self.watchers.all_synced() {
            let Some(watcher) = self.watchers.get_mut(number).filter(|watcher| is_concerned(&watcher.target)) else {
                continue;
            };
            watcher.next = watcher.next.max(next);
            if watcher.next <= revision {
                self.watchers.set_phase(number, Phase::Unsynced);
                self.enqueue(number);
            }
        }
        self.revision = self.revision.max(revision);
    }

    fn hits(&self, batch: &EventBatch) -> Vec<Hit> {
        let mut hits = Vec::new();
        let mut found = Vec::new();
        for (number, event) in (0u32..).zip(&batch.events) {
            if event.revision.main <= self.revision {
                continue;
            }
            self.watchers.synced.find_all(&event.kv.key, &mut found);
            for watcher in found.drain(..) {
                if self.watchers.get(watcher).is_some_and(|w| w.next <= event.revision.main && w.wants(event)) {
                    hits.push((watcher, number));
                }
            }
        }
        if batch.events.len() > 1 {
            hits.sort_unstable();
        }
        hits
    }

    fn notify_synced(&mut self, share: &[Hit], encoder: &mut EventEncoder<'_>) -> crate::Result<()> {
        let [(number, first), ..] = *share else {
            return Ok(());
        };
        let result = self.send_events(share, encoder, Source::Batch);
        if let Some(next) = result.as_ref().map_or_else(|_| Some(encoder.event(first).revision.main), |next| *next) {
            // Dropped: the watcher reads the events from history once the stream's queue has space.
            if let Some(watcher) = self.watchers.get_mut(number) {
                watcher.next = watcher.next.max(next);
            }
            self.watchers.set_phase(number, Phase::Unsynced);
            self.enqueue(number);
        }
        result.map(drop)
    }

    /// Queues the events for a watcher as responses of bounded size, cut at revision boundaries. On an error, queues
    /// none. If the queue is full before the last event, returns the first revision that is missing.
    pub(super) fn send_events(
        &mut self,
        share: &[Hit],
        encoder: &mut EventEncoder<'_>,
        source: Source,
    ) -> crate::Result<Option<i64>> {
        let Some(watcher) = share.first().and_then(|(number, _)| self.watchers.get_mut(*number)) else {
            return Ok(None);
        };
        let stream = watcher.stream;
        let Some(queue) = self.streams.get_mut(&stream) else { return Ok(None) };
        let first = encoder.event(share[0].1).revision.main;
        let limit = QueueLimit::at(first, &self.compactions);
        if queue.has_reached(limit, &self.config) {
            return Ok(Some(first));
        }
        watcher.quiet = false;
        let scratch = std::mem::take(&mut self.scratch);
        let mut answers = ResponseBuilder::new(&self.config, watcher, source, share, encoder, scratch);
        let built = answers.build(share, encoder, queue, limit).map(|added| share.get(added));
        queue.full |= matches!(built, Ok(Some(_)));
        let mut outputs = answers.outputs;
        if built.is_err() {
            outputs.clear();
        }
        for output in outputs.drain(..) {
            self.queued.push(stream, queue, output, &self.config);
        }
        self.scratch = outputs;
        Ok(built?.map(|(_, number)| encoder.event(*number).revision.main))
    }
}

/// Splits a sorted list into the parts for each watcher.
pub(super) fn by_watcher(hits: &[Hit]) -> impl Iterator<Item = &[Hit]> {
    hits.chunk_by(|a, b| a.0 == b.0)
}
