// Made by `cargo xtask codegen`; not to be edited.
/// The unary methods.
pub mod methods {
    use crate::Method;

    /// `/etcdserverpb.KV/Range`
    pub const RANGE: Method<proto::etcdserverpb::RangeRequest, proto::etcdserverpb::RangeResponse> =
        Method::new("/etcdserverpb.KV/Range", true);
    /// `/etcdserverpb.KV/Put`
    pub const PUT: Method<proto::etcdserverpb::PutRequest, proto::etcdserverpb::PutResponse> =
        Method::new("/etcdserverpb.KV/Put", false);
    /// `/etcdserverpb.KV/DeleteRange`
    pub const DELETE_RANGE: Method<proto::etcdserverpb::DeleteRangeRequest, proto::etcdserverpb::DeleteRangeResponse> =
        Method::new("/etcdserverpb.KV/DeleteRange", false);
    /// `/etcdserverpb.KV/Txn`
    pub const TXN: Method<proto::etcdserverpb::TxnRequest, proto::etcdserverpb::TxnResponse> =
        Method::new("/etcdserverpb.KV/Txn", false);
    /// `/etcdserverpb.KV/Compact`
    pub const COMPACT: Method<proto::etcdserverpb::CompactionRequest, proto::etcdserverpb::CompactionResponse> =
        Method::new("/etcdserverpb.KV/Compact", false);
    /// `/etcdserverpb.Lease/LeaseGrant`
    pub const LEASE_GRANT: Method<proto::etcdserverpb::LeaseGrantRequest, proto::etcdserverpb::LeaseGrantResponse> =
        Method::new("/etcdserverpb.Lease/LeaseGrant", true);
    /// `/etcdserverpb.Lease/LeaseRevoke`
    pub const LEASE_REVOKE: Method<proto::etcdserverpb::LeaseRevokeRequest, proto::etcdserverpb::LeaseRevokeResponse> =
        Method::new("/etcdserverpb.Lease/LeaseRevoke", true);
    /// `/etcdserverpb.Lease/LeaseTimeToLive`
    pub const LEASE_TIME_TO_LIVE: Method<
        proto::etcdserverpb::LeaseTimeToLiveRequest,
        proto::etcdserverpb::LeaseTimeToLiveResponse,
    > = Method::new("/etcdserverpb.Lease/LeaseTimeToLive", true);
    /// `/etcdserverpb.Lease/LeaseLeases`
    pub const LEASE_LEASES: Method<proto::etcdserverpb::LeaseLeasesRequest, proto::etcdserverpb::LeaseLeasesResponse> =
        Method::new("/etcdserverpb.Lease/LeaseLeases", true);
    /// `/etcdserverpb.Cluster/MemberAdd`
    pub const MEMBER_ADD: Method<proto::etcdserverpb::MemberAddRequest, proto::etcdserverpb::MemberAddResponse> =
        Method::new("/etcdserverpb.Cluster/MemberAdd", false);
    /// `/etcdserverpb.Cluster/MemberRemove`
    pub const MEMBER_REMOVE: Method<
        proto::etcdserverpb::MemberRemoveRequest,
        proto::etcdserverpb::MemberRemoveResponse,
    > = Method::new("/etcdserverpb.Cluster/MemberRemove", false);
    /// `/etcdserverpb.Cluster/MemberUpdate`
    pub const MEMBER_UPDATE: Method<
        proto::etcdserverpb::MemberUpdateRequest,
        proto::etcdserverpb::MemberUpdateResponse,
    > = Method::new("/etcdserverpb.Cluster/MemberUpdate", false);
    /// `/etcdserverpb.Cluster/MemberList`
    pub const MEMBER_LIST: Method<proto::etcdserverpb::MemberListRequest, proto::etcdserverpb::MemberListResponse> =
        Method::new("/etcdserverpb.Cluster/MemberList", true);
    /// `/etcdserverpb.Cluster/MemberPromote`
    pub const MEMBER_PROMOTE: Method<
        proto::etcdserverpb::MemberPromoteRequest,
        proto::etcdserverpb::MemberPromoteResponse,
    > = Method::new("/etcdserverpb.Cluster/MemberPromote", false);
    /// `/etcdserverpb.Maintenance/Alarm`
    pub const ALARM: Method<proto::etcdserverpb::AlarmRequest, proto::etcdserverpb::AlarmResponse> =
        Method::new("/etcdserverpb.Maintenance/Alarm", true);
    /// `/etcdserverpb.Maintenance/Status`
    pub const STATUS: Method<proto::etcdserverpb::StatusRequest, proto::etcdserverpb::StatusResponse> =
        Method::new("/etcdserverpb.Maintenance/Status", true);
    /// `/etcdserverpb.Maintenance/Defragment`
    pub const DEFRAGMENT: Method<proto::etcdserverpb::DefragmentRequest, proto::etcdserverpb::DefragmentResponse> =
        Method::new("/etcdserverpb.Maintenance/Defragment", false);
    /// `/etcdserverpb.Maintenance/Hash`
    pub const HASH: Method<proto::etcdserverpb::HashRequest, proto::etcdserverpb::HashResponse> =
        Method::new("/etcdserverpb.Maintenance/Hash", true);
    /// `/etcdserverpb.Maintenance/HashKV`
    pub const HASH_KV: Method<proto::etcdserverpb::HashKvRequest, proto::etcdserverpb::HashKvResponse> =
        Method::new("/etcdserverpb.Maintenance/HashKV", true);
    /// `/etcdserverpb.Maintenance/MoveLeader`
    pub const MOVE_LEADER: Method<proto::etcdserverpb::MoveLeaderRequest, proto::etcdserverpb::MoveLeaderResponse> =
        Method::new("/etcdserverpb.Maintenance/MoveLeader", true);
    /// `/etcdserverpb.Maintenance/Downgrade`
    pub const DOWNGRADE: Method<proto::etcdserverpb::DowngradeRequest, proto::etcdserverpb::DowngradeResponse> =
        Method::new("/etcdserverpb.Maintenance/Downgrade", false);
    /// `/etcdserverpb.Auth/AuthEnable`
    pub const AUTH_ENABLE: Method<proto::etcdserverpb::AuthEnableRequest, proto::etcdserverpb::AuthEnableResponse> =
        Method::new("/etcdserverpb.Auth/AuthEnable", false);
    /// `/etcdserverpb.Auth/AuthDisable`
    pub const AUTH_DISABLE: Method<proto::etcdserverpb::AuthDisableRequest, proto::etcdserverpb::AuthDisableResponse> =
        Method::new("/etcdserverpb.Auth/AuthDisable", false);
    /// `/etcdserverpb.Auth/AuthStatus`
    pub const AUTH_STATUS: Method<proto::etcdserverpb::AuthStatusRequest, proto::etcdserverpb::AuthStatusResponse> =
        Method::new("/etcdserverpb.Auth/AuthStatus", true);
    /// `/etcdserverpb.Auth/Authenticate`
    pub const AUTHENTICATE: Method<
        proto::etcdserverpb::AuthenticateRequest,
        proto::etcdserverpb::AuthenticateResponse,
    > = Method::new("/etcdserverpb.Auth/Authenticate", false);
    /// `/etcdserverpb.Auth/UserAdd`
    pub const USER_ADD: Method<proto::etcdserverpb::AuthUserAddRequest, proto::etcdserverpb::AuthUserAddResponse> =
        Method::new("/etcdserverpb.Auth/UserAdd", false);
    /// `/etcdserverpb.Auth/UserGet`
    pub const USER_GET: Method<proto::etcdserverpb::AuthUserGetRequest, proto::etcdserverpb::AuthUserGetResponse> =
        Method::new("/etcdserverpb.Auth/UserGet", true);
    /// `/etcdserverpb.Auth/UserList`
    pub const USER_LIST: Method<proto::etcdserverpb::AuthUserListRequest, proto::etcdserverpb::AuthUserListResponse> =
        Method::new("/etcdserverpb.Auth/UserList", true);
    /// `/etcdserverpb.Auth/UserDelete`
    pub const USER_DELETE: Method<
        proto::etcdserverpb::AuthUserDeleteRequest,
        proto::etcdserverpb::AuthUserDeleteResponse,
    > = Method::new("/etcdserverpb.Auth/UserDelete", false);
    /// `/etcdserverpb.Auth/UserChangePassword`
    pub const USER_CHANGE_PASSWORD: Method<
        proto::etcdserverpb::AuthUserChangePasswordRequest,
        proto::etcdserverpb::AuthUserChangePasswordResponse,
    > = Method::new("/etcdserverpb.Auth/UserChangePassword", false);
    /// `/etcdserverpb.Auth/UserGrantRole`
    pub const USER_GRANT_ROLE: Method<
        proto::etcdserverpb::AuthUserGrantRoleRequest,
        proto::etcdserverpb::AuthUserGrantRoleResponse,
    > = Method::new("/etcdserverpb.Auth/UserGrantRole", false);
    /// `/etcdserverpb.Auth/UserRevokeRole`
    pub const USER_REVOKE_ROLE: Method<
        proto::etcdserverpb::AuthUserRevokeRoleRequest,
        proto::etcdserverpb::AuthUserRevokeRoleResponse,
    > = Method::new("/etcdserverpb.Auth/UserRevokeRole", false);
    /// `/etcdserverpb.Auth/RoleAdd`
    pub const ROLE_ADD: Method<proto::etcdserverpb::AuthRoleAddRequest, proto::etcdserverpb::AuthRoleAddResponse> =
        Method::new("/etcdserverpb.Auth/RoleAdd", false);
    /// `/etcdserverpb.Auth/RoleGet`
    pub const ROLE_GET: Method<proto::etcdserverpb::AuthRoleGetRequest, proto::etcdserverpb::AuthRoleGetResponse> =
        Method::new("/etcdserverpb.Auth/RoleGet", true);
    /// `/etcdserverpb.Auth/RoleList`
    pub const ROLE_LIST: Method<proto::etcdserverpb::AuthRoleListRequest, proto::etcdserverpb::AuthRoleListResponse> =
        Method::new("/etcdserverpb.Auth/RoleList", true);
    /// `/etcdserverpb.Auth/RoleDelete`
    pub const ROLE_DELETE: Method<
        proto::etcdserverpb::AuthRoleDeleteRequest,
        proto::etcdserverpb::AuthRoleDeleteResponse,
    > = Method::new("/etcdserverpb.Auth/RoleDelete", false);
    /// `/etcdserverpb.Auth/RoleGrantPermission`
    pub const ROLE_GRANT_PERMISSION: Method<
        proto::etcdserverpb::AuthRoleGrantPermissionRequest,
        proto::etcdserverpb::AuthRoleGrantPermissionResponse,
    > = Method::new("/etcdserverpb.Auth/RoleGrantPermission", false);
    /// `/etcdserverpb.Auth/RoleRevokePermission`
    pub const ROLE_REVOKE_PERMISSION: Method<
        proto::etcdserverpb::AuthRoleRevokePermissionRequest,
        proto::etcdserverpb::AuthRoleRevokePermissionResponse,
    > = Method::new("/etcdserverpb.Auth/RoleRevokePermission", false);
    /// `/v3lockpb.Lock/Lock`
    pub const LOCK: Method<proto::v3lockpb::LockRequest, proto::v3lockpb::LockResponse> =
        Method::new("/v3lockpb.Lock/Lock", false);
    /// `/v3lockpb.Lock/Unlock`
    pub const UNLOCK: Method<proto::v3lockpb::UnlockRequest, proto::v3lockpb::UnlockResponse> =
        Method::new("/v3lockpb.Lock/Unlock", false);
    /// `/v3electionpb.Election/Campaign`
    pub const CAMPAIGN: Method<proto::v3electionpb::CampaignRequest, proto::v3electionpb::CampaignResponse> =
        Method::new("/v3electionpb.Election/Campaign", false);
    /// `/v3electionpb.Election/Proclaim`
    pub const PROCLAIM: Method<proto::v3electionpb::ProclaimRequest, proto::v3electionpb::ProclaimResponse> =
        Method::new("/v3electionpb.Election/Proclaim", false);
    /// `/v3electionpb.Election/Leader`
    pub const LEADER: Method<proto::v3electionpb::LeaderRequest, proto::v3electionpb::LeaderResponse> =
        Method::new("/v3electionpb.Election/Leader", true);
    /// `/v3electionpb.Election/Resign`
    pub const RESIGN: Method<proto::v3electionpb::ResignRequest, proto::v3electionpb::ResignResponse> =
        Method::new("/v3electionpb.Election/Resign", false);
    /// `/grpc.health.v1.Health/Check`
    pub const HEALTH_CHECK: Method<proto::health::HealthCheckRequest, proto::health::HealthCheckResponse> =
        Method::new("/grpc.health.v1.Health/Check", true);
    /// `/grpc.health.v1.Health/List`
    pub const HEALTH_LIST: Method<proto::health::HealthListRequest, proto::health::HealthListResponse> =
        Method::new("/grpc.health.v1.Health/List", true);
    /// `/quoratepb.Registry/ServiceRegister`
    pub const SERVICE_REGISTER: Method<proto::quoratepb::ServiceRegisterRequest, proto::quoratepb::ServiceResponse> =
        Method::new("/quoratepb.Registry/ServiceRegister", false);
    /// `/quoratepb.Registry/ServiceDeregister`
    pub const SERVICE_DEREGISTER: Method<proto::quoratepb::ServiceInstanceRequest, proto::quoratepb::ServiceResponse> =
        Method::new("/quoratepb.Registry/ServiceDeregister", false);
    /// `/quoratepb.Registry/ServiceMaintenance`
    pub const SERVICE_MAINTENANCE: Method<
        proto::quoratepb::ServiceMaintenanceRequest,
        proto::quoratepb::ServiceResponse,
    > = Method::new("/quoratepb.Registry/ServiceMaintenance", false);
    /// `/quoratepb.Registry/ServiceHeartbeat`
    pub const SERVICE_HEARTBEAT: Method<proto::quoratepb::ServiceInstanceRequest, proto::quoratepb::ServiceResponse> =
        Method::new("/quoratepb.Registry/ServiceHeartbeat", false);
    /// `/quoratepb.Registry/ServiceList`
    pub const SERVICE_LIST: Method<proto::quoratepb::ServiceListRequest, proto::quoratepb::ServiceResponse> =
        Method::new("/quoratepb.Registry/ServiceList", true);
    /// `/quoratepb.Accounting/Usage`
    pub const USAGE: Method<proto::quoratepb::UsageRequest, proto::quoratepb::UsageResponse> =
        Method::new("/quoratepb.Accounting/Usage", true);
    /// `/quoratepb.Search/Search`
    pub const SEARCH: Method<proto::quoratepb::SearchRequest, proto::quoratepb::SearchResponse> =
        Method::new("/quoratepb.Search/Search", true);
    /// `/quoratepb.Activity/Top`
    pub const TOP: Method<proto::quoratepb::TopRequest, proto::quoratepb::TopResponse> =
        Method::new("/quoratepb.Activity/Top", true);
    /// `/quoratepb.Activity/AuditStatus`
    pub const AUDIT_STATUS: Method<proto::quoratepb::AuditStatusRequest, proto::quoratepb::AuditStatusResponse> =
        Method::new("/quoratepb.Activity/AuditStatus", true);
    /// `/quoratepb.Activity/Disconnect`
    pub const DISCONNECT: Method<proto::quoratepb::DisconnectRequest, proto::quoratepb::DisconnectResponse> =
        Method::new("/quoratepb.Activity/Disconnect", false);
    /// `/quoratepb.Archive/ArchiveStatus`
    pub const ARCHIVE_STATUS: Method<proto::quoratepb::ArchiveStatusRequest, proto::quoratepb::ArchiveStatusResponse> =
        Method::new("/quoratepb.Archive/ArchiveStatus", true);
    /// `/quoratepb.Doctor/Diagnose`
    pub const DIAGNOSE: Method<proto::quoratepb::DiagnoseRequest, proto::quoratepb::DiagnoseResponse> =
        Method::new("/quoratepb.Doctor/Diagnose", true);
    /// `/quoratepb.Doctor/Repair`
    pub const REPAIR: Method<proto::quoratepb::RepairRequest, proto::quoratepb::RepairResponse> =
        Method::new("/quoratepb.Doctor/Repair", false);
    /// `/quoratepb.Autopilot/AutopilotStatus`
    pub const AUTOPILOT_STATUS: Method<
        proto::quoratepb::AutopilotStatusRequest,
        proto::quoratepb::AutopilotStatusResponse,
    > = Method::new("/quoratepb.Autopilot/AutopilotStatus", true);
    /// `/quoratepb.Autopilot/Readiness`
    pub const READINESS: Method<proto::quoratepb::ReadinessRequest, proto::quoratepb::ReadinessResponse> =
        Method::new("/quoratepb.Autopilot/Readiness", true);
}

/// The paths of the streaming methods.
pub mod streams {
    /// `/etcdserverpb.KV/RangeStream`
    pub const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
    /// `/etcdserverpb.Watch/Watch`
    pub const WATCH: &str = "/etcdserverpb.Watch/Watch";
    /// `/etcdserverpb.Lease/LeaseKeepAlive`
    pub const LEASE_KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
    /// `/etcdserverpb.Maintenance/Snapshot`
    pub const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
    /// `/v3electionpb.Election/Observe`
    pub const OBSERVE: &str = "/v3electionpb.Election/Observe";
    /// `/grpc.health.v1.Health/Watch`
    pub const HEALTH_WATCH: &str = "/grpc.health.v1.Health/Watch";
}
