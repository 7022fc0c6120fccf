//! The operator test: a careless operator works on a cluster, and checks compare the result with what it did.
//!
//! This crate has no clock, files, processes or dependencies. A [`Backend`] provides the machines and the time, so the
//! same actions and checks run in the simulation and on real processes.

mod action;
mod backend;

pub use action::{Action, Command, DiskChange, Flags, MACHINES_MAX, Machine, Machines, Program, Signal, Source, Tool};
pub use backend::{
    Backend, ClientEvent, DEAD_AFTER, LEASE_TTL, Member, MemberState, Network, Observation, Outcome, STABLE_AFTER,
    Setup, StartMode,
};

/// What a backend can do, beyond the actions that all must support.
#[derive(Clone, Debug, Default)]
pub struct Abilities {
    /// The flags that may vary, each with values that are harmless on their own.
    pub flags: Vec<(String, Vec<String>)>,
    /// The programs other than the current one.
    pub programs: Vec<Program>,
    /// The names of tasks that the generator must leave out.
    pub unsupported_tasks: Vec<&'static str>,
}
