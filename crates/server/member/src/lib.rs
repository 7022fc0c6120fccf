//! The member: the threads that carry out the decisions of `node`, and [`handle::MemberHandle`], by which services use
//! them.
//!
//! The driver owns the node. The log writer, the applier, the committer and the purger carry out its actions, each on a
//! thread of its own. Driver, log writer and applier are combiners (`runtime::combiner`): another thread may run them
//! when it has work for them. No thread holds a lock while it waits.

pub mod active_calls;
mod applier;
pub mod archive_feed;
pub mod caller_gone;
pub mod cleanups;
mod committer;
pub mod context;
pub mod defrag;
pub mod driver;
pub mod failure;
pub mod granted_locks;
pub mod handle;
pub mod inbox;
pub mod leader_jobs;
mod learner_questions;
pub mod limits;
mod log_writer;
mod members_without_v2;
pub mod monitor;
mod old_log;
mod outbox;
pub mod pins;
pub mod replies;
pub mod snapshots;
pub mod start;
pub mod startup;
pub mod v2;

pub use monitor::Operations;
