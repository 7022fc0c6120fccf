//! `cargo run -p sim -- --seeds N --from S` runs many seeds. `--seed S` runs one and prints a summary. `--soak
//! [--steps N] [--seed S]` executes one long run of a million or the given number of steps, and prints its progress. With
//! `--archive`, the members of `--seed` and `--seeds` keep a continuous archive.

use std::collections::BTreeMap;
use std::process::ExitCode;

use sim::{EventCounts, Options, try_run};

/// The default number of steps of a soak test.
const SOAK_STEPS: u64 = 1_000_000;
/// With this many seeds, every kind of event should occur.
const ENOUGH_SEEDS: u64 = 200;

fn number(args: &[String], name: &str) -> Option<u64> {
    let at = args.iter().position(|arg| arg == name)?;
    args.get(at + 1)?.parse().ok()
}

/// Validates the arguments, so that a typo does not silently start another kind of run.
fn check(args: &[String]) -> Result<(), String> {
    let mut rest = args.iter();
    while let Some(arg) = rest.next() {
        match arg.as_str() {
            "--soak" | "--archive" => {}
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
            "{reason}; usage: sim [--archive] [--seeds N] [--from S] | [--archive] --seed S | --soak [--steps N] [--seed S]"
        );
        return ExitCode::from(2);
    }
    if args.iter().any(|arg| arg == "--soak") {
        return soak(number(&args, "--seed").unwrap_or(1), number(&args, "--steps").unwrap_or(SOAK_STEPS));
    }
    let archive = args.iter().any(|arg| arg == "--archive");
    match number(&args, "--seed") {
        Some(seed) => seeds(seed, 1, archive),
        None => seeds(number(&args, "--from").unwrap_or(1), number(&args, "--seeds").unwrap_or(100), archive),
    }
}

fn soak(seed: u64, steps: u64) -> ExitCode {
    match try_run(Options::soak(seed, steps)) {
        Ok(report) => {
            println!("soak of seed {seed}: {}\n{}", report.summary, report.counts);
            ExitCode::SUCCESS
        }
        Err(reason) => {
            println!("soak of seed {seed}: FAILED: {reason}\n  replay: sim --soak --steps {steps} --seed {seed}");
            ExitCode::FAILURE
        }
    }
}

fn seeds(from: u64, count: u64, archive: bool) -> ExitCode {
    let (flag, mut archive_counts) = (if archive { "--archive " } else { "" }, BTreeMap::new());
    let mut failed = Vec::new();
    let mut counts = EventCounts::default();
    for seed in from..from + count {
        let options = Options::of_seed(seed);
        match try_run(if archive { options.with_archive() } else { options }) {
            Ok(report) => {
                println!("seed {seed}: {}", report.summary);
                counts.merge(&report.counts);
                report
                    .archive_counts
                    .into_iter()
                    .for_each(|(event, times)| *archive_counts.entry(event).or_insert(0) += times);
            }
            Err(reason) => {
                println!("seed {seed}: FAILED: {reason}\n  replay: cargo run -p sim -- {flag}--seed {seed}");
                failed.push(seed);
            }
        }
    }
    println!("what happened in them:\n{counts}");
    if archive {
        println!("and to the archive: {archive_counts:?}");
    }
    let missing = if count >= ENOUGH_SEEDS { counts.missing() } else { Vec::new() };
    if !missing.is_empty() {
        println!("never happened in so many seeds, so nothing is known of it: {missing:?}");
    }
    println!("{count} seeds from {from}: {} failed {failed:?}", failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
