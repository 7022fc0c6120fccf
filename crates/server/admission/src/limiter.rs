//! Enforces the [`Limit`] of one caller or prefix on this member.

use super::request::Cost;
use super::semaphore::{Capacity, FairSemaphore};
pub use super::values::Limit;
use memory_budget::CallerId;
use nonpoison::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// After a pause, a caller may use the allowance for this much time in one burst.
const BURST: Duration = Duration::from_secs(1);
/// The longest time for which one request pays.
const DEBT_SECS_MAX: f64 = 7.0 * 24.0 * 3600.0;
/// With fewer limiters, [`PerCaller`] does not look for idle ones.
const SWEEP_LEN_MIN: usize = 1024;

/// A token bucket, stored as the time at which it will be full again. A request may take more than the bucket holds.
/// The next request then waits until the deficit is refilled.
struct Bucket {
    per_second: Option<f64>,
    full_at: Option<Instant>,
}

impl Bucket {
    fn new(per_second: Option<f64>) -> Bucket {
        Bucket { per_second, full_at: None }
    }

    fn take(&mut self, amount: u64, now: Instant) {
        let Some(per_second) = self.per_second else { return };
        let time = Duration::from_secs_f64((amount as f64 / per_second).min(DEBT_SECS_MAX));
        self.full_at = Some(self.full_at.map_or(now, |full_at| full_at.max(now)) + time);
    }

    fn until_full(&self, now: Instant) -> Duration {
        self.full_at.map_or(Duration::ZERO, |full_at| full_at.saturating_duration_since(now))
    }
}

struct Buckets {
    reads: Bucket,
    read_bytes: Bucket,
    writes: Bucket,
    written_bytes: Bucket,
}

impl Buckets {
    /// Takes the cost, or fails with the time until it can be taken.
    fn try_take(&mut self, cost: Cost, now: Instant) -> Result<(), Duration> {
        let until_full = |count: u64, a: &Bucket, b: &Bucket| {
            if count == 0 { Duration::ZERO } else { a.until_full(now).max(b.until_full(now)) }
        };
        let reading = until_full(cost.reads, &self.reads, &self.read_bytes);
        let writing = until_full(cost.writes, &self.writes, &self.written_bytes);
        if let Some(wait) = reading.max(writing).checked_sub(BURST) {
            return Err(wait);
        }
        self.reads.take(cost.reads, now);
        self.writes.take(cost.writes, now);
        self.written_bytes.take(cost.written_bytes, now);
        Ok(())
    }
}

pub struct Limiter {
    pub limit: Limit,
    buckets: Mutex<Buckets>,
    /// Only the first request in a queue waits for the buckets, so a request that gives up has consumed nothing.
    read_queue: FairSemaphore,
    write_queue: FairSemaphore,
    /// One permit for each request in progress.
    pub concurrency: Option<FairSemaphore>,
}

impl Limiter {
    pub fn new(limit: Limit) -> Arc<Limiter> {
        let buckets = Buckets {
            reads: Bucket::new(limit.reads_per_second),
            read_bytes: Bucket::new(limit.read_bytes_per_second),
            writes: Bucket::new(limit.writes_per_second),
            written_bytes: Bucket::new(limit.write_bytes_per_second),
        };
        Arc::new(Limiter {
            limit,
            buckets: Mutex::new(buckets),
            read_queue: FairSemaphore::new(Capacity::Total(1)),
            write_queue: FairSemaphore::new(Capacity::Total(1)),
            concurrency: limit.concurrent_requests.map(|max| FairSemaphore::new(Capacity::Total(max))),
        })
    }

    fn queue(&self, cost: Cost) -> &FairSemaphore {
        if cost.writes > 0 { &self.write_queue } else { &self.read_queue }
    }

    /// Counts a request if the rates allow it now and no other waits.
    pub fn try_pass(&self, cost: Cost, now: Instant) -> bool {
        self.queue(cost).used() == 0 && self.buckets.lock().try_take(cost, now).is_ok()
    }

    /// Waits until the rates allow a request, and counts it. Cancel-safe.
    pub async fn pass(&self, caller: &CallerId, cost: Cost) {
        let _first = self.queue(cost).acquire(caller, 1).await;
        loop {
            let Err(wait) = self.buckets.lock().try_take(cost, Instant::now()) else { return };
            tokio::time::sleep(wait + Duration::from_micros(1)).await;
        }
    }

    /// Counts the bytes of a response, once they are known.
    pub fn count_read(&self, bytes: usize, now: Instant) {
        self.buckets.lock().read_bytes.take(bytes as u64, now);
    }

    fn is_full(&self, now: Instant) -> bool {
        let Buckets { reads, read_bytes, writes, written_bytes } = &*self.buckets.lock();
        [reads, read_bytes, writes, written_bytes].iter().all(|bucket| bucket.until_full(now).is_zero())
    }
}

/// One limit that applies to each caller separately.
pub struct PerCaller {
    pub limit: Limit,
    table: Mutex<Table>,
}

struct Table {
    limiters: HashMap<CallerId, Arc<Limiter>>,
    /// At this length, idle limiters are removed. So the table grows only with the number of active callers.
    sweep_len: usize,
}

impl PerCaller {
    pub fn new(limit: Limit) -> Arc<PerCaller> {
        Arc::new(PerCaller { limit, table: Mutex::new(Table { limiters: HashMap::new(), sweep_len: SWEEP_LEN_MIN }) })
    }

    pub fn of(&self, caller: &CallerId, now: Instant) -> Arc<Limiter> {
        let mut table = self.table.lock();
        if table.limiters.len() >= table.sweep_len {
            table.limiters.retain(|_, limiter| Arc::strong_count(limiter) > 1 || !limiter.is_full(now));
            table.sweep_len = SWEEP_LEN_MIN.max(2 * table.limiters.len());
        }
        table.limiters.entry(caller.clone()).or_insert_with(|| Limiter::new(self.limit)).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: Cost = Cost { reads: 1, writes: 0, written_bytes: 0 };

    #[test]
    fn a_rate_allows_a_burst_of_one_second_and_then_its_pace() {
        let (limiter, start) =
            (Limiter::new(Limit { writes_per_second: Some(10.0), ..Limit::default() }), Instant::now());
        let passed = |millis| {
            (0..100).filter(|_| limiter.try_pass(Cost::ONE_WRITE, start + Duration::from_millis(millis))).count()
        };
        assert_eq!([0, 0, 500, 1000, 60_000].map(passed), [10, 0, 5, 5, 10]);
        assert!(limiter.try_pass(READ, start), "reads have no limit");
    }

    #[test]
    fn a_large_response_is_paid_for_afterwards() {
        let limiter = Limiter::new(Limit { read_bytes_per_second: Some(1000.0), ..Limit::default() });
        let start = Instant::now();
        assert!(limiter.try_pass(READ, start));
        limiter.count_read(5000, start);
        assert_eq!(limiter.buckets.lock().try_take(READ, start), Err(Duration::from_secs(4)));
        assert!(
            limiter.try_pass(Cost::ONE_WRITE, start) && limiter.try_pass(READ, start + Duration::from_millis(4001))
        );
    }

    #[test]
    fn only_callers_with_a_debt_are_remembered() {
        let (callers, start) =
            (PerCaller::new(Limit { reads_per_second: Some(1.0), ..Limit::default() }), Instant::now());
        let busy = || callers.of(&CallerId::Local, start);
        assert!(busy().try_pass(READ, start));
        for number in 0..10 * SWEEP_LEN_MIN {
            callers.of(&CallerId::User(number.to_string().into()), start);
        }
        assert!(callers.table.lock().limiters.len() <= SWEEP_LEN_MIN);
        assert!(!busy().try_pass(READ, start));
    }
}
