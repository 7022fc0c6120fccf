//! Finds out which of two servers breaks first while one thing gets worse step by step.
//!
//! [`curves`] lists what gets worse, and the steps. An [`experiment`] puts [`clients`] on one cluster, and causes one of the [`faults`] at
//! one step. A round is an experiment of each server. This module runs rounds until the [`verdict`] has no doubt, and stores the
//! [`results`]. [`report`] and [`plot`] present them.

mod clients;
mod curves;
pub mod experiment;
mod faults;
mod plot;
mod report;
mod results;
mod verdict;

pub use faults::neighbour;
pub use report::{list, report};
pub use verdict::ROUNDS;

use crate::BoxError;
use crate::cluster::Target;
use curves::Curve;
use results::{Figures, Results, Round};
use std::num::NonZeroUsize;
use std::path::Path;
use std::time::Duration;
use verdict::Verdict;

/// The start of a cluster takes much more CPU time than its load. So the steps of a batch don't start at the same moment.
const BETWEEN_STARTS: Duration = Duration::from_secs(2);

/// The options of a run.
pub struct Options<'a> {
    /// The server that is judged, and the one that it is compared with.
    pub servers: &'a [Target; 2],
    /// The program that is built from `tests/compatibility/clients/go/limits`.
    pub clients: &'a Path,
    /// The directory for results, plots and logs.
    pub directory: &'a Path,
    /// If empty, all steps of each curve are run.
    pub steps: Vec<u64>,
    /// The most rounds of a step. With fewer than [`ROUNDS`], steps may stay in doubt.
    pub rounds: usize,
    /// The number of steps that run at the same time in curves that need little CPU time. Each has two clusters.
    pub parallel: NonZeroUsize,
}

/// Measures the curves that the patterns select. Returns whether the first server has passed in all of them.
pub fn run(patterns: &[&str], options: &Options<'_>) -> Result<bool, BoxError> {
    let curves = curves::select(patterns)?;
    for curve in &curves {
        if let Some(step) = options.steps.iter().find(|step| !curve.steps.contains(step)) {
            return Err(format!("{} has no step {step}; its steps are {:?}", curve.name, curve.steps).into());
        }
    }
    let mut programs = options.servers.iter().map(|server| server.binary.as_path()).chain([options.clients]);
    if let Some(missing) = programs.find(|program| !program.is_file()) {
        return Err(format!("there is no program {}", missing.display()).into());
    }
    std::fs::create_dir_all(options.directory)?;
    let mut has_passed = true;
    for curve in &curves {
        let results = measure(curve, options).map_err(|why| format!("{}: {why}", curve.name))?;
        has_passed &= report::print_curve(curve, &results);
        report::write_files(options.directory)?;
    }
    Ok(has_passed)
}

/// Replaces the stored results of the chosen steps, and keeps those of the others.
fn measure(curve: &Curve, options: &Options<'_>) -> Result<Results, BoxError> {
    let servers = options.servers.each_ref().map(|server| server.name.clone());
    let stored = Results::load(options.directory, curve)?.filter(|stored| stored.servers == servers);
    let mut results = stored.unwrap_or_else(|| Results::new(servers, curve));
    let is_chosen = |step: &u64| options.steps.is_empty() || options.steps.contains(step);
    results.steps.iter_mut().filter(|step| is_chosen(&step.value)).for_each(|step| step.rounds.clear());
    loop {
        let in_doubt = Verdict::of(&results.steps).in_doubt;
        let due = results.steps.iter_mut().filter(|step| is_chosen(&step.value) && step.rounds.len() < options.rounds);
        let due = Vec::from_iter(due.filter(|step| step.rounds.is_empty() || in_doubt.contains(&step.value)));
        if due.is_empty() {
            return Ok(results);
        }
        let rounds = run_rounds(curve, &Vec::from_iter(due.iter().map(|step| step.value)), options)?;
        due.into_iter().zip(rounds).for_each(|(step, round)| step.rounds.push(round));
        results.save(options.directory, curve)?;
    }
}

/// Runs a round of each step.
fn run_rounds(curve: &Curve, steps: &[u64], options: &Options<'_>) -> Result<Vec<Round>, BoxError> {
    let experiments =
        Vec::from_iter(steps.iter().flat_map(|step| options.servers.iter().map(|server| (*step, server))));
    // The two experiments of a round start together, or follow each other. So they meet the same machine.
    let batch_size = if curve.fault.needs_whole_machine() { 1 } else { 2 * options.parallel.get() };
    let mut figures = Vec::new();
    for batch in experiments.chunks(batch_size) {
        let outcomes = std::thread::scope(|scope| {
            let start = |(index, &(step, server)): (u32, _)| {
                scope.spawn(move || {
                    std::thread::sleep(index / 2 * BETWEEN_STARTS);
                    run_experiment(curve, step, server, options)
                })
            };
            let threads = Vec::from_iter((0..).zip(batch).map(start));
            threads
                .into_iter()
                .map(|thread| thread.join().expect("an experiment does not panic"))
                .collect::<Result<Vec<_>, _>>()
        });
        figures.extend(outcomes?);
    }
    Ok(figures.as_chunks().0.to_vec())
}

/// Tries twice, because the set-up can fail on a busy machine. Failed requests are a result, and never cause a second try.
fn run_experiment(curve: &Curve, step: u64, server: &Target, options: &Options<'_>) -> Result<Figures, BoxError> {
    let title = format!("{} at {step}, {}", curve.name, server.name);
    let logs = options.directory.join(format!("logs/{}-{step}-{}", curve.name, server.name));
    let run = || experiment::run_isolated(curve, step, &server.binary, options.clients, &logs);
    let figures = run().or_else(|why| {
        eprintln!("{title}: no result, trying once more: {why}");
        run().map_err(|why| format!("step {step}, {}: {why}", server.name))
    })?;
    eprintln!("{title}: {} of {} requests failed", figures.failed, figures.requests);
    Ok(figures)
}
