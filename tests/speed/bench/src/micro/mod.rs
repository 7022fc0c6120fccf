//! Microbenchmarks that count instructions.
//!
//! [`count_instructions`] runs this program under `valgrind --tool=callgrind` with two numbers of rounds. The difference excludes the
//! preparation.

mod calls;
mod log;
mod pages;
mod requests;
mod store;

use std::process::Command;
use std::time::{Duration, Instant};

pub use crate::BoxError;

/// Runs a benchmark once.
pub type Round = Box<dyn FnMut() -> Result<(), BoxError>>;

/// A microbenchmark.
pub struct Benchmark {
    pub name: &'static str,
    /// Number of rounds in a short run.
    pub rounds: u64,
    pub prepare: fn() -> Result<Round, BoxError>,
}

pub const BENCHMARKS: [Benchmark; 10] = [
    // 16 small gRPC calls on an HTTP/2 connection, from the bytes of their requests to those of their responses.
    Benchmark { name: "http2-calls", rounds: 500, prepare: calls::http2 },
    // The leader of three members proposes an entry, and a follower acknowledges it.
    Benchmark { name: "raft-step", rounds: 2000, prepare: requests::raft_step },
    // Encodes a put as a log entry, and decodes it.
    Benchmark { name: "protobuf", rounds: 5000, prepare: requests::protobuf },
    // 32 entries and one sync.
    Benchmark { name: "wal-append", rounds: 200, prepare: log::append },
    // 100 records in one commit.
    Benchmark { name: "bolt-put", rounds: 50, prepare: pages::put },
    // A record by its key.
    Benchmark { name: "bolt-get", rounds: 5000, prepare: pages::get },
    // 100 successive records.
    Benchmark { name: "bolt-scan", rounds: 200, prepare: pages::scan },
    // 16 puts of existing keys, published together.
    Benchmark { name: "index-put", rounds: 200, prepare: store::put },
    // A response with 100 keys.
    Benchmark { name: "range-100", rounds: 200, prepare: store::range },
    // An event to 100 watchers of one stream.
    Benchmark { name: "watch-fanout", rounds: 100, prepare: store::fan_out },
];

/// Runs a benchmark for a number of rounds. Returns the time they took.
pub fn run(benchmark: &Benchmark, rounds: u64) -> Result<Duration, BoxError> {
    let mut round = (benchmark.prepare)()?;
    let began = Instant::now();
    for _ in 0..rounds {
        round()?;
    }
    Ok(began.elapsed())
}

/// The number of instructions of one round.
pub fn count_instructions(benchmark: &Benchmark) -> Result<u64, BoxError> {
    let (some, more) = (run_callgrind(benchmark, benchmark.rounds)?, run_callgrind(benchmark, benchmark.rounds * 3)?);
    Ok(more.saturating_sub(some) / (benchmark.rounds * 2))
}

/// The number of instructions of a whole run.
fn run_callgrind(benchmark: &Benchmark, rounds: u64) -> Result<u64, BoxError> {
    let own = std::env::current_exe()?;
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null"]).arg(own);
    let output = valgrind.args(["run", benchmark.name, &rounds.to_string()]).output()?;
    let output_text = String::from_utf8_lossy(&output.stderr);
    let count =
        output_text.lines().find_map(|line| line.split_once("Collected : ")).map(|(_, count)| count.trim().parse());
    match count {
        Some(Ok(count)) if output.status.success() => Ok(count),
        _ => Err(format!("callgrind of {}: {output_text}", benchmark.name).into()),
    }
}

/// Maps successive numbers to unsorted ones below `bound`.
fn scattered(number: u64, bound: u64) -> u64 {
    (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20) % bound
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_benchmark_runs() {
        for benchmark in &BENCHMARKS {
            run(benchmark, 3).unwrap_or_else(|failure| panic!("{}: {failure}", benchmark.name));
        }
    }
}
