//! Gauges of what the largest callers hold.

use proto::quoratepb::Holding;

use super::Page;
use super::text::{self, MetricType, label};

/// The most callers that have series.
const SERIES_MAX: usize = 20;

/// The largest first.
#[derive(Clone, Debug, Default)]
pub struct CallerMetrics(pub Vec<Holding>);

impl CallerMetrics {
    pub(super) fn render(&self, page: &mut Page) {
        let mut by_caller = |name, help, value: fn(&Holding) -> i64| {
            page.family(name, help, MetricType::Gauge, |out| {
                for holding in self.0.iter().take(SERIES_MAX) {
                    text::sample(out, name, &label("caller", &holding.caller), value(holding) as f64);
                }
            });
        };
        by_caller("quorate_caller_memory_bytes", "Memory held for the largest callers.", |held| held.memory_bytes);
        by_caller("quorate_caller_connections", "Connections of the largest callers.", |held| held.connections);
        by_caller("quorate_caller_calls", "Calls in progress of the largest callers.", |held| held.calls);
        by_caller("quorate_caller_watchers", "Watchers of the largest callers.", |held| held.watchers);
        let help = "Leases that the largest callers were granted through this member.";
        by_caller("quorate_caller_leases", help, |held| held.leases);
        let help = "Requests of the largest callers that wait for memory, a limit or a fair share.";
        by_caller("quorate_caller_waiting_requests", help, |held| held.waiting_requests);
    }
}
