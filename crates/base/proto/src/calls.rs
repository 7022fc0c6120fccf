//! What each gRPC call is and may do. `proto/calls.txt` is the table; server, proxy and client all follow it.

#[path = "generated/calls.rs"]
mod generated;

pub use self::generated::Method;

/// With this metadata key, a caller says that it has no other member to ask. A learner then also serves logins, and calls
/// that change nothing. Otherwise it refuses them at once, as in etcd: it may lag far behind, while a voter would answer.
pub const ACCEPTS_LEARNER: &str = "quorate-accepts-learner";

/// The error in the status of an archive whose member may not have the cluster's newest entries. It ends with an election.
pub const ARCHIVE_LEFT_BEHIND: &str =
    "the member has no leader or can't catch up, so the archive may lack newer writes";
/// The error in the status of an archive while another member writes a second one under the same URL.
pub const ARCHIVE_NOT_SHARED: &str = "the members don't share the archive's location, so each writes an archive of its own; \
    mount the same network share on all machines, or use object storage";
/// The error in the status of an archive while the cluster has keys of the v2 API.
pub const ARCHIVE_LACKS_V2_KEYS: &str =
    "the cluster has keys of the v2 API, which an archive cannot restore; move them to the v3 API, or delete them";

/// One row of the table.
#[derive(Debug)]
pub struct Row {
    pub method: Method,
    /// Unique among all services, such as `HealthWatch`.
    pub name: &'static str,
    /// Such as `/grpc.health.v1.Health/Watch`.
    pub path: &'static str,
    pub service: &'static str,
    /// The name within the service, such as `Watch`.
    pub short_name: &'static str,
    pub flow: Flow,
    /// The least that a caller needs; some requests need more.
    pub privilege: Privilege,
    pub audit: AuditKind,
    pub changes: Changes,
    /// It may be sent again if its result is unknown.
    pub may_repeat: bool,
    /// Its messages name keys, which a proxy's namespace must map.
    pub names_keys: bool,
    /// It may wait while its client does not read its responses.
    pub may_delay: bool,
    /// It may wait for other clients, so its duration says nothing about its cost.
    pub may_block: bool,
    pub for_learners: bool,
    pub proxy: ProxyRoute,
}

impl Method {
    /// All rows, ordered by [`Method::index`].
    pub fn all() -> impl Iterator<Item = &'static Row> {
        generated::ROWS.iter()
    }

    /// Finds a call by the path of a request.
    pub fn of_path(path: &str) -> Option<Method> {
        generated::by_path(path)
    }

    #[inline]
    pub fn row(self) -> &'static Row {
        &generated::ROWS[self.index()]
    }

    #[inline]
    pub fn index(self) -> usize {
        self as usize
    }

    #[inline]
    pub fn path(self) -> &'static str {
        self.row().path
    }

    #[inline]
    pub fn flow(self) -> Flow {
        self.row().flow
    }

    #[inline]
    pub fn privilege(self) -> Privilege {
        self.row().privilege
    }
}

/// Which side sends a stream of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Flow {
    Unary,
    ServerStream,
    BidiStream,
}

impl Flow {
    /// The value of the label `grpc_type` in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Flow::Unary => "unary",
            Flow::ServerStream => "server_stream",
            Flow::BidiStream => "bidi_stream",
        }
    }
}

/// What a call requires while authentication is on.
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

/// The kinds of calls in the audit log (`docs/audit.md`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditKind {
    Read,
    Write,
    Watch,
    Lease,
    KeepAlive,
    Lock,
    Login,
    Auth,
    Member,
    Maintenance,
    Status,
}

/// What a call may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    Nothing,
    /// It only issues a token.
    Token,
    /// How a member stores its data, but not the data.
    Storage,
    /// Which clients are connected to a member.
    Clients,
    /// Like `State`, except for requests that only read.
    ByRequest,
    /// Keys, leases, users, members or the leader.
    State,
}

impl Changes {
    /// Whether the client of an interrupted call would have to find out if it was executed.
    #[inline]
    pub fn is_write(self) -> bool {
        match self {
            Changes::Nothing | Changes::Token | Changes::Storage | Changes::Clients => false,
            Changes::ByRequest | Changes::State => true,
        }
    }
}

/// What the gRPC proxy does with a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyRoute {
    /// Forwards it.
    Forward,
    /// Serves it from a cache or forwards it.
    Range,
    /// Forwards it, and invalidates cached reads of the keys that it changes.
    Write,
    /// Forwards it, and invalidates all cached reads, because it changes permissions or keys that it doesn't name.
    InvalidateAll,
    /// Forwards it, and tells caches and watches of the compaction.
    Compact,
    /// Combines it with other watches of the same keys.
    Watch,
    /// Sends it over a shared stream.
    KeepAlive,
    /// Returns the proxies, because clients should use these as members.
    MemberList,
    /// Forwards it to one member after the other, because it concerns only the member that gets it.
    EachMember,
    /// Asks all members, and adds up their figures.
    Top,
    /// Asks all members, and returns the answer of the one that writes the archive.
    ArchiveStatus,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_found_by_path_and_index() {
        for (index, row) in Method::all().enumerate() {
            assert_eq!((Method::of_path(row.path), row.method.index()), (Some(row.method), index));
            assert_eq!(row.path, format!("/{}/{}", row.service, row.short_name));
        }
        for path in ["/etcdserverpb.KV/Nope", "/x/y", "KV", "/etcdserverpb.KV", ""] {
            assert_eq!(Method::of_path(path), None);
        }
    }

    /// The columns of a row must not contradict each other.
    #[test]
    fn a_write_is_a_write_in_every_column() {
        use AuditKind::*;
        for row in Method::all() {
            let is_write = row.changes.is_write();
            assert!(!is_write || !matches!(row.audit, Read | Watch | Login | Status), "{}: audit", row.name);
            assert!(!is_write || row.privilege != Privilege::Open, "{}: privilege", row.name);
            assert!(!is_write || !row.for_learners, "{}: learner", row.name);
            let changes_keys = is_write && row.names_keys;
            assert!(!changes_keys || row.proxy != ProxyRoute::Forward, "{}: the proxy's cache gets stale", row.name);
            assert!(!changes_keys || row.audit != Maintenance, "{}: StopWrites would let it pass", row.name);
            // etcd's client repeats these too. A second one leaves an unused lease, or finds its work done.
            let is_harmless = matches!(row.method, Method::LeaseGrant | Method::LeaseRevoke | Method::MoveLeader);
            assert!(row.changes != Changes::State || !row.may_repeat || is_harmless, "{}: repeat", row.name);
        }
    }
}
