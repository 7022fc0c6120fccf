//! The integration tests of this crate, in one program, which is linked once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod describe;
mod driven;
mod elections;
mod etcd_scripts;
mod harness;
mod hostile_peers;
mod membership;
mod own_scripts;
mod raw_node;
mod replication;
mod safety;
mod shortcuts;
mod sim;
