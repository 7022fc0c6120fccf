//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod auth;
mod client;
mod example;
mod fake;
