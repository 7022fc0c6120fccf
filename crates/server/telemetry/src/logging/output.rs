//! The thread that writes to one log output. An output that blocks, such as a pipe that nobody reads, must not block
//! the member.
//!
//! A thread that logs a line waits briefly for it, so that the line is normally written before the reported event has
//! an effect. If that takes too long, no thread waits until the output has caught up. Lines beyond a limit are dropped
//! and counted.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use config::LogLevel;
use nonpoison::{Condvar, Mutex, MutexGuard};

const QUEUED_BYTES_MAX: usize = 4 << 20;
/// How long a thread waits for its line.
const WAIT_MAX: Duration = Duration::from_millis(20);
/// After a line was delayed, no thread waits for this long. So an output that is always slow costs little.
const NO_WAIT_AFTER_DELAY: Duration = Duration::from_secs(1);

static DROPPED: AtomicU64 = AtomicU64::new(0);

/// The number of lines that were dropped since the last call.
pub fn take_dropped_lines() -> u64 {
    DROPPED.swap(0, Ordering::Relaxed)
}

/// A formatted line.
#[derive(Debug)]
pub(super) struct Record {
    pub level: LogLevel,
    /// The crate that has logged it.
    pub package: String,
    pub text: String,
}

/// What the thread of an output does.
pub(super) enum Work<'a> {
    Write(&'a Record),
    /// The output works again, and this many lines are missing at this place.
    ReportDropped(u64),
}

#[derive(Debug)]
pub(super) struct Output(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    has_records: Condvar,
    has_written: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    records: VecDeque<Arc<Record>>,
    bytes: usize,
    pushed: u64,
    written: u64,
    dropped: u64,
    delayed_at: Option<Instant>,
}

impl Output {
    pub fn start(mut work: impl FnMut(Work<'_>) + Send + 'static) -> io::Result<Output> {
        let shared = Arc::<Shared>::default();
        let output = Output(shared.clone());
        std::thread::Builder::new().name("log-output".to_owned()).spawn(move || {
            loop {
                shared.write_next(&mut work);
            }
        })?;
        Ok(output)
    }

    /// Queues a line or drops it. Returns whether to [wait for it](Output::await_written).
    pub fn push(&self, record: Arc<Record>) -> bool {
        let mut queue = self.0.queue.lock();
        // Once lines are dropped, the queue runs empty first, so that the gap is in one place.
        if queue.bytes >= QUEUED_BYTES_MAX || queue.dropped > 0 {
            queue.dropped += 1;
            DROPPED.fetch_add(1, Ordering::Relaxed);
            return false;
        }
        let is_behind = queue.written < queue.pushed;
        queue.bytes += record.text.len();
        queue.records.push_back(record);
        queue.pushed += 1;
        self.0.has_records.notify_one();
        queue.delayed_at.is_none_or(|at| !is_behind && at.elapsed() > NO_WAIT_AFTER_DELAY)
    }

    pub fn await_written(&self) {
        let (mut queue, is_written) = self.0.wait(WAIT_MAX);
        queue.delayed_at = (!is_written).then(Instant::now);
    }

    /// Waits until all lines so far are written, at most for `timeout`.
    pub fn flush(&self, timeout: Duration) {
        drop(self.0.wait(timeout));
    }
}

impl Shared {
    /// Returns the queue, and whether the lines so far were written in time.
    fn wait(&self, timeout: Duration) -> (MutexGuard<'_, Queue>, bool) {
        let queue = self.queue.lock();
        let last = queue.pushed;
        let queue = self.has_written.wait_timeout_while(queue, timeout, |queue| queue.written < last);
        let is_written = queue.written >= last;
        (queue, is_written)
    }

    fn write_next(&self, work: &mut impl FnMut(Work<'_>)) {
        let mut queue = self.has_records.wait_while(self.queue.lock(), |queue| queue.records.is_empty());
        let Some(record) = queue.records.pop_front() else { return };
        drop(queue);
        work(Work::Write(&record));
        let mut queue = self.queue.lock();
        queue.bytes -= record.text.len();
        queue.written += 1;
        let dropped = if queue.records.is_empty() { std::mem::take(&mut queue.dropped) } else { 0 };
        drop(queue);
        self.has_written.notify_all();
        if dropped > 0 {
            work(Work::ReportDropped(dropped));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn a_blocked_output_drops_lines_and_reports_how_many() {
        let (sender, written) = mpsc::sync_channel(0);
        let output = Output::start(move |work| {
            let _closed = sender.send(match work {
                Work::Write(record) => record.package.clone(),
                Work::ReportDropped(count) => format!("{count} dropped"),
            });
        });
        let output = output.unwrap();
        let write = |number: usize| {
            let text = " ".repeat(QUEUED_BYTES_MAX / 4);
            if output.push(Arc::new(Record { level: LogLevel::Info, package: number.to_string(), text })) {
                output.await_written();
            }
        };
        (0..10).for_each(write);
        assert_eq!(written.iter().take(5).collect::<Vec<_>>(), ["0", "1", "2", "3", "6 dropped"]);
        assert_eq!(take_dropped_lines(), 6);
        write(10);
        assert_eq!(written.recv().unwrap(), "10");
    }
}
