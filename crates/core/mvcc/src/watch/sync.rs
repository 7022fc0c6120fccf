//! Unsynced watchers read history in slices.
//!
//! A slice starts at the next revision of the first watcher in the queue, and covers a bounded number of revisions and bytes.
//! Other watchers share it if their next revision is inside, and if it has the events of their keys.
//!
//! Callers take turns, so one with many watchers does not delay another. A watcher is served again only after all others of its
//! caller, so a watcher far behind does not delay one that is nearly synced.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::encode::{EventEncoder, encoded_len};
use super::history::{HistorySlice, TargetChanges};
use super::hub::{CallerNumber, Hub, StreamId};
use super::publish::{Hit, by_watcher};
use super::responses::Source;
use super::stored::StoredPlan;
use super::stream::QueueLimit;
use super::watcher::{Phase, Watcher};
use super::watcher_index::WatchTarget;
use crate::view::View;

/// A stream that lacks memory takes little at a time, so its slices are smaller by this factor.
const SCARCE_SLICE_DIVISOR: usize = 16;

/// History could not be read. A watcher must not skip events, so the caller has to close the stream.
#[derive(Debug, thiserror::Error)]
#[error("{source}")]
pub struct SyncError {
    pub stream: StreamId,
    pub source: crate::Error,
}

/// A watcher whose stream had no space, and the first revision that it has not received.
type SkippedWatcher = (u32, i64);

/// The watcher for which the next slice is read.
struct Turn {
    number: u32,
    /// Its next revision.
    from: i64,
    stream: StreamId,
}

/// The unsynced watchers, ordered by next revision and in a queue for each caller.
#[derive(Debug, Default)]
pub(super) struct SyncQueue {
    by_next: BTreeSet<(i64, u32)>,
    by_caller: BTreeMap<CallerNumber, Rounds>,
    /// The callers that have a queue, in the order of their turns.
    turns: VecDeque<CallerNumber>,
    /// The number of rounds that have begun, in all queues.
    round: u64,
    /// The streams that have got space again, and still have parked watchers.
    pub(super) resuming: BTreeSet<StreamId>,
}

/// The queue of one caller.
#[derive(Debug, Default)]
struct Rounds {
    this: VecDeque<u32>,
    next: VecDeque<u32>,
    /// [`SyncQueue::round`] when this one began.
    began: u64,
}

impl SyncQueue {
    pub(super) fn leave(&mut self, number: u32, next: i64) {
        self.by_next.remove(&(next, number));
    }

    /// Whether a watcher still needs an earlier revision.
    pub(super) fn has_watcher_before(&self, revision: i64) -> bool {
        self.by_next.first().is_some_and(|(next, _)| *next < revision)
    }
}

impl Hub {
    /// Whether unsynced watchers can be served, so that [`Hub::sync`] should be called.
    pub fn needs_sync(&self) -> bool {
        !self.sync_queue.by_next.is_empty() || !self.sync_queue.resuming.is_empty() || !self.compactions.open.is_empty()
    }

    /// Serves one slice of history to unsynced watchers. `view` should be the newest. Fails only if the database
    /// cannot be read. The error names the stream for which it was read.
    pub fn sync(&mut self, view: &View) -> Result<(), SyncError> {
        self.take_compactions();
        if self.compactions.is_pending(view) {
            return Ok(());
        }
        self.resume_parked();
        self.end_all_compacted(view.compact_revision());
        let result = self.next_in_line().map_or(Ok(()), |turn| match self.compactions.view_with(turn.from).cloned() {
            Some(before) => self.take_turn(&before, turn),
            // A snapshot between two compactions leaves a gap in their history.
            None if turn.from < view.compact_revision() => {
                self.end_compacted(turn.number, view.compact_revision());
                Ok(())
            }
            None => self.take_turn(view, turn),
        });
        self.release_compactions();
        result
    }

    /// Whether the stream has no space for the events of this revision.
    fn must_wait(&self, stream: StreamId, revision: i64) -> bool {
        let limit = QueueLimit::at(revision, &self.compactions);
        self.streams.get(&stream).is_some_and(|stream| stream.has_reached(limit, &self.config))
    }

    fn take_turn(&mut self, view: &View, Turn { number, from, stream }: Turn) -> Result<(), SyncError> {
        let failed = |source| SyncError { stream, source };
        if from > view.revision() {
            // the view is older than what they have received already; with the next one they are synced
            self.catch_up(&HistorySlice::empty(from, from - 1), view, &[]);
            return Ok(());
        }
        let is_scarce = self.streams.get(&stream).is_some_and(|stream| stream.lacks_memory);
        let bytes_max = self.config.slice_bytes.div_ceil(if is_scarce { SCARCE_SLICE_DIVISOR } else { 1 });
        let slice = self.read(view, number, bytes_max).map_err(failed)?;
        if slice.to < from {
            return self.sync_large_revision(view, from).map_err(failed);
        }
        let hits = self.slice_hits(&slice);
        self.prefetch_previous_values(&hits, &slice.events, view);
        let mut encoder = EventEncoder::new(&slice.events, view);
        let (mut left_out, mut result) = (Vec::new(), Ok(()));
        let source = Source::History { complete_to: (slice.to == view.revision()).then_some(slice.to) };
        for share in by_watcher(&hits) {
            let number = share[0].0;
            let Some(stream) = self.watchers.get(number).map(|watcher| watcher.stream) else { continue };
            let sent = self.send_events(share, &mut encoder, source);
            left_out.extend(sent.as_ref().unwrap_or(&Some(from)).map(|next| (number, next)));
            result = result.and(sent.map(drop).map_err(|source| SyncError { stream, source }));
        }
        self.catch_up(&slice, view, &left_out);
        result
    }

    /// Serves one revision to the watchers that need it next, by responses whose events stay in the store.
    fn sync_large_revision(&mut self, view: &View, main: i64) -> crate::Result<()> {
        let (mut plans, mut found) = (BTreeMap::new(), Vec::new());
        for event in view.events(main)? {
            let event = event?;
            if event.revision.main > main {
                break;
            }
            self.watchers.unsynced.find_all(&event.kv.key, &mut found);
            for number in found.drain(..) {
                let takes_part = |w: &&Watcher| w.phase == Phase::Unsynced && w.next == main && w.wants(&event);
                let Some(watcher) = self.watchers.get(number).filter(takes_part) else { continue };
                let new = || StoredPlan::new(watcher, main, self.config.fragment_bytes);
                plans.entry(number).or_insert_with(new).add(event.revision, encoded_len(&event, watcher.prev_kv, view));
            }
        }
        let mut left_out = Vec::new();
        for (number, plan) in plans {
            if self.watchers.get(number).is_some_and(|watcher| self.must_wait(watcher.stream, main)) {
                left_out.push((number, main));
                continue;
            }
            let Some(watcher) = self.watchers.get_mut(number) else { continue };
            let stream = watcher.stream;
            watcher.quiet = false;
            plan.responses(watcher, view).into_iter().for_each(|response| self.push(stream, response));
        }
        self.catch_up(&HistorySlice::empty(main, main), view, &left_out);
        Ok(())
    }

    /// Adds an unsynced watcher to the queue.
    pub(super) fn enqueue(&mut self, number: u32) {
        let Some(watcher) = self.watchers.get_mut(number) else {
            return;
        };
        self.sync_queue.by_next.insert((watcher.next, number));
        if !watcher.queued {
            watcher.queued = true;
            let caller = self.streams.get(&watcher.stream).map_or(CallerNumber::default(), |stream| stream.caller);
            let SyncQueue { by_caller, turns, .. } = &mut self.sync_queue;
            let new = || {
                turns.push_back(caller);
                Rounds::default()
            };
            by_caller.entry(caller).or_insert_with(new).this.push_back(number);
        }
    }

    /// Returns the watchers that have waited longest to the queue, after their streams have space again.
    fn resume_parked(&mut self) {
        for id in std::mem::take(&mut self.sync_queue.resuming) {
            let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.full) else { continue };
            let count = stream.parked.len().min(self.config.resumed_watchers_max);
            let resumed = Vec::from_iter(stream.parked.drain(..count));
            if !stream.parked.is_empty() {
                self.sync_queue.resuming.insert(id);
            }
            resumed.into_iter().for_each(|number| self.unpark(number, id));
        }
    }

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
            stream.parked.push_back(number);
        }
    }

    fn next_in_line(&mut self) -> Option<Turn> {
        if self.sync_queue.by_next.is_empty() {
            return None;
        }
        loop {
            let caller = self.sync_queue.turns.pop_front()?;
            let mut rounds = self.sync_queue.by_caller.remove(&caller).expect("invariant: a turn has a queue");
            if let Some(next) = self.next_of(caller, &mut rounds) {
                self.sync_queue.by_caller.insert(caller, rounds);
                self.sync_queue.turns.push_back(caller);
                return Some(next);
            }
        }
    }

    /// `None` if the queue is empty.
    fn next_of(&mut self, caller: CallerNumber, rounds: &mut Rounds) -> Option<Turn> {
        loop {
            if rounds.this.is_empty() {
                std::mem::swap(&mut rounds.this, &mut rounds.next);
                self.sync_queue.round += 1;
                rounds.began = self.sync_queue.round;
            }
            let number = rounds.this.pop_front()?;
            // The number of a removed watcher may belong to another caller's now.
            let is_own = |w: &Watcher| self.streams.get(&w.stream).is_some_and(|stream| stream.caller == caller);
            let Some(watcher) = self.watchers.get_mut(number).filter(|w| w.queued && is_own(w)) else {
                continue;
            };
            if watcher.phase != Phase::Unsynced {
                watcher.queued = false;
                continue;
            }
            let (next, served, stream) = (watcher.next, watcher.served, watcher.stream);
            if self.must_wait(stream, next) {
                self.park(number);
                continue;
            }
            rounds.next.push_back(number);
            if served < rounds.began {
                return Some(Turn { number, from: next, stream });
            }
        }
    }

    /// Reads the next slice for a watcher.
    fn read(&mut self, view: &View, number: u32, bytes_max: usize) -> crate::Result<HistorySlice> {
        let watcher = self.watchers.get_mut(number).expect("invariant: a watcher exists during its turn");
        let from = watcher.next;
        if from >= watcher.reads_all_keys_until {
            let target = watcher.target.clone();
            let changes = TargetChanges::find(view, &target, from, &self.config);
            if changes.is_none() {
                // The search would fail again for most of the way.
                watcher.reads_all_keys_until = from + (view.revision() - from) / 2;
            }
            let is_cheaper = |it: &TargetChanges| !self.has_other_readers(&target, from, it.break_even_targets());
            if let Some(changes) = changes.filter(is_cheaper) {
                return HistorySlice::of_target(view, &target, changes, bytes_max, &self.config);
            }
        }
        HistorySlice::of_all_keys(view, from, bytes_max, &self.config)
    }

    /// Whether more than `count` watchers of other targets could share a slice of all keys from this revision on.
    fn has_other_readers(&self, target: &WatchTarget, from: i64, count: usize) -> bool {
        let with_own = count.saturating_add(self.watchers.unsynced.members(target).len());
        let end = from.saturating_add(self.config.slice_revisions as i64);
        let by_next = &self.sync_queue.by_next;
        by_next.len() > with_own && by_next.range((from, 0)..(end, 0)).nth(with_own).is_some()
    }

    fn slice_hits(&self, slice: &HistorySlice) -> Vec<Hit> {
        let mut hits = Vec::new();
        let mut found = Vec::new();
        for (number, event) in (0u32..).zip(&slice.events) {
            match &slice.target {
                Some(target) => found.extend_from_slice(self.watchers.unsynced.members(target)),
                None => self.watchers.unsynced.find_all(&event.kv.key, &mut found),
            }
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

    /// The watchers that share a slice, with their next revisions.
    fn watchers_within(&self, slice: &HistorySlice) -> Vec<(i64, u32)> {
        let within = (slice.from, 0)..=(slice.to.max(slice.from), u32::MAX);
        let Some(target) = &slice.target else { return self.sync_queue.by_next.range(within).copied().collect() };
        let with_next = |number: &u32| Some((self.watchers.get(*number)?.next, *number));
        self.watchers.unsynced.members(target).iter().filter_map(with_next).filter(|it| within.contains(it)).collect()
    }

    /// Moves all watchers that shared the slice to its end, except those in `left_out` (sorted).
    fn catch_up(&mut self, slice: &HistorySlice, view: &View, left_out: &[SkippedWatcher]) {
        let part = self.watchers_within(slice);
        let (next, now) = (slice.to.max(slice.from - 1) + 1, view.revision());
        for (old, number) in part {
            if let Ok(index) = left_out.binary_search_by_key(&number, |(number, _)| *number) {
                self.park(number);
                self.watchers.get_mut(number).into_iter().for_each(|watcher| watcher.next = old.max(left_out[index].1));
                continue;
            }
            let Some(watcher) = self.watchers.get_mut(number) else {
                continue;
            };
            watcher.served = self.sync_queue.round;
            watcher.next = watcher.next.max(next);
            let next = watcher.next;
            self.sync_queue.by_next.remove(&(old, number));
            // The view may be old. Batches up to the last announcement may have gone past the hub, so they must be read too.
            if next > now.max(self.revision).max(self.announced_at) {
                watcher.is_replaying = false;
                self.watchers.set_phase(number, Phase::Synced);
            } else {
                self.sync_queue.by_next.insert((next, number));
            }
        }
    }

    /// Ends the unsynced watchers that are too far behind even for a rescue.
    fn end_all_compacted(&mut self, compacted: i64) {
        let oldest = self.compactions.open.iter().map(|it| it.before.compact_revision()).fold(compacted, i64::min);
        while let Some((next, number)) = self.sync_queue.by_next.first().copied().filter(|(next, _)| *next < oldest) {
            self.sync_queue.leave(number, next);
            self.end_compacted(number, compacted);
        }
    }
}
