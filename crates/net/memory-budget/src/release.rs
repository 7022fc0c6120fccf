//! Returns to the system what the allocator keeps after clients have released it.

use crate::Ledger;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// After clients have held more than this, free memory is returned to the system.
const RELEASED_BYTES_MIN: usize = 32 << 20;
const RELEASE_INTERVAL: Duration = Duration::from_millis(200);
/// Connections and tasks outlast the memory that they were charged for, so a last release follows this much later.
const LAST_RELEASE_AFTER: Duration = Duration::from_secs(3);

/// Notified before free memory is returned. Like the allocator, it belongs to the process.
static RELEASING: Notify = Notify::const_new();

/// Each block in a thread's cache keeps its page from going back to the system. Never ends.
pub async fn empty_thread_cache() {
    loop {
        RELEASING.notified().await;
        allocator::empty_thread_cache();
    }
}

impl Ledger {
    /// The allocator keeps what each thread has freed. That is returned after a burst, and while the budget is tight, since
    /// the threads together could keep a multiple of it. Never ends.
    pub async fn release_free_memory(&self) {
        let (mut peak, tight) = (0, self.budget_bytes().map_or(usize::MAX, |budget| budget / 2));
        let mut last_due = None;
        loop {
            tokio::time::sleep(RELEASE_INTERVAL).await;
            let used = self.used_bytes();
            peak = used.max(peak);
            let is_needed = peak > RELEASED_BYTES_MIN && (used < peak / 4 || used > tight);
            if is_needed || last_due.is_some_and(|due| due <= Instant::now()) {
                last_due = is_needed.then(|| Instant::now() + LAST_RELEASE_AFTER);
                RELEASING.notify_waiters();
                tokio::time::sleep(RELEASE_INTERVAL / 10).await;
                // This fails only if the process is ending.
                let _ending = tokio::task::spawn_blocking(os::memory::release_free_memory).await;
                peak = used;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CallerId;

    #[tokio::test(start_paused = true)]
    async fn free_memory_is_returned_once_half_of_the_budget_is_used() {
        for (used_mib, is_released) in [(60, false), (70, true)] {
            let ledger = Ledger::new(Some(128 << 20));
            let mut buffer = ledger.open(CallerId::Local).buffer();
            buffer.set(used_mib << 20);
            tokio::select! {
                biased;
                released = tokio::time::timeout(10 * RELEASE_INTERVAL, RELEASING.notified()) => {
                    assert_eq!(released.is_ok(), is_released, "{used_mib} MiB");
                }
                () = ledger.release_free_memory() => {}
            }
        }
    }
}
