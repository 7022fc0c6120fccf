//! Sums of what callers hold.

use crate::quoratepb::Holding;
use std::cmp::Reverse;
use std::collections::BTreeMap;

impl Holding {
    /// One row for each caller, the most memory first.
    pub fn merge(rows: impl IntoIterator<Item = Holding>) -> Vec<Holding> {
        let mut sums = BTreeMap::<String, Holding>::new();
        for Holding { caller, memory_bytes, connections, calls, watchers, leases, waiting_requests } in rows {
            let sum = sums.entry(caller).or_default();
            sum.memory_bytes += memory_bytes;
            sum.connections += connections;
            sum.calls += calls;
            sum.watchers += watchers;
            sum.leases += leases;
            sum.waiting_requests += waiting_requests;
        }
        let mut rows: Vec<Holding> = sums.into_iter().map(|(caller, sum)| Holding { caller, ..sum }).collect();
        rows.sort_by_key(|row| Reverse((row.memory_bytes, row.connections + row.calls + row.watchers + row.leases)));
        rows
    }
}
