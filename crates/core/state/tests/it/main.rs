//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod common;
mod fuzz_decoders;
mod generate;
mod local_settings;
mod readers;
mod reference;
mod replay;
mod rules;
mod scripts;
mod targets;
