//! See [`e2e::cluster::faults`].

use super::arguments::{Arguments, count, list, option, production, seed, suite, switch};
use e2e::BoxError;
use e2e::cluster::bounded;
use e2e::cluster::configuration::Program;
use e2e::cluster::faults::isolated::{ClusterOptions, DiskKind};
use e2e::cluster::faults::phase::{self, Phase};
use e2e::cluster::faults::{DISKS, Fault, NETWORK, sizes};
use std::time::{Duration, Instant};

/// The time limit of a phase for each of its rounds, with the start of the cluster and the check of the history.
const ROUND_LIMIT: Duration = Duration::from_mins(15);

/// How long the disk hangs in `stall3`.
const STALL_MILLIS: u64 = 60_000;

const PHASES: &str = "\
The phases:
  network5, network3  faults of networks and processes, among five and three members
  disks3              slow and failing syncs, and power failures
  full3               a full disk
  stall3              the leader's disk hangs for 60 s, once
  sizes               clusters of --sizes members serve with a majority, and not without one
  split               four members are split into halves
Needs root, iproute2, nftables, nsenter, setpriv and /dev/fuse.";

pub fn command() -> clap::Command {
    suite("cluster-faults", "Injects faults into clusters under load, and checks what clients and watchers saw")
        .args([
            list("phases", "NAME,...", "The phases to run")
                .default_values(["network5", "network3", "disks3", "full3", "sizes", "split"]),
            count("rounds", "1", "How often each fault of a phase is injected"),
            count("hold-ms", "4000", "The longest duration of a fault; the shortest is a quarter of it"),
            list("sizes", "N,...", "The numbers of members in the phase `sizes`").default_values(["2", "4", "7", "9"]),
            option("syncs", "KIND", "What a sync makes durable: the file, all names too, or nothing (which must fail)")
                .value_parser(["strict", "journal", "lying"])
                .default_value("strict"),
            switch("no-progress-requests", "Watchers do not ask for progress notifications"),
            production(),
            seed(),
        ])
        .after_help(PHASES)
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let (began, limit) = (Instant::now(), ROUND_LIMIT * arguments.value::<u32>("rounds")?);
    let mut violations = 0;
    for name in arguments.values::<String>("phases")? {
        violations += bounded(limit, run_phase(&name, arguments)).await?;
    }
    println!("cluster-faults: seed {}, {:.0} s", arguments.value::<u64>("seed")?, began.elapsed().as_secs_f64());
    Ok(violations)
}

async fn run_phase(name: &str, arguments: &Arguments) -> Result<usize, BoxError> {
    let program = Program { binary: arguments.ours()?, is_production: arguments.is_set("production") };
    match name {
        "sizes" => {
            let mut violations = 0;
            for size in arguments.values("sizes")? {
                violations += counted(sizes::survives(&program, size).await);
            }
            Ok(violations)
        }
        "split" => Ok(counted(sizes::split_of_four(&program).await)),
        name => phase::run(&phase(name, program, arguments)?).await,
    }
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

fn phase(name: &str, program: Program, arguments: &Arguments) -> Result<Phase, BoxError> {
    let (name, size, disk, proxies, faults) = match name {
        "network5" => ("network5", 5, DiskKind::Plain, true, NETWORK.to_vec()),
        "network3" => ("network3", 3, DiskKind::Plain, true, NETWORK.to_vec()),
        "disks3" => ("disks3", 3, DiskKind::Test(arguments.value("syncs")?), false, DISKS.to_vec()),
        "stall3" => ("stall3", 3, DiskKind::Test(arguments.value("syncs")?), false, vec![Fault::StallLeaderSyncs]),
        "full3" => ("full3", 3, DiskKind::Small(900), false, vec![Fault::FillDisk]),
        other => return Err(format!("unknown phase {other}").into()),
    };
    let holds: u64 = arguments.value("hold-ms")?;
    let holds = if name == "stall3" { STALL_MILLIS..STALL_MILLIS + 1 } else { holds / 4..holds };
    // A small count, so that snapshots occur during the run.
    let extra = ["--snapshot-count", "1000", "--max-wals", "2", "--max-snapshots", "2"].map(str::to_owned).to_vec();
    let form = ClusterOptions { program, size, disk, proxies, extra, seed: arguments.value("seed")? };
    let asks_progress = !arguments.is_set("no-progress-requests");
    let rounds = if name == "stall3" { 1 } else { arguments.value("rounds")? };
    Ok(Phase { name, form, faults, rounds, holds, asks_progress })
}
