//! The leader's view of the members: the configuration and the replication progress.

mod configuration;
mod inflights;
mod progress;

pub use configuration::Configuration;
pub use inflights::Inflights;
pub use progress::{Progress, ProgressMap, ProgressState};
