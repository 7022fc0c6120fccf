//! Takes memory back from stalled clients, says who has lost calls for lack of it, and returns it to the system.

use ledger::{CallerId, Ledger};
use overload::shortages::{Cause, Shortages};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging;
use telemetry::metrics::Metrics;
use tokio::sync::Notify;

/// In this time a caller is named once, and so many callers at most.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const LOGGED_CALLERS_MAX: usize = 10;
/// After clients have held more than this, free memory is returned to the system.
const RELEASED_BYTES_MIN: usize = 32 << 20;
const RELEASE_INTERVAL: Duration = Duration::from_millis(200);

/// Notified before free memory is returned. Like the allocator, it belongs to the process.
static RELEASING: Notify = Notify::const_new();

/// Each block in a thread's cache keeps its page from going back to the system. Never ends.
pub async fn empty_thread_cache() {
    loop {
        RELEASING.notified().await;
        allocator::empty_thread_cache();
    }
}

/// The allocator keeps what each thread has freed. That is returned after a burst, and while the budget is tight, since
/// the threads together could keep a multiple of it. Never ends.
pub async fn release_free_memory(ledger: Arc<Ledger>) {
    let (mut peak, tight) = (0, ledger.budget_bytes().map_or(usize::MAX, |budget| budget / 2));
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        let used = ledger.used_bytes();
        peak = used.max(peak);
        if peak > RELEASED_BYTES_MIN && (used < peak / 4 || used > tight) {
            RELEASING.notify_waiters();
            tokio::time::sleep(RELEASE_INTERVAL / 10).await;
            // It errs only if the process is ending.
            let _ending = tokio::task::spawn_blocking(profile::heap::release_free_memory).await;
            peak = used;
        }
    }
}

/// Never ends.
pub async fn run(ledger: Arc<Ledger>, metrics: Arc<Metrics>, shortages: Arc<Shortages>) {
    let mut logged = HashMap::<CallerId, Instant>::new();
    let report = |caller: &CallerId, calls: u64| {
        metrics.overload_dropped_calls.add(calls);
        shortages.note(Cause::Memory, caller.to_string());
        logged.retain(|_, at| at.elapsed() < LOG_INTERVAL);
        if logged.len() < LOGGED_CALLERS_MAX && !logged.contains_key(caller) {
            logged.insert(caller.clone(), Instant::now());
            let (used, budget) = (ledger.used_bytes(), ledger.budget_bytes().unwrap_or(0));
            let fields = [
                ("caller-name", caller.to_string().into()),
                ("calls", calls.into()),
                ("used-bytes", used.into()),
                ("budget-bytes", budget.into()),
            ];
            logging::warn("memory is short; dropped calls of a caller that holds much or makes no progress", &fields);
        }
    };
    ledger.reclaim(report).await;
}
