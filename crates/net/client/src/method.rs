//! The methods of the v3 services: path, message types, and whether they can be repeated.

use std::marker::PhantomData;

use proto::{etcdserverpb as pb, quoratepb as own};

/// A unary method.
pub struct Method<Req, Res> {
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// Reads are repeated while the service is unavailable, writes only if they were not sent.
    pub read: bool,
    types: PhantomData<fn(Req) -> Res>,
}

impl<Req, Res> Method<Req, Res> {
    const fn read(path: &'static str) -> Self {
        Method { path, read: true, types: PhantomData }
    }

    const fn write(path: &'static str) -> Self {
        Method { path, read: false, types: PhantomData }
    }
}

macro_rules! methods {
    ($($name:ident: $kind:ident $path:literal ($request:ident) -> $response:ident;)*) => {
        /// The unary methods.
        pub mod methods {
            use super::{Method, own, pb};
            $(
                #[doc = concat!("`", $path, "`")]
                pub const $name: Method<pb::$request, pb::$response> =
                    Method::$kind(concat!("/etcdserverpb.", $path));
            )*

            /// `/quoratepb.Accounting/Usage`, which only Quorate has.
            pub const USAGE: Method<own::UsageRequest, own::UsageResponse> = Method::read("/quoratepb.Accounting/Usage");
            /// `/quoratepb.Activity/Top`, which only Quorate has.
            pub const TOP: Method<own::TopRequest, own::TopResponse> = Method::read("/quoratepb.Activity/Top");
            /// `/quoratepb.Archive/ArchiveStatus`, which only Quorate has.
            pub const ARCHIVE_STATUS: Method<own::ArchiveStatusRequest, own::ArchiveStatusResponse> =
                Method::read("/quoratepb.Archive/ArchiveStatus");
        }
    };
}

methods! {
    RANGE: read "KV/Range" (RangeRequest) -> RangeResponse;
    PUT: write "KV/Put" (PutRequest) -> PutResponse;
    DELETE_RANGE: write "KV/DeleteRange" (DeleteRangeRequest) -> DeleteRangeResponse;
    TXN: write "KV/Txn" (TxnRequest) -> TxnResponse;
    COMPACT: write "KV/Compact" (CompactionRequest) -> CompactionResponse;
    LEASE_GRANT: write "Lease/LeaseGrant" (LeaseGrantRequest) -> LeaseGrantResponse;
    LEASE_REVOKE: write "Lease/LeaseRevoke" (LeaseRevokeRequest) -> LeaseRevokeResponse;
    LEASE_TIME_TO_LIVE: read "Lease/LeaseTimeToLive" (LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse;
    LEASE_LEASES: read "Lease/LeaseLeases" (LeaseLeasesRequest) -> LeaseLeasesResponse;
    MEMBER_LIST: read "Cluster/MemberList" (MemberListRequest) -> MemberListResponse;
    MEMBER_ADD: write "Cluster/MemberAdd" (MemberAddRequest) -> MemberAddResponse;
    MEMBER_REMOVE: write "Cluster/MemberRemove" (MemberRemoveRequest) -> MemberRemoveResponse;
    MEMBER_UPDATE: write "Cluster/MemberUpdate" (MemberUpdateRequest) -> MemberUpdateResponse;
    MEMBER_PROMOTE: write "Cluster/MemberPromote" (MemberPromoteRequest) -> MemberPromoteResponse;
    ALARM: read "Maintenance/Alarm" (AlarmRequest) -> AlarmResponse;
    STATUS: read "Maintenance/Status" (StatusRequest) -> StatusResponse;
    DEFRAGMENT: write "Maintenance/Defragment" (DefragmentRequest) -> DefragmentResponse;
    HASH: read "Maintenance/Hash" (HashRequest) -> HashResponse;
    HASH_KV: read "Maintenance/HashKV" (HashKvRequest) -> HashKvResponse;
    MOVE_LEADER: write "Maintenance/MoveLeader" (MoveLeaderRequest) -> MoveLeaderResponse;
    DOWNGRADE: write "Maintenance/Downgrade" (DowngradeRequest) -> DowngradeResponse;
    AUTHENTICATE: write "Auth/Authenticate" (AuthenticateRequest) -> AuthenticateResponse;
    AUTH_ENABLE: write "Auth/AuthEnable" (AuthEnableRequest) -> AuthEnableResponse;
    AUTH_DISABLE: write "Auth/AuthDisable" (AuthDisableRequest) -> AuthDisableResponse;
    AUTH_STATUS: read "Auth/AuthStatus" (AuthStatusRequest) -> AuthStatusResponse;
    USER_ADD: write "Auth/UserAdd" (AuthUserAddRequest) -> AuthUserAddResponse;
    USER_GET: read "Auth/UserGet" (AuthUserGetRequest) -> AuthUserGetResponse;
    USER_LIST: read "Auth/UserList" (AuthUserListRequest) -> AuthUserListResponse;
    USER_DELETE: write "Auth/UserDelete" (AuthUserDeleteRequest) -> AuthUserDeleteResponse;
    USER_CHANGE_PASSWORD: write "Auth/UserChangePassword"
        (AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse;
    USER_GRANT_ROLE: write "Auth/UserGrantRole" (AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse;
    USER_REVOKE_ROLE: write "Auth/UserRevokeRole" (AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse;
    ROLE_ADD: write "Auth/RoleAdd" (AuthRoleAddRequest) -> AuthRoleAddResponse;
    ROLE_GET: read "Auth/RoleGet" (AuthRoleGetRequest) -> AuthRoleGetResponse;
    ROLE_LIST: read "Auth/RoleList" (AuthRoleListRequest) -> AuthRoleListResponse;
    ROLE_DELETE: write "Auth/RoleDelete" (AuthRoleDeleteRequest) -> AuthRoleDeleteResponse;
    ROLE_GRANT_PERMISSION: write "Auth/RoleGrantPermission"
        (AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse;
    ROLE_REVOKE_PERMISSION: write "Auth/RoleRevokePermission"
        (AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse;
}

/// The paths of the streaming methods.
pub mod streams {
    pub const WATCH: &str = "/etcdserverpb.Watch/Watch";
    pub const LEASE_KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
    pub const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
    pub const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
}
