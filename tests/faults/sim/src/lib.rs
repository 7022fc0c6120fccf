//! Simulates whole clusters on one thread from a seed. The members run the real code of `node`, `state`, `mvcc`, `wal`
//! and `bolt`; network, disks, clocks and faults are simulated. Checkers verify the behaviour of the members and the
//! responses to clients.
//!
//! The same seed leads to the same run. A failed run panics; program and tests print its seed.

mod archiving;
mod check;
mod client;
mod comparisons;
mod coverage;
mod differences;
mod driver;
mod event_counts;
mod faults;
mod machines;
mod maintenance;
mod member;
mod messages;
mod model;
mod network;
mod operator;
mod options;
mod progress;
mod queues;
mod repair;
mod scenario;
mod schedule;
mod simulation;
mod slow_disks;
mod watcher;

pub use self::operator::Change;
pub use check::WatchFilter;
pub use coverage::Coverage;
pub use event_counts::{EventCounts, EventKind};
pub use machines::{MACHINE_EVENTS, abilities, run_actions};
pub use options::{EntryKind, InjectedBug, Options};
pub use progress::check_progress;
pub use scenario::{Call, CallResult, Scenario};
use simulation::Simulation;
pub use slow_disks::check_slow_disks;

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub summary: String,
    pub counts: EventCounts,
    /// How often each event of the archive occurred; empty without an archive.
    pub archive_counts: std::collections::BTreeMap<&'static str, u64>,
}

/// Executes a run and returns its result. Panics if a check fails.
pub fn run(options: Options) -> Report {
    let mut simulation = Simulation::new(options);
    simulation.run();
    let archive_counts = simulation.archiving.take().map(|archiving| archiving.counts).unwrap_or_default();
    Report { summary: simulation.summary(), counts: simulation.counts(), archive_counts }
}

/// Like [`run`], but returns a failed check as an error. The panic hook still prints its message.
pub fn try_run(options: Options) -> Result<Report, String> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run(options))).map_err(|panic| panic_text(&*panic))
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default()
}
