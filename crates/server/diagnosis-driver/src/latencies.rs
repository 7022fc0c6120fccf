//! How long the reads and writes of clients take, from the histograms of the metrics.

use config::Config;
use diagnosis::latency::{Latency, RequestCounts};
use member::context::MemberContext;
use nonpoison::Mutex;
use proto::quoratepb::LatencyFacts;
use std::sync::Arc;
use telemetry::metrics::{Metrics, Op};

/// etcd's alert `etcdGRPCRequestsSlow` names 150 ms, but interpolates in a bucket that begins here.
const SLOW_SECS_MIN: f64 = 0.1;
const WRITES: &[Op] = &[Op::Put, Op::DeleteRange, Op::Txn, Op::LeaseGrant];
const READS: &[Op] = &[Op::Range, Op::ReadonlyTxn];

pub struct Latencies {
    metrics: Arc<Metrics>,
    /// The last bucket whose requests are not slow.
    last_fast_bucket: usize,
    limit_ms: i64,
    /// The latencies of writes and of reads, in this order.
    history: Mutex<[Latency; 2]>,
}

impl Latencies {
    /// A long heartbeat interval says that the network is slow by design, so it raises the limit.
    pub fn new(config: &Config, member: &MemberContext) -> Latencies {
        let limit_secs = config.heartbeat_interval.as_secs_f64().max(SLOW_SECS_MIN);
        let bounds = &member.metrics().requests.histogram(Op::Put, true).buckets().bounds;
        let last_fast_bucket = bounds.iter().position(|bound| *bound >= limit_secs).unwrap_or(bounds.len() - 1);
        let limit_ms = (bounds[last_fast_bucket] * 1000.0).round() as i64;
        Latencies { metrics: member.metrics().clone(), last_fast_bucket, limit_ms, history: Mutex::default() }
    }

    pub fn sample(&self) {
        let counts = [WRITES, READS].map(|ops| self.count(ops));
        self.history.lock().iter_mut().zip(counts).for_each(|(latency, counts)| latency.add(counts));
    }

    /// The latencies of writes and of reads, in this order.
    pub fn facts(&self) -> [LatencyFacts; 2] {
        self.history.lock().each_ref().map(|latency| latency.facts(self.limit_ms))
    }

    fn count(&self, ops: &[Op]) -> RequestCounts {
        let mut total = RequestCounts::default();
        for (op, success) in ops.iter().flat_map(|op| [(*op, true), (*op, false)]) {
            let counts = self.metrics.requests.histogram(op, success).counts();
            total.all += counts.iter().sum::<u64>();
            total.slow += counts[self.last_fast_bucket + 1..].iter().sum::<u64>();
        }
        total
    }
}
