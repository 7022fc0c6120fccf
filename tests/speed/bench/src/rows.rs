//! The named measurements of docs/performance.md.

use crate::BoxError;
use crate::client::{Dataset, Operation};
use crate::cluster::{Target, Transport};
use crate::load::{Load, Pace, Until};
use crate::measurement::benchmark::{Call, Endpoints};
use crate::measurement::{Benchmark, Bulk, Large, Measurement, Preloaded, Scan, Steady, Watch};
use crate::table::{self, Figures};
use std::time::Duration;

/// Sizes that the command line sets.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    pub time: Duration,
    pub keys: u64,
    pub value_bytes: usize,
    /// Keys of the rows about large databases.
    pub keys_preloaded: u64,
    /// Size of the database in the row about a compaction.
    pub database_mib: u64,
}

/// Builds the measurement of a row.
type Row = fn(Sizes) -> Measurement;

/// The rows with the clients of this crate.
const ROWS: [(&str, Row); 40] = [
    ("put-1", |s| requests(s, Operation::Put, 1, 1)),
    ("put-100", |s| requests(s, Operation::Put, 100, 10)),
    ("put-1000", |s| requests(s, Operation::Put, 1000, 100)),
    ("range-100", |s| requests(s, Operation::Range, 100, 10)),
    ("range-1000", |s| requests(s, Operation::Range, 1000, 100)),
    ("local-range-100", |s| requests(s, Operation::LocalRange, 100, 10)),
    ("local-range-1000", |s| requests(s, Operation::LocalRange, 1000, 100)),
    ("txn-100", |s| requests(s, Operation::Txn, 100, 10)),
    ("mixed-txn-100", |s| requests(s, Operation::MixedTxn, 100, 10)),
    ("keep-alive-100", |s| requests(s, Operation::KeepAlive, 100, 10)),
    ("lease-100", |s| requests(s, Operation::Lease, 100, 10)),
    ("watch-1000", |s| Measurement::Watch(Watch { watchers: 1000, streams: 10, time: s.time })),
    ("watch-1", |s| Measurement::Watch(Watch { watchers: 1, streams: 1, time: s.time })),
    ("large-10k", |s| large(s, 10_000, false)),
    ("large-10k-streamed", |s| large(s, 10_000, true)),
    ("large-500k", |s| large(s, s.keys_preloaded / 2, false)),
    ("large-500k-streamed", |s| large(s, s.keys_preloaded / 2, true)),
    ("members-3-100", |s| members(s, 100, 10)),
    ("members-3-1000", |s| members(s, 1000, 100)),
    ("spread-put-100", |s| Measurement::Spread(load(s, Operation::Put, 100, 9))),
    ("spread-range-100", |s| Measurement::Spread(load(s, Operation::Range, 100, 9))),
    ("ceiling", |s| Measurement::Ceiling(load(s, Operation::Put, 1000, 10))),
    ("ceiling-kubernetes", |s| Measurement::KubernetesCeiling(s.time)),
    ("ending-leases", |_| Measurement::EndingLeases),
    ("preloaded", |s| Measurement::Preloaded(Preloaded { dataset: dataset(s, s.keys_preloaded), time: s.time })),
    ("memory", |s| loaded(s)),
    ("idle", |_| Measurement::Idle),
    ("small-0", |s| small(s, 0)),
    ("small-5", |s| small(s, 5)),
    ("small-50", |s| small(s, 50)),
    ("small-200", |s| small(s, 200)),
    ("paced", |s| {
        let pods = Dataset { keys: 20_000, value_bytes: 4096 };
        Measurement::Steady(Steady {
            stored: pods,
            written: pods,
            writes_per_sec: 300,
            time: s.time,
            counts_bytes: false,
        })
    }),
    ("bulk-renewals", |_| Measurement::Bulk(Bulk::Renewals)),
    ("bulk-thinning", |s| Measurement::Bulk(Bulk::Thinning { value_bytes: s.value_bytes })),
    ("bulk-large-values", |_| Measurement::Bulk(Bulk::LargeValues)),
    ("scan-compaction", |s| Measurement::Scan(Scan::Compaction { database_mib: s.database_mib })),
    ("scan-list-60mb", |_| Measurement::Scan(Scan::Lists(Dataset { keys: 20_000, value_bytes: 3000 }))),
    ("scan-list-300mb", |_| Measurement::Scan(Scan::Lists(Dataset { keys: 30_000, value_bytes: 10_000 }))),
    ("scan-hash-3kb", |_| Measurement::Scan(Scan::Hash(Dataset { keys: 40_000, value_bytes: 3000 }))),
    ("scan-hash-30kb", |_| Measurement::Scan(Scan::Hash(Dataset { keys: 4000, value_bytes: 30_000 }))),
];

/// The rows with etcd's `benchmark` on loopback: the members, the call, the clients, and the number of calls.
const BENCHMARK_ROWS: [(&str, u16, Call, u64, u64); 8] = [
    ("three-put-100", 3, Call::Put, 100, 20_000),
    ("three-put-1000", 3, Call::Put, 1000, 30_000),
    ("three-range-100", 3, Call::Range, 100, 30_000),
    ("three-local-range-100", 3, Call::LocalRange, 100, 30_000),
    ("three-put-1", 3, Call::Put, 1, 2000),
    ("one-put-100", 1, Call::Put, 100, 30_000),
    ("one-put-1", 1, Call::Put, 1, 3000),
    ("one-watch", 1, Call::Watch, 1, 300),
];

/// All rows with their names.
pub fn all(sizes: Sizes) -> Vec<(String, Measurement)> {
    let own = ROWS.map(|(name, row)| (name.to_owned(), row(sizes)));
    let near = BENCHMARK_ROWS.map(|(name, members, call, clients, calls)| {
        let endpoints = Endpoints::All;
        (name.to_owned(), Benchmark { members, round_trip: None, endpoints, call, clients, calls, calls_per_sec: 0 })
    });
    let benchmarks = near.into_iter().chain([1, 10].into_iter().flat_map(distant));
    benchmarks.map(|(name, benchmark)| (name, Measurement::Benchmark(benchmark))).chain(own).collect()
}

/// The rows of three members that are a round trip of this many milliseconds apart.
fn distant(millis: u64) -> Vec<(String, Benchmark)> {
    let round_trip = Some(Duration::from_millis(millis));
    let mut rows = Vec::new();
    for (member, endpoints) in [("leader", Endpoints::Leader), ("follower", Endpoints::Follower)] {
        for (call_name, call) in [("put", Call::Put), ("range", Call::Range)] {
            for (clients, calls, calls_per_sec) in [(1, 100, 0), (1000, 5000, 2000)] {
                let benchmark = Benchmark { members: 3, round_trip, endpoints, call, clients, calls, calls_per_sec };
                rows.push((format!("link-{millis}ms-{member}-{call_name}-{clients}"), benchmark));
            }
        }
    }
    rows
}

fn dataset(sizes: Sizes, keys: u64) -> Dataset {
    Dataset { keys, value_bytes: sizes.value_bytes }
}

fn load(sizes: Sizes, operation: Operation, clients: usize, connections: usize) -> Load {
    let (dataset, until) = (dataset(sizes, sizes.keys), Until::Time(sizes.time));
    Load { operation, dataset, clients, connections, pace: Pace::Closed, until }
}

fn requests(sizes: Sizes, operation: Operation, clients: usize, connections: usize) -> Measurement {
    Measurement::Requests { load: load(sizes, operation, clients, connections), members: 1 }
}

fn members(sizes: Sizes, clients: usize, connections: usize) -> Measurement {
    Measurement::Requests { load: load(sizes, Operation::Put, clients, connections), members: 3 }
}

/// Resident memory after 100,000 puts.
fn loaded(sizes: Sizes) -> Measurement {
    let load = Load { until: Until::Requests(100_000), ..load(sizes, Operation::Put, 100, 10) };
    Measurement::Requests { load, members: 1 }
}

fn large(sizes: Sizes, keys: u64, streamed: bool) -> Measurement {
    Measurement::Large(Large { dataset: dataset(sizes, keys), streamed, time: sizes.time })
}

/// A small Kubernetes, in which only the leases of some controllers change.
fn small(sizes: Sizes, writes_per_sec: u64) -> Measurement {
    let stored = Dataset { keys: 1500, value_bytes: 3000 };
    let written = Dataset { keys: 15, value_bytes: 650 };
    Measurement::Steady(Steady { stored, written, writes_per_sec, time: sizes.time, counts_bytes: true })
}

/// Runs the measurements on all targets, and prints the medians. Each round has every row on every target, so that a machine
/// whose speed varies treats them alike.
pub async fn compare(
    rows: &[(String, Measurement)],
    targets: &[Target],
    transport: Transport,
    rounds: usize,
    port: u16,
) -> Result<(), BoxError> {
    if transport != Transport::Plain && targets.iter().any(Target::is_echo) {
        return Err("the echo server has no TLS; add --plain".into());
    }
    let mut figures: Vec<Vec<Vec<Figures>>> = vec![vec![Vec::new(); targets.len()]; rows.len()];
    for round in 1..=rounds {
        for ((title, measurement), figures) in rows.iter().zip(&mut figures) {
            let targets =
                Vec::from_iter(targets.iter().filter(|target| !target.is_echo() || measurement.supports_echo()));
            figures.truncate(targets.len());
            for (target, figures) in targets.iter().zip(&mut *figures) {
                let one = measurement.run(target, transport, port).await;
                let one = one.map_err(|why| format!("{title}, {}: {why}", target.name))?;
                let shown: Vec<String> = one.iter().map(|(name, value)| format!("{name} {value:.1}")).collect();
                eprintln!("{title} round {round}/{rounds} {}: {}", target.name, shown.join(", "));
                figures.push(one);
            }
            if round == rounds {
                let medians = Vec::from_iter(figures.iter().map(|rounds| table::medians(rounds)));
                table::print(&format!("{title}; medians of {rounds} rounds"), &targets, &medians);
            }
        }
    }
    Ok(())
}
