//! Limits the memory of the responses that the client of a connection has not read.
//!
//! Only data that does not fit into the connection's output buffer counts, so most calls add nothing. The largest
//! response does not count either: one slow watch must not block other calls. If the backlog is full, new requests and
//! further parts of large responses wait until the client has read half of it.
//!
//! Many requests can begin before the first response is counted. So a call that will hold much memory reserves it
//! first, from a budget of the connection.

use fnv::FnvHashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The limit of a connection.
const BYTES_MAX: usize = 32 << 20;
/// The memory overhead of a response.
const RESPONSE_BYTES: usize = 1 << 10;
/// How many large responses are produced at a time, since their sizes are not known in advance.
const LARGE_RESPONSES_MAX: usize = 8;
/// The budget for data that was read for responses and is not passed to the connection yet.
const BUFFERS_BYTES: usize = 48 << 20;

/// See the module documentation.
#[derive(Debug)]
pub struct Backlog {
    totals: Mutex<Totals>,
    /// A copy of `totals.is_full` that can be read without the lock.
    is_full: AtomicBool,
    /// Notified when the backlog is no longer full.
    has_space: Notify,
    reads: Arc<Semaphore>,
    /// One permit a byte. Separate from the others, because proposals may wait for other members.
    proposals: Arc<Semaphore>,
    /// One permit a byte.
    buffers: Arc<Semaphore>,
}

/// Allows its holder to produce a large response, or a part of one.
pub type LargeResponsePermit = OwnedSemaphorePermit;

#[derive(Debug, Default)]
struct Totals {
    /// The unread bytes of each response, by its stream.
    responses: FnvHashMap<u32, usize>,
    bytes: usize,
    /// The stream of the largest response; `None` if it must be recomputed.
    largest: Option<u32>,
    is_full: bool,
}

impl Default for Backlog {
    fn default() -> Backlog {
        let permits = |count| Arc::new(Semaphore::new(count));
        Backlog {
            totals: Mutex::default(),
            is_full: AtomicBool::new(false),
            has_space: Notify::new(),
            reads: permits(LARGE_RESPONSES_MAX),
            proposals: permits(BYTES_MAX),
            buffers: permits(BUFFERS_BYTES),
        }
    }
}

impl Backlog {
    fn lock(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts response data that has to wait for the client.
    pub(crate) fn add(&self, stream: u32, bytes: usize) {
        let mut totals = self.lock();
        totals.add(stream, bytes);
        if totals.is_full {
            self.is_full.store(true, Ordering::Release);
        }
    }

    /// Removes a response that was sent or cancelled.
    pub(crate) fn remove(&self, stream: u32) {
        let mut totals = self.lock();
        let Some(bytes) = totals.responses.remove(&stream) else { return };
        totals.bytes -= bytes;
        totals.largest = totals.largest.filter(|largest| *largest != stream);
        if totals.is_full && totals.beyond_largest() <= BYTES_MAX / 2 {
            totals.is_full = false;
            self.is_full.store(false, Ordering::Release);
            self.has_space.notify_waiters();
        }
    }

    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    /// Whether the backlog is so large that even urgent requests must wait.
    pub fn is_overfull(&self) -> bool {
        self.is_full() && self.lock().beyond_largest() >= 2 * BYTES_MAX
    }

    /// Resolves as soon as the backlog is not full.
    pub async fn wait_for_space(&self) {
        while self.is_full() {
            let mut notified = pin!(self.has_space.notified());
            notified.as_mut().enable();
            if self.is_full() {
                notified.await;
            }
        }
    }

    /// Waits for a permit to read a part of a large response from the store. The caller holds it until the part is
    /// produced. `has_begun` means that the client has read all earlier parts of this response.
    pub(crate) async fn acquire_read_for(&self, has_begun: bool) -> LargeResponsePermit {
        self.acquire(&self.reads, 1, has_begun).await
    }

    /// Like [`Backlog::acquire_read_for`], but returns `None` instead of waiting.
    pub(crate) fn try_acquire_read(&self) -> Option<LargeResponsePermit> {
        if self.is_full() { None } else { self.reads.clone().try_acquire_owned().ok() }
    }

    /// Waits for a permit to read a potentially large response. The caller holds it during the read.
    pub async fn acquire_read(&self) -> LargeResponsePermit {
        self.acquire(&self.reads, 1, false).await
    }

    /// Waits for a permit to propose a request whose response may have this size; `usize::MAX` if it is unknown. The
    /// caller holds it until the response arrives.
    pub async fn acquire_proposal(&self, bytes: usize) -> LargeResponsePermit {
        self.acquire(&self.proposals, bytes.min(BYTES_MAX / LARGE_RESPONSES_MAX) as u32, false).await
    }

    /// Waits for a permit to buffer this many bytes of a response. The caller holds it as long as the buffer.
    pub async fn acquire_buffer(&self, bytes: usize) -> LargeResponsePermit {
        self.acquire(&self.buffers, buffer_permits(bytes), false).await
    }

    /// Like [`Backlog::acquire_buffer`], but returns `None` instead of waiting.
    pub fn try_acquire_buffer(&self, bytes: usize) -> Option<LargeResponsePermit> {
        self.buffers.clone().try_acquire_many_owned(buffer_permits(bytes)).ok()
    }

    /// Changes the size of a buffer's permit. Returns false, and changes nothing, if the budget lacks the bytes now.
    pub fn try_resize_buffer(&self, permit: &mut LargeResponsePermit, bytes: usize) -> bool {
        let (held, wanted) = (permit.num_permits(), buffer_permits(bytes) as usize);
        if wanted <= held {
            drop(permit.split(held - wanted));
            return true;
        }
        self.try_acquire_buffer(wanted - held).map(|more| permit.merge(more)).is_some()
    }

    async fn acquire(&self, permits: &Arc<Semaphore>, count: u32, has_begun: bool) -> LargeResponsePermit {
        loop {
            if !has_begun {
                self.wait_for_space().await;
            }
            let permit = permits.clone().acquire_many_owned(count).await.expect("invariant: it is never closed");
            // Other calls may have filled the backlog in the meantime.
            if has_begun || !self.is_full() {
                return permit;
            }
        }
    }
}

/// One response never takes the whole budget, so it cannot block the others.
fn buffer_permits(bytes: usize) -> u32 {
    bytes.min(BUFFERS_BYTES / 3) as u32
}

impl Totals {
    fn add(&mut self, stream: u32, bytes: usize) {
        let response = self.responses.entry(stream).or_insert(0);
        let added = if *response == 0 { bytes + RESPONSE_BYTES } else { bytes };
        *response += added;
        self.bytes += added;
        let response = *response;
        if self.largest.is_some_and(|largest| response > self.of(largest)) {
            self.largest = Some(stream);
        }
        self.is_full = self.is_full || self.bytes >= BYTES_MAX && self.beyond_largest() >= BYTES_MAX;
    }

    fn of(&self, stream: u32) -> usize {
        self.responses.get(&stream).copied().unwrap_or_default()
    }

    /// The bytes of all responses but the largest.
    fn beyond_largest(&mut self) -> usize {
        if self.largest.is_none() {
            self.largest = self.responses.iter().max_by_key(|(_, bytes)| **bytes).map(|(stream, _)| *stream);
        }
        self.bytes - self.largest.map_or(0, |largest| self.of(largest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::poll;

    #[tokio::test]
    async fn producers_continue_once_half_was_read() {
        let backlog = Backlog::default();
        let responses = (BYTES_MAX / RESPONSE_BYTES) as u32;
        for stream in 0..=responses {
            assert!(!backlog.is_full(), "before response {stream}");
            backlog.add(stream, 0);
        }
        assert!(backlog.is_full());
        let mut waiting = pin!(backlog.wait_for_space());
        for stream in 0..responses / 2 {
            assert!(poll!(&mut waiting).is_pending(), "at response {stream}");
            backlog.remove(stream);
        }
        waiting.await;
        (0..=responses).for_each(|stream| backlog.remove(stream));
        let totals = backlog.lock();
        assert_eq!((totals.bytes, totals.responses.len()), (0, 0));
    }

    #[test]
    fn the_largest_response_does_not_count() {
        let backlog = Backlog::default();
        backlog.add(1, BYTES_MAX / 5);
        backlog.add(3, 10 * BYTES_MAX);
        backlog.add(5, BYTES_MAX / 5);
        assert!(!backlog.is_full());
        backlog.add(7, 10 * BYTES_MAX);
        assert!(backlog.is_full());
        backlog.remove(3);
        assert!(!backlog.is_full(), "the other one is the largest now");
        backlog.add(1, BYTES_MAX);
        assert!(backlog.is_full());
        backlog.remove(1);
        assert!(!backlog.is_full());
    }

    #[tokio::test]
    async fn few_large_responses_are_produced_at_a_time() {
        let backlog = Backlog::default();
        let mut permits = Vec::new();
        for _ in 0..LARGE_RESPONSES_MAX {
            permits.push(backlog.acquire_read().await);
        }
        let mut next = pin!(backlog.acquire_read());
        assert!(poll!(&mut next).is_pending() && backlog.try_acquire_read().is_none());
        assert!(poll!(pin!(backlog.acquire_proposal(usize::MAX))).is_ready());
        [1, 3].iter().for_each(|stream| backlog.add(*stream, BYTES_MAX));
        permits.clear();
        assert!(poll!(&mut next).is_pending(), "the backlog is full");
        assert!(poll!(pin!(backlog.acquire_read_for(true))).is_ready(), "its client has read so far");
        backlog.remove(1);
        assert!(poll!(&mut next).is_ready());
    }
}
