//! `cargo run -p sim -- --seeds N --from S` runs many seeds. `--seed S` runs one and prints a summary.
//! `--soak [--steps N] [--seed S]` executes one long run of a million or the given number of steps, and prints its
//! progress. With `--archive`, the members of `--seed` and `--seeds` keep a continuous archive; with `--tamper`, in a
//! store that also loses objects. `--damage` damages files, and `--differ` makes the data of members differ.
//! `--progress` has one fault in each seed, which the clients of the other members must not notice. `--slow-disks`
//! demands progress with few elections at any speed of the disks. With `--operator`, machines with `--join` go through
//! the operator test; `--actions` replaces the list that the seed would give. Seeds also fail if they lack events that
//! this number of seeds should have ([`Coverage`]).

mod operator_test;

use std::process::ExitCode;

use sim::{Coverage, EventKind, Options, try_run};

/// The default number of steps of a soak test.
const SOAK_STEPS: u64 = 1_000_000;

fn value<'a>(args: &'a [String], name: &str) -> Option<&'a String> {
    args.get(args.iter().position(|arg| arg == name)? + 1)
}

fn number(args: &[String], name: &str) -> Option<u64> {
    value(args, name)?.parse().ok()
}

/// Validates the arguments, so that a typo does not silently start another kind of run.
fn check(args: &[String]) -> Result<(), String> {
    let mut rest = args.iter();
    while let Some(arg) = rest.next() {
        match arg.as_str() {
            "--soak" | "--archive" | "--tamper" | "--damage" | "--differ" | "--progress" | "--slow-disks"
            | "--operator" => {}
            "--actions" if args.iter().any(|arg| arg == "--operator") => {
                operator::parse_actions(rest.next().ok_or("--actions wants a list")?)?;
            }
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
            "{reason}; usage: sim [--archive | --tamper | --damage | --differ | --progress | --slow-disks | --operator [--actions LIST]] ([--seeds N] [--from S] | --seed S) | --soak [--steps N] [--seed S]"
        );
        return ExitCode::from(2);
    }
    if args.iter().any(|arg| arg == "--soak") {
        return soak(number(&args, "--seed").unwrap_or(1), number(&args, "--steps").unwrap_or(SOAK_STEPS));
    }
    let mode =
        ["--tamper", "--archive", "--damage", "--differ"].into_iter().find(|flag| args.iter().any(|arg| arg == flag));
    let (from, count) = match number(&args, "--seed") {
        Some(seed) => (seed, 1),
        None => (number(&args, "--from").unwrap_or(1), number(&args, "--seeds").unwrap_or(100)),
    };
    if args.iter().any(|arg| arg == "--operator") {
        let actions = value(&args, "--actions").map(|list| operator::parse_actions(list).expect("it was checked"));
        return operator_test::run(from..from + count, actions);
    }
    if args.iter().any(|arg| arg == "--progress") {
        return scenarios("--progress", sim::check_progress, from, count);
    }
    if args.iter().any(|arg| arg == "--slow-disks") {
        return scenarios("--slow-disks", sim::check_slow_disks, from, count);
    }
    seeds(from, count, mode)
}

fn scenarios(flag: &str, check: fn(u64) -> String, from: u64, count: u64) -> ExitCode {
    let mut failed = Vec::new();
    for seed in from..from + count {
        match std::panic::catch_unwind(|| check(seed)) {
            Ok(summary) => println!("seed {seed}: {summary}"),
            Err(_) => {
                println!("seed {seed}: FAILED\n  replay: cargo run -p sim -- {flag} --seed {seed}");
                failed.push(seed);
            }
        }
    }
    println!("{count} seeds from {from}: {} failed {failed:?}", failed.len());
    if count > 0 && failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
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

fn seeds(from: u64, count: u64, mode: Option<&str>) -> ExitCode {
    let flag = mode.map_or_else(String::new, |flag| format!("{flag} "));
    let mut failed = Vec::new();
    let mut coverage = Coverage::default();
    for seed in from..from + count {
        let options = match mode {
            None => Options::of_seed(seed),
            Some("--damage") => Options::of_seed(seed).with_damage(),
            Some("--differ") => Options::of_seed(seed).with_differences(),
            Some(flag) => Options { tampers: flag == "--tamper", ..Options::of_seed(seed) }.with_archive(),
        };
        match try_run(options) {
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
    if !coverage.archive_counts.is_empty() {
        println!("and to the archive: {:?}", coverage.archive_counts);
    }
    let missing = match mode {
        Some("--damage") => coverage.missing_of_damage(),
        Some("--differ") => coverage.missing_of_differences(),
        _ => coverage.missing(),
    };
    if !missing.is_empty() {
        println!("FAILED: never happened in so many seeds, so nothing is known of it: {missing:?}");
    }
    println!("{count} seeds from {from}: {} failed {failed:?}", failed.len());
    if count > 0 && failed.is_empty() && missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
