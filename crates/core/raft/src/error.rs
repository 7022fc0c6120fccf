//! The errors of this crate.

/// Why a [`crate::Storage`] cannot answer a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// The entry was compacted and is only contained in the snapshot.
    #[error("requested index is unavailable due to compaction")]
    Compacted,
    /// There is already a newer snapshot.
    #[error("requested index is older than the existing snapshot")]
    SnapOutOfDate,
    /// The entry is after the end of the log.
    #[error("requested entry at index is unavailable")]
    Unavailable,
    /// A snapshot is being created. The node tries again later.
    #[error("snapshot is temporarily unavailable")]
    SnapshotTemporarilyUnavailable,
}

/// Why a conf change or conf state is invalid for the configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfChangeError {
    #[error("config is already joint")]
    AlreadyJoint,
    #[error("can't leave a non-joint config")]
    NotJoint,
    #[error("can't apply simple config change in joint config")]
    SimpleInJoint,
    #[error("can't make a zero-voter config joint")]
    JointWithoutVoters,
    #[error("removed all voters")]
    NoVotersLeft,
    #[error("more than one voter changed without entering joint config")]
    MoreThanOneVoter,
    /// Not one of the four known types.
    #[error("unexpected conf type {0}")]
    UnknownType(i32),
    /// Not one of the three known transitions.
    #[error("unknown transition {0}")]
    UnknownTransition(i32),
    /// The entry's data are not a conf change.
    #[error("malformed conf change")]
    Malformed,
    /// The conf state contains a member in contradictory roles.
    #[error("inconsistent conf state: {0}")]
    Inconsistent(&'static str),
}

/// Why a node refuses a call or a message. A refused message has no effect, except that a higher term in it may have
/// made the node a follower in that term.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The configuration is invalid, or contradicts the storage.
    #[error("{0}")]
    Config(&'static str),
    /// There is no known leader, leadership is being transferred, this member was removed, or there are too many
    /// uncommitted entries.
    #[error("raft proposal dropped")]
    ProposalDropped,
    /// A message type that only the node itself may create.
    #[error("raft: cannot step raft local message")]
    StepLocalMessage,
    /// A response from a node that is not in the configuration. Harmless.
    #[error("raft: cannot step as peer not found")]
    StepPeerNotFound,
    /// The message is inconsistent or violates the protocol.
    #[error("raft: malformed message: {0}")]
    MalformedMessage(&'static str),
    /// This log lacks committed entries that it had acknowledged, so it was damaged.
    #[error(
        "raft: commit {commit} is out of range [last index {last_index}]: was the raft log corrupted, truncated, or lost?"
    )]
    CommitOutOfRange { commit: u64, last_index: u64 },
    #[error(transparent)]
    ConfChange(#[from] ConfChangeError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}
