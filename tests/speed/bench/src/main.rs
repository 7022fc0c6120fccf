//! `bench run` puts a load on a running server. `bench compare` starts several programs in turn and prints their figures side by
//! side. `bench sweep` does so at growing sizes and draws plots, and `bench plot` draws them again. `bench auth` measures the cost of
//! authentication, and `bench kubernetes` that of a large Kubernetes cluster. `bench database` measures starts and
//! maintenance with a very large database. `bench overload` and `bench fairness` measure what one caller can do to the others.
//! `bench failover` measures what clients notice when a member fails, and `bench limits` which server breaks first as things get worse.
//! `bench interfaces` compares the CPU time of every call and command.

mod command_line;

use bench::BoxError;
use bench::auth;
use bench::client::{Dataset, Operation};
use bench::cluster::{Target, Transport};
use bench::failover::{self, Event};
use bench::interfaces;
use bench::limits::{self, experiment, neighbour};
use bench::load::{self, Load, Pace, Until};
use bench::measurement::kubernetes::{self, Incident, Plan};
use bench::measurement::{Measurement, SharedDatabase};
use bench::overload::{fairness, lists};
use bench::rows::{self, Sizes, compare};
use bench::sweep;
use clap::ArgMatches;
use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

fn number<T: std::str::FromStr>(matches: &ArgMatches, name: &str) -> Result<T, BoxError> {
    let text = matches.get_one::<String>(name).map_or("", String::as_str);
    text.parse().map_err(|_| format!("--{name}: invalid number {text}").into())
}

fn text<'a>(matches: &'a ArgMatches, name: &str) -> &'a str {
    matches.get_one::<String>(name).map_or("", String::as_str)
}

fn loads(matches: &ArgMatches) -> Result<Vec<Load>, BoxError> {
    let (rate, requests): (f64, u64) = (number(matches, "rate")?, number(matches, "requests")?);
    let until = match requests {
        0 => Until::Time(Duration::from_secs_f64(number(matches, "seconds")?)),
        count => Until::Requests(count),
    };
    let load = |name: &str| -> Result<Load, BoxError> {
        Ok(Load {
            operation: Operation::parse(name).ok_or_else(|| format!("unknown work {name}"))?,
            dataset: Dataset { keys: number(matches, "keys")?, value_bytes: number(matches, "value-bytes")? },
            clients: number(matches, "clients")?,
            connections: number(matches, "connections")?,
            pace: if rate > 0.0 { Pace::Open { per_sec: rate } } else { Pace::Closed },
            until,
        })
    };
    text(matches, "work").split(',').map(load).collect()
}

async fn run(matches: &ArgMatches) -> Result<(), BoxError> {
    for load in loads(matches)? {
        let connections = load::connect(text(matches, "endpoint"), load.connections).await?;
        if load.operation.reads() && !matches.get_flag("filled") {
            load::fill(&connections, load.dataset).await?;
        }
        let outcome = load::run(&connections, load).await?;
        println!(
            "{}: {:.0}/s, {} requests, {} failed; latency us p50 {} p90 {} p99 {} p99.9 {} max {}",
            load.operation.name(),
            outcome.per_sec(),
            outcome.requests,
            outcome.failed,
            outcome.at(0.5),
            outcome.at(0.9),
            outcome.at(0.99),
            outcome.at(0.999),
            outcome.latency_us.max()
        );
        if let Some(failure) = outcome.first_failure {
            println!("first failure: {failure}");
        }
    }
    Ok(())
}

/// The measurements that the command line selects, with their titles.
fn measurements(matches: &ArgMatches) -> Result<Vec<(String, Measurement)>, BoxError> {
    let Some(rows) = matches.get_one::<String>("rows") else {
        let members = number(matches, "members")?;
        let title = |load: &Load| {
            let Load { operation, dataset, clients, connections, .. } = load;
            let (keys, bytes) = (dataset.keys, dataset.value_bytes);
            format!(
                "{}: {clients} clients on {connections} connections, {keys} keys of {bytes} bytes",
                operation.name()
            )
        };
        return Ok(loads(matches)?
            .into_iter()
            .map(|load| (title(&load), Measurement::Requests { load, members }))
            .collect());
    };
    let sizes = Sizes {
        time: Duration::from_secs_f64(number(matches, "seconds")?),
        keys: number(matches, "keys")?,
        value_bytes: number(matches, "value-bytes")?,
        keys_preloaded: number(matches, "keys-preloaded")?,
        database_mib: number(matches, "database-mib")?,
    };
    let all = rows::all(sizes);
    let mut wanted = Vec::new();
    for pattern in rows.split(',').map(|pattern| if pattern == "all" { "*" } else { pattern }) {
        let is_wanted = |name: &str| bench::pattern::matches(pattern, name);
        let before = wanted.len();
        wanted.extend(all.iter().filter(|(name, _)| is_wanted(name)).cloned());
        if wanted.len() == before {
            return Err(format!("unknown row {pattern}").into());
        }
    }
    Ok(wanted)
}

fn targets(matches: &ArgMatches) -> Result<Vec<Target>, BoxError> {
    let words = matches.get_many::<String>("server").into_iter().flatten();
    words
        .map(|word| {
            let (name, binary) = word.split_once('=').ok_or("--server must be NAME=PROGRAM")?;
            Ok(Target { name: name.to_owned(), binary: binary.into() })
        })
        .collect()
}

async fn compare_all(matches: &ArgMatches) -> Result<(), BoxError> {
    let transport = if matches.get_flag("plain") { Transport::Plain } else { Transport::Production };
    let (rounds, port) = (number(matches, "rounds")?, number(matches, "port")?);
    compare(&measurements(matches)?, &targets(matches)?, transport, rounds, port).await
}

/// The description of the machine in plots.
fn machine(matches: &ArgMatches) -> Result<String, BoxError> {
    match matches.get_one::<String>("machine") {
        Some(machine) => Ok(machine.clone()),
        None => Ok(format!("{} cores", std::thread::available_parallelism()?)),
    }
}

async fn sweep_all(matches: &ArgMatches) -> Result<(), BoxError> {
    let options = sweep::Options {
        names: matches.get_one::<String>("names").map(|names| names.split(',').collect()),
        largest: match (matches.get_flag("full"), matches.contains_id("largest")) {
            (false, _) => 0,
            (true, false) => u64::MAX,
            (true, true) => number(matches, "largest")?,
        },
        rounds: number(matches, "rounds")?,
        time: Duration::from_secs_f64(number(matches, "seconds")?),
        port: number(matches, "port")?,
        directory: Path::new(text(matches, "directory")),
        machine: &machine(matches)?,
    };
    sweep::run(&options, &targets(matches)?).await
}

/// The value of an option that must lie in this range.
fn bounded(matches: &ArgMatches, name: &str, range: RangeInclusive<f64>) -> Result<f64, BoxError> {
    let value = Some(number(matches, name)?).filter(|value| range.contains(value));
    value.ok_or_else(|| format!("--{name} must be between {} and {}", range.start(), range.end()).into())
}

fn kubernetes_plan(matches: &ArgMatches) -> Result<Plan, BoxError> {
    let whole_seconds = |name| bounded(matches, name, 1.0..=86_400.0).map(|secs| Duration::from_secs(secs as u64));
    let omitted = Vec::from_iter(matches.get_many::<String>("without").into_iter().flatten().map(String::as_str));
    Ok(Plan {
        load: if text(matches, "load") == "a" { kubernetes::Load::A } else { kubernetes::Load::B },
        fraction: bounded(matches, "fraction", 0.001..=10.0)?,
        stored: bounded(matches, "stored", 0.02..=1.0)?,
        length: Duration::from_secs((bounded(matches, "minutes", 0.1..=1440.0)? * 60.0).round() as u64),
        compact_every: whole_seconds("compact-every")?,
        interval: whole_seconds("interval")?,
        omitted: Incident::ALL.into_iter().filter(|incident| omitted.contains(&incident.name())).collect(),
    })
}

async fn kubernetes_load(matches: &ArgMatches) -> Result<bool, BoxError> {
    let targets = targets(matches)?;
    let flag = |word: &String| match word.split_once('=') {
        Some((name, flag)) if targets.iter().any(|target| target.name == name) => Ok((name.into(), flag.into())),
        _ => Err(format!("--flag {word} does not begin with the name of a server")),
    };
    let disk_gib = matches.contains_id("disk-gib").then(|| bounded(matches, "disk-gib", 0.0..=1e6)).transpose()?;
    let options = kubernetes::Options {
        plan: kubernetes_plan(matches)?,
        port: number(matches, "port")?,
        directory: text(matches, "directory").into(),
        machine: machine(matches)?,
        disk_bytes_max: disk_gib.map(|gib| (gib * f64::from(1 << 30)) as u64),
        flags: matches.get_many("flag").into_iter().flatten().map(flag).collect::<Result<_, _>>()?,
    };
    kubernetes::run(&options, &targets).await
}

async fn interface_costs(matches: &ArgMatches) -> Result<bool, BoxError> {
    let options = interfaces::Options {
        servers: &targets(matches)?.try_into().map_err(|_| "give --server twice")?,
        v2_reference: matches.get_one::<String>("v2-reference").map(Path::new),
        table: matches.get_one::<String>("table").map(Path::new),
        rows: text(matches, "rows"),
        omits_large_inputs: matches.get_flag("small"),
        rounds: number::<NonZeroUsize>(matches, "rounds")?.get(),
        turn: Duration::try_from_secs_f64(number(matches, "seconds")?)?,
        port: number(matches, "port")?,
    };
    interfaces::run(&options).await
}

async fn database(matches: &ArgMatches) -> Result<(), BoxError> {
    let dataset = Dataset { keys: number(matches, "keys")?, value_bytes: number(matches, "value-bytes")? };
    if dataset.keys == 0 {
        return Err("--keys must be at least 1".into());
    }
    let remote_disk = matches.get_one::<String>("remote-disk").map(Into::into);
    let memory_mib = matches.contains_id("memory-mib").then(|| number(matches, "memory-mib")).transpose()?;
    let database =
        SharedDatabase { dataset, with_maintenance: matches.get_flag("maintenance"), remote_disk, memory_mib };
    database.run(&targets(matches)?, number(matches, "port")?).await
}

async fn auth_costs(matches: &ArgMatches) -> Result<ExitCode, BoxError> {
    let options = auth::Options {
        rounds: number(matches, "rounds")?,
        time: Duration::from_secs_f64(number(matches, "seconds")?),
        port: number(matches, "port")?,
    };
    let mut missed = 0;
    for (index, target) in targets(matches)?.iter().enumerate() {
        let misses = auth::run(&options, target).await?;
        missed += if index == 0 { misses } else { 0 };
    }
    let is_judged: bool = number(matches, "verdict")?;
    Ok(if is_judged && missed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn overload(matches: &ArgMatches) -> Result<bool, BoxError> {
    let options = lists::Options {
        memory_mib: number(matches, "memory-mib")?,
        database_mib: number::<std::num::NonZeroU64>(matches, "database-mib")?.get(),
        clients: number(matches, "clients")?,
        time: Duration::try_from_secs_f64(number(matches, "seconds")?)?,
        port: number(matches, "port")?,
        judges_latency: number(matches, "judge-latency")?,
    };
    lists::run(&options, &targets(matches)?).await
}

async fn fair_share(matches: &ArgMatches) -> Result<bool, BoxError> {
    let time = Duration::try_from_secs_f64(number(matches, "seconds")?)?;
    let is_judged: bool = number(matches, "verdict")?;
    let is_fair = fairness::run(&targets(matches)?, time, number(matches, "rounds")?, number(matches, "port")?).await?;
    Ok(is_fair || !is_judged)
}

async fn failures(matches: &ArgMatches) -> Result<bool, BoxError> {
    let is_wanted =
        |name: &str| matches.get_many::<String>("events").is_none_or(|mut names| names.any(|wanted| wanted == name));
    let events = Vec::from_iter(Event::NAMES.into_iter().filter(|(name, _)| is_wanted(name)));
    let rounds = number::<NonZeroUsize>(matches, "rounds")?.get();
    if matches.get_flag("mixed") {
        return failover::mix(&targets(matches)?, &events, rounds).await;
    }
    failover::compare(&targets(matches)?, &events, rounds).await
}

fn find_limits(matches: &ArgMatches) -> Result<bool, BoxError> {
    let curves = Vec::from_iter(matches.get_many::<String>("curves").into_iter().flatten().map(String::as_str));
    let directory = Path::new(text(matches, "directory"));
    if matches.get_flag("list") {
        limits::list();
        return Ok(true);
    }
    if matches.get_flag("report") {
        return limits::report(&curves, directory);
    }
    let options = limits::Options {
        servers: &targets(matches)?.try_into().map_err(|_| "give --server twice")?,
        clients: Path::new(text(matches, "clients")),
        directory,
        steps: matches.get_many("steps").into_iter().flatten().copied().collect(),
        rounds: number::<NonZeroUsize>(matches, "rounds")?.get(),
        parallel: number(matches, "parallel")?,
    };
    limits::run(&curves, &options)
}

async fn limits_experiment(matches: &ArgMatches) -> Result<(), BoxError> {
    let [server, clients, logs] = ["server", "clients", "logs"].map(|name| Path::new(text(matches, name)));
    experiment::run(text(matches, "curve"), number(matches, "step")?, server, clients, logs).await
}

fn exit_code(has_passed: bool) -> ExitCode {
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn main() -> Result<ExitCode, BoxError> {
    let matches = command_line::command().get_matches();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match matches.subcommand() {
        Some(("run", matches)) => runtime.block_on(run(matches))?,
        Some(("compare", matches)) => runtime.block_on(compare_all(matches))?,
        Some(("sweep", matches)) => runtime.block_on(sweep_all(matches))?,
        Some(("plot", matches)) => sweep::redraw(Path::new(text(matches, "directory")), &machine(matches)?)?,
        Some(("auth", matches)) => return runtime.block_on(auth_costs(matches)),
        Some(("kubernetes", matches)) if matches.contains_id("report") => {
            return kubernetes::report(Path::new(text(matches, "report"))).map(exit_code);
        }
        Some(("kubernetes", matches)) => return runtime.block_on(kubernetes_load(matches)).map(exit_code),
        Some(("interfaces", matches)) => return runtime.block_on(interface_costs(matches)).map(exit_code),
        Some(("database", matches)) => runtime.block_on(database(matches))?,
        Some(("overload", matches)) => return runtime.block_on(overload(matches)).map(exit_code),
        Some(("fairness", matches)) => return runtime.block_on(fair_share(matches)).map(exit_code),
        Some(("failover", matches)) => return runtime.block_on(failures(matches)).map(exit_code),
        Some(("limits", matches)) => return find_limits(matches).map(exit_code),
        Some((experiment::SUBCOMMAND, matches)) => runtime.block_on(limits_experiment(matches))?,
        Some((neighbour::SUBCOMMAND, matches)) => neighbour::spin(number(matches, "threads")?),
        Some(("echo", matches)) => bench::echo::serve(number(matches, "port")?)?,
        _ => {
            return Err(
                "run, compare, sweep, plot, auth, kubernetes, database, overload, fairness, failover, limits or echo"
                    .into(),
            );
        }
    }
    Ok(ExitCode::SUCCESS)
}
