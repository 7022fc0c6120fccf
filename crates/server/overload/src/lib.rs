//! Keeps one caller from hurting the others (docs/overload.md): the memory budget of responses, fair shares, and the
//! limits that operators set at run time. The services decide where a request passes them (`grpc/kv`).
//!
//! Nothing here is replicated or runs at apply. A small request takes no lock unless a limit is set or many requests
//! are in progress.

pub mod caller;
pub mod limiter;
pub mod memory;
pub mod prefix_map;
pub mod readers;
pub mod request;
pub mod rules;
pub mod semaphore;
pub mod snapshot_pace;
mod values;
pub mod window;

use self::memory::ResponseMemory;
use self::readers::BulkReaders;
use self::snapshot_pace::SnapshotPace;
use self::window::Window;
use config::{OverloadAction, OverloadConfig, processors};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use telemetry::metrics::{Counter, Metrics};

/// What the callers of one member share.
pub struct Overload {
    pub memory: ResponseMemory,
    /// Proposals in progress.
    pub writes: Window,
    /// Ranges that wait for a read index.
    pub reads: Window,
    pub readers: BulkReaders,
    /// For the snapshots of clients.
    pub snapshot_pace: SnapshotPace,
    /// What happens to a request that exceeds the memory budget, or a limit that does not say otherwise.
    pub action: OverloadAction,
    metrics: Arc<Metrics>,
    waiting: AtomicUsize,
}

impl Overload {
    pub fn start(config: &OverloadConfig, metrics: Arc<Metrics>) -> io::Result<Overload> {
        Ok(Overload {
            memory: ResponseMemory::new(config.response_memory, memory::of_process()),
            writes: Window::new(config.fair_share_requests),
            reads: Window::new(config.fair_share_requests),
            readers: BulkReaders::start(processors::used())?,
            snapshot_pace: SnapshotPace::new(config.snapshot_bytes_per_second),
            action: config.action,
            metrics,
            waiting: AtomicUsize::new(0),
        })
    }

    /// Counts a request in `cause`, and as waiting until the result is dropped.
    pub fn begin_wait(&self, cause: &Counter) -> Wait<'_> {
        cause.inc();
        self.waiting.fetch_add(1, Ordering::Relaxed);
        Wait { overload: self, began: Instant::now() }
    }

    /// The number of requests that wait now.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }
}

/// See [`Overload::begin_wait`].
pub struct Wait<'a> {
    overload: &'a Overload,
    began: Instant,
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.overload.waiting.fetch_sub(1, Ordering::Relaxed);
        self.overload.metrics.overload_wait.observe(self.began.elapsed());
    }
}
