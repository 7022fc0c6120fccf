//! `micro check` counts the instructions of each microbenchmark and compares them with the accepted numbers. `micro accept` writes
//! these numbers. `micro run BENCHMARK ROUNDS` is the process whose instructions are counted.

use bench::micro::{BENCHMARKS, Benchmark, BoxError, count_instructions, run};
use clap::{Arg, Command};
use std::collections::BTreeMap;
use std::process::ExitCode;

/// A check fails if a benchmark needs more than this fraction above the accepted number. Compilers and processors cause smaller
/// differences.
const TOLERANCE: f64 = 0.10;

fn command() -> Command {
    let file = Arg::new("file")
        .long("file")
        .default_value("tests/speed/bench/accepted.txt")
        .help("file with the accepted numbers");
    Command::new("micro")
        .about("Microbenchmarks that count instructions")
        .subcommand_required(true)
        .subcommand(
            Command::new("check").about("Fails if a benchmark needs more instructions than accepted").arg(file.clone()),
        )
        .subcommand(Command::new("accept").about("Writes the current numbers as the accepted ones").arg(file))
        .subcommand(
            Command::new("run")
                .about("Runs one benchmark")
                .arg(Arg::new("benchmark").required(true))
                .arg(Arg::new("rounds").required(true).value_parser(clap::value_parser!(u64))),
        )
}

/// Reads the accepted numbers: instructions and nanoseconds by name.
fn accepted(path: &str) -> Result<BTreeMap<String, (u64, u64)>, BoxError> {
    let mut all = BTreeMap::new();
    for line in std::fs::read_to_string(path)?.lines().filter(|line| !line.starts_with('#')) {
        let [name, instructions, nanos] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            return Err(format!("{path}: {line}").into());
        };
        all.insert(name.to_owned(), (instructions.parse()?, nanos.parse()?));
    }
    Ok(all)
}

/// Instructions and nanoseconds of one round.
fn measure(benchmark: &Benchmark) -> Result<(u64, u64), BoxError> {
    let rounds = benchmark.rounds * 10;
    let took = run(benchmark, rounds)?;
    Ok((count_instructions(benchmark)?, u64::try_from(took.as_nanos())? / rounds))
}

fn check(path: &str) -> Result<ExitCode, BoxError> {
    let accepted = accepted(path)?;
    let mut failed = Vec::new();
    println!("{:<14}{:>14}{:>10}{:>12}{:>10}", "", "instructions", "ratio", "ns", "ratio");
    for benchmark in &BENCHMARKS {
        let (instructions, nanos) = measure(benchmark)?;
        let (known, known_nanos) =
            *accepted.get(benchmark.name).ok_or_else(|| format!("{path} lacks {}", benchmark.name))?;
        let (ratio, slower) = (instructions as f64 / known as f64, nanos as f64 / known_nanos as f64);
        println!("{:<14}{instructions:>14}{ratio:>10.2}{nanos:>12}{slower:>10.2}", benchmark.name);
        if ratio > 1.0 + TOLERANCE {
            failed.push(benchmark.name);
        }
    }
    if failed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("more instructions than accepted: {}; if this is intended, run `micro accept`", failed.join(", "));
    Ok(ExitCode::FAILURE)
}

fn accept(path: &str) -> Result<ExitCode, BoxError> {
    let mut text =
        "# One round of each benchmark: instructions, and nanoseconds on the machine that wrote this file.\n"
            .to_owned();
    for benchmark in &BENCHMARKS {
        let (instructions, nanos) = measure(benchmark)?;
        text.push_str(&format!("{} {instructions} {nanos}\n", benchmark.name));
    }
    std::fs::write(path, text)?;
    Ok(ExitCode::SUCCESS)
}

fn main() -> Result<ExitCode, BoxError> {
    let matches = command().get_matches();
    let path = |matches: &clap::ArgMatches| matches.get_one::<String>("file").cloned().unwrap_or_default();
    match matches.subcommand() {
        Some(("check", matches)) => check(&path(matches)),
        Some(("accept", matches)) => accept(&path(matches)),
        Some(("run", matches)) => {
            let name = matches.get_one::<String>("benchmark").map_or("", String::as_str);
            let rounds = matches.get_one::<u64>("rounds").copied().unwrap_or_default();
            let benchmark = BENCHMARKS
                .iter()
                .find(|benchmark| benchmark.name == name)
                .ok_or_else(|| format!("unknown benchmark {name}"))?;
            run(benchmark, rounds).map(|_| ExitCode::SUCCESS)
        }
        _ => Err("check, accept or run".into()),
    }
}
