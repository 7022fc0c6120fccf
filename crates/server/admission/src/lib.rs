//! Keeps one caller from hurting the others (docs/overload.md): the memory budget, fair shares, and the limits and
//! quotas that operators set at run time. The services decide where a request passes them (`grpc/kv`).
//!
//! Nothing here is replicated or changes what is applied. A small request takes no lock unless a limit is set or many
//! requests are in progress.

pub mod error;
mod fair_queue;
pub mod holdings;
pub mod limiter;
pub mod prefix_map;
pub mod readers;
pub mod request;
pub mod reservations;
pub mod rules;
pub mod semaphore;
pub mod shortages;
pub mod snapshot_pace;
mod values;
pub mod window;
mod window_scale;
pub mod write;

use self::holdings::LeaseOwners;
use self::readers::BulkReaders;
use self::shortages::Shortages;
use self::snapshot_pace::SnapshotPace;
use self::window::Window;
use config::{OverloadAction, OverloadConfig, processors};
use memory_budget::{Account, Charge, GaugeGuard, Ledger, Tally};
use std::io;
use std::sync::Arc;
use std::time::Instant;
use telemetry::metrics::{Counter, Metrics};
use tokio::task::JoinSet;

/// Ranges are read in file order, in batches of up to this size. Larger batches need fewer passes over the file.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// Records of this size rarely share pages, so a large batch saves no reads. It would only cost page faults and cache
/// misses.
const LARGE_RECORD_BYTES_MIN: usize = 2 << 10;
const LARGE_RECORDS_BATCH_BYTES: usize = 1 << 20;

/// What the callers of one member share.
pub struct Overload {
    /// The memory of all connections of clients.
    pub ledger: Arc<Ledger>,
    watchers: Tally,
    pub leases: Arc<LeaseOwners>,
    /// Proposals in progress.
    pub writes: Window,
    /// Ranges that wait for a read index.
    pub reads: Window,
    pub readers: BulkReaders,
    /// For sorts, filters and transactions that visit many keys in one job. The batches of other reads must not wait for them.
    pub scanners: BulkReaders,
    /// For the snapshots of clients.
    pub snapshot_pace: SnapshotPace,
    /// What happens to a request that exceeds the memory budget, or a limit that does not say otherwise.
    pub action: OverloadAction,
    pub shortages: Arc<Shortages>,
    metrics: Arc<Metrics>,
}

impl Overload {
    pub fn start(config: &OverloadConfig, metrics: Arc<Metrics>) -> io::Result<Overload> {
        Ok(Overload {
            ledger: Ledger::new(config.response_memory.bytes(os::memory::limit_bytes())),
            watchers: Tally::default(),
            leases: Arc::default(),
            writes: Window::new(config.fair_share_requests, processors::used()),
            reads: Window::new(config.fair_share_requests, processors::used()),
            readers: BulkReaders::start("bulk-reader", processors::used())?,
            scanners: BulkReaders::start("scanner", processors::used())?,
            snapshot_pace: SnapshotPace::new(config.snapshot_bytes_per_second),
            action: config.action,
            shortages: Arc::default(),
            metrics,
        })
    }

    /// The most that one response reads ahead, if its records have this average size.
    pub fn batch_bytes_max(&self, record_bytes: usize) -> usize {
        let bytes = if record_bytes < LARGE_RECORD_BYTES_MIN { BATCH_BYTES_MAX } else { LARGE_RECORDS_BATCH_BYTES };
        self.ledger.budget_bytes().map_or(bytes, |budget| bytes.min(budget / 16))
    }

    /// Counts a request in `cause`, and as waiting until the result is dropped.
    pub fn begin_wait<'a>(&'a self, cause: &Counter, account: &'a Account) -> Wait<'a> {
        cause.inc();
        Wait { metrics: &self.metrics, began: Instant::now(), _waiting: account.waiting().raise() }
    }

    /// Waits until a response fits into the budget. Cancel-safe.
    pub async fn reserve(&self, account: &Account, bytes: usize) -> Charge {
        if let Some(charge) = account.try_reserve(bytes) {
            return charge;
        }
        let _wait = self.begin_wait(&self.metrics.overload_memory_waits, account);
        // Wait in a separate task. A body that its connection no longer polls must not block the next waiter.
        let (mut task, own) = (JoinSet::new(), account.clone());
        task.spawn(async move { own.reserve(bytes).await });
        match task.join_next().await {
            Some(Ok(charge)) => charge,
            // The thread is ending.
            _ => account.response(),
        }
    }
}

/// See [`Overload::begin_wait`].
pub struct Wait<'a> {
    metrics: &'a Metrics,
    began: Instant,
    _waiting: GaugeGuard<'a>,
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.metrics.overload_wait.observe(self.began.elapsed());
    }
}
