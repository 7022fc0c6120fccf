//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod alone;
mod commits;
mod common;
mod downgrade;
mod install;
mod join;
mod membership;
mod mixtures;
mod own_files;
mod reference;
mod skipping;
mod space;
mod starts;
mod tools;
