//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod alone;
mod applier;
mod commits;
mod common;
mod downgrade;
mod install;
mod join;
mod log_loop;
mod membership;
mod mixtures;
mod own_files;
mod receiver;
mod reference;
mod settings;
mod skipping;
mod space;
mod starts;
mod tools;
