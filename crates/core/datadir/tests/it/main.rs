//! Tests that start a member from a data directory, or run a tool on one. They cover this crate, and the parts of `node`
//! that access the disk. They form one program, so that they are linked once.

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
