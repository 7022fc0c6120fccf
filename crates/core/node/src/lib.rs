//! A cluster member as a state machine without I/O threads: raft, proposals, read index, lease deadlines, and start
//! from a data directory.
//!
//! There are three parts. The caller drives them with the steps of [`loops`]; they block only on the disk that
//! they were given.
//! - [`Node`] takes [`Event`]s and the time, and returns [`Action`]s. It never accesses the disk.
//! - [`LogWriter`] owns the log. It writes [`LogBatch`]es and returns [`Persisted`].
//! - [`Applier`] owns the state. It applies [`ApplyBatch`]es and returns [`AppliedBatch`], replies and watch events.
//!
//! [`boot::boot`] creates all three from a data directory. This crate uses no threads, sockets or clocks: the caller
//! passes in the time as [`Now`], a random seed, and the disk as a trait object.

mod action;
pub mod applier;
pub mod boot;
#[cfg(test)]
mod captured_log;
mod compactor;
mod config;
pub mod corruption;
mod event;
mod ids;
pub mod joining;
mod lessor;
mod log_reader;
mod log_writer;
pub mod loops;
mod node;
mod purger;
pub mod repair;
pub mod repair_steps;
mod replacement;
mod requests;
pub mod restore;
mod settings;
mod snapshot_receiver;

pub use action::{Action, ApplyBatch, LeaseTime, LogBatch, NodeResponse, Role, SnapshotRecord};
pub use applier::{
    Applier, ApplierError, ApplierOutput, CommitJob, CommitResult, LearnerQuestion, Observer, ReadySnapshot,
    SnapshotTo, V2WatchEvent,
};
pub use autopilot::links::LinkCheck;
pub use boot::{
    BootError, BootNote, BootOptions, BootedMember, ExistingCluster, InitialMember, JoinedCluster, NewCluster, boot,
};
pub use config::{AutoCompaction, Config};
pub use event::{
    AppliedBatch, AppliedConfChange, Event, LeaseChange, Now, Persisted, Proposal, ProposalKind, Ticket, VersionReport,
};
pub use ids::{RequestIds, cluster_id, member_id};
pub use log_reader::{LogRead, LogReader};
pub use log_writer::{LogError, LogWriter};
pub use node::{Node, Status};
pub use purger::{Purged, Purger};
pub use replacement::make_room;
pub use settings::SettingsReader;
pub use snapshot_receiver::{IncomingDb, ReceivedDbGuard, ReceivedDbs, SnapshotReceiver};
