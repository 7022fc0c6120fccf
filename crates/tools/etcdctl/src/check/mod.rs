//! `check`: measures the performance of a cluster.

use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, TypedFlag};

mod cleanup;
mod datascale;
mod load;
mod memory;
mod perf;
mod progress_bar;
mod report;

/// The length of a value.
const VALUE_BYTES: usize = 1024;

const PREFIX: TypedFlag<String> = TypedFlag::new("prefix", "", "prefix of the keys to write");
const LOAD: TypedFlag<String> = TypedFlag::new("load", "s", "workload: s(mall), m(edium), l(arge) or xl (xLarge)");
const COMPACT: TypedFlag<bool> = TypedFlag::new("auto-compact", "false", "compact the history after the check");
const DEFRAG: TypedFlag<bool> = TypedFlag::new("auto-defrag", "false", "defragment each endpoint after the check");

cli::flags! {
    PERF_FLAGS:
    LOAD;
    PREFIX.with_default("/etcdctl-check-perf/");
    COMPACT;
    DEFRAG;
    DURATION: Duration = "duration", "1m", "duration of the check";
}

pub const COMMAND: Command = Command {
    name: "check",
    short: "Measures the performance and memory usage of a cluster",
    subcommands: &[
        Command {
            name: "perf",
            args_usage: "[options]",
            short: "Checks the write throughput and latency of a cluster",
            long: "Checks the write throughput and latency of a cluster.\n\nWorkloads: s 150 writes per second by 50 \
                   clients, m 1000 by 200, l 8000 by 500, xl 15000 by 1000;\nkeys of 256 bytes, values of 1024 bytes. \
                   The cluster passes if it reaches 90% of the rate, the slowest request takes\nat most 0.5s, and the \
                   standard deviation is at most 0.1s.",
            example: "  @NAME@ check perf\n  @NAME@ check perf --load=m --auto-compact --auto-defrag",
            flags: PERF_FLAGS,
            args: PositionalArgs::AtMost(0),
            run: Some(perf::run),
            ..Command::DEFAULT
        },
        Command {
            name: "datascale",
            args_usage: "[options]",
            short: "Measures how much memory many keys take",
            long: "Measures how much memory many keys take, according to the metrics of the first \
                   endpoint.\n\nWorkloads: s 10000 keys by 50 clients, m 100000 by 200, l 1000000 by 500, xl 3000000 \
                   by 1000;\nvalues of 1024 bytes.",
            example: "  @NAME@ check datascale --load=s --auto-compact --auto-defrag",
            flags: &[LOAD.flag, PREFIX.with_default("/etcdctl-check-datascale/").flag, COMPACT.flag, DEFRAG.flag],
            args: PositionalArgs::AtMost(0),
            run: Some(datascale::run),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

/// The index of the selected workload in a table of all four.
fn workload(invocation: &Invocation) -> Result<usize, Exit> {
    let load = invocation.flags.get(LOAD);
    let names = [["s", "small"], ["m", "medium"], ["l", "large"], ["xl", "xLarge"]];
    let found = names.iter().position(|names| names.contains(&load));
    found.ok_or_else(|| Exit::bad_feature(format!("unknown load option {load}")))
}
