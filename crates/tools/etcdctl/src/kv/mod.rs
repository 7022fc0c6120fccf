//! Commands on keys, their history and leases.

pub mod compaction;
pub mod del;
pub mod get;
pub mod lease;
pub mod put;
pub mod txn;
pub mod watch;
