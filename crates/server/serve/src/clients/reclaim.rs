//! Reclaims memory and connections from clients, and reports which clients were affected.

use admission::rules::SharedRules;
use admission::shortages::{Cause, Shortages};
use httpserver::{ConnectionLimiter, Excess};
use memory_budget::{Ledger, Loss};
use std::sync::Arc;
use std::time::Duration;
use telemetry::logging;
use telemetry::metrics::Metrics;

const ENFORCE_INTERVAL: Duration = Duration::from_secs(1);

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

pub fn report_excess(metrics: Arc<Metrics>, shortages: Arc<Shortages>) -> impl Fn(Excess) + Clone {
    move |Excess { caller, held, limit, closed, is_first }| {
        metrics.overload_closed_connections.add(closed);
        shortages.note(Cause::Connections, caller.to_string());
        if is_first {
            let fields =
                [("caller-name", caller.to_string().into()), ("its-connections", held.into()), ("limit", limit.into())];
            logging::warn(Excess::WARNING, &fields);
        }
    }
}

/// Closes the idle connections that are beyond the limits of their callers. Never ends.
pub async fn enforce(limiter: Arc<ConnectionLimiter>, rules: Arc<SharedRules>) {
    loop {
        tokio::time::sleep(ENFORCE_INTERVAL).await;
        if !rules.current().limits_connections() {
            continue;
        }
        for peer in limiter.peers() {
            // A new connection has not had time to identify its caller.
            let is_silent = peer.is_evictable() && peer.last_read().elapsed() >= ENFORCE_INTERVAL;
            if is_silent && rules.exceeded_connections(&peer.account).is_some() {
                peer.request_eviction();
            }
        }
    }
}
