//! The Lock and Election services. Both queue keys under a common prefix.

pub mod election;
pub mod lock;
pub mod queue;
mod release;
