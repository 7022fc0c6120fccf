//! Measures servers under load and compares them.
//!
//! A [`cluster`] runs the servers. [`load`] puts a number of clients ([`client`]) on it, which send requests over a small gRPC client
//! ([`grpc`]), in a closed loop (a client sends its next request after the last response) or an open one (at a constant rate). A
//! [`measurement`] puts one or more loads on a cluster and returns figures. [`rows`] names the measurements of docs/performance.md,
//! and [`table`] prints their figures side by side. A [`sweep`] repeats a measurement at growing sizes and draws the results with
//! [`plot`]. [`auth`] measures the cost of authentication, and [`overload`] what one caller can do to the others.
//! [`failover`] measures what clients notice when a member fails, and [`limits`] which server breaks first as things get worse.
//! [`interfaces`] compares the CPU time of every call and command.
//!
//! [`micro`] is a program of its own: it counts the instructions of small pieces of code. [`usage`] reads the resources that a process
//! has used. [`echo`] is a minimal gRPC server to compare with.

pub mod auth;
mod cgroup;
pub mod client;
pub mod cluster;
pub mod echo;
pub mod failover;
pub mod grpc;
pub mod interfaces;
pub mod limits;
mod link;
pub mod load;
pub mod measurement;
mod metrics;
pub mod micro;
mod objects;
pub mod overload;
mod page_cache;
pub mod pattern;
pub mod plot;
mod priority;
mod production;
mod quiet_disk;
pub mod rows;
pub mod sweep;
mod system;
pub mod table;
pub mod usage;

/// Any error that ends the program.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
