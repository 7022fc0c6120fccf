//! Runs [`operator::procedures`] on real processes: first on etcd, then on Quorate.

mod advice;
mod cluster;
mod files;
mod perform;
mod run;
mod service;

use std::path::Path;

use operator::Program;
use operator::procedures::{Exception, LAYOUTS, Step, format_steps, generate, parse_steps};

use self::cluster::Cluster;
use self::run::Outcome;
use crate::BoxError;
use crate::campaign::{self, Script};
use crate::configuration::Configuration;
use crate::isolated::Verdict;
use crate::network::Loopback;
use crate::options::{Extent, Options};
use crate::tools::Problem;

/// What must hold wherever it holds for etcd.
mod check {
    pub const STARTS: &str = "a member starts where etcd starts";
    pub const SERVES: &str = "every member takes reads and writes";
    pub const AGREES: &str = "the members agree";
    pub const DATA: &str = "the data is that of etcd, or newer";
    pub const TOOLS: &str = "a tool succeeds where etcd's succeeds";
    pub const NO_CRASH: &str = "no server crashes";
    pub const ADVICE: &str = "the command in a message works";
    pub const LAYOUT: &str = "mounts and links stay in use";
}

/// After a failure, etcd must pass this many more runs. Some procedures only work if the timing is lucky.
const CONFIRMATIONS: usize = 2;
/// With this many seeds, every kind of step and the common exceptions must occur.
const SEEDS_FOR_ALL_EVENTS: u64 = 300;

impl Script for Step {
    const OPTIONS: &[&str] = &["--procedures"];

    fn format(steps: &[Step]) -> String {
        format_steps(steps)
    }

    fn shrink(steps: Vec<Step>, still_fails: impl FnMut(&[Step]) -> bool) -> Vec<Step> {
        operator::minimise(steps, still_fails)
    }
}

/// Returns whether all seeds have passed, and the expected events have happened.
pub fn run_seeds(options: &Options) -> Result<bool, BoxError> {
    let mut expected = vec!["sequences that etcd has survived".to_owned(), "data: the same as etcd's".to_owned()];
    let seeds = match options.extent {
        Extent::Seeds(count) => count,
        Extent::Time(_) => SEEDS_FOR_ALL_EVENTS,
    };
    if seeds >= SEEDS_FOR_ALL_EVENTS {
        expected.extend((0..seeds).flat_map(generate).map(|step| format!("step: {}", step.kind())));
        let common = [Exception::DatabaseAhead, Exception::LogOverwritten, Exception::NoLog];
        expected.extend(common.map(|exception| format!("exception: {}", exception.name())));
    } else if seeds >= LAYOUTS.len() as u64 {
        expected.extend(LAYOUTS.map(|(layout, _)| format!("step: {}", Step::Layout(layout).kind())));
        expected.extend(["three-members", "copy", "restore saved"].map(|kind| format!("step: {kind}")));
    } else {
        // etcd may fail in each of a few sequences.
        expected.remove(0);
    }
    expected.sort();
    expected.dedup();
    campaign::run_generated(options, generate, &expected.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Runs one sequence in namespaces of its own.
pub fn judge(options: &Options, folder: &Path, text: &str) -> Result<Verdict, BoxError> {
    let steps = parse_steps(text)?;
    let loopback = Loopback::new(folder)?;
    let configuration = Configuration::new(options, folder)?;
    let run = |name: &str, steps: &[Step], oracle: Option<&Outcome>| {
        let program = if oracle.is_some() { Program::Current } else { Program::Etcd37 };
        let cluster = Cluster::new(program, &options.programs, &loopback, &configuration, folder.join(name), steps)?;
        run::run(cluster, steps, oracle)
    };
    let etcd = run("etcd", &steps, None)?;
    // Quorate owes nothing after etcd's last working cluster.
    let owed = etcd.checkpoints.keys().last().map_or(0, |last| last + 1);
    let mut ours = if owed > 0 { run("quorate", &steps[..owed], Some(&etcd))? } else { Outcome::default() };
    let mut events = vec!["sequences".to_owned()];
    events.push(match etcd.failure {
        None => "sequences that etcd has survived".to_owned(),
        Some((check, _)) => format!("sequences cut short, since etcd fails the check \"{check}\""),
    });
    if ours.failure.is_some() {
        let end = etcd.checkpoints.keys().find(|step| **step + 1 >= ours.steps_begun).map_or(owed, |step| step + 1);
        for number in 1..=CONFIRMATIONS {
            let again = run(&format!("etcd-again-{number}"), &steps[..end], None)?;
            if again.failure.is_some() && ours.failure.as_ref().is_some_and(|(check, _)| *check != check::NO_CRASH) {
                ours.failure = None;
                events.push("sequences in which both fail, but etcd not always".to_owned());
                break;
            }
        }
        ours.steps_begun = end;
    }
    ours.counts.extend(events.into_iter().map(|event| (event, 1)));
    Ok(Verdict {
        failure: ours.failure.map(|(check, detail)| (check.to_owned(), detail)),
        counts: ours.counts,
        trace: [etcd.trace, ours.trace].concat().join("\n"),
        actions_begun: ours.steps_begun,
    })
}
