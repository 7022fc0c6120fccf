//! The threads that read large ranges. They serve callers in turn, and yield the processor after each job.

use crate::fair_queue::FairQueue;
use memory_budget::CallerId;
use proto::errors::ClientError;
use runtime::spawn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::sync::oneshot;

/// One kind of bulk work leaves half of the CPUs to small calls and to other members.
const PROCESSORS_PER_THREAD: usize = 2;
const THREADS_MAX: usize = 32;
const JOBS_MAX: usize = 1 << 16;
/// With more open ranges per thread, one range's large batch would delay too many others.
const RANGES_PER_THREAD_MAX: usize = 4;

type Job = Box<dyn FnOnce() + Send>;

/// The threads end when this is dropped.
pub struct BulkReaders {
    jobs: Arc<FairQueue<Job>>,
    threads: usize,
    /// Each open range has a clone.
    open_range: OpenRange,
}

/// Counts a large range as open until it is dropped.
#[derive(Clone, Default)]
pub struct OpenRange(Arc<()>);

impl BulkReaders {
    pub fn start(name: &str, processors: usize) -> io::Result<BulkReaders> {
        let threads = (processors / PROCESSORS_PER_THREAD).clamp(1, THREADS_MAX);
        let readers =
            BulkReaders { jobs: Arc::new(FairQueue::new(JOBS_MAX)), threads, open_range: OpenRange::default() };
        for _ in 0..threads {
            let jobs = readers.jobs.clone();
            spawn(name, move || {
                while let Some(job) = jobs.next() {
                    // A panic is logged, and ends only its request.
                    let _panic = catch_unwind(AssertUnwindSafe(job));
                    // Nothing else makes these threads return their free blocks.
                    allocator::empty_thread_cache();
                    std::thread::yield_now();
                }
            })?;
        }
        Ok(readers)
    }

    pub fn open_range(&self) -> OpenRange {
        self.open_range.clone()
    }

    /// Whether so many ranges are open that none should read ahead.
    pub fn is_crowded(&self) -> bool {
        Arc::strong_count(&self.open_range.0) - 1 > RANGES_PER_THREAD_MAX * self.threads
    }

    /// Queues blocking work. It is skipped if the result is dropped before its turn.
    pub fn run<T: Send + 'static, W: FnOnce() -> T + Send + 'static>(
        &self,
        caller: &CallerId,
        work: W,
    ) -> impl Future<Output = Result<T, ClientError>> + Send + use<T, W> {
        let (done, outcome) = oneshot::channel();
        let job = move || {
            if !done.is_closed() {
                let _gone = done.send(work());
            }
        };
        // A job that is refused or displaced is dropped, which its receiver learns.
        drop(self.jobs.put(&caller.to_string(), Box::new(job)));
        async { outcome.await.map_err(|_| ClientError::RequestTooManyRequests) }
    }
}

impl Drop for BulkReaders {
    fn drop(&mut self) {
        self.jobs.close();
    }
}
