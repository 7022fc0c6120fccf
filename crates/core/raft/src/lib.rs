//! Consensus as a pure state machine: takes messages, ticks and proposals, and returns [`Ready`] batches.
//!
//! Uses the protocol of etcd's raft 3.6/3.7 and behaves like it, so that both can be members of the same cluster:
//! elections with pre-vote and check quorum, flow-controlled replication, learners, simple and joint configuration
//! changes, leader transfer, linearizable reads without a log entry, snapshots, synchronous and asynchronous log
//! writes.
//!
//! This crate uses no clock, disk, threads, sockets or global randomness: time is [`RawNode::tick`], randomness a
//! seed, durable state is read through [`Storage`], and all output is in [`Ready`]. The same inputs lead to the same
//! outputs, byte for byte.
//!
//! There are three kinds of errors. A malformed message from a peer is refused with an [`Error`] and has no effect. A
//! proposal that cannot be accepted is also an [`Error`]. A violated invariant of this process (a storage that lost
//! acknowledged data, entries applied twice) is an assertion, because continuing could make members diverge.
//!
//! # Asynchronous storage writes
//!
//! With [`Config::async_storage_writes`], a [`Ready`] needs no [`RawNode::advance`], and the next one can be taken
//! immediately. In addition to messages for peers, its `messages` then contain at most one `MsgStorageAppend` to
//! [`LOCAL_APPEND_THREAD`] and one `MsgStorageApply` to [`LOCAL_APPLY_THREAD`]:
//!
//! - An append contains entries, a snapshot to install before them, and (unless `term`, `vote` and `commit` are all
//!   zero) a hard state. Appends must be executed in order. After one is durable *and visible in [`Storage`]*, its
//!   `responses` must be delivered: those addressed to this node through [`RawNode::step`], the others to the peers.
//!   They must not be sent before.
//! - An apply contains committed entries, which are all durable in this node's log. After they are applied, its
//!   `responses` must be passed to [`RawNode::step`]. (A received snapshot is applied together with its append.)
//! - All other messages can be sent immediately, except that `MsgVote` should wait until the term and vote of the same
//!   [`Ready`] are durable: a candidate could win by the others' votes alone, lose its hard state in a power failure,
//!   and lead the same term a second time.
//!
//! If entries are applied long after they were returned, their conf changes must be passed to
//! [`RawNode::apply_conf_change_at`].
//!
//! # Differences from etcd's raft
//!
//! None of these affect the wire protocol:
//!
//! - Invalid input that makes etcd's raft panic (unknown types, non-consecutive entries, contradictory conf states, a
//!   commit index after the end of the log …) leads to an [`Error`].
//! - A leader that is the only voter answers read-index requests only after its first commit in its term, like any
//!   other leader: its disk may not contain the last commit index.
//! - A follower takes the new entries of an append that begins before its commit index.
//! - A vote still counts after its election has timed out, while the member asks for pre-votes again.
//! - Conf changes with unknown types or malformed data are refused when they are proposed.
//! - A conf change that is dropped because of too many uncommitted entries does not block others.

pub mod confchange;
mod config;
mod core;
mod error;
mod log;
pub mod quorum;
mod raw_node;
mod sizes;
mod status;
mod storage;
pub mod tracker;

pub use config::{Config, NO_LIMIT, ReadOnlyOption};
pub use error::{ConfChangeError, Error, StorageError};
pub use raw_node::{AnyConfChange, Peer, RawNode, ReadState, Ready, SnapshotStatus, SoftState};
pub use status::{BasicStatus, RoleName, Status};
pub use storage::{MemoryStorage, Storage};

/// No member, for example if there is no leader or no vote.
pub const NONE: u64 = 0;
/// The receiver of `MsgStorageAppend`. Never used as a member id.
pub const LOCAL_APPEND_THREAD: u64 = u64::MAX;
/// The receiver of `MsgStorageApply`. Never used as a member id.
pub const LOCAL_APPLY_THREAD: u64 = u64::MAX - 1;
