//! Limits of requests and calls, from the configuration.

use super::monitor::slow_requests::SlowRequest;
use config::{Config, LogLevel};
use std::time::Duration;
use telemetry::logging;

/// Limits that services enforce.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub request_bytes_max: usize,
    pub txn_ops_max: usize,
    pub election_timeout: Duration,
    /// A grant of a shorter lease is raised to this before it is proposed.
    pub lease_ttl_secs_min: i64,
    /// How long a request may wait for the consensus of the cluster.
    pub request_timeout: Duration,
    /// An applied request or a local read that takes longer is logged.
    pub slow_apply: Duration,
    /// A unary call that takes longer is logged.
    pub slow_call: Duration,
}

/// Further keys in the response to a write or a transaction are read only when there is memory to send them. What each
/// call is charged covers about this much.
pub const UNDEFERRED_BYTES_MAX: usize = 4 << 10;
/// Allowance for the message around the largest request.
const REQUEST_OVERHEAD_BYTES: usize = 512 * 1024;

impl Limits {
    pub(crate) fn of(config: &Config) -> Limits {
        let timing = node::Config {
            heartbeat: config.heartbeat_interval,
            election: config.election_timeout,
            ..Default::default()
        };
        Limits {
            lease_ttl_secs_min: timing.lease_ttl_min_secs(),
            request_bytes_max: usize::try_from(config.max_request_bytes).unwrap_or(usize::MAX),
            txn_ops_max: usize::try_from(config.max_txn_ops).unwrap_or(usize::MAX),
            election_timeout: config.election_timeout,
            request_timeout: config.request_timeout(),
            slow_apply: config.warning_apply_duration,
            slow_call: config.warning_unary_request_duration,
        }
    }

    /// How long to wait for facts from another member, on a connection that exists.
    pub fn peer_timeout(&self) -> Duration {
        self.election_timeout.clamp(Duration::from_secs(1), Duration::from_secs(2))
    }

    /// The largest message that is accepted. Watch responses above this size are split.
    pub fn receive_bytes_max(&self) -> usize {
        self.request_bytes_max.saturating_add(REQUEST_OVERHEAD_BYTES)
    }

    /// The details for the log if `took` is longer than expected; `agreed` is the part that was spent on the read
    /// index.
    pub fn slow(&self, took: Duration, agreed: Duration) -> Option<SlowRequest> {
        (took > self.slow_apply).then_some(SlowRequest { took, agreed, expected: self.slow_apply })
    }

    /// Whether a unary call of this duration is logged.
    pub fn is_logged(&self, took: Duration) -> bool {
        took > self.slow_call || logging::enabled(LogLevel::Debug)
    }
}
