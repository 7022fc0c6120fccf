//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod auth;
mod common;
mod compares;
mod damage;
mod deferred;
mod digests;
mod fuzz_decoders;
mod generate;
mod local_settings;
mod maintenance;
mod opening;
mod readers;
mod reference;
mod replay;
mod requests;
mod rules;
mod scripts;
mod targets;
mod versions;
