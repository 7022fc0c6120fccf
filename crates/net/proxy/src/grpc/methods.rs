//! The table of supported calls. Others are refused, because the proxy could not restrict them to its namespace.

use std::collections::HashMap;
use std::sync::LazyLock;

/// How the proxy handles a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Forwards it.
    Forward,
    /// Serves it from a cache or forwards it.
    Range,
    /// Forwards it, and invalidates cached reads of the keys that it changes.
    Write,
    /// Forwards it, and invalidates all cached reads, because it changes permissions or keys that it doesn't name.
    InvalidateAll,
    Compact,
    /// Combines it with other watches of the same keys.
    Watch,
    /// Sends it over a shared stream.
    KeepAlive,
    /// Returns the proxies, because clients should use these as members.
    MemberList,
}

/// Whether the client and the server send one message or a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallType {
    Unary,
    ServerStream,
    BidiStream,
}

impl CallType {
    /// The value of the label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            CallType::Unary => "unary",
            CallType::ServerStream => "server_stream",
            CallType::BidiStream => "bidi_stream",
        }
    }
}

/// A supported call.
#[derive(Debug)]
pub struct Method {
    pub service: &'static str,
    pub name: &'static str,
    pub route: Route,
    pub call_type: CallType,
    /// Whether the call only reads, so that it can be repeated if its result is unknown.
    pub is_read: bool,
}

impl Method {
    /// Whether the call may be delayed while its client does not read responses. Bidirectional streams, status requests
    /// and health checks are never delayed.
    pub fn may_wait(&self) -> bool {
        self.call_type != CallType::BidiStream && self.name != "Status" && self.service != HEALTH
    }
}

const fn read(service: &'static str, name: &'static str) -> Method {
    Method { service, name, route: Route::Forward, call_type: CallType::Unary, is_read: true }
}

const fn write(service: &'static str, name: &'static str) -> Method {
    Method { service, name, route: Route::Forward, call_type: CallType::Unary, is_read: false }
}

impl Method {
    const fn via(self, route: Route) -> Method {
        Method { route, ..self }
    }

    const fn streaming(self, call_type: CallType) -> Method {
        Method { call_type, ..self }
    }
}

const KV: &str = "etcdserverpb.KV";
const WATCH: &str = "etcdserverpb.Watch";
const LEASE: &str = "etcdserverpb.Lease";
const CLUSTER: &str = "etcdserverpb.Cluster";
const MAINTENANCE: &str = "etcdserverpb.Maintenance";
const AUTH: &str = "etcdserverpb.Auth";
const LOCK: &str = "v3lockpb.Lock";
const ELECTION: &str = "v3electionpb.Election";
const HEALTH: &str = "grpc.health.v1.Health";

static METHODS: [Method; 52] = [
    read(KV, "Range").via(Route::Range),
    read(KV, "RangeStream").streaming(CallType::ServerStream),
    write(KV, "Put").via(Route::Write),
    write(KV, "DeleteRange").via(Route::Write),
    write(KV, "Txn").via(Route::Write),
    write(KV, "Compact").via(Route::Compact),
    read(WATCH, "Watch").via(Route::Watch).streaming(CallType::BidiStream),
    write(LEASE, "LeaseGrant"),
    write(LEASE, "LeaseRevoke").via(Route::InvalidateAll),
    write(LEASE, "LeaseKeepAlive").via(Route::KeepAlive).streaming(CallType::BidiStream),
    read(LEASE, "LeaseTimeToLive"),
    read(LEASE, "LeaseLeases"),
    write(CLUSTER, "MemberAdd"),
    write(CLUSTER, "MemberRemove"),
    write(CLUSTER, "MemberUpdate"),
    read(CLUSTER, "MemberList").via(Route::MemberList),
    write(CLUSTER, "MemberPromote"),
    write(MAINTENANCE, "Alarm"),
    read(MAINTENANCE, "Status"),
    write(MAINTENANCE, "Defragment"),
    read(MAINTENANCE, "Hash"),
    read(MAINTENANCE, "HashKV"),
    read(MAINTENANCE, "Snapshot").streaming(CallType::ServerStream),
    write(MAINTENANCE, "MoveLeader"),
    write(MAINTENANCE, "Downgrade"),
    write(AUTH, "AuthEnable").via(Route::InvalidateAll),
    write(AUTH, "AuthDisable").via(Route::InvalidateAll),
    read(AUTH, "AuthStatus"),
    write(AUTH, "Authenticate"),
    write(AUTH, "UserAdd").via(Route::InvalidateAll),
    read(AUTH, "UserGet"),
    read(AUTH, "UserList"),
    write(AUTH, "UserDelete").via(Route::InvalidateAll),
    write(AUTH, "UserChangePassword").via(Route::InvalidateAll),
    write(AUTH, "UserGrantRole").via(Route::InvalidateAll),
    write(AUTH, "UserRevokeRole").via(Route::InvalidateAll),
    write(AUTH, "RoleAdd").via(Route::InvalidateAll),
    read(AUTH, "RoleGet"),
    read(AUTH, "RoleList"),
    write(AUTH, "RoleDelete").via(Route::InvalidateAll),
    write(AUTH, "RoleGrantPermission").via(Route::InvalidateAll),
    write(AUTH, "RoleRevokePermission").via(Route::InvalidateAll),
    write(LOCK, "Lock").via(Route::InvalidateAll),
    write(LOCK, "Unlock").via(Route::InvalidateAll),
    write(ELECTION, "Campaign").via(Route::InvalidateAll),
    write(ELECTION, "Proclaim").via(Route::InvalidateAll),
    read(ELECTION, "Leader"),
    read(ELECTION, "Observe").streaming(CallType::ServerStream),
    write(ELECTION, "Resign").via(Route::InvalidateAll),
    read(HEALTH, "Check"),
    read(HEALTH, "Watch").streaming(CallType::ServerStream),
    read(HEALTH, "List"),
];

static BY_PATH: LazyLock<HashMap<String, &'static Method>> =
    LazyLock::new(|| METHODS.iter().map(|method| (format!("/{}/{}", method.service, method.name), method)).collect());

/// Looks up a call by its path.
pub fn method(path: &str) -> Option<&'static Method> {
    BY_PATH.get(path).copied()
}
