//! Metrics and log lines of the applier: durations by kind of entry, operations, leases, compactions.

use super::gauges::Gauges;
use super::request_text;
use admission::holdings::LeaseOwners;
use mvcc::{EventBatch, EventKind, Image, SweepProgress, SweepStage};
use proto::errors::ClientError;
use proto::etcdserverpb::TxnResponse;
use proto::etcdserverpb::response_op::Response;
use proto::raftpb::{Entry, EntryType};
use runtime::clock::Clock;
use state::v2::{ErrorCode, V2Error};
use state::{ApplyError, ApplyResponse, Effect, Version};
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging::lines::{self, Compacted, DatabaseSize, SlowApply};
use telemetry::metrics::Metrics;

/// Observes the applier, on the thread that runs it.
pub struct ApplyObserver {
    pub metrics: Arc<Metrics>,
    pub gauges: Arc<Gauges>,
    pub lease_owners: Arc<LeaseOwners>,
    pub clock: Clock,
    /// An entry that takes longer is logged.
    pub slow: Duration,
    pub times: Times,
}

/// Start times of the work in progress.
pub struct Times {
    entry: Instant,
    slice: (Instant, SweepStage),
    /// Start of the compaction in progress, and the total of records swept before it.
    sweep: Option<(Instant, u64)>,
    swept: u64,
    /// Compactions that are swept. Their lines wait for the commit that frees their space.
    unlogged: Vec<Compacted>,
}

impl Default for Times {
    fn default() -> Times {
        let now = Instant::now();
        Times { entry: now, slice: (now, SweepStage::Records), sweep: None, swept: 0, unlogged: Vec::new() }
    }
}

impl node::Observer for ApplyObserver {
    fn applying(&mut self) {
        self.times.entry = Instant::now();
    }

    fn applied(&mut self, entry: &Entry, applied: &state::ApplyResult) {
        let now = Instant::now();
        let took = now.duration_since(std::mem::replace(&mut self.times.entry, now));
        self.count_leases(&applied.effects);
        let is_request = entry.entry_type == EntryType::EntryNormal as i32 && !entry.data.is_empty();
        let Some(outcome) = applied.outcome.as_ref().filter(|_| is_request) else { return };
        let refused = outcome.as_ref().err().filter(|error| !is_success(error));
        self.metrics.applies.observe(request_text::op_of(&entry.data), refused.is_none(), took);
        if let Ok(outcome) = outcome {
            self.count_operations(outcome.outline());
        }
        if let Some(error) = refused {
            lines::failed_to_apply(took, &request_text::of_entry(&entry.data), &without_values(error));
        }
        if took > self.slow {
            self.metrics.slow_apply.inc();
            let error = outcome.as_ref().err().map(without_values);
            lines::apply_took_too_long(&SlowApply {
                took,
                expected: self.slow,
                prefix: "",
                request: &request_text::of_entry(&entry.data),
                response: &outcome.as_ref().map(request_text::of_outcome).unwrap_or_default(),
                error: error.as_deref(),
                caller: None,
            });
        }
    }

    fn sweeping(&mut self, through: SweepStage) {
        let (_, before) = std::mem::replace(&mut self.times.slice, (Instant::now(), through));
        if let SweepStage::Index { revision } = through
            && before != through
        {
            lines::compacting_index(revision);
        }
    }

    fn swept(&mut self, progress: SweepProgress, swept_records: u64, image: &Image) {
        let (began, through) = self.times.slice;
        match progress {
            SweepProgress::Idle => return,
            SweepProgress::More => drop(self.times.sweep.get_or_insert((began, self.times.swept))),
            SweepProgress::Finished { revision } => {
                let (first, before) = self.times.sweep.take().unwrap_or((began, self.times.swept));
                self.finished(revision, first.elapsed(), swept_records - before, image);
            }
        }
        let pause = match through {
            SweepStage::Records => &self.metrics.compaction_pause,
            SweepStage::Index { .. } => &self.metrics.index_compaction_pause,
        };
        pause.observe(began.elapsed());
        self.metrics.compacted_keys.add(swept_records - self.times.swept);
        self.times.swept = swept_records;
    }

    fn committed(&mut self, image: &Image) {
        // If the mark can't be read, the member reports that damage by itself.
        let is_committed = |done: &mut Compacted| image.committed_compaction().is_ok_and(|last| done.revision <= last);
        for done in self.times.unlogged.extract_if(.., is_committed) {
            lines::compaction_finished(&done, DatabaseSize::of(image));
        }
    }

    fn replaced(&mut self) {
        (self.times.sweep, self.times.swept) = (None, 0);
    }

    fn migrated(&mut self, version: Version) {
        lines::storage_version_updated(&version.to_string());
    }
}

/// A repeated compaction at the same revision counts as a success.
fn is_success(error: &ApplyError) -> bool {
    matches!(error, ApplyError::Client(ClientError::Compacted))
}

/// The cause of a failed comparison has the stored value and the expected one.
fn without_values(error: &ApplyError) -> String {
    match error {
        ApplyError::V2(error) if error.code == ErrorCode::CompareFailed => {
            V2Error { cause: "values hidden".to_owned(), ..*error }.to_string()
        }
        other => other.to_string(),
    }
}

impl ApplyObserver {
    fn finished(&mut self, revision: i64, took: Duration, keys: u64, image: &Image) {
        self.metrics.compaction_total.observe(took);
        let unix_secs = self.clock.now().unix_millis / 1000;
        self.gauges.compacted_at(i64::try_from(unix_secs).unwrap_or(i64::MAX));
        self.times.unlogged.push(Compacted { revision, took, keys, hash: image.hash_of_compaction(revision) });
    }

    fn count_leases(&self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::LeaseGranted { id, ttl_secs } => {
                    self.lease_owners.note_grant(*id);
                    self.metrics.leases_granted.inc();
                    self.metrics.lease_ttls.observe_units(u64::try_from(*ttl_secs).unwrap_or_default());
                }
                Effect::LeaseRevoked { id } => {
                    self.lease_owners.note_revocation(*id);
                    self.metrics.leases_revoked.inc();
                }
                _ => {}
            }
        }
    }

    fn count_operations(&self, outcome: &ApplyResponse) {
        match outcome {
            ApplyResponse::Range(_) => self.metrics.ranges_run.inc(),
            ApplyResponse::DeleteRange(_) => self.metrics.deletes.inc(),
            ApplyResponse::Txn(response) => {
                let ops = Operations::of(response);
                self.metrics.ranges_run.add(ops.ranges);
                self.metrics.deletes.add(ops.deletes);
                if ops.ranges + ops.deletes + ops.puts > 1 {
                    self.metrics.txns.inc();
                }
            }
            _ => {}
        }
    }
}

/// The operations that a transaction has executed, including nested ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operations {
    pub ranges: u64,
    pub puts: u64,
    pub deletes: u64,
}

impl Operations {
    pub fn of(response: &TxnResponse) -> Operations {
        let mut ops = Operations::default();
        for op in &response.responses {
            match &op.response {
                Some(Response::ResponseRange(_)) => ops.ranges += 1,
                Some(Response::ResponsePut(_)) => ops.puts += 1,
                Some(Response::ResponseDeleteRange(_)) => ops.deletes += 1,
                Some(Response::ResponseTxn(nested)) => {
                    let nested = Operations::of(nested);
                    ops.ranges += nested.ranges;
                    ops.puts += nested.puts;
                    ops.deletes += nested.deletes;
                }
                None => {}
            }
        }
        ops
    }
}

/// Counts the puts of a published batch: each has one event.
pub fn count_puts(metrics: &Metrics, batch: &EventBatch) {
    let puts = batch.events.iter().filter(|event| event.kind == EventKind::Put);
    let (count, bytes) = puts
        .fold((0, 0), |(count, bytes), event| (count + 1, bytes + (event.kv.key.len() + event.kv.value.len()) as u64));
    metrics.puts.add(count);
    metrics.put_bytes.add(bytes);
}
