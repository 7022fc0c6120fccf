//! Turns the configuration and the data directory into a member that is ready to run.

pub mod bootstrap_defrag;
pub mod data_dir;
mod forwarding;
pub mod joining;
mod memory_lock;
pub mod metered_disk;
pub mod open;
pub mod options;
mod warm_cache;

use datadir::boot::BootError;
use discovery::{DiscoveryError, LookupError};

/// Why a member can't start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Boot(#[from] BootError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error(transparent)]
    Resolver(#[from] LookupError),
    #[error(transparent)]
    Options(config::ConfigError),
    #[error("failed to start a thread: {0}")]
    Thread(#[from] std::io::Error),
}
