//! The result of applying an entry: a response for the waiting client, and effects outside the state machine.

use proto::etcdserverpb as pb;
use proto::raftpb;

use crate::error::ApplyError;
use crate::versions::Version;

/// Whether a client of this member waits for the response. If not, requests that only read are skipped, ranges in a
/// transaction are checked but not read, and no previous values are. The state after the entry is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseMode {
    Full,
    /// Keys beyond this many bytes are deferred ([`ApplyResponse::Deferred`]).
    Within(usize),
    Discard,
}

/// The result of one entry.
#[derive(Clone, Debug)]
pub struct ApplyResult {
    pub index: u64,
    pub term: u64,
    /// The ticket of the waiting proposer: the id of the request header, of a v2 or legacy request, or of a conf
    /// change; 0 = none.
    pub id: u64,
    /// `None` if there is nothing to respond: empty entries, and entries at or below the consistent index. Headers
    /// contain revision and term; the service that responds adds cluster and member id. As in etcd, responses to
    /// member changes have no revision.
    pub outcome: Option<Result<ApplyResponse, ApplyError>>,
    /// The store's revision after this entry.
    pub revision: i64,
    /// In the order in which they occurred.
    pub effects: Vec<Effect>,
}

/// The response to an entry that took effect or only read.
#[derive(Clone, Debug, PartialEq)]
pub enum ApplyResponse {
    Range(pb::RangeResponse),
    Put(pb::PutResponse),
    DeleteRange(pb::DeleteRangeResponse),
    Txn(pb::TxnResponse),
    /// The response to a put, a delete or a transaction, with keys that are not read yet.
    Deferred(Box<crate::kv::Deferred>),
    /// If `physical` is set, the response must be held back until the sweep has reached the revision and a commit has
    /// followed ([`Effect::CompactionScheduled`]).
    Compaction {
        response: pb::CompactionResponse,
        revision: i64,
        physical: bool,
    },
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseRevoke(pb::LeaseRevokeResponse),
    LeaseCheckpoint(pb::LeaseCheckpointResponse),
    Alarm(pb::AlarmResponse),
    AuthEnable(pb::AuthEnableResponse),
    AuthDisable(pb::AuthDisableResponse),
    AuthStatus(pb::AuthStatusResponse),
    /// Contains a simple token. A server that signs its tokens replaces it.
    Authenticate(pb::AuthenticateResponse),
    AuthUserAdd(pb::AuthUserAddResponse),
    AuthUserDelete(pb::AuthUserDeleteResponse),
    AuthUserGet(pb::AuthUserGetResponse),
    AuthUserList(pb::AuthUserListResponse),
    AuthUserChangePassword(pb::AuthUserChangePasswordResponse),
    AuthUserGrantRole(pb::AuthUserGrantRoleResponse),
    AuthUserRevokeRole(pb::AuthUserRevokeRoleResponse),
    AuthRoleAdd(pb::AuthRoleAddResponse),
    AuthRoleDelete(pb::AuthRoleDeleteResponse),
    AuthRoleGet(pb::AuthRoleGetResponse),
    AuthRoleList(pb::AuthRoleListResponse),
    AuthRoleGrantPermission(pb::AuthRoleGrantPermissionResponse),
    AuthRoleRevokePermission(pb::AuthRoleRevokePermissionResponse),
    /// All members after an accepted conf change, sorted by id, and the changed one (for a removal: its last state).
    Members {
        member: Option<pb::Member>,
        members: Vec<pb::Member>,
    },
    /// Cluster version, member attributes, downgrade info: an empty response.
    Done,
    /// The response of the v2 tree.
    V2(crate::v2::V2Response),
}

impl ApplyResponse {
    /// The response without its deferred keys.
    pub fn outline(&self) -> &ApplyResponse {
        if let ApplyResponse::Deferred(deferred) = self { &deferred.response } else { self }
    }

    pub fn outline_mut(&mut self) -> &mut ApplyResponse {
        if let ApplyResponse::Deferred(deferred) = self { &mut deferred.response } else { self }
    }
}

/// An action outside the state machine that an entry requires. An entry at or below the consistent index yields only
/// `ConfChange`, `MembersChanged` and `RemovedSelf`, and only if the v2 tree is the source of membership.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    LeaseGranted {
        id: i64,
        ttl_secs: i64,
    },
    LeaseRevoked {
        id: i64,
    },
    /// `remaining_secs` 0 = the full TTL.
    LeaseCheckpointed {
        id: i64,
        remaining_secs: i64,
    },
    /// Must be passed to raft, exactly once for each conf-change entry after the index of the membership source. A
    /// refused change has node id 0.
    ConfChange(raftpb::ConfChange),
    /// Members, their URLs, names or roles changed.
    MembersChanged,
    /// This member was removed. It must stop after sending its last messages.
    RemovedSelf,
    AlarmsChanged,
    /// The database exceeds the quota. Propose this alarm for this member, and send the response after that.
    RaiseNoSpace,
    ClusterVersionChanged {
        from: Option<Version>,
        to: Version,
    },
    DowngradeChanged,
    /// A new simple token and its user.
    TokenIssued {
        token: String,
        username: String,
    },
    /// Revokes the simple tokens of this user.
    UserTokensDropped {
        username: String,
    },
    /// Revokes all simple tokens, because authentication was enabled or disabled.
    AllTokensDropped,
    /// The compacted revision has changed; a sweep is needed.
    CompactionScheduled {
        revision: i64,
    },
}
