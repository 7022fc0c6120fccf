//! The output of a node.

use bytes::Bytes;
use proto::raftpb::{Entry, HardState, Message, Snapshot};

use crate::status::RoleName;

/// Volatile state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct SoftState {
    /// The known leader; 0 if unknown.
    pub leader: u64,
    pub role: RoleName,
}

/// The response to [`crate::RawNode::read_index`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadState {
    /// A read that contains all entries up to this index is linearizable for the requester.
    pub index: u64,
    /// The context of the request.
    pub context: Bytes,
}

/// A batch of work.
///
/// Without asynchronous storage writes, process it in this order: make `snapshot`, `entries` and `hard_state` durable
/// (with a sync if `must_sync`), send `messages`, apply the snapshot and then `committed_entries`, and call
/// [`crate::RawNode::advance`]. A leader may send the messages before it writes.
///
/// With them, `messages` contain all the work; `hard_state`, `entries`, `snapshot` and `committed_entries` only repeat
/// the content of the two storage messages.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Ready {
    /// `None` if unchanged.
    pub soft_state: Option<SoftState>,
    /// `None` if unchanged.
    pub hard_state: Option<HardState>,
    /// Reads that can be served after their index is applied.
    pub read_states: Vec<ReadState>,
    /// Append to the log, and replace existing entries from the first index on.
    pub entries: Vec<Entry>,
    /// Replaces log and state.
    pub snapshot: Option<Snapshot>,
    /// Entries to apply.
    pub committed_entries: Vec<Entry>,
    /// Messages to send.
    pub messages: Vec<Message>,
    /// Whether the write must be synced before dependent messages are sent. If not set, at most the commit index has
    /// changed.
    pub must_sync: bool,
}
