//! Shares the way through the cluster between callers. Queues there are first come, first served, so a caller's share
//! is its part of the requests in progress. While several callers are active, each may therefore have only a window of
//! requests in progress. A caller that is alone has no limit.

use super::semaphore::{Capacity, FairSemaphore};
use fnv::FnvBuildHasher;
use ledger::CallerId;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

/// For how long after a request of another caller the windows apply.
const SHARED_MILLIS: u64 = 1000;

/// Amounts are in the units of [`super::request::Cost::units`]. The atomics only choose between the fast and the fair
/// way, so a race between threads does no harm.
pub struct Window {
    size: u64,
    /// Of all callers, including the requests that wait for their window.
    in_progress: AtomicU64,
    /// The hash of the last caller that found the window crowded; 0 before the first.
    last_caller: AtomicU64,
    /// In milliseconds since `origin`; 0 while there is only one caller.
    shared_until: AtomicU64,
    origin: Instant,
    pub shares: FairSemaphore,
}

/// A request in progress, until it is dropped.
pub struct InProgress<'a> {
    window: &'a Window,
    units: u64,
    /// All callers together have more than one window in progress. Until then, no caller need be identified.
    pub is_crowded: bool,
}

impl Window {
    /// A size of 0 means no limit.
    pub fn new(size: u64) -> Window {
        let size = if size == 0 { u64::MAX } else { size };
        Window {
            size,
            in_progress: AtomicU64::new(0),
            last_caller: AtomicU64::new(0),
            shared_until: AtomicU64::new(0),
            origin: Instant::now(),
            shares: FairSemaphore::new(Capacity::PerCaller(size)),
        }
    }

    pub fn enter(&self, units: u64) -> InProgress<'_> {
        let before = self.in_progress.fetch_add(units, Relaxed);
        InProgress { window: self, units, is_crowded: before >= self.size }
    }

    /// Notes a request that found the window crowded. Returns whether it needs a permit of [`Window::shares`]. The
    /// clock is read only if there are several callers.
    pub fn is_shared(&self, caller: &CallerId, now: impl FnOnce() -> Instant) -> bool {
        let (hash, last) = (FnvBuildHasher::default().hash_one(caller), self.last_caller.load(Relaxed));
        if hash != last {
            self.last_caller.store(hash, Relaxed);
        }
        let (has_changed, until) = (hash != last && last != 0, self.shared_until.load(Relaxed));
        if !has_changed && until == 0 {
            return false;
        }
        let now = now().duration_since(self.origin).as_millis() as u64;
        if !has_changed && now < until {
            return true;
        }
        // Another caller is also active as long as its request is in progress, however slow that is.
        let is_shared = has_changed || self.shares.callers() > 1;
        self.shared_until.store(if is_shared { now + SHARED_MILLIS } else { 0 }, Relaxed);
        is_shared
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.window.in_progress.fetch_sub(self.units, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn windows_apply_only_while_several_callers_are_active() {
        let window = Window::new(2);
        let requests = [window.enter(1), window.enter(1), window.enter(1)];
        assert_eq!(requests.each_ref().map(|request| request.is_crowded), [false, false, true]);
        drop(requests);
        assert!(!window.enter(100).is_crowded);

        let (ann, bob) = (CallerId::User("ann".into()), CallerId::User("bob".into()));
        let at = |millis| move || window.origin + Duration::from_millis(millis);
        let no_clock = || panic!("a single caller reads no clock");
        assert!(!window.is_shared(&ann, no_clock) && !window.is_shared(&ann, no_clock));
        assert!(window.is_shared(&bob, at(10)) && window.is_shared(&ann, at(20)) && window.is_shared(&ann, at(1019)));
        let slow = [&ann, &bob].map(|caller| window.shares.try_acquire(caller, 1));
        assert!(window.is_shared(&ann, at(1020)));
        drop(slow);
        assert!(!window.is_shared(&ann, at(2020)) && !window.is_shared(&ann, no_clock));
    }
}
