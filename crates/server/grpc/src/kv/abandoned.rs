//! Ranges whose caller gives up before they finish. Without a leader, most reads end like this, and operators search
//! the log for them. Other calls are not logged then, as in etcd.

use std::time::{Duration, Instant};

use proto::etcdserverpb::RangeRequest;

use crate::call::lifecycle::Call;
use member::handle::MemberHandle;
use member::monitor::request_text;
use telemetry::logging::lines::{self, SlowApply};
use telemetry::metrics::Op;

/// Counts a range, and logs it if it is slow, unless it reaches [`RangeInProgress::finish`].
pub struct RangeInProgress<'a> {
    pub handle: &'a MemberHandle,
    pub request: &'a RangeRequest,
    pub began: Instant,
    pub call: &'a Call,
    pub waits: Waits,
}

/// The time that a read has spent waiting for memory or for its client. This time does not count towards a slow read,
/// because the log line about slow reads points operators to the disk and the leader.
#[derive(Default)]
pub struct Waits {
    ended: Duration,
    waiting_since: Option<Instant>,
}

impl Waits {
    /// Counts the time of `wait`, also if it is cancelled.
    pub async fn exclude<T>(&mut self, wait: impl Future<Output = T>) -> T {
        self.waiting_since = Some(Instant::now());
        let outcome = wait.await;
        *self = Waits { ended: self.total(), waiting_since: None };
        outcome
    }

    pub fn total(&self) -> Duration {
        self.ended + self.waiting_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl RangeInProgress<'_> {
    /// The range has an outcome. Returns how long it took, and how much of that it waited.
    pub fn finish(self) -> (Duration, Duration) {
        let (waited, took) = (self.waits.total(), self.began.elapsed());
        std::mem::forget(self);
        (took, waited)
    }
}

impl Drop for RangeInProgress<'_> {
    fn drop(&mut self) {
        let (took, handle) = (self.began.elapsed(), &self.handle);
        handle.metrics().requests.observe(Op::Range, false, took);
        let took = took.saturating_sub(self.waits.total());
        if took <= handle.limits().slow_apply {
            return;
        }
        handle.metrics().slow_apply.inc();
        let is_late = self.call.deadline().is_some_and(|deadline| tokio::time::Instant::now() >= deadline);
        lines::apply_took_too_long(&SlowApply {
            took,
            expected: handle.limits().slow_apply,
            prefix: "read-only range ",
            request: &request_text::range(self.request),
            response: "",
            error: Some(if is_late { "context deadline exceeded" } else { "context canceled" }),
            caller: Some(self.call.caller()),
        });
    }
}
