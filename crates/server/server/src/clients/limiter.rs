//! Limits the number of client connections. If one more arrives, the server closes connections that never sent a
//! request, then those that have been idle longest. A well-behaved client just reconnects for its next request, and a
//! client that only opens connections displaces its own. Requests that are slow to arrive are dropped then too, which
//! makes their connections idle.

use grpc::call::PartialRequests;
use httpserver::ConnectionState;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// The interval of the search for idle connections while the limit is reached.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// One in this many connections is closed at a time, so that a flood does not cause a search for each new connection.
const SHARE: usize = 64;
/// How long an incomplete request may keep a slot that a new connection needs.
const PARTIAL_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The connections of some listeners.
pub struct ConnectionLimiter {
    permits: Arc<Semaphore>,
    max: usize,
    connections: Mutex<Connections>,
    /// The incomplete requests on these connections. `None` for the metrics listeners, which read no request bodies.
    partial_requests: Option<Arc<PartialRequests>>,
}

#[derive(Default)]
struct Connections {
    next: u64,
    open: HashMap<u64, Arc<ConnectionState>>,
}

/// A slot without a connection.
pub struct FreeSlot {
    limiter: Arc<ConnectionLimiter>,
    permit: OwnedSemaphorePermit,
}

/// The slot of a connection, free again on drop.
pub struct Slot {
    limiter: Arc<ConnectionLimiter>,
    number: u64,
    _permit: OwnedSemaphorePermit,
}

impl ConnectionLimiter {
    pub fn new(max: usize, partial_requests: Option<Arc<PartialRequests>>) -> Arc<ConnectionLimiter> {
        let max = max.min(Semaphore::MAX_PERMITS);
        let permits = Arc::new(Semaphore::new(max));
        Arc::new(ConnectionLimiter { permits, max, connections: Mutex::default(), partial_requests })
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a free slot, and closes idle connections if there is none.
    pub async fn free_slot(self: &Arc<Self>) -> FreeSlot {
        loop {
            if let Ok(permit) = self.permits.clone().try_acquire_owned() {
                return FreeSlot { limiter: self.clone(), permit };
            }
            self.drop_slow_requests();
            self.close_idle();
            let free = self.permits.clone().acquire_owned();
            // Connections that are busy now may be idle at the next attempt.
            if let Ok(Ok(permit)) = timeout(IDLE_CHECK_INTERVAL, free).await {
                return FreeSlot { limiter: self.clone(), permit };
            }
        }
    }

    /// Runs even if a connection is idle. That one may just have been accepted, and new connections would otherwise
    /// only displace each other.
    fn drop_slow_requests(&self) {
        if let Some(partial_requests) = &self.partial_requests
            && let Some(time) = Instant::now().checked_sub(PARTIAL_REQUEST_TIMEOUT)
        {
            partial_requests.evict_before(time);
        }
    }

    fn close_idle(&self) {
        let connections = self.lock();
        // Read once, since other threads change these values during the selection.
        let idle = connections.open.values().filter(|peer| peer.is_evictable());
        let mut idle: Vec<_> = idle.map(|peer| ((peer.has_received_request(), peer.last_read()), peer)).collect();
        let count = (self.max / SHARE).clamp(1, idle.len().max(1));
        if count < idle.len() {
            idle.select_nth_unstable_by_key(count, |(key, _)| *key);
        }
        idle.iter().take(count).for_each(|(_, peer)| peer.request_eviction());
    }
}

impl FreeSlot {
    /// Assigns the slot to a connection.
    pub fn assign(self, peer: &Arc<ConnectionState>) -> Slot {
        let FreeSlot { limiter, permit } = self;
        let mut connections = limiter.lock();
        let number = connections.next;
        connections.next += 1;
        connections.open.insert(number, peer.clone());
        drop(connections);
        Slot { limiter, number, _permit: permit }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.limiter.lock().open.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::poll;
    use std::pin::pin;
    use std::task::Poll;

    #[tokio::test]
    async fn unused_connections_close_first_and_busy_ones_never() {
        let limiter = ConnectionLimiter::new(3, None);
        let [busy, served, silent, later] = [(); 4].map(|()| ConnectionState::new(None));
        busy.begin_call();
        served.begin_call();
        served.end_call();
        let _busy = limiter.free_slot().await.assign(&busy);
        let slot_of_served = limiter.free_slot().await.assign(&served);
        let slot_of_silent = limiter.free_slot().await.assign(&silent);
        let (mut busy_goes, mut served_goes) = (pin!(busy.evicted()), pin!(served.evicted()));
        let mut silent_goes = pin!(silent.evicted());
        let all = [poll!(&mut busy_goes), poll!(&mut served_goes), poll!(&mut silent_goes)];
        assert!(all.iter().all(Poll::is_pending), "the limit was not reached");

        let mut next = pin!(limiter.free_slot());
        assert!(poll!(&mut next).is_pending());
        silent_goes.await;
        assert!(poll!(&mut served_goes).is_pending(), "one is enough");
        drop(slot_of_silent);
        let _later = next.await.assign(&later);

        later.begin_call();
        let mut next = pin!(limiter.free_slot());
        assert!(poll!(&mut next).is_pending());
        served_goes.await;
        drop(slot_of_served);
        next.await;
        assert!(poll!(&mut busy_goes).is_pending());
        assert_eq!(limiter.lock().open.len(), 2);
    }
}
