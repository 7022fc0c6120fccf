//! One client stream: its watchers by id, and its response queue.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::compactions::Compactions;
use super::hub::{CallerNumber, HubConfig};
use super::response::{Events, ResponseKind, StreamResponse};
use super::stored::StoredEvents;

/// Memory of a queued response without its events, in bytes.
pub(super) const OUTPUT_COST: usize = 128;
/// An empty queue keeps room for this many responses, which is not charged.
const IDLE_CAPACITY_MAX: usize = 1024;

/// Accounts for the memory of one stream's queue.
pub trait QueueMemory: std::fmt::Debug + Send {
    /// Returns false, and changes nothing, if more bytes than before are not available.
    fn try_set(&mut self, bytes: usize) -> bool;
}

/// How far a queue may grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QueueLimit {
    /// The events can still be read later.
    Usual,
    /// The events are compacted, so it is now or never.
    Rescue,
}

impl QueueLimit {
    /// The limit for the events of a revision.
    #[inline]
    pub(super) fn at(revision: i64, compactions: &Compactions) -> QueueLimit {
        if compactions.view_with(revision).is_some() { QueueLimit::Rescue } else { QueueLimit::Usual }
    }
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
    queued_revisions: usize,
    queued_bytes: usize,
    /// The part of `queued_bytes` that is in memory.
    held_bytes: usize,
    /// The same for the response taken last, which may still be in use.
    taken_bytes: usize,
    pub(super) memory: Option<Box<dyn QueueMemory>>,
    /// What `memory` has granted.
    granted_bytes: usize,
    /// Whether the last request for memory was refused.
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
            queued_revisions: 0,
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

    /// Whether the queue takes no more events.
    #[inline]
    pub(super) fn has_reached(&self, limit: QueueLimit, config: &HubConfig) -> bool {
        self.full
            && (limit == QueueLimit::Usual
                || self.lacks_memory
                || self.queued_revisions >= config.rescued_revisions_max)
    }

    /// Whether the stream may hold `bytes` more bytes of events. A small queue needs no grant, so every stream makes
    /// progress.
    pub(super) fn make_room(&mut self, bytes: usize, limit: QueueLimit, config: &HubConfig) -> bool {
        let queued = self.held_bytes + bytes;
        if queued <= config.small_bytes || (queued > config.held_bytes_max && limit == QueueLimit::Usual) {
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
        self.queued_revisions += output.revisions as usize;
        self.queued_bytes += cost(&output);
        self.held_bytes += held_cost(&output);
        self.full |= self.queued_bytes >= bytes_max;
        self.queue.push_back(output);
    }

    /// Stops counting the next response as queued, which [`Stream::pop`] must then take. The previous one is no longer
    /// in use. The two calls are separate because a response is costly to move.
    pub(super) fn release_next(&mut self, config: &HubConfig) -> Option<&mut StreamResponse> {
        if self.held_bytes + config.small_bytes <= self.granted_bytes {
            self.try_grant(self.held_bytes.next_multiple_of(config.small_bytes));
        }
        self.taken_bytes = 0;
        if self.queue.is_empty() {
            self.queue.shrink_to(IDLE_CAPACITY_MAX);
        }
        let output = self.queue.front_mut()?;
        self.queued_revisions -= output.revisions as usize;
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use nonpoison::Mutex;

    use super::*;
    use crate::watch::stored::StoredPlan;
    use crate::watch::watcher::Watcher;
    use crate::watch::watcher_index::WatchTarget;

    /// Grants up to 6000 bytes, and notes each request.
    #[derive(Clone, Debug, Default)]
    struct Memory(Arc<Mutex<Vec<usize>>>);

    impl QueueMemory for Memory {
        fn try_set(&mut self, bytes: usize) -> bool {
            self.0.lock().push(bytes);
            bytes <= 6000
        }
    }

    impl Memory {
        fn take_requests(&self) -> Vec<usize> {
            std::mem::take(&mut self.0.lock())
        }
    }

    fn new_stream() -> (Stream, Memory, HubConfig) {
        let (mut stream, memory) = (Stream::new(Duration::ZERO, Duration::ZERO), Memory::default());
        stream.memory = Some(Box::new(memory.clone()));
        let config =
            HubConfig { small_bytes: 1000, held_bytes_max: 9000, stream_bytes_max: 4000, ..HubConfig::default() };
        (stream, memory, config)
    }

    /// Queues a response that takes this many bytes in all.
    fn push(stream: &mut Stream, bytes: usize, config: &HubConfig) {
        let empty = StreamResponse::control(ResponseKind::Events, 0, 1);
        stream.push(StreamResponse { events_len: bytes - OUTPUT_COST, ..empty }, config.stream_bytes_max);
    }

    fn take(stream: &mut Stream, config: &HubConfig) {
        stream.release_next(config);
        stream.pop();
    }

    #[test]
    fn memory_is_requested_in_steps_and_only_between_the_limits() {
        let (mut stream, memory, config) = new_stream();
        push(&mut stream, 300, &config);
        for (bytes, has_room, request, lacks_memory) in [
            (700, true, None, false),
            (701, true, Some(2000), false),
            (1700, true, None, false),
            (8701, false, None, false),
            (8700, false, Some(9000), true),
            (1700, true, None, true),
            (5700, true, Some(6000), false),
            (2000, true, None, false),
        ] {
            assert_eq!(stream.make_room(bytes, QueueLimit::Usual, &config), has_room, "{bytes} bytes");
            assert_eq!((memory.take_requests(), stream.lacks_memory), (Vec::from_iter(request), lacks_memory));
        }
    }

    #[test]
    fn the_memory_of_a_response_is_returned_when_the_next_one_is_taken() {
        let (mut stream, memory, config) = new_stream();
        assert!(stream.make_room(3000, QueueLimit::Usual, &config));
        [1000, 500, 1500].into_iter().for_each(|bytes| push(&mut stream, bytes, &config));
        assert_eq!(memory.take_requests(), [3000]);
        for request in [None, Some(2000), None, Some(0), None] {
            take(&mut stream, &config);
            assert_eq!(memory.take_requests(), Vec::from_iter(request));
        }
    }

    #[test]
    fn the_response_that_is_being_sent_still_needs_memory() {
        let (mut stream, memory, config) = new_stream();
        push(&mut stream, 3000, &config);
        for request in [5000, 2000] {
            take(&mut stream, &config);
            assert!(stream.make_room(2000, QueueLimit::Usual, &config));
            assert_eq!(memory.take_requests().last(), Some(&request));
        }
    }

    #[test]
    fn a_queue_is_full_at_its_limit_and_has_space_at_half_of_it_or_without_memory_when_empty() {
        for (lacks_memory, expected) in [(false, [false, false, true, true]), (true, [false, false, false, true])] {
            let (mut stream, _, config) = new_stream();
            stream.lacks_memory = lacks_memory;
            for bytes in [1000, 800, 200, 2000] {
                assert!(!stream.full);
                push(&mut stream, bytes, &config);
            }
            assert!(stream.full);
            let has_space = [(); 4].map(|()| {
                take(&mut stream, &config);
                stream.has_space(&config)
            });
            assert_eq!(has_space, expected);
            for _ in 0..2 {
                push(&mut stream, 3000, &config);
                assert!(stream.full, "only the hub ends that state");
            }
        }
    }

    #[test]
    fn stored_events_fill_the_queue_but_take_no_memory() {
        let (mut stream, memory, config) = new_stream();
        let watcher = Watcher::new(crate::watch::StreamId(1), 0, WatchTarget::Key("key".into()), 2);
        let mut plan = StoredPlan::new(&watcher, 2, usize::MAX);
        (0..2).for_each(|sub| plan.add(crate::Revision { main: 2, sub }, 50_000));
        let response = plan.responses(&watcher, &crate::testing::new_store().reader().view()).remove(0);
        stream.push(response, config.stream_bytes_max);
        assert!(stream.full && stream.make_room(1000 - OUTPUT_COST, QueueLimit::Usual, &config));
        assert_eq!((memory.take_requests(), stream.queued_events()), (vec![], 2));
        assert!(stream.make_room(1001 - OUTPUT_COST, QueueLimit::Usual, &config));
        assert_eq!(memory.take_requests(), [2000]);
    }
}
