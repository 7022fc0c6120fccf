//! The audit log: a bounded queue of lines, which a thread of its own writes in batches.
//!
//! A response waits until its line has been handed to the kernel, so a killed process loses no line of an acknowledged
//! call. No client thread touches the destination, and responses stop waiting as soon as the oldest line is older than
//! the policy's `maxWait`. Only `onFailure: StopWrites` lets a broken destination affect calls for longer.

mod destination;
mod writer;

use self::destination::Destination;
use self::writer::Writer;
use audit::{Event, Level, OnFailure, Outcome, Policy, Request, SHORT_LINE_BYTES};
use config::{AuditConfig, go_io_text};
use nonpoison::{Condvar, Mutex, MutexGuard};
use proto::quoratepb::AuditStatusResponse;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging;
use telemetry::metrics::Metrics;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Lines that don't fit into this are lost.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Extra space for the lines of changes that were already in progress when `StopWrites` began to refuse changes.
const RESERVE_BYTES: usize = 8 << 20;
/// The maximum line length once a quarter of the queue is used, so that a few large requests can't displace all others.
const CROWDED_LINE_BYTES: usize = 64 << 10;
/// A destination that has not taken a line after this time counts as failing.
const STALLED_AFTER: Duration = Duration::from_secs(2);
/// How long the end of the process waits for the destination.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Why the audit log can't start.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    #[error("cannot use the audit policy {path}: {}", go_io_text(.source))]
    ReadPolicy { path: PathBuf, source: io::Error },
    #[error("cannot use the audit policy {path}: {reason}")]
    InvalidPolicy { path: PathBuf, reason: String },
    #[error("cannot open the audit log {output}: {}", go_io_text(.source))]
    Open { output: String, source: io::Error },
}

/// Why the policy stops a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unwritable {
    #[error("etcdserver: the audit log cannot be written, so changes are refused")]
    Refused,
    #[error("etcdserver: the audit log cannot be written; the change has been applied")]
    Applied,
}

impl From<Unwritable> for tonic::Status {
    fn from(error: Unwritable) -> tonic::Status {
        tonic::Status::unavailable(error.to_string())
    }
}

pub struct AuditLog {
    shared: Arc<Shared>,
    line_bytes_max: usize,
}

/// What the client threads share with the writer.
struct Shared {
    policy: Policy,
    destination: String,
    /// How long a change waits for its line under `StopWrites`.
    request_timeout: Duration,
    metrics: Arc<Metrics>,
    queue: Mutex<Queue>,
    has_lines: Condvar,
    has_stopped: Condvar,
    /// The newest first.
    recent: Mutex<VecDeque<String>>,
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<Line>,
    bytes: usize,
    /// The number of lines that the writer has taken and not written yet, and when the first was queued.
    taken: Option<(usize, Instant)>,
    /// Lost lines that the log does not mention yet.
    unreported: u64,
    /// Why the last write failed.
    error: Option<String>,
    is_writer_idle: bool,
    is_stopping: bool,
    has_stopped: bool,
}

struct Line {
    members: String,
    queued: Instant,
    written: oneshot::Sender<()>,
}

impl Queue {
    /// How long the oldest line has waited.
    fn delay(&self) -> Duration {
        let oldest = self.taken.map(|(_, queued)| queued).or(self.lines.front().map(|line| line.queued));
        oldest.map(|queued| queued.elapsed()).unwrap_or_default()
    }

    fn failure(&self) -> Option<String> {
        let is_stalled = self.delay() > STALLED_AFTER || self.bytes > QUEUE_BYTES_MAX / 4 * 3;
        self.error.clone().or_else(|| is_stalled.then(|| "the destination does not keep up".to_owned()))
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    fn recent(&self) -> MutexGuard<'_, VecDeque<String>> {
        self.recent.lock()
    }

    fn stops(&self, request: &Request) -> bool {
        self.policy.on_failure == OnFailure::StopWrites && request.kind.is_change()
    }
}

impl AuditLog {
    /// Reads the policy, opens the destination and starts the writer. `name` is the member's.
    pub fn start(
        config: &AuditConfig,
        name: &str,
        request_timeout: Duration,
        metrics: Arc<Metrics>,
    ) -> Result<AuditLog, AuditError> {
        let policy = config.policy.as_deref().map(read_policy).transpose()?.unwrap_or_default();
        let failed = |source| AuditError::Open { output: config.output.to_string(), source };
        let (destination, resumed) = Destination::open(config).map_err(failed)?;
        let shared = Arc::new(Shared {
            policy,
            destination: config.output.to_string(),
            request_timeout,
            metrics,
            queue: Mutex::default(),
            has_lines: Condvar::new(),
            has_stopped: Condvar::new(),
            recent: Mutex::default(),
        });
        let line_bytes_max = destination.line_bytes_max();
        let writer = Writer::new(shared.clone(), destination, resumed, name);
        runtime::spawn("audit", move || writer.run()).map_err(failed)?;
        Ok(AuditLog { shared, line_bytes_max })
    }

    pub fn policy(&self) -> &Policy {
        &self.shared.policy
    }

    /// Fails if the policy stops this request, because the log is failing.
    pub fn admit(&self, user: &str, request: &Request) -> Result<(), Unwritable> {
        if self.shared.stops(request)
            && self.failure().is_some()
            && self.policy().level(user, request, Outcome::Ok) != Level::None
        {
            self.shared.metrics.audit_refused_writes.inc();
            return Err(Unwritable::Refused);
        }
        Ok(())
    }

    /// The longest line for a call with this outcome. Callers without any
    /// permission get only short lines.
    pub fn line_bytes_max(&self, outcome: Outcome) -> usize {
        match outcome {
            Outcome::Denied | Outcome::Failed => SHORT_LINE_BYTES,
            Outcome::Ok if self.queued_bytes() > QUEUE_BYTES_MAX / 4 => self.line_bytes_max.min(CROWDED_LINE_BYTES),
            Outcome::Ok => self.line_bytes_max,
        }
    }

    /// Queues a line, or counts it as lost. Never blocks.
    pub fn append(&self, event: &Event<'_>, bytes_max: usize) -> Receipt {
        let shared = self.shared.clone();
        let members = event.render(bytes_max);
        let is_required = shared.stops(event.request) && event.outcome == Outcome::Ok;
        let mut queue = self.shared.queue();
        if queue.bytes + members.len() > QUEUE_BYTES_MAX + if is_required { RESERVE_BYTES } else { 0 } {
            queue.unreported += 1;
            shared.metrics.audit_lost_lines.inc();
            return Receipt { shared, written: None, is_required, is_behind: true };
        }
        let is_behind = queue.error.is_some() || queue.delay() >= shared.policy.wait_max;
        let (sender, written) = oneshot::channel();
        queue.bytes += members.len();
        queue.lines.push_back(Line { members, queued: Instant::now(), written: sender });
        let must_wake = std::mem::take(&mut queue.is_writer_idle);
        drop(queue);
        if must_wake {
            shared.has_lines.notify_one();
        }
        Receipt { shared, written: Some(written), is_required, is_behind }
    }

    /// Why lines can't be written at present.
    pub fn failure(&self) -> Option<String> {
        self.shared.queue().failure()
    }

    pub fn queued_bytes(&self) -> usize {
        self.shared.queue().bytes
    }

    /// The state, and the newest `limit` lines that were written.
    pub fn status(&self, limit: usize) -> AuditStatusResponse {
        let metrics = &self.shared.metrics;
        AuditStatusResponse {
            header: None,
            enabled: true,
            destination: self.shared.destination.clone(),
            written_lines: metrics.audit_written_lines.value() as i64,
            lost_lines: metrics.audit_lost_lines.value() as i64,
            error: self.failure().unwrap_or_default(),
            lines: self.shared.recent().iter().take(limit).cloned().collect(),
        }
    }

    /// Waits until the queue and a last line are written, but not for a destination that fails.
    pub fn stop(&self) {
        let mut queue = self.shared.queue();
        queue.is_stopping = true;
        self.shared.has_lines.notify_one();
        let queue = self.shared.has_stopped.wait_timeout_while(queue, STOP_TIMEOUT, |queue| !queue.has_stopped);
        if !queue.has_stopped {
            let lost = (queue.lines.len() + queue.taken.map_or(0, |(lines, _)| lines)) as u64 + queue.unreported;
            logging::error("failed to write the end of the audit log", &[("lost-lines", lost.into())]);
        }
    }
}

/// A queued line.
pub struct Receipt {
    shared: Arc<Shared>,
    /// `None` if the line is lost.
    written: Option<oneshot::Receiver<()>>,
    /// Whether the call must not be acknowledged unless its line is written.
    is_required: bool,
    /// Whether the log is behind, so that waiting for the line would only delay the caller.
    is_behind: bool,
}

impl Receipt {
    /// Resolves when the response may be sent. Fails if an error must be sent instead.
    pub async fn wait(self) -> Result<(), Unwritable> {
        let Receipt { shared, written, is_required, is_behind } = self;
        let Some(written) = written else { return if is_required { Err(Unwritable::Applied) } else { Ok(()) } };
        if is_required {
            let outcome = timeout(shared.request_timeout, written).await;
            return if matches!(outcome, Ok(Ok(()))) { Ok(()) } else { Err(Unwritable::Applied) };
        }
        if is_behind || timeout(shared.policy.wait_max, written).await.is_err() {
            shared.metrics.audit_late_lines.inc();
        }
        Ok(())
    }
}

pub fn read_policy(path: &Path) -> Result<Policy, AuditError> {
    let file = std::fs::read(path).map_err(|source| AuditError::ReadPolicy { path: path.into(), source })?;
    Policy::parse(file).map_err(|reason| AuditError::InvalidPolicy { path: path.into(), reason })
}
