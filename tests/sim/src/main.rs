//! `cargo run -p sim -- --seeds N --from S` runs many seeds. `--seed S` runs one and prints a summary. `--soak
//! [--steps N] [--seed S]` executes one long run of a million or the given number of steps, and prints its progress. With
//! `--archive`, the members of `--seed` and `--seeds` keep a continuous archive; with `--tamper`, in a store that also
//! loses objects. With `--autopilot`, they found, join and repair their cluster themselves. Seeds also fail if they lack
//! events that so many of them should have ([`Coverage`]).

use std::collections::BTreeMap;
use std::process::ExitCode;

use sim::{Coverage, EventKind, Options, try_run};

/// The default number of steps of a soak test.
const SOAK_STEPS: u64 = 1_000_000;
/// So many seeds with `--autopilot` have every kind of event.
const COVERING_SEEDS: u64 = 30;

fn number(args: &[String], name: &str) -> Option<u64> {
    let at = args.iter().position(|arg| arg == name)?;
    args.get(at + 1)?.parse().ok()
}

/// Validates the arguments, so that a typo does not silently start another kind of run.
fn check(args: &[String]) -> Result<(), String> {
    let mut rest = args.iter();
    while let Some(arg) = rest.next() {
        match arg.as_str() {
            "--soak" | "--archive" | "--tamper" | "--autopilot" => {}
            "--seed" | "--seeds" | "--from" | "--steps" => {
                let value = rest.next().ok_or(format!("{arg} wants a number"))?;
                value.parse::<u64>().map_err(|_| format!("{arg} wants a number, not {value}"))?;
            }
            other => return Err(format!("unknown argument {other}")),
        }
    }
    Ok(())
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let Err(reason) = check(&args) {
        eprintln!(
            "{reason}; usage: sim [--archive | --tamper | --autopilot] ([--seeds N] [--from S] | --seed S) | --soak [--steps N] [--seed S]"
        );
        return ExitCode::from(2);
    }
    if args.iter().any(|arg| arg == "--soak") {
        return soak(number(&args, "--seed").unwrap_or(1), number(&args, "--steps").unwrap_or(SOAK_STEPS));
    }
    let archive = ["--tamper", "--archive"].into_iter().find(|flag| args.iter().any(|arg| arg == flag));
    let (from, count) = match number(&args, "--seed") {
        Some(seed) => (seed, 1),
        None => (number(&args, "--from").unwrap_or(1), number(&args, "--seeds").unwrap_or(100)),
    };
    if args.iter().any(|arg| arg == "--autopilot") { unattended(from, count) } else { seeds(from, count, archive) }
}

fn unattended(from: u64, count: u64) -> ExitCode {
    let (mut total, mut failed) = (BTreeMap::from(sim::UNATTENDED_EVENTS.map(|event| (event, 0))), Vec::new());
    for seed in from..from + count {
        match std::panic::catch_unwind(|| sim::run_unattended(seed)) {
            Ok(counts) => counts.into_iter().for_each(|(event, times)| *total.entry(event).or_default() += times),
            Err(_) => {
                println!("seed {seed}: FAILED\n  replay: cargo run -p sim -- --autopilot --seed {seed}");
                failed.push(seed);
            }
        }
    }
    let is_covered =
        count < COVERING_SEEDS || (total.values().all(|times| *times > 0) && total["majority lost"] < count / 4);
    println!("what happened in them: {total:?}");
    if !is_covered {
        println!("FAILED: an event has never happened, or too many clusters have lost their majority");
    }
    println!("{count} seeds from {from}: {} failed {failed:?}", failed.len());
    if count > 0 && failed.is_empty() && is_covered { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn soak(seed: u64, steps: u64) -> ExitCode {
    match try_run(Options::soak(seed, steps)) {
        Ok(report) => {
            println!("soak of seed {seed}: {}\n{}", report.summary, report.counts);
            let missing = [EventKind::Write, EventKind::Crash].into_iter().find(|kind| report.counts.of(*kind) == 0);
            let Some(kind) = missing else { return ExitCode::SUCCESS };
            println!("soak of seed {seed}: FAILED: no {kind:?} has happened");
            ExitCode::FAILURE
        }
        Err(reason) => {
            println!("soak of seed {seed}: FAILED: {reason}\n  replay: sim --soak --steps {steps} --seed {seed}");
            ExitCode::FAILURE
        }
    }
}

fn seeds(from: u64, count: u64, archive: Option<&str>) -> ExitCode {
    let flag = archive.map_or_else(String::new, |flag| format!("{flag} "));
    let mut failed = Vec::new();
    let mut coverage = Coverage::default();
    for seed in from..from + count {
        let options = Options { tampers: archive == Some("--tamper"), ..Options::of_seed(seed) };
        match try_run(if archive.is_some() { options.with_archive() } else { options }) {
            Ok(report) => {
                println!("seed {seed}: {}", report.summary);
                coverage.add(&report);
            }
            Err(reason) => {
                println!("seed {seed}: FAILED: {reason}\n  replay: cargo run -p sim -- {flag}--seed {seed}");
                failed.push(seed);
            }
        }
    }
    println!("what happened in them:\n{}", coverage.counts);
    if archive.is_some() {
        println!("and to the archive: {:?}", coverage.archive_counts);
    }
    let missing = coverage.missing();
    if !missing.is_empty() {
        println!("FAILED: never happened in so many seeds, so nothing is known of it: {missing:?}");
    }
    println!("{count} seeds from {from}: {} failed {failed:?}", failed.len());
    if count > 0 && failed.is_empty() && missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
