//! Takes memory back from stalled clients, and says who has lost calls for lack of it.

use ledger::{Ledger, Loss};
use overload::shortages::{Cause, Shortages};
use std::sync::Arc;
use telemetry::logging;
use telemetry::metrics::Metrics;

/// Never ends.
pub async fn run(ledger: Arc<Ledger>, metrics: Arc<Metrics>, shortages: Arc<Shortages>) {
    let report = |Loss { caller, calls, is_first }| {
        metrics.overload_dropped_calls.add(calls);
        shortages.note(Cause::Memory, caller.to_string());
        if is_first {
            let fields = [
                ("caller-name", caller.to_string().into()),
                ("calls", calls.into()),
                ("used-bytes", ledger.used_bytes().into()),
                ("budget-bytes", ledger.budget_bytes().unwrap_or(0).into()),
            ];
            logging::warn(Loss::WARNING, &fields);
        }
    };
    ledger.reclaim(report).await;
}
