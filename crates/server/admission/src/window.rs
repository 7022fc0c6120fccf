//! Divides the cluster's throughput fairly between callers. The queues in the cluster are first come, first served, so
//! a caller's share is its fraction of the requests in progress. While several callers are active, each may therefore
//! have only a limited number of requests in progress, its *window*. A single active caller has no limit, and the windows
//! grow while that delays nobody ([`super::window_scale`]).

use super::semaphore::{Capacity, FairSemaphore, Permit};
use super::window_scale::{Demand, Sample, WindowScale};
use fnv::FnvBuildHasher;
use memory_budget::CallerId;
use nonpoison::Mutex;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

/// For how long after a request of another caller the windows apply.
const SHARED_MILLIS: u64 = 1000;
/// How many times a thread adds up the counts of all threads while it fills one window.
const SUMS_PER_WINDOW: u64 = 8;
/// A caller is busy if it fills this part of the smallest window.
const BUSY_PART: u64 = 4;

/// Amounts are in the units of [`super::request::Cost::units`]. The atomics only choose between the fast and the fair
/// way, so a race between threads does no harm.
pub struct Window {
    /// The smallest size.
    size: u64,
    threads: Box<[ThreadCounts]>,
    /// As of the last sum.
    is_crowded: AtomicBool,
    /// The hash of the last caller that found the window crowded; 0 before the first.
    last_caller: AtomicU64,
    /// In milliseconds since `origin`; 0 while there is only one caller.
    shared_until: AtomicU64,
    origin: Instant,
    shares: FairSemaphore,
    /// Locked before `shares`.
    scale: Mutex<WindowScale>,
}

/// A request's place in its caller's window, until it is dropped.
pub struct Place<'a> {
    window: &'a Window,
    began: Instant,
    units: u64,
    _permit: Permit,
}

#[derive(Default)]
#[repr(align(128))]
struct ThreadCounts {
    /// Of all callers, including the requests that wait for their window.
    in_progress: AtomicU64,
    entered_since_sum: AtomicU64,
}

/// A request in progress, until it is dropped.
pub struct InProgress<'a> {
    counts: &'a ThreadCounts,
    units: u64,
    /// Whether all callers together have more than one window in progress. If not, callers need not be identified.
    pub is_crowded: bool,
}

impl Window {
    /// A size of 0 means no limit.
    pub fn new(size: u64, threads: usize) -> Window {
        let (size, origin) = (if size == 0 { u64::MAX } else { size }, Instant::now());
        Window {
            size,
            threads: (0..threads).map(|_| ThreadCounts::default()).collect(),
            is_crowded: AtomicBool::new(false),
            last_caller: AtomicU64::new(0),
            shared_until: AtomicU64::new(0),
            origin,
            shares: FairSemaphore::new(Capacity::PerCaller(size)),
            scale: Mutex::new(WindowScale::new(size, origin)),
        }
    }

    pub fn enter(&self, thread: usize, units: u64) -> InProgress<'_> {
        let counts = &self.threads[thread % self.threads.len()];
        let (mut entered, mut is_crowded) = (counts.entered_since_sum.load(Relaxed), self.is_crowded.load(Relaxed));
        if entered.max(units) >= self.size / SUMS_PER_WINDOW {
            let sum: u64 = self.threads.iter().map(|counts| counts.in_progress.load(Relaxed)).sum();
            if is_crowded != (sum >= self.size) {
                is_crowded = !is_crowded;
                self.is_crowded.store(is_crowded, Relaxed);
            }
            entered = 0;
        }
        counts.entered_since_sum.store(entered + units, Relaxed);
        counts.in_progress.fetch_add(units, Relaxed);
        InProgress { counts, units, is_crowded }
    }

    /// Notes a request that found the window crowded. Returns whether it needs a [`Place`]. The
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

    /// `None` if the caller's window is full.
    pub fn try_place(&self, caller: &CallerId, units: u64) -> Option<Place<'_>> {
        let units = self.counted(units);
        let permit = self.shares.try_acquire(caller, units)?;
        Some(Place { window: self, began: Instant::now(), units, _permit: permit })
    }

    /// Waits until the caller's window has room. Cancel-safe.
    pub async fn place(&self, caller: &CallerId, units: u64) -> Place<'_> {
        let units = self.counted(units);
        let permit = self.shares.acquire(caller, units).await;
        Place { window: self, began: Instant::now(), units, _permit: permit }
    }

    /// A request must fit even if the windows shrink while it waits.
    fn counted(&self, units: u64) -> u64 {
        units.min(self.size)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let (Window { scale, shares, size, .. }, ended) = (self.window, Instant::now());
        let demand = || Demand {
            is_any_full: shares.has_waiters(),
            is_contested: shares.do_several_hold(size.div_ceil(BUSY_PART)),
        };
        let mut scale = scale.lock();
        if scale.note(Sample { began: self.began, ended, units: self.units }, demand) {
            shares.set_capacity(Capacity::PerCaller(scale.size()));
        }
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.counts.in_progress.fetch_sub(self.units, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_quiet_thread_sees_that_another_has_filled_the_window() {
        let window = Window::new(128, 32);
        let requests: Vec<_> = (0..200).map(|_| window.enter(0, 1)).collect();
        assert_eq!(requests.iter().position(|request| request.is_crowded), Some(128));
        assert!(window.enter(31, 1).is_crowded);
        drop(requests);
        assert_eq!((0..200).filter(|_| window.enter(5, 1).is_crowded).count(), 16);
        let _large = window.enter(6, 200);
        assert!(window.enter(6, 1).is_crowded);
    }

    #[test]
    fn windows_apply_only_while_several_callers_are_active() {
        let window = Window::new(2, 2);
        let requests = [0, 1, 0].map(|thread| window.enter(thread, 1));
        assert_eq!(requests.each_ref().map(|request| request.is_crowded), [false, false, true]);
        drop(requests);
        assert!(!window.enter(1, 100).is_crowded);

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
