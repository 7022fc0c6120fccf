//! What plain HTTP and the v2 API require of their callers. For gRPC, see `proto::calls`.

use proto::calls::Privilege;

/// A call of the v2 API and its privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    pub path: &'static str,
    pub privilege: Privilege,
}

/// The clients that may use a path of plain HTTP. Except for the gateway, none of these paths shows keys, values or
/// user names. `/metrics` names prefixes of keys only if `--metrics-prefixes` asks for that.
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
    ("/can-stop", Audience::ClientsAndMetrics),
    ("/metrics", Audience::ClientsAndMetrics),
    ("/version", Audience::Clients),
    // The IDs of cluster, member, leader and removed members.
    ("/quorate/identity", Audience::Clients),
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
    ("/quorate/snapshot/", Audience::Peers),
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

#[cfg(test)]
mod tests {
    use super::*;
    use proto::calls::Method;

    /// No call of v2 shows keys or changes members with fewer privileges than the same call of v3. The exception is the one
    /// that reports whether v2 authentication is on.
    #[test]
    fn v2_calls_require_the_rights_of_v3() {
        for call in V2_CALLS {
            let want = match call.path {
                "/v2/auth/enable" => Privilege::Open,
                "/v2/machines" | "/v2/stats" => Privilege::AnyUser,
                "/v2/members" if *call == V2_MEMBERS_READ => Method::MemberList.privilege(),
                _ => Privilege::Admin,
            };
            assert_eq!(call.privilege, want, "{}", call.path);
            assert!(!is_open(call.path), "{} is served to every client", call.path);
        }
    }
}
