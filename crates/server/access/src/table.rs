//! The table of all calls and the privileges that they require.

/// The privilege that a call requires while authentication is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Privilege {
    /// Nothing.
    Open,
    /// To be an existing user.
    AnyUser,
    /// Role root.
    Admin,
    /// To be the user in question, or an administrator.
    SameUser,
    /// To have the role in question, or to be an administrator.
    RoleHolder,
    /// Permission on the keys that the request names or that are attached to its lease.
    Keys,
}

/// A gRPC method and its privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    pub path: &'static str,
    pub privilege: Privilege,
}

macro_rules! calls {
    ($($name:ident, $path:literal, $privilege:ident;)*) => {
        $(pub const $name: Call = Call { path: $path, privilege: Privilege::$privilege };)*

        /// Every call. If a path is listed twice, the request decides which applies, and the first is the minimum.
        pub const CALLS: &[Call] = &[$($name,)*];
    };
}

calls! {
    RANGE, "/etcdserverpb.KV/Range", Keys;
    RANGE_STREAM, "/etcdserverpb.KV/RangeStream", Keys;
    PUT, "/etcdserverpb.KV/Put", Keys;
    DELETE_RANGE, "/etcdserverpb.KV/DeleteRange", Keys;
    TXN, "/etcdserverpb.KV/Txn", Keys;
    COMPACT, "/etcdserverpb.KV/Compact", Admin;
    WATCH, "/etcdserverpb.Watch/Watch", Keys;
    LEASE_GRANT, "/etcdserverpb.Lease/LeaseGrant", AnyUser;
    LEASE_REVOKE, "/etcdserverpb.Lease/LeaseRevoke", Keys;
    LEASE_KEEP_ALIVE, "/etcdserverpb.Lease/LeaseKeepAlive", Keys;
    LEASE_TIME_TO_LIVE, "/etcdserverpb.Lease/LeaseTimeToLive", AnyUser;
    LEASE_TIME_TO_LIVE_KEYS, "/etcdserverpb.Lease/LeaseTimeToLive", Keys;
    LEASE_LEASES, "/etcdserverpb.Lease/LeaseLeases", Keys;
    MEMBER_LIST, "/etcdserverpb.Cluster/MemberList", AnyUser;
    MEMBER_ADD, "/etcdserverpb.Cluster/MemberAdd", Admin;
    MEMBER_REMOVE, "/etcdserverpb.Cluster/MemberRemove", Admin;
    MEMBER_UPDATE, "/etcdserverpb.Cluster/MemberUpdate", Admin;
    MEMBER_PROMOTE, "/etcdserverpb.Cluster/MemberPromote", Admin;
    ALARM_GET, "/etcdserverpb.Maintenance/Alarm", AnyUser;
    ALARM_SET, "/etcdserverpb.Maintenance/Alarm", Admin;
    STATUS, "/etcdserverpb.Maintenance/Status", AnyUser;
    DEFRAGMENT, "/etcdserverpb.Maintenance/Defragment", Admin;
    HASH, "/etcdserverpb.Maintenance/Hash", Admin;
    HASH_KV, "/etcdserverpb.Maintenance/HashKV", Admin;
    SNAPSHOT, "/etcdserverpb.Maintenance/Snapshot", Admin;
    MOVE_LEADER, "/etcdserverpb.Maintenance/MoveLeader", Admin;
    DOWNGRADE, "/etcdserverpb.Maintenance/Downgrade", Admin;
    AUTH_ENABLE, "/etcdserverpb.Auth/AuthEnable", Admin;
    AUTH_DISABLE, "/etcdserverpb.Auth/AuthDisable", Admin;
    AUTH_STATUS, "/etcdserverpb.Auth/AuthStatus", Open;
    // For members that report a release below 3.7.
    AUTH_STATUS_BEFORE_3_7, "/etcdserverpb.Auth/AuthStatus", Admin;
    AUTHENTICATE, "/etcdserverpb.Auth/Authenticate", Open;
    USER_ADD, "/etcdserverpb.Auth/UserAdd", Admin;
    USER_GET, "/etcdserverpb.Auth/UserGet", SameUser;
    USER_LIST, "/etcdserverpb.Auth/UserList", Admin;
    USER_DELETE, "/etcdserverpb.Auth/UserDelete", Admin;
    USER_CHANGE_PASSWORD, "/etcdserverpb.Auth/UserChangePassword", Admin;
    USER_GRANT_ROLE, "/etcdserverpb.Auth/UserGrantRole", Admin;
    USER_REVOKE_ROLE, "/etcdserverpb.Auth/UserRevokeRole", Admin;
    ROLE_ADD, "/etcdserverpb.Auth/RoleAdd", Admin;
    ROLE_GET, "/etcdserverpb.Auth/RoleGet", RoleHolder;
    ROLE_LIST, "/etcdserverpb.Auth/RoleList", Admin;
    ROLE_DELETE, "/etcdserverpb.Auth/RoleDelete", Admin;
    ROLE_GRANT_PERMISSION, "/etcdserverpb.Auth/RoleGrantPermission", Admin;
    ROLE_REVOKE_PERMISSION, "/etcdserverpb.Auth/RoleRevokePermission", Admin;
    HEALTH_CHECK, "/grpc.health.v1.Health/Check", Open;
    HEALTH_LIST, "/grpc.health.v1.Health/List", Open;
    HEALTH_WATCH, "/grpc.health.v1.Health/Watch", Open;
    LOCK, "/v3lockpb.Lock/Lock", Keys;
    UNLOCK, "/v3lockpb.Lock/Unlock", Keys;
    CAMPAIGN, "/v3electionpb.Election/Campaign", Keys;
    PROCLAIM, "/v3electionpb.Election/Proclaim", Keys;
    LEADER, "/v3electionpb.Election/Leader", Keys;
    OBSERVE, "/v3electionpb.Election/Observe", Keys;
    RESIGN, "/v3electionpb.Election/Resign", Keys;
    USAGE, "/quoratepb.Accounting/Usage", Keys;
    TOP, "/quoratepb.Activity/Top", Admin;
    AUDIT_STATUS, "/quoratepb.Activity/AuditStatus", Admin;
    ARCHIVE_STATUS, "/quoratepb.Archive/ArchiveStatus", Admin;
}

/// The clients that may use a path of plain HTTP. Except for the gateway, none of these paths shows keys, values or
/// user names. `/metrics` names prefixes of keys only to those who can read the keys, or with `--metrics-prefixes=always`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Every client of a client listener.
    Clients,
    /// Every client of a client or metrics listener.
    ClientsAndMetrics,
    /// The JSON gateway: callers that have the privilege for the gRPC call, which the call itself checks.
    Calls,
    /// Members. As in etcd, only the TLS settings of the peer listener protect these paths.
    Peers,
    /// Like `Peers`, and the token in `Authorization` must have the role root.
    PeersAdmin,
}

/// Every path of plain HTTP; a trailing `/` matches all that follows.
pub const PATHS: &[(&str, Audience)] = &[
    ("/health", Audience::ClientsAndMetrics),
    ("/livez", Audience::ClientsAndMetrics),
    ("/livez/", Audience::ClientsAndMetrics),
    ("/readyz", Audience::ClientsAndMetrics),
    ("/readyz/", Audience::ClientsAndMetrics),
    ("/metrics", Audience::ClientsAndMetrics),
    ("/version", Audience::Clients),
    // `raft.status` and the command line, without its passwords.
    ("/debug/vars", Audience::Clients),
    // Only with `--enable-pprof` or at log level `debug`. Addresses and names of functions, no data.
    ("/debug/pprof/", Audience::Clients),
    ("/v3/", Audience::Calls),
    ("/v3beta/", Audience::Calls),
    ("/v3/openapi.json", Audience::Clients),
    ("/raft", Audience::Peers),
    ("/raft/stream/", Audience::Peers),
    ("/raft/snapshot", Audience::Peers),
    ("/raft/probing", Audience::Peers),
    ("/members", Audience::Peers),
    ("/members/promote/", Audience::PeersAdmin),
    ("/members/hashkv", Audience::Peers),
    ("/leases", Audience::Peers),
    ("/leases/internal", Audience::Peers),
    ("/downgrade/enabled", Audience::Peers),
    ("/version", Audience::Peers),
];

macro_rules! v2_calls {
    ($($name:ident, $path:literal, $privilege:ident;)*) => {
        $(pub const $name: Call = Call { path: $path, privilege: Privilege::$privilege };)*

        /// The calls of the v2 API (`--enable-v2`), which has no permissions on keys of v3. Its own users and roles are
        /// checked in addition.
        pub const V2_CALLS: &[Call] = &[$($name,)*];
    };
}

v2_calls! {
    V2_KEYS, "/v2/keys", Admin;
    V2_MEMBERS_READ, "/v2/members", AnyUser;
    // Changes of members.
    V2_MEMBERS, "/v2/members", Admin;
    V2_MACHINES, "/v2/machines", AnyUser;
    V2_STATS, "/v2/stats", AnyUser;
    V2_AUTH_STATUS, "/v2/auth/enable", Open;
    V2_AUTH, "/v2/auth", Admin;
    // As old as the v2 API, but served without it as well.
    LOG_LEVEL, "/config/local/log", Admin;
}

/// Whether every client of a client or metrics listener may use a path.
pub fn is_open(path: &str) -> bool {
    let matches = |known: &str| known == path || (known.ends_with('/') && path.starts_with(known));
    PATHS
        .iter()
        .any(|(known, audience)| matches(known) && matches!(audience, Audience::Clients | Audience::ClientsAndMetrics))
}

/// Whether the table has a gRPC path.
pub fn is_listed(path: &str) -> bool {
    CALLS.iter().any(|call| call.path == path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use telemetry::metrics::Method;

    /// The calls in the protocol definitions, as `service/method`.
    fn specified() -> Vec<String> {
        const SOURCES: [&str; 5] = [
            include_str!("../../../../proto/etcdserverpb_service.proto"),
            include_str!("../../../../proto/health_service.proto"),
            include_str!("../../../../proto/quoratepb_service.proto"),
            include_str!("../../../../proto/v3electionpb_service.proto"),
            include_str!("../../../../proto/v3lockpb_service.proto"),
        ];
        let mut paths = Vec::new();
        for source in SOURCES {
            let (mut package, mut service) = ("", "");
            for line in source.lines() {
                let Some((word, rest)) = line.trim().split_once(' ') else { continue };
                let name = rest.split([' ', ';', '(']).next().unwrap_or_default();
                match word {
                    "package" => package = name,
                    "service" => service = name,
                    "rpc" => paths.push(format!("{package}.{service}/{name}")),
                    _ => {}
                }
            }
        }
        paths
    }

    /// No call of v2 shows keys or changes members with fewer privileges than the same call of v3. The exception is the one
    /// that reports whether v2 authentication is on.
    #[test]
    fn v2_calls_require_the_rights_of_v3() {
        for call in V2_CALLS {
            let want = match call.path {
                "/v2/auth/enable" => Privilege::Open,
                "/v2/machines" | "/v2/stats" => Privilege::AnyUser,
                "/v2/members" if *call == V2_MEMBERS_READ => MEMBER_LIST.privilege,
                _ => Privilege::Admin,
            };
            assert_eq!(call.privilege, want, "{}", call.path);
            assert!(!is_open(call.path), "{} is served to every client", call.path);
        }
    }

    #[test]
    fn every_method_is_in_the_table() {
        let specified = specified();
        assert_eq!(specified.len(), 56, "{specified:?}");
        for path in &specified {
            assert!(is_listed(&format!("/{path}")), "{path} has no privilege");
        }
        for call in CALLS {
            assert!(specified.iter().any(|path| *path == call.path[1..]), "{} is no call", call.path);
            assert!(Method::of_path(call.path).is_some(), "{} is not counted", call.path);
        }
        assert_eq!(Method::all().count(), specified.len());
        assert!(!is_listed("/etcdserverpb.KV/Nope"));
    }
}
