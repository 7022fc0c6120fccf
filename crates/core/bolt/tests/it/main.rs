//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod bbolt;
mod checker;
mod checksums;
mod commits;
mod common;
mod copies;
mod damage;
mod editing;
mod erasing;
mod faults;
mod fixtures;
mod malformed_trees;
mod model;
mod opening;
mod power;
mod reading_ahead;
mod salvage;
mod shrink_steps;
mod space;
mod transactions;
mod waiting;
