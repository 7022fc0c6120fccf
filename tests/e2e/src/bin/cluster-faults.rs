//! `cluster-faults --binary BINARY [--seconds N] [--phases A,B,...] [--seed N] [--holds MILLISECONDS] [--sizes 2,4,7,9]
//! [--asks-progress true] [--syncs strict|journal|lying]`: injects faults into clusters under load and checks what
//! clients saw; see [`e2e::cluster`].
//!
//! The phases are network5, network3, disks3, full3, stall3 (the leader's disk hangs for 60 s; only if named), sizes
//! and split. `--seconds` is the total time of the faults, `--holds` the duration of one. Needs root, iproute2,
//! nftables and `/dev/fuse`.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::cluster::faults::disk::Syncs;
use e2e::cluster::faults::isolated::{ClusterOptions, DiskKind};
use e2e::cluster::faults::phase::{self, Phase};
use e2e::cluster::faults::{DISKS, Fault, NETWORK, proxy, sizes};
use e2e::cluster::{bounded, conclude};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The time that a phase may take in addition to its faults: to start the cluster, to recover, and to check the
/// history.
const MARGIN_SECS: u64 = 900;

/// How long the disk hangs in `stall3`.
const STALL_MILLIS: u64 = 60_000;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    if let Some((listen, target)) = proxy::asked() {
        proxy::serve(&listen, &target).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let known = ["binary", "seconds", "phases", "seed", "holds", "sizes", "asks-progress", "syncs"];
    let arguments = Arguments::parse(&known)?;
    let seconds: u64 = arguments.or("seconds", 60)?;
    let outcome = bounded(Duration::from_secs(seconds + MARGIN_SECS), run(&arguments, seconds)).await;
    Ok(conclude("cluster-faults", outcome))
}

async fn run(arguments: &Arguments, seconds: u64) -> Result<usize, BoxError> {
    let began = Instant::now();
    let binary = std::path::PathBuf::from(arguments.required("binary")?);
    let names = arguments.text("phases").unwrap_or("network5,network3,disks3,full3,sizes,split");
    let names: Vec<&str> = names.split(',').collect();
    let shares: u64 = names.iter().map(|name| share(name)).sum();
    let mut violations = 0;
    for name in names {
        match name {
            "sizes" => {
                for size in arguments.text("sizes").unwrap_or("2,4,7,9").split(',') {
                    violations += counted(sizes::survives(&binary, size.parse()?).await);
                }
            }
            "split" => violations += counted(sizes::split_of_four(&binary).await),
            name => {
                // At least one fault.
                let seconds = (seconds * share(name) / shares.max(1)).max(1);
                violations += phase::run(&phase(name, arguments, seconds)?).await?;
            }
        }
    }
    println!("cluster-faults: seed {}, {:.0} s", arguments.or("seed", 1)?, began.elapsed().as_secs_f64());
    Ok(violations)
}

fn counted(done: Result<(), BoxError>) -> usize {
    match done {
        Ok(()) => 0,
        Err(failure) => {
            println!("VIOLATION: {failure}");
            1
        }
    }
}

/// The weight of a phase when the time is divided.
fn share(name: &str) -> u64 {
    match name {
        "network5" | "network3" | "disks3" => 3,
        "full3" => 1,
        _ => 0,
    }
}

fn phase(name: &str, arguments: &Arguments, seconds: u64) -> Result<Phase, BoxError> {
    let (name, size, disk, proxies, faults) = match name {
        "network5" => ("network5", 5, DiskKind::Plain, true, NETWORK.to_vec()),
        "network3" => ("network3", 3, DiskKind::Plain, true, NETWORK.to_vec()),
        "disks3" => ("disks3", 3, DiskKind::Test(arguments.or("syncs", Syncs::Strict)?), false, DISKS.to_vec()),
        "stall3" => {
            ("stall3", 3, DiskKind::Test(arguments.or("syncs", Syncs::Strict)?), false, vec![Fault::StallLeaderSyncs])
        }
        "full3" => ("full3", 3, DiskKind::Small(900), false, vec![Fault::FillDisk]),
        other => return Err(format!("unknown phase {other}").into()),
    };
    let holds: u64 = arguments.or("holds", 4000)?;
    let holds = if name == "stall3" { STALL_MILLIS..STALL_MILLIS + 1 } else { holds / 4..holds };
    // A small count, so that snapshots occur during the run.
    let extra = ["--snapshot-count", "1000", "--max-wals", "2", "--max-snapshots", "2"].map(str::to_owned).to_vec();
    let form = ClusterOptions {
        binary: arguments.required("binary")?.into(),
        size,
        disk,
        proxies,
        extra,
        seed: arguments.or("seed", 1)?,
    };
    let asks_progress = arguments.or("asks-progress", true)?;
    Ok(Phase { name, form, faults, seconds, holds, asks_progress })
}
