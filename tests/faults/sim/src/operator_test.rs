//! `sim --operator`: runs seeds of the operator test, and shortens the actions of those that fail.

use std::ops::Range;
use std::process::ExitCode;

use operator::{Action, Counts, expected_events, format_actions, generate, shrink};
use sim::{MACHINE_EVENTS, abilities, run_actions};

/// This many seeds have every kind of event.
const COVERING_SEEDS: usize = 300;
/// Shortening takes as long as this many runs, so only the first failures get it.
const SHRINK_TRIES_MAX: usize = 200;
const SHRUNK_FAILURES_MAX: usize = 3;

/// `given` replaces the generated actions. A single seed prints its trace.
pub fn run(seeds: Range<u64>, given: Option<Vec<Action>>) -> ExitCode {
    let abilities = abilities();
    let count = seeds.clone().count();
    let mut total = Counts::new();
    let mut failed = Vec::new();
    for seed in seeds.clone() {
        let mut actions = given.clone().unwrap_or_else(|| generate(seed, &abilities));
        let report = run_actions(seed, &actions);
        if count == 1 {
            println!("{}", report.trace.join("\n"));
        }
        report.counts.into_iter().for_each(|(event, times)| *total.entry(event).or_default() += times);
        let Some(failure) = report.failure else { continue };
        println!("seed {seed}: FAILED: {failure}");
        if given.is_none() && failed.len() < SHRUNK_FAILURES_MAX {
            actions.truncate(report.actions_begun);
            let has_same_failure_reason =
                |part: &[Action]| run_actions(seed, part).failure.is_some_and(|it| it.check == failure.check);
            let short = format_actions(&shrink(actions, SHRINK_TRIES_MAX, has_same_failure_reason));
            println!("  replay: cargo run -p sim -- --operator --seed {seed} --actions '{short}'");
        }
        failed.push(seed);
    }
    println!("what happened in them: {total:?}");
    let mut missing = [expected_events(&abilities), MACHINE_EVENTS.into()].concat();
    let must_cover = count >= COVERING_SEEDS && given.is_none();
    missing.retain(|event| must_cover && total.get(event).is_none_or(|times| *times == 0));
    if !missing.is_empty() {
        println!("FAILED: never happened in so many seeds, so nothing is known of it: {missing:?}");
    }
    println!("{count} seeds from {}: {} failed {failed:?}", seeds.start, failed.len());
    if count > 0 && failed.is_empty() && missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
