//! Checkers for properties that must always hold. They panic with the violation; the runner adds the seed.

mod history;
mod leases;
mod raft;
mod watch;

pub use history::{History, Response};
pub use leases::LeaseCheck;
pub use raft::Consensus;
pub use watch::{WatchCheck, WatchFilter};
