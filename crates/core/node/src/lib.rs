//! A cluster member as a state machine without I/O threads: raft, proposals, read index and lease deadlines.
//!
//! There are three parts. The caller drives them with the steps of [`loops`]; they block only on the disk that
//! they were given.
//! - [`Node`] takes [`Event`]s and the time, and returns [`Action`]s. It never accesses the disk.
//! - [`LogWriter`] owns the log. It writes [`LogBatch`]es and returns [`Persisted`].
//! - [`Applier`] owns the state. It applies [`ApplyBatch`]es and returns [`AppliedBatch`], replies and watch events.
//!
//! The crate `datadir` creates all three from a data directory. This crate uses no threads, sockets or clocks: the
//! caller passes in the time as [`Now`], a random seed, and the disk as a trait object.

mod action;
pub mod applier;
#[cfg(test)]
mod captured_log;
mod compactor;
mod config;
pub mod corruption;
mod event;
mod ids;
mod lessor;
mod log_reader;
mod log_writer;
pub mod loops;
mod node;
mod purger;
pub mod repair;
pub mod repair_steps;
pub mod replacement;
mod requests;
mod settings;
mod snapshot_receiver;
pub mod verdict;

pub use action::{Action, ApplyBatch, LeaseTime, LogBatch, NodeResponse, Role, SnapshotRecord};
pub use applier::{
    Applier, ApplierError, ApplierOutput, CommitJob, CommitResult, LearnerQuestion, Observer, ReadySnapshot,
    SnapshotTo, V2WatchEvent,
};
pub use autopilot::links::LinkCheck;
pub use config::{AutoCompaction, Config};
pub use event::{
    AppliedBatch, AppliedConfChange, Event, LeaseChange, Now, Persisted, Proposal, ProposalKind, Ticket, VersionReport,
};
pub use ids::{RequestIds, cluster_id, member_id};
pub use log_reader::{LogRead, LogReader};
pub use log_writer::{LogError, LogWriter};
pub use node::{InitialLog, MemberWithoutV2, Node, NodeInit, Status};
pub use purger::{Purged, Purger};
pub use settings::SettingsReader;
pub use snapshot_receiver::{IncomingDb, ReceivedDbGuard, ReceivedDbs, SnapshotReceiver, received_dbs};
