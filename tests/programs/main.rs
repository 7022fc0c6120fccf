//! Tests of the three programs as child processes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod activity;
mod auth;
mod cluster;
mod common;
mod compatibility;
mod console;
mod defrag;
mod discovery;
mod encodings;
mod gateway;
mod half_closed;
mod key_index;
mod logs;
mod metrics;
mod overload;
mod proxies;
mod queues;
mod quota;
mod renewals;
mod search;
mod serve;
mod snapshot_backlog;
mod snapshot_timeout;
mod snapshots;
mod sorting;
mod stopping;
mod tools;
mod traces;
mod unread;
mod usage;
mod version;
mod watches;
mod web_pages;
mod wire;

use std::path::Path;

/// The directory of the three programs.
fn programs() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_etcd")).parent().expect("a program lies in a directory")
}
