//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod aside;
mod common;
mod damage;
mod fuzz_decoders;
mod limits;
mod marks;
mod member_dir;
mod power_loss;
mod reading;
mod real_logs;
mod recovery;
mod reference;
mod scrub;
mod skip_conditions;
mod skipping;
mod snapshots;
mod tail;
mod targets;
mod writing;
