//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod aside;
mod common;
mod damage;
mod fuzz_decoders;
mod limits;
mod member_dir;
mod power_loss;
mod real_logs;
mod reference;
mod skipping;
mod tail;
mod targets;
