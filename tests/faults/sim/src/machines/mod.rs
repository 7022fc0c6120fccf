//! The operator test (`tests/faults/operator`) on simulated machines.
//!
//! The rest of this crate has one cluster, with one disk for each member. Here a machine has an address and a directory,
//! and any number of clusters may come of that. A process parses a real command line, and runs the real `node`, with the
//! real procedures of `datadir::joining` and the real decisions of `autopilot`. `server`, `autopilot_driver` and `transport` stand for
//! the server's code that waits for sockets, so a change of the requests there needs the same change here.

mod answers;
mod autopilot_driver;
mod backend;
mod clients;
mod compare;
mod flags;
mod join;
mod member;
mod removal;
mod requests;
mod server;
mod tasks;
mod transport;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use operator::{Action, Failure, Report};

use self::backend::SimulatedMachines;
pub use self::flags::abilities;
use crate::panic_text;

/// What many seeds must have had, beside the runner's events.
pub const MACHINE_EVENTS: [&str; 8] = [
    "data set aside",
    "earlier member removed",
    "founder agreed again",
    "power failure",
    "removal disputed",
    "snapshot installed",
    "states compared",
    "voter returned before a spare",
];

/// The seed decides delays, losses and what a power failure keeps.
pub fn run_actions(seed: u64, actions: &[Action]) -> Report {
    let mut machines = SimulatedMachines::new(seed);
    let mut report = catch_unwind(AssertUnwindSafe(|| operator::run(&mut machines, actions))).unwrap_or_else(|panic| {
        let failure = Some(Failure { check: "nothing panics", detail: panic_text(&*panic) });
        Report { counts: Default::default(), failure, trace: Vec::new(), actions_begun: actions.len() }
    });
    let mut world = machines.tasks.world();
    report.counts.append(&mut world.counts);
    report.counts.insert("states compared", world.comparison.comparisons);
    // Other failures follow from this one.
    if let Some(detail) = world.comparison.failure.take() {
        report.failure = Some(Failure { check: "the state depends on the log alone", detail });
    }
    report
}
