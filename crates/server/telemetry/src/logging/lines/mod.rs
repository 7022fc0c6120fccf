//! The lines that operators search for, with etcd's messages and fields.
//!
//! There is one function for each message. The log level decides whether the message is written.

pub mod archive;
mod bootstrap;
mod configuration;
mod corruption;
mod running;
mod starting;
mod trace;

pub use bootstrap::*;
pub use configuration::*;
pub use corruption::*;
pub use running::*;
pub use starting::*;
pub use trace::*;

use super::Value;

fn path(path: &std::path::Path) -> Value<'static> {
    path.to_string_lossy().into_owned().into()
}
