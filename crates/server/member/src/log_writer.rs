//! The log writer.
//!
//! The log writer starts with the next batch right after a sync. A pause that lets more entries gather would save 8 %
//! of the processor time with 100 clients, but cost 8 % with 1000, and delay every put.

use super::applier::ApplierItem;
use super::inbox::Inbox;
use super::monitor::request_text::op_of;
use bytes::Bytes;
use node::loops::{ApplierMessage, LogLoop, LogMessage};
use node::{Event, LogWriter};
use proto::raftpb::EntryType;
use runtime::combiner::{Combiner, Next, Runner, Worker};
use state::KeyRequest;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use telemetry::logging;
use telemetry::metrics::Op;

/// The most entries and bytes that the log writer applies itself if the applier is idle. For such small amounts, that
/// is cheaper than waking the applier's thread. More work would delay the next write to the log.
const APPLIED_MAX: usize = 16;
const APPLIED_BYTES_MAX: usize = 64 << 10;

/// Bytes that a client thread writes and syncs itself if a single proposal is all it has to do and the log writer is
/// idle. For a single client, waking two threads in turn takes longer than a sync of a fast disk.
const WRITTEN_BYTES_MAX: usize = 64 << 10;
/// If recent syncs took longer, no client thread waits for one, since other clients may connect to it.
const QUICK_SYNC: Duration = Duration::from_micros(500);

/// The time that a write and sync of the log takes, in nanoseconds.
#[derive(Default)]
pub struct SyncLatency(AtomicU64);

impl SyncLatency {
    /// Keeps the longest recent time: shorter ones lower it by a sixteenth each.
    pub fn observe(&self, took: Duration) {
        let (took, before) = (took.as_nanos() as u64, self.0.load(Ordering::Relaxed));
        self.0.store(took.max(before - before / 16), Ordering::Relaxed);
    }

    pub fn is_quick(&self) -> bool {
        self.0.load(Ordering::Relaxed) < QUICK_SYNC.as_nanos() as u64
    }
}

/// Whether the messages hold only a few entries.
pub fn is_quickly_written(messages: &[LogMessage]) -> bool {
    let mut bytes = 0;
    messages.iter().all(|message| match message {
        LogMessage::Batch(batch) => {
            bytes += batch.entries.iter().map(|entry| entry.data.len()).sum::<usize>();
            batch.snapshot.is_none() && batch.snapshot_record.is_none() && bytes <= WRITTEN_BYTES_MAX
        }
        LogMessage::Close => false,
    })
}

/// The worker of the log writer's combiner. A failure ends the process, since a failed sync may have
/// lost data.
pub struct LogTask {
    /// `None` once it is closed.
    writer: Option<LogWriter>,
    inbox: Inbox,
    applier: Arc<Combiner<ApplierItem>>,
    sync_latency: Arc<SyncLatency>,
    steps: LogLoop,
}

impl LogTask {
    pub fn new(
        writer: LogWriter,
        inbox: Inbox,
        applier: Arc<Combiner<ApplierItem>>,
        sync_latency: Arc<SyncLatency>,
    ) -> LogTask {
        LogTask { writer: Some(writer), inbox, applier, sync_latency, steps: LogLoop::default() }
    }
}

impl Worker<LogMessage> for LogTask {
    fn turn(&mut self, messages: &mut Vec<LogMessage>, _: Runner) -> Next {
        let Some(writer) = &mut self.writer else {
            return Next { at: Duration::MAX, wants_lazy: false, has_ended: true };
        };
        let began = Instant::now();
        match self.steps.begin_turn(writer, messages).and_then(|()| self.steps.end_turn(writer)) {
            Ok(Some(persisted)) => {
                self.sync_latency.observe(began.elapsed());
                self.inbox.persisted(Event::Persisted(persisted));
                self.applier.run_if(is_quickly_applied);
            }
            Ok(None) => {}
            Err(failure) => runtime::fatal_on_disk("failed to save Raft hard state and entries", &failure),
        }
        let at = if self.steps.has_idle_work(writer) { Duration::ZERO } else { Duration::MAX };
        let has_ended = self.steps.has_ended();
        if has_ended && let Some(Err(failure)) = self.writer.take().map(LogWriter::close) {
            logging::warn("failed to close WAL", &[("error", failure.to_string().into())]);
        }
        Next { at, wants_lazy: false, has_ended }
    }
}

/// Whether the messages hold only a few puts and small transactions.
fn is_quickly_applied(messages: &[ApplierItem]) -> bool {
    let is_small = |data: &Bytes| op_of(data) == Op::Put || KeyRequest::is_small_txn(data);
    let (mut entries, mut bytes) = (0, 0);
    messages.iter().all(|message| match message {
        ApplierItem::Message(ApplierMessage::Batch(batch)) => {
            entries += batch.entries.len();
            let are_small = entries <= APPLIED_MAX
                && batch.entries.iter().all(|entry| {
                    bytes += entry.data.len();
                    entry.entry_type == EntryType::EntryNormal as i32
                        && bytes <= APPLIED_BYTES_MAX
                        && is_small(&entry.data)
                });
            are_small && batch.snapshot.is_none()
        }
        ApplierItem::Message(ApplierMessage::Durable { .. }) => true,
        _ => false,
    })
}
