//! Transports on the loopback interface: with each other, with invalid input, and with etcd.

#![allow(clippy::unwrap_used, clippy::let_underscore_must_use, reason = "helpers of tests")]

mod bad_input;
mod client;
mod etcd;
mod handshakes;
mod snapshot;
mod snapshot_cuts;
mod test_peer;
mod transport;
