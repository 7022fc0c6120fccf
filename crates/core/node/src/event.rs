//! The events that a [`crate::Node`] handles: requests, messages, and results of the log writer and the applier.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto::etcdserverpb::Member;
use proto::raftpb::{ConfChange, Entry, Message};
use state::Version;

/// Identifies a waiting request. The requester takes it from [`crate::RequestIds`]. For a proposal it is the request
/// id in the entry (`RequestHeader.ID`), by which the applier's response finds the request.
pub type Ticket = u64;

/// The current time, passed in with each event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Time since a fixed moment. Must never go back.
    pub monotonic: Duration,
    /// Milliseconds since 1970. Only for values in entries (v2 SYNC), never for deadlines.
    pub unix_millis: u64,
}

/// The kind of a proposal. Determines its limits for back-pressure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalKind {
    /// A client's request. Refused if the log is too far ahead of the applier or the disk.
    Client,
    /// The revocation of an expired lease or of leases of this member's choice. Has twice the limit, because it frees
    /// space.
    LeaseExpiry,
    /// An alarm or the name of this member, for which no caller waits. Has twice the limit too.
    Own,
}

/// An entry to be proposed, already encoded and with its id inside.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub ticket: Ticket,
    /// The encoded `InternalRaftRequest`; below cluster version 3.6 possibly a v2 request.
    pub data: Bytes,
    pub kind: ProposalKind,
}

/// An event for a node.
#[derive(Clone, Debug)]
pub enum Event {
    /// A write. The applier returns its response; the node itself only responds if the proposal is refused, lost or
    /// late.
    Propose(Proposal),
    /// A membership change, whose `id` field is the ticket. Checked against the quorum rules before it is proposed.
    /// The node responds after it is applied. It has no timeout except the requester's.
    ProposeConfChange(ConfChange),
    /// The requester no longer waits for this change. If it was already proposed, it may still be applied.
    CancelConfChange { ticket: Ticket },
    /// Requests a read index, after which a linearizable read can be served: [`crate::Action::ReadReady`].
    ReadIndex { ticket: Ticket },
    /// A message from a peer. Local message types and malformed messages are ignored. Before a `MsgSnap` is passed in,
    /// its database must be in place ([`crate::IncomingDb::finish`]) and announced ([`crate::ReceivedDbs::announce`]),
    /// because a snapshot that raft accepts must be installed.
    Step(Box<Message>),
    /// The log writer has made batches durable.
    Persisted(Persisted),
    /// The applier has applied and published a batch.
    Applied(AppliedBatch),
    /// The applier waits for a durable hard state with this commit index before it commits the backend.
    DurableCommitNeeded { index: u64 },
    /// Applied entries reach the backend only later, so the log must show that they are committed.
    CommitPostponed,
    /// The applier has saved a snapshot file, which has to be recorded in the log.
    SnapshotSaved(crate::SnapshotRecord),
    /// Renews a lease: [`crate::NodeResponse::LeaseRenewed`].
    LeaseKeepAlive { ticket: Ticket, lease: i64 },
    /// Requests the remaining time of a lease: [`crate::NodeResponse::LeaseTimeLeft`].
    LeaseTimeToLive { ticket: Ticket, lease: i64 },
    /// Requests all leases in order of expiration: [`crate::NodeResponse::Leases`].
    Leases { ticket: Ticket },
    /// Transfers leadership to another voter.
    MoveLeader { ticket: Ticket, target: u64 },
    /// The local database exceeds its quota: proposes the NOSPACE alarm, unless that is already in progress.
    RaiseNoSpace,
    /// The corruption checks have found that this member's data differ (0 = unknown member): proposes the CORRUPT
    /// alarm for it.
    RaiseCorrupt { member: u64 },
    /// A peer reports that this member was removed from the cluster. The node stops.
    RemovedFromCluster,
    /// A message to this peer could not be sent.
    Unreachable { peer: u64 },
    /// The result of sending a snapshot to this peer.
    SnapshotReport { peer: u64, failed: bool },
    /// The result of [`crate::Action::ReadLog`]: those of the entries that could be read.
    LogRead { peer: u64, entries: Vec<Entry> },
    /// A peer was connected or disconnected. Used by the quorum rules and for errors.
    PeerActivity { peer: u64, connected: bool },
    /// A peer has opened a stream, and has said whether it takes the shortcuts of [`raft::RawNode::set_shortcuts`].
    PeerShortcuts { peer: u64, are_agreed: bool },
    /// A peer has opened the stream on which it takes this member's messages, or with `None` that stream has ended.
    PeerStream { peer: u64, opened_by: Option<proto::peer::Program> },
    /// A request or response of a peer has shown its version, and perhaps its program.
    PeerSeen { peer: u64, program: proto::peer::Program, version: Version },
    /// The result of [`crate::Action::CheckLinks`]. There is none while the autopilot is paused.
    LinksChecked(Box<autopilot::links::LinkReports>),
    /// The peer refuses connections after a stream was open, so its process has ended.
    PeerProcessEnded { peer: u64 },
    /// The versions that the members report, as requested by [`crate::Action::FetchVersions`].
    Versions(Vec<VersionReport>),
    /// Runs one round of the autopilot.
    Autopilot(Box<autopilot::Inputs>),
    /// The result of a comparison with the other members. `reads_learner_limit` has those that have answered, each with
    /// that field of its report; it is false for a member of etcd.
    Compared { standing: autopilot::comparison::Standing, reads_learner_limit: Vec<(u64, bool)> },
    /// Whether the applier has found damaged data, and applies nothing more. The member still votes and appends.
    Stalled(bool),
    /// Whether the data directory is gone, so that nothing that the member writes would survive a restart. It leaves raft
    /// until the directory is back.
    StorageLost(bool),
    /// Whether this member's data is fit for a leader, which passes it on to others. If not, one of the `successors` should
    /// lead. It is repeated while the member is unfit.
    Fitness { is_fit: bool, successors: Vec<u64> },
    /// Makes the log begin a new segment.
    BeginSegment,
    /// Stops cleanly: transfers leadership if possible, and syncs all entries.
    Stop,
}

/// The response of a member to `/version`; `None` if there was none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionReport {
    pub member: u64,
    pub server: Option<Version>,
}

/// The log writer's confirmation: all batches up to `seq` are durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Persisted {
    pub seq: u64,
    /// The commit index in the last durable hard state.
    pub commit: u64,
}

/// A change of a lease, in entry order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    Granted {
        id: i64,
        ttl_secs: i64,
    },
    Revoked {
        id: i64,
    },
    /// A checkpoint of the remaining TTL; 0 = the full TTL.
    Checkpointed {
        id: i64,
        remaining_secs: i64,
    },
}

/// An applied conf-change entry.
#[derive(Clone, Debug)]
pub struct AppliedConfChange {
    /// The index of the entry.
    pub index: u64,
    /// The ticket of the proposer (`ConfChange.id`).
    pub ticket: Ticket,
    /// The change for raft; `None` if raft already has it or the change was refused.
    pub change: Option<ConfChange>,
    /// The response for the requester, to be sent after raft has adopted the change.
    pub outcome: Result<state::ApplyResponse, state::ApplyError>,
    /// Whether the change removed this member.
    pub removed_self: bool,
}

impl AppliedBatch {
    /// Whether the batch only advances the applied index, compared with the previous one, so that the node has nothing
    /// else to do.
    pub fn only_advances_index(&self, before: &AppliedBatch) -> bool {
        let rest = |applied: &AppliedBatch| {
            let AppliedBatch { cluster_version, downgrade_enabled, downgrade_target, .. } = *applied;
            let AppliedBatch { v2_ttl_keys, compact_revision, auth_revision, has_alarm, .. } = *applied;
            (
                cluster_version,
                downgrade_enabled,
                downgrade_target,
                v2_ttl_keys,
                compact_revision,
                auth_revision,
                has_alarm,
            )
        };
        let has_changes = self.snapshot_installed
            || self.over_quota
            || self.log_outdated
            || self.members.is_some()
            || !self.leases.is_empty()
            || !self.conf_changes.is_empty();
        !has_changes && rest(self) == rest(before)
    }
}

/// The result of applying one [`crate::ApplyBatch`], after its publication.
#[derive(Clone, Debug, Default)]
pub struct AppliedBatch {
    /// Index and term of the last applied entry.
    pub index: u64,
    pub term: u64,
    /// A received snapshot has replaced the state. Leases and members must be read again.
    pub snapshot_installed: bool,
    /// The tickets of this member's requests in the batch, including refused ones.
    pub tickets: Vec<Ticket>,
    pub leases: Vec<LeaseChange>,
    pub conf_changes: Vec<AppliedConfChange>,
    /// The cluster version after the batch; `None` if undecided.
    pub cluster_version: Option<Version>,
    /// Whether a downgrade of the cluster is in progress.
    pub downgrade_enabled: bool,
    /// Its target version.
    pub downgrade_target: Option<Version>,
    /// The revision of the store after the batch.
    pub revision: i64,
    /// Whether the database exceeds its quota, so that the alarm must be raised.
    pub over_quota: bool,
    /// Whether the log contains entries that crash members of the cluster version. Followers that need them have to
    /// receive a snapshot instead.
    pub log_outdated: bool,
    /// Whether an alarm is active after the batch.
    pub has_alarm: bool,
    /// Whether there are v2 keys with a TTL.
    pub v2_ttl_keys: bool,
    /// Whether there are keys or users of the v2 API.
    pub has_v2_data: bool,
    /// The index of the last entry of the v2 API that this process has applied; 0 if there was none.
    pub last_v2_index: u64,
    /// The compacted revision of the store after the batch.
    pub compact_revision: i64,
    /// The auth revision if authentication is enabled.
    pub auth_revision: Option<u64>,
    /// All members, sorted by id, if they have changed.
    pub members: Option<Arc<Vec<Member>>>,
}
