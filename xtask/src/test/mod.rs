//! `cargo xtask test`: runs the suites of [`table`] side by side, and reports all failures at the end.
//!
//! [`schedule`] and [`verdict`] decide and touch nothing. [`machine`] and [`process`] know the files and the processes.

mod machine;
mod process;
mod schedule;
mod suite;
mod table;
mod verdict;

use crate::BoxError;
use machine::Machine;
use process::Processes;
use schedule::{Job, Schedule, Step};
use std::fmt::Display;
use std::io::Write;
use std::time::Instant;
use suite::{Form, Part, Suite};
use verdict::{Counts, Outcome, Verdict};

const USAGE: &str = "usage: cargo xtask test [NAME...] [--full] [--part=2/4] [--strict] [--list]";

#[derive(Default)]
struct Options<'a> {
    names: Vec<&'a str>,
    full: bool,
    part: Option<Part>,
    /// A skip counts as a failure.
    strict: bool,
    list: bool,
}

/// Returns whether no suite has failed.
pub fn run(words: &[&str]) -> Result<bool, BoxError> {
    if words.iter().any(|word| matches!(*word, "--help" | "-h")) {
        say(USAGE);
        return Ok(true);
    }
    let options = parse(words)?;
    let table = table::suites();
    if let Some(name) = options.names.iter().find(|name| table.iter().all(|suite| suite.name != **name)) {
        return Err(format!("there is no suite {name}; `cargo xtask test --list` names them").into());
    }
    if options.list {
        let is_listed = |suite: &&Suite| options.names.is_empty() || options.names.contains(&suite.name);
        table.iter().filter(is_listed).for_each(say);
        return Ok(true);
    }
    let began = Instant::now();
    let machine = Machine::examine()?;
    let mut report = Report { options: &options, machine: &machine, began, outcomes: Vec::new() };
    let mut runnable = Vec::new();
    let mut selected = suite::select(&table, &options.names, options.full);
    if let Some(part) = options.part {
        selected = part.of(selected);
    }
    for (suite, form) in selected {
        match suite.needs_of(form).into_iter().find_map(|need| machine.lacks(need)) {
            Some(reason) => report.add(Outcome::not_run(suite.name, reason)),
            None => runnable.push((suite, form)),
        }
    }
    execute(&suite::with_builds(&table, runnable, options.full), &machine, &mut report)?;
    Ok(report.finish())
}

/// Prints a line. If nobody reads it, as after `| head`, the run ends, and the suites with it.
fn say(line: impl Display) {
    if writeln!(std::io::stdout(), "{line}").is_err() {
        std::process::exit(1);
    }
}

fn parse<'a>(words: &[&'a str]) -> Result<Options<'a>, BoxError> {
    let mut options = Options { strict: std::env::var("CI").is_ok_and(|value| value == "true"), ..Options::default() };
    for &word in words {
        match word {
            "--full" => options.full = true,
            "--strict" => options.strict = true,
            "--list" => options.list = true,
            _ if word.starts_with('-') => {
                options.part = Some(word.strip_prefix("--part=").and_then(Part::parse).ok_or(USAGE)?);
            }
            name => options.names.push(name),
        }
    }
    Ok(options)
}

fn execute(suites: &[(&Suite, &Form)], machine: &Machine, report: &mut Report) -> Result<(), BoxError> {
    let jobs = suites.iter().map(|(suite, form)| Job::of(suite, form)).collect();
    let mut schedule = Schedule::new(jobs, machine.capacity());
    let mut processes = Processes::new(machine);
    say(format!("running {} suites; their logs are in {}", suites.len(), machine.logs.display()));
    loop {
        match schedule.next_step() {
            Step::Start(name) => {
                let (suite, form) = suites.iter().find(|(suite, _)| suite.name == name).expect("a scheduled suite");
                processes.start(suite, form)?;
            }
            Step::GiveUp { name, build } => {
                report.add(Outcome::not_run(name, format!("needs {build}, which is missing")))
            }
            Step::Wait => {
                let outcome = processes.wait_for_one()?;
                schedule.finish(outcome.name, outcome.verdict == Verdict::Passed);
                report.add(outcome);
            }
            Step::Done => return Ok(()),
        }
    }
}

/// Prints a line for each suite as it ends, and the details of those that did not pass at the end.
struct Report<'a> {
    options: &'a Options<'a>,
    machine: &'a Machine,
    began: Instant,
    outcomes: Vec<Outcome>,
}

impl Report<'_> {
    fn add(&mut self, mut outcome: Outcome) {
        if self.options.strict {
            outcome.verdict = outcome.verdict.strict();
        }
        let secs = self.began.elapsed().as_secs();
        say(format!("{:3}:{:02}  {outcome}", secs / 60, secs % 60));
        self.outcomes.push(outcome);
    }

    fn finish(self) -> bool {
        let full = if self.options.full { " --full" } else { "" };
        let strict = if self.options.strict { " --strict" } else { "" };
        let round =
            std::env::var("QUORATE_SEED_ROUND").map_or(String::new(), |round| format!("QUORATE_SEED_ROUND={round} "));
        let is_failure = |outcome: &&Outcome| matches!(outcome.verdict, Verdict::Failed(_));
        for outcome in self.outcomes.iter().filter(is_failure).filter(|outcome| !outcome.tail.is_empty()) {
            say(format!("\n=== the end of {}\n{}", self.machine.log(outcome.name).display(), outcome.tail));
        }
        say("");
        for outcome in self.outcomes.iter().filter(|outcome| outcome.verdict != Verdict::Passed) {
            say(format!("{outcome}\n        repeat: {round}cargo xtask test {}{full}{strict}", outcome.name));
        }
        let counts = Counts::of(&self.outcomes);
        say(&counts);
        counts.failed == 0
    }
}
