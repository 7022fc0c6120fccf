//! End-to-end tests of the programs, many of them in comparison with etcd. The programs in `src/bin` start servers as
//! child processes on loopback and run the tests of these modules.

pub mod arguments;
pub mod auth;
pub mod cluster;
pub mod crash;
pub mod differential;
pub mod hostile;
pub mod process;
pub mod raw;
pub mod upgrade;
pub mod v2;
pub mod workload;

/// Any error that ends a test.
pub type BoxError = Box<dyn std::error::Error>;
