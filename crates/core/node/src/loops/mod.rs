//! The steps of a member's four loops: driver, log writer, applier and committer. The server runs each loop on a thread, and
//! the simulation runs the same steps on its schedule. Both add only the queues, the waiting and the delivery of outputs.
//!
//! | loop | takes | returns |
//! |---|---|---|
//! | [`flush_node`] | [`crate::Event`]s, through [`crate::Node::handle`] | [`DriverOutput`] |
//! | [`LogLoop`] | [`LogMessage`]s | [`crate::Persisted`] |
//! | [`ApplierLoop`] | [`ApplierMessage`]s | [`crate::ApplierOutput`] |
//! | [`Job::run`] | [`Job`]s | an [`ApplierMessage`] |
//!
//! Each queue must keep its order, and must drop nothing.

mod applier;
mod committer;
mod driver;
mod log;

pub use self::applier::{ApplierLoop, ApplierMessage};
pub use self::committer::Job;
pub use self::driver::{DriverOutput, End, OldLogMessage, RoleChange, flush_node};
pub use self::log::{LogLoop, LogMessage};
