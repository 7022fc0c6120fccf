//! A limit for the concurrent handshakes of a listener that has few legitimate callers. If it is exceeded, the oldest
//! handshake is aborted. That one is the most likely to be stalled, so a flood of silent connections mostly displaces itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use nonpoison::Mutex;
use tokio::sync::Notify;

/// The handshakes of a listener.
#[derive(Debug)]
pub(crate) struct HandshakeLimiter {
    max: usize,
    state: Mutex<ActiveHandshakes>,
}

#[derive(Debug, Default)]
struct ActiveHandshakes {
    next: u64,
    /// The handshakes, oldest first.
    active: BTreeMap<u64, Arc<Notify>>,
}

/// Counts as a handshake until it is dropped.
pub(crate) struct HandshakePermit<'a> {
    limiter: &'a HandshakeLimiter,
    id: u64,
    eviction: Arc<Notify>,
}

impl HandshakeLimiter {
    pub fn new(max: usize) -> HandshakeLimiter {
        HandshakeLimiter { max, state: Mutex::default() }
    }

    /// Counts a new handshake, and evicts the oldest if there are too many.
    pub fn acquire(&self) -> HandshakePermit<'_> {
        let mut state = self.state.lock();
        if state.active.len() >= self.max
            && let Some((_, oldest)) = state.active.pop_first()
        {
            oldest.notify_one();
        }
        let (id, eviction) = (state.next, Arc::new(Notify::new()));
        state.next += 1;
        state.active.insert(id, eviction.clone());
        HandshakePermit { limiter: self, id, eviction }
    }
}

impl HandshakePermit<'_> {
    /// Waits until the handshake must be aborted.
    pub async fn evicted(&self) {
        self.eviction.notified().await;
    }
}

impl Drop for HandshakePermit<'_> {
    fn drop(&mut self) {
        self.limiter.state.lock().active.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_oldest_handshake_is_aborted() {
        let limiter = HandshakeLimiter::new(2);
        let first = limiter.acquire();
        let second = limiter.acquire();
        drop(second);
        let _third = limiter.acquire();
        let _fourth = limiter.acquire();
        first.evicted().await;
        assert_eq!(limiter.state.lock().active.keys().copied().collect::<Vec<_>>(), [2, 3]);
        drop(first);
        assert_eq!(limiter.state.lock().active.len(), 2);
    }
}
