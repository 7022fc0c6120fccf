//! Ranges whose caller gives up before they finish. Without a leader, most reads end like this, and operators search
//! the log for them. Other calls are not logged then, as in etcd.

use std::time::{Duration, Instant};

use proto::etcdserverpb::RangeRequest;

use crate::member::handle::MemberHandle;
use crate::member::monitor::request_text;
use crate::telemetry::logging::lines::{self, SlowApply};
use crate::telemetry::metrics::Op;

/// Counts a range, and logs it if it is slow, unless it reaches [`RangeInProgress::finish`].
pub struct RangeInProgress<'a> {
    pub handle: &'a MemberHandle,
    pub request: &'a RangeRequest,
    pub began: Instant,
    pub deadline: Option<tokio::time::Instant>,
}

impl RangeInProgress<'_> {
    /// The range has an outcome. Returns how long it took.
    pub fn finish(self) -> Duration {
        let took = self.began.elapsed();
        std::mem::forget(self);
        took
    }
}

impl Drop for RangeInProgress<'_> {
    fn drop(&mut self) {
        let (took, shared) = (self.began.elapsed(), &self.handle.shared);
        shared.metrics.requests.observe(Op::Range, false, took);
        if took <= shared.limits.slow_apply {
            return;
        }
        shared.metrics.slow_apply.inc();
        let is_late = self.deadline.is_some_and(|deadline| tokio::time::Instant::now() >= deadline);
        lines::apply_took_too_long(&SlowApply {
            took,
            expected: shared.limits.slow_apply,
            prefix: "read-only range ",
            request: &request_text::range(self.request),
            response: "",
            error: Some(if is_late { "context deadline exceeded" } else { "context canceled" }),
        });
    }
}
