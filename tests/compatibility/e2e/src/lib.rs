//! End-to-end tests of the programs, many of them in comparison with etcd. The subcommands of the program `e2e`
//! (`src/commands`) run them. Servers are child processes, on loopback or in network namespaces.

pub mod auth;
pub mod cluster;
pub mod crash;
pub mod differential;
pub mod hostile;
pub mod raw;
mod tally;
pub mod upgrade;
pub mod v2;
pub mod workload;

/// Any error that ends a test.
pub type BoxError = Box<dyn std::error::Error>;
