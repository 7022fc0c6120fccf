//! One watcher, and the table of all watchers.

use super::hub::StreamId;
use super::watcher_index::{WatchTarget, WatcherIndex};
use crate::event::{Event, EventKind};

/// How a watcher receives events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// It receives new batches, and has received all earlier events that it asked for.
    Synced,
    /// It has to read history from `next` on.
    Unsynced,
    /// Like `Unsynced`, but the queue of its stream is full. It waits until there is space.
    Parked,
}

/// A watcher that can still receive events.
#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) stream: StreamId,
    pub(super) id: i64,
    pub(super) target: WatchTarget,
    pub(super) phase: Phase,
    /// Events below this revision were delivered or not requested. For a synced watcher, the hub's revision also
    /// counts.
    pub(super) next: i64,
    /// The first revision that the client asked for; 0 if it named none.
    pub(super) start: i64,
    /// Whether it has started in the past, and has not caught up yet.
    pub(super) is_replaying: bool,
    pub(super) no_put: bool,
    pub(super) no_delete: bool,
    pub(super) prev_kv: bool,
    pub(super) fragment: bool,
    pub(super) progress_notify: bool,
    /// Whether nothing was sent since the last tick of its stream.
    pub(super) quiet: bool,
    /// Its slot in the [`WatcherIndex`] that contains it.
    pub(super) index_slot: u32,
    /// The last round of syncing in which it was served.
    pub(super) served: u64,
    /// Before this revision, it reads the history of all keys without asking the index for that of its own.
    pub(super) reads_all_keys_until: i64,
    /// Whether it is in the queue for syncing.
    pub(super) queued: bool,
}

impl Watcher {
    pub(super) fn new(stream: StreamId, id: i64, target: WatchTarget, next: i64) -> Watcher {
        Watcher {
            stream,
            id,
            target,
            phase: Phase::Synced,
            next,
            start: 0,
            is_replaying: false,
            no_put: false,
            no_delete: false,
            prev_kv: false,
            fragment: false,
            progress_notify: false,
            quiet: true,
            index_slot: 0,
            served: 0,
            reads_all_keys_until: 0,
            queued: false,
        }
    }

    /// Whether its filters let the event pass.
    pub(super) fn wants(&self, event: &Event) -> bool {
        match event.kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        }
    }
}

/// All watchers, with an index for each phase.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    slots: Vec<Option<Watcher>>,
    free: Vec<u32>,
    pub(super) synced: WatcherIndex,
    pub(super) unsynced: WatcherIndex,
    parked: WatcherIndex,
    synced_count: usize,
    synced_with_prev_kv: usize,
}

impl Watchers {
    /// Adds a watcher in its phase.
    pub(super) fn insert(&mut self, watcher: Watcher) -> u32 {
        let number = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() as u32 - 1
        });
        self.slots[number as usize] = Some(watcher);
        self.enter(number);
        number
    }

    pub(super) fn remove(&mut self, number: u32) -> Option<Watcher> {
        self.leave(number);
        let watcher = self.slots.get_mut(number as usize)?.take()?;
        self.free.push(number);
        Some(watcher)
    }

    pub(super) fn has_target(&self, target: &WatchTarget) -> bool {
        [&self.synced, &self.unsynced, &self.parked].iter().any(|index| !index.members(target).is_empty())
    }

    pub(super) fn get(&self, number: u32) -> Option<&Watcher> {
        self.slots.get(number as usize)?.as_ref()
    }

    /// The watchers by number; `None` for a free number.
    pub(super) fn slots(&self) -> &[Option<Watcher>] {
        &self.slots
    }

    pub(super) fn get_mut(&mut self, number: u32) -> Option<&mut Watcher> {
        self.slots.get_mut(number as usize)?.as_mut()
    }

    /// Moves a watcher to another phase.
    pub(super) fn set_phase(&mut self, number: u32, phase: Phase) {
        let Some(old) = self.get(number).map(|w| w.phase) else {
            return;
        };
        let moves = old != phase;
        if moves {
            self.leave(number);
        }
        if let Some(watcher) = self.get_mut(number) {
            watcher.phase = phase;
        }
        if moves {
            self.enter(number);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    pub(super) fn synced_len(&self) -> usize {
        self.synced_count
    }

    pub(super) fn has_synced_with_prev_kv(&self) -> bool {
        self.synced_with_prev_kv > 0
    }

    /// The numbers of all synced watchers.
    pub(super) fn all_synced(&self) -> Vec<u32> {
        let numbered = (0u32..).zip(&self.slots);
        numbered.filter(|(_, w)| w.as_ref().is_some_and(|w| w.phase == Phase::Synced)).map(|(n, _)| n).collect()
    }

    /// A watcher, and the index of its phase.
    fn with_index(&mut self, number: u32) -> Option<(&mut Watcher, &mut WatcherIndex)> {
        let watcher = self.slots.get_mut(number as usize)?.as_mut()?;
        let index = match watcher.phase {
            Phase::Synced => &mut self.synced,
            Phase::Unsynced => &mut self.unsynced,
            Phase::Parked => &mut self.parked,
        };
        Some((watcher, index))
    }

    fn enter(&mut self, number: u32) {
        let Some((watcher, index)) = self.with_index(number) else { return };
        watcher.index_slot = index.insert(&watcher.target, number);
        let (is_synced, prev_kv) = (watcher.phase == Phase::Synced, watcher.prev_kv);
        self.synced_count += usize::from(is_synced);
        self.synced_with_prev_kv += usize::from(is_synced && prev_kv);
    }

    fn leave(&mut self, number: u32) {
        let Some((watcher, index)) = self.with_index(number) else { return };
        let index_slot = watcher.index_slot;
        let moved = index.remove(&watcher.target, index_slot);
        let (is_synced, prev_kv) = (watcher.phase == Phase::Synced, watcher.prev_kv);
        self.synced_count -= usize::from(is_synced);
        self.synced_with_prev_kv -= usize::from(is_synced && prev_kv);
        if let Some(moved) = moved.and_then(|m| self.get_mut(m)) {
            moved.index_slot = index_slot;
        }
    }
}
