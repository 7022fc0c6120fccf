//! One client stream: its watchers by id, and its response queue.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::hub::{CallerNumber, HubConfig};
use super::response::{Events, ResponseKind, StreamResponse};
use super::stored::StoredEvents;

/// Memory of a queued response without its events, in bytes.
const OUTPUT_COST: usize = 128;

/// Accounts for the memory of one stream's queue.
pub trait QueueMemory: std::fmt::Debug + Send {
    /// Returns false, and changes nothing, if more bytes than before are not available.
    fn try_set(&mut self, bytes: usize) -> bool;
}

/// A watch id in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WatchEntry {
    Live(u32),
    /// Ended by compaction. The id stays in use until the client cancels it.
    Ended,
}

/// A stream with its watchers.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) caller: CallerNumber,
    pub(super) ids: BTreeMap<i64, WatchEntry>,
    /// How many of them are [`WatchEntry::Ended`].
    pub(super) ended: usize,
    next_id: i64,
    queue: VecDeque<StreamResponse>,
    queued_bytes: usize,
    /// The part of `queued_bytes` that is in memory.
    held_bytes: usize,
    /// The same for the response taken last, which may still be in use.
    taken_bytes: usize,
    pub(super) memory: Option<Box<dyn QueueMemory>>,
    /// What `memory` has granted.
    granted_bytes: usize,
    /// It has refused the last request.
    pub(super) lacks_memory: bool,
    /// Set when the queue is full, until it is half empty, or empty if it lacks memory.
    pub(super) full: bool,
    /// Watchers that wait for space in the queue.
    pub(super) parked: VecDeque<u32>,
    /// Progress requests that arrived before the hub received all published batches: the revisions to wait for.
    pub(super) progress_at: Vec<i64>,
    pub(super) tick_at: Duration,
    pub(super) tick_every: Duration,
    pub(super) is_ready: bool,
}

impl Stream {
    pub(super) fn new(tick_at: Duration, tick_every: Duration) -> Stream {
        Stream {
            caller: CallerNumber::default(),
            ids: BTreeMap::new(),
            ended: 0,
            next_id: 0,
            queue: VecDeque::new(),
            queued_bytes: 0,
            held_bytes: 0,
            taken_bytes: 0,
            memory: None,
            granted_bytes: 0,
            lacks_memory: false,
            full: false,
            parked: VecDeque::new(),
            progress_at: Vec::new(),
            tick_at,
            tick_every,
            is_ready: false,
        }
    }

    /// The id for a new watcher: the requested one, or the next free one for 0. `None` if the id is in use.
    pub(super) fn pick_id(&mut self, wish: i64) -> Option<i64> {
        if wish != 0 {
            return (!self.ids.contains_key(&wish)).then_some(wish);
        }
        while self.ids.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Some(self.next_id - 1)
    }

    /// Whether so many more bytes of events may be held. A small queue needs no grant, so every stream makes progress.
    pub(super) fn make_room(&mut self, bytes: usize, config: &HubConfig) -> bool {
        let queued = self.held_bytes + bytes;
        if queued <= config.small_bytes || queued > config.held_bytes_max {
            return queued <= config.small_bytes;
        }
        let wanted = (queued + self.taken_bytes).next_multiple_of(config.small_bytes);
        if wanted > self.granted_bytes {
            self.lacks_memory = !self.try_grant(wanted);
        }
        wanted <= self.granted_bytes
    }

    fn try_grant(&mut self, bytes: usize) -> bool {
        let is_granted = self.memory.as_mut().is_none_or(|memory| memory.try_set(bytes));
        if is_granted {
            self.granted_bytes = bytes;
        }
        is_granted
    }

    pub(super) fn push(&mut self, output: StreamResponse, bytes_max: usize) {
        self.queued_bytes += cost(&output);
        self.held_bytes += held_cost(&output);
        self.full |= self.queued_bytes >= bytes_max;
        self.queue.push_back(output);
    }

    /// Stops counting the next response as queued, which [`Stream::pop`] must then take. The previous one is no longer in
    /// use. They are apart because a response is costly to move.
    pub(super) fn release_next(&mut self, config: &HubConfig) -> Option<&mut StreamResponse> {
        if self.held_bytes + config.small_bytes <= self.granted_bytes {
            self.try_grant(self.held_bytes.next_multiple_of(config.small_bytes));
        }
        self.taken_bytes = 0;
        let output = self.queue.front_mut()?;
        self.taken_bytes = held_cost(output);
        self.held_bytes -= self.taken_bytes;
        self.queued_bytes -= cost(output);
        Some(output)
    }

    pub(super) fn pop(&mut self) -> Option<StreamResponse> {
        self.queue.pop_front()
    }

    /// Whether a full queue has enough space again.
    pub(super) fn has_space(&self, config: &HubConfig) -> bool {
        self.queued_bytes <= if self.lacks_memory { 0 } else { config.stream_bytes_max / 2 }
    }

    pub(super) fn stored_events(&mut self) -> impl Iterator<Item = &mut StoredEvents> {
        self.queue.iter_mut().filter_map(|output| match &mut output.events {
            Some(Events::Stored(stored)) => Some(&mut **stored),
            Some(Events::Held(_)) | None => None,
        })
    }

    pub(super) fn queued_events(&self) -> usize {
        self.queue.iter().filter(|o| o.kind == ResponseKind::Events).map(StreamResponse::event_count).sum()
    }
}

fn cost(output: &StreamResponse) -> usize {
    output.events_len + OUTPUT_COST
}

fn held_cost(output: &StreamResponse) -> usize {
    if output.is_stored() { OUTPUT_COST } else { cost(output) }
}
