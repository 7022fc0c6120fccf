//! Runs [`operator::answers`] on real processes. The client that writes is etcd's `etcdctl`.

mod cluster;
mod run;

use std::path::Path;

use operator::can_stop::{Step, format_steps, generate, parse_steps};

use self::cluster::Cluster;
use crate::BoxError;
use crate::campaign::{self, Script};
use crate::isolated::Verdict;
use crate::options::{Extent, Options};

/// What several seeds must have tested.
const BASIC_EVENTS: [&str; 2] = ["can-stop: yes", "can-stop: no"];
/// What a long run must have tested too.
const FURTHER_EVENTS: [&str; 13] = [
    "login",
    "may fail: 1",
    "may fail: 2",
    "may fail: fewer",
    "can-stop: yes to the remedy",
    "can-stop: yes in a rolling restart",
    "doctor: no false finding",
    "doctor: names the stopped member",
    "acted beside a fault: Cut",
    "acted beside a fault: OneWay",
    "acted beside a fault: Large",
    "acted beside a fault: full disk",
    "acted beside a fault: hung disk",
];

impl Script for Step {
    const OPTIONS: &[&str] = &["--can-stop"];

    fn format(steps: &[Step]) -> String {
        format_steps(steps)
    }

    fn shrink(steps: Vec<Step>, still_fails: impl FnMut(&[Step]) -> bool) -> Vec<Step> {
        operator::minimise(steps, still_fails)
    }
}

/// Returns whether all seeds have passed, and the expected events have happened.
pub fn run_seeds(options: &Options) -> Result<bool, BoxError> {
    let expected = match options.extent {
        Extent::Seeds(..3) => Vec::new(),
        Extent::Seeds(_) => BASIC_EVENTS.to_vec(),
        Extent::Time(_) => [&BASIC_EVENTS[..], &FURTHER_EVENTS].concat(),
    };
    campaign::run_generated(options, generate, &expected)
}

/// Runs one sequence in namespaces of its own.
pub fn judge(options: &Options, folder: &Path, text: &str) -> Result<Verdict, BoxError> {
    let steps = parse_steps(text)?;
    run::run(Cluster::new(options, folder, &steps)?, &steps)
}
