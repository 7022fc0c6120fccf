//! Runs many seeds side by side, and reports and shortens those that fail.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use nonpoison::Mutex;
use operator::{Abilities, Action, Program, expected_events, format_actions, generate, shrink};

use crate::backend::AUTH_ENABLED;
use crate::isolated::{self, Counts, Verdict};
use crate::options::{Extent, Options};
use crate::{BoxError, flags};

/// Several seeds have tested nothing without these.
const BASIC_EVENTS: [&str; 7] = [
    "cluster founded",
    "write acknowledged",
    "lease renewed",
    "instance looked up",
    "members compared",
    "writes checked",
    "settings checked",
];

/// An action of a list that can be replayed and shortened.
pub trait Script: Clone {
    /// The options with which this program reads such a list.
    const OPTIONS: &[&str];

    fn format(actions: &[Self]) -> String;

    fn shrink(actions: Vec<Self>, still_fails: impl FnMut(&[Self]) -> bool) -> Vec<Self>;
}

impl Script for Action {
    const OPTIONS: &[&str] = &[];

    fn format(actions: &[Action]) -> String {
        format_actions(actions)
    }

    fn shrink(actions: Vec<Action>, still_fails: impl FnMut(&[Action]) -> bool) -> Vec<Action> {
        shrink(actions, usize::MAX, still_fails)
    }
}

#[derive(Default)]
struct Totals {
    seeds: usize,
    failed_seeds: Vec<u64>,
    counts: Counts,
}

/// Returns whether all seeds have passed, and the expected events have happened.
pub fn run_seeds(options: &Options) -> Result<bool, BoxError> {
    let abilities = Abilities {
        flags: flags::choices(options.is_production)?,
        programs: options.programs.others(),
        can_damage: true,
        has_doctor: true,
        has_archive: options.is_production,
        ..Abilities::default()
    };
    let expected = match options.extent {
        // A single seed may have one member, or only members of etcd.
        Extent::Seeds(..5) => vec!["write acknowledged"],
        Extent::Seeds(_) => BASIC_EVENTS.to_vec(),
        Extent::Time(_) if options.is_production => [expected_events(&abilities), vec![AUTH_ENABLED]].concat(),
        Extent::Time(_) => expected_events(&abilities),
    };
    run_generated(options, |seed| generate(seed, &abilities), &expected)
}

/// The same for any generator.
pub fn run_generated<A: Script>(
    options: &Options,
    generate: impl Fn(u64) -> Vec<A> + Sync,
    expected: &[&str],
) -> Result<bool, BoxError> {
    let began = Instant::now();
    let seeds_taken = AtomicU64::new(0);
    let totals = Mutex::new(Totals::default());
    let work = || -> Result<(), BoxError> {
        loop {
            let number = seeds_taken.fetch_add(1, Ordering::Relaxed);
            let is_over = match options.extent {
                Extent::Seeds(count) => number >= count,
                Extent::Time(duration) => began.elapsed() >= duration,
            };
            if is_over {
                return Ok(());
            }
            let seed = options.first_seed + number;
            let verdict = run_and_report(options, &format!("seed {seed}"), &generate(seed))?;
            totals.lock().add(seed, verdict);
        }
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..options.jobs).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;
    Ok(totals.into_inner().report(expected))
}

pub fn replay_actions(options: &Options, actions: &[Action]) -> Result<bool, BoxError> {
    let lacks = |program: &Program| !options.programs.has(*program);
    let lacks_program = |action: &Action| match action {
        Action::Bootstrap(program, _) => lacks(program),
        Action::Downgrade(_) => lacks(&Program::Previous),
        _ => false,
    };
    if actions.iter().any(lacks_program) {
        return Err("the actions need a program that no option names".into());
    }
    replay(options, actions)
}

pub fn replay<A: Script>(options: &Options, actions: &[A]) -> Result<bool, BoxError> {
    let verdict = run_and_report(options, "replay", actions)?;
    println!("{}", verdict.trace);
    Ok(verdict.failure.is_none())
}

/// Prints the result at once, and after a failure also a shorter list of actions.
pub fn run_and_report<A: Script>(options: &Options, title: &str, actions: &[A]) -> Result<Verdict, BoxError> {
    let began = Instant::now();
    let run = isolated::Run::new(title)?;
    let verdict = run.perform(options, actions)?;
    let secs = began.elapsed().as_secs();
    let Some((check, detail)) = &verdict.failure else {
        println!("ok     {title}: {} actions, {secs} s", actions.len());
        return Ok(verdict);
    };
    let actions = &actions[..verdict.actions_begun];
    println!(
        "FAILED {title} after {secs} s: it does not hold that {check}: {detail}\n  logs: {}\n  {}",
        run.keep_logs().display(),
        replay_options(options, actions),
    );
    if !options.shrink_for.is_zero() {
        let shortened = shorten(options, actions, check);
        let lengths = format!("{} of {} actions", shortened.len(), actions.len());
        println!("{title} also fails with {lengths}:\n  {}", replay_options(options, &shortened));
    }
    Ok(verdict)
}

fn replay_options<A: Script>(options: &Options, actions: &[A]) -> String {
    format!("{} '{}'", [options.for_replay(A::OPTIONS), vec!["--replay"]].concat().join(" "), A::format(actions))
}

fn shorten<A: Script>(options: &Options, actions: &[A], check: &str) -> Vec<A> {
    let deadline = Instant::now() + options.shrink_for;
    A::shrink(actions.to_vec(), |candidate| {
        if Instant::now() > deadline {
            return false;
        }
        match isolated::Run::new("shrink").and_then(|run| run.perform(options, candidate)) {
            Ok(verdict) => verdict.failure.is_some_and(|(broken, _)| broken == check),
            Err(error) => {
                println!("a shorter list could not run: {error}");
                false
            }
        }
    })
}

impl Totals {
    fn add(&mut self, seed: u64, verdict: Verdict) {
        self.seeds += 1;
        self.failed_seeds.extend(verdict.failure.map(|_| seed));
        for (event, count) in verdict.counts {
            *self.counts.entry(event).or_default() += count;
        }
    }

    fn report(&self, expected: &[&str]) -> bool {
        self.counts.iter().for_each(|(event, count)| println!("{count:8} {event}"));
        let missing: Vec<_> = expected.iter().filter(|event| !self.counts.contains_key(**event)).collect();
        if !missing.is_empty() {
            println!("FAILED: these events have never happened: {missing:?}");
        }
        println!("{} seeds, of which these have failed: {:?}", self.seeds, self.failed_seeds);
        missing.is_empty() && self.failed_seeds.is_empty()
    }
}
