//! Counts of what has really happened. An action may have had no effect, so only they show what runs have covered.

use std::collections::BTreeMap;

use crate::action::Program;
use crate::generator::Abilities;

pub type Counts = BTreeMap<&'static str, u64>;

/// Events that any backend must have seen after many seeds.
const COMMON: [&str; 15] = [
    "cluster founded",
    "write acknowledged",
    "lease renewed",
    "members compared",
    "writes checked",
    "settings checked",
    "voter added",
    "voter removed",
    "partition",
    "frozen",
    "killed",
    "whole by itself",
    "remedy named",
    "whole after tidying up",
    "majority lost",
];

/// Events with the task that brings them about.
const OF_TASKS: [(&str, &str); 14] = [
    ("flags", "flags differ"),
    ("wipe", "wiped"),
    ("clone", "cloned"),
    ("swap", "swapped"),
    ("roll back", "rolled back"),
    ("twin", "twin started"),
    ("dns", "DNS changed"),
    ("redeploy", "two clusters answer"),
    ("scale up", "size set"),
    ("pause", "autopilot paused"),
    ("copy keys", "keys copied"),
    ("delete keys", "keys deleted"),
    ("restore", "cluster restored"),
    ("force", "new cluster forced"),
];

/// The events that a long run with these abilities must have counted.
pub fn expected_events(abilities: &Abilities) -> Vec<&'static str> {
    let of_tasks = OF_TASKS.iter().filter(|(task, _)| abilities.supports(task)).map(|(_, event)| *event);
    let of_programs = abilities.programs.iter().map(|program| beside(*program));
    let of_doctor =
        ["doctor judged", "advice followed", "some packets lost"].into_iter().filter(|_| abilities.has_doctor);
    COMMON.into_iter().chain(of_tasks).chain(of_programs).chain(of_doctor).collect()
}

/// The event that a current member was compared with one that runs this program.
pub(crate) fn beside(program: Program) -> &'static str {
    match program {
        Program::Current => "members compared",
        Program::Previous => "compared with the last release",
        Program::Etcd35 => "compared with etcd 3.5",
        Program::Etcd37 => "compared with etcd 3.7",
    }
}
