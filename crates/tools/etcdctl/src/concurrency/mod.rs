//! Distributed locks and leader election.

pub mod elect;
pub mod lock;
