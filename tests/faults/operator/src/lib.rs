//! The operator test: a careless operator works on a cluster, and checks compare the result with what it did.
//!
//! This crate has no clock, files, processes or dependencies. A [`Backend`] provides the machines and the time, so the
//! same actions and checks run in the simulation and on real processes.
//!
//! | to add | change |
//! |---|---|
//! | something that operators do | a function and its row in `generator/tasks.rs` |
//! | a step that no [`Action`] has | its variant, its text in `text.rs`, and its arm in `runner/perform.rs` |
//! | a check | a function and its row in `checks/mod.rs` |
//! | a destructive action | a variant of `Harm` in `record/harm.rs`, with the promises that it ends |
//!
//! [`procedures`] is a second generator, for what people do to the files. Its oracle is etcd. [`can_stop`] is a third,
//! which does what `can-stop` and `doctor` say is safe.

mod action;
mod backend;
pub mod can_stop;
mod checks;
pub mod damage;
mod events;
mod flags;
mod generator;
pub mod procedures;
mod record;
mod runner;
mod shrink;
mod text;

pub use action::{
    Action, Command, DiskChange, Flags, Loss, MACHINES_MAX, Machine, Machines, Program, Signal, Source, Tool,
};
pub use backend::{
    Advice, Backend, ClientEvent, DEAD_AFTER, LEASE_TTL, Member, MemberState, Network, Observation, Outcome,
    STABLE_AFTER, Service, Setup, StartMode,
};
pub use checks::Failure;
pub use events::{Counts, expected_events};
pub use flags::{FlagType, flag_values};
pub use generator::{Abilities, generate};
pub use runner::{Report, run};
pub use shrink::{minimise, shrink};
pub use text::{format_actions, parse_actions};
