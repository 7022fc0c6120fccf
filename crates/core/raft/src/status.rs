//! The status of a node.

use std::collections::BTreeMap;

use proto::raftpb::HardState;

use crate::SoftState;
use crate::tracker::{Configuration, Progress};

/// The role of a node in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RoleName {
    #[default]
    Follower,
    Candidate,
    Leader,
    PreCandidate,
}

impl std::fmt::Display for RoleName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Follower => "StateFollower",
            Self::Candidate => "StateCandidate",
            Self::Leader => "StateLeader",
            Self::PreCandidate => "StatePreCandidate",
        })
    }
}

/// The part of the status that is cheap to compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BasicStatus {
    pub id: u64,
    /// Current term, vote and commit index, which may not be durable yet.
    pub hard_state: HardState,
    pub soft_state: SoftState,
    /// The last index reported as applied.
    pub applied: u64,
    /// The last index in the log, which may not be durable yet.
    pub last_index: u64,
    /// The target of a leadership transfer; 0 = none.
    pub lead_transferee: u64,
    /// Whether this node is a learner in the newest known configuration.
    pub is_learner: bool,
}

/// The complete status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub basic: BasicStatus,
    pub config: Configuration,
    /// Only filled on a leader.
    pub progress: BTreeMap<u64, Progress>,
}
