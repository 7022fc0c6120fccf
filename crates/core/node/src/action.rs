//! The actions that a [`crate::Node`] requests.

use std::sync::Arc;

use proto::errors::ClientError;
use proto::raftpb::{ConfState, Entry, HardState, Message, Snapshot};

use crate::event::Ticket;
use crate::node::MemberWithoutV2;

/// An action for the caller to carry out. Actions for one receiver must reach it in order; receivers are independent
/// of each other.
#[derive(Clone, Debug)]
pub enum Action {
    /// For the log writer. Must not be dropped.
    Persist(LogBatch),
    /// For the peers. May be lost; raft sends again.
    Send(Vec<Message>),
    /// For the applier. Must not be dropped. Contains only entries that are durable in this member's log.
    Apply(ApplyBatch),
    /// For the applier: it may commit the backend up to this index.
    Durable { commit: u64 },
    /// For the applier: the log has a durable record of the snapshot that it has saved at this index.
    SnapshotRecorded { index: u64 },
    /// For the request with this ticket. Ignore unknown tickets, because a late response may follow an earlier one.
    Reply(Ticket, NodeResponse),
    /// These linearizable reads may be served from the applier's newest published view.
    ReadReady(Vec<Ticket>),
    /// The role, term or leader changed.
    RoleChanged { role: Role, term: u64, leader: u64 },
    /// Fetch `/version` from all other members and return the result with [`crate::Event::Versions`]. Only requested
    /// if there are other members.
    FetchVersions,
    /// Ask the members about their links, and return the result with [`crate::Event::LinksChecked`].
    CheckLinks(autopilot::links::LinkCheck),
    /// Save this list, and after a restart pass each of its members to the node with [`crate::Event::PeerSeen`].
    RememberMembersWithoutV2(Vec<MemberWithoutV2>),
    /// The cluster knows the member's name and client URLs, so the member is ready to serve.
    Published,
    /// For the applier: stream the state, sealed at its applied index, to this peer. An
    /// [`crate::Event::SnapshotReport`] must follow in any case, even if the peer is unknown or gone: raft sends the
    /// peer nothing else until then.
    SendSnapshot(Box<Message>),
    /// For the [`crate::LogReader`].
    ReadLog(crate::LogRead),
    /// Old log segments and snapshot files may be removed. A peer still needs the entries from `needed` on.
    Purge { needed: Option<u64> },
    /// The last action. `removed` is set if the member was removed from its cluster.
    Stopped { removed: bool },
    /// The member must stop immediately, because its log lacks entries that it had acknowledged. The last action.
    Failed(String),
}

/// Data for the log. [`crate::Persisted`] must confirm all batches in order after they are durable.
#[derive(Clone, Debug, Default)]
pub struct LogBatch {
    /// Consecutive numbers.
    pub seq: u64,
    /// A snapshot received from the leader. Must be saved before the rest of the batch.
    pub snapshot: Option<Arc<Snapshot>>,
    pub entries: Arc<Vec<Entry>>,
    pub hard_state: Option<HardState>,
    /// Record of a local snapshot file. Older segments can be released after it.
    pub snapshot_record: Option<SnapshotRecord>,
    /// Sync the batch even if its content does not require it.
    pub sync: bool,
    /// Write the commit index to the log's file and to the commit mark, even if nothing requires a sync.
    pub records_commit: bool,
    /// Begin a new segment after the batch.
    pub begins_segment: bool,
}

/// The log's record of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotRecord {
    pub index: u64,
    pub term: u64,
    pub conf_state: ConfState,
}

/// Committed entries that are durable in the local log, to be applied in order.
#[derive(Clone, Debug, Default)]
pub struct ApplyBatch {
    /// A received and persisted snapshot, which replaces the state before the entries are applied.
    pub snapshot: Option<Arc<Snapshot>>,
    pub entries: Vec<Entry>,
}

/// A response by the node itself.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeResponse {
    Failed(ClientError),
    /// The proposal will never be applied, so its requester may propose it again.
    Lost,
    /// The request of the v2 API was not proposed, because this member could not apply it.
    V2Refused(MemberWithoutV2),
    /// The conf change was applied, and raft has adopted it.
    ConfChanged(Result<state::ApplyResponse, state::ApplyError>),
    /// The lease was renewed for this many seconds; `None` if it is unknown (reported to the client as TTL 0).
    LeaseRenewed {
        ttl_secs: Option<i64>,
    },
    /// Remaining whole seconds (0 or less if expired) and granted TTL; `None` if the lease is unknown.
    LeaseTimeLeft(Option<LeaseTime>),
    Leases(Vec<i64>),
    LeaderMoved,
    /// Only the leader can answer. `leader` is its id (0 = unknown).
    NotLeader {
        leader: u64,
    },
}

/// The remaining time and TTL of a lease, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTime {
    pub left_secs: i64,
    pub granted_secs: i64,
}

/// The raft role of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Follower,
    PreCandidate,
    Candidate,
    Leader,
    Learner,
}
