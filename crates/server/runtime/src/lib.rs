//! What the process runs on: threads, clocks, work queues, signals and exit codes.

pub mod clock;
pub mod combiner;
pub mod exit;
pub mod files;
pub mod latest;
pub mod panics;
pub mod service_manager;

pub use panics::{fatal, fatal_on_disk};

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::task::{AbortHandle, JoinError};

/// Stands for "never" in sums with a point in time, which `Duration::MAX` would overflow.
pub const NEVER: Duration = Duration::from_hours(87600);

/// Starts a named thread.
pub fn spawn<T: Send + 'static>(name: &str, work: impl FnOnce() -> T + Send + 'static) -> io::Result<JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(work)
}

/// Runs a future on a runtime of its own. Afterwards it drops the tasks of that runtime, and waits for no lookup that hangs.
pub fn block_on<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work);
    runtime.shutdown_background();
    Ok(result)
}

/// Runs work on a blocking thread of the present runtime; skips it if the caller gives up before its turn.
pub async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, JoinError> {
    struct AbortOnDrop(AbortHandle);
    impl Drop for AbortOnDrop {
        fn drop(&mut self) {
            self.0.abort();
        }
    }
    let task = tokio::task::spawn_blocking(work);
    let _abort = AbortOnDrop(task.abort_handle());
    task.await
}

/// Resolves only if the task panics. A task that ends regularly does so because the member ends.
pub async fn failed(task: tokio::task::JoinHandle<()>) -> JoinError {
    match task.await {
        Ok(()) => std::future::pending().await,
        Err(failure) => failure,
    }
}
