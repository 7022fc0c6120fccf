//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod alone;
mod applier;
mod commits;
mod common;
mod crafted;
mod downgrade;
mod forced;
mod install;
mod join;
mod last_known;
mod log_loop;
mod membership;
mod mixtures;
mod offline;
mod own_files;
mod receiver;
mod reference;
mod refusals;
mod replacing;
mod restoring;
mod settings;
mod skipping;
mod space;
mod starts;
mod tools;
mod unused;
mod verdict_file;
mod verifying;
