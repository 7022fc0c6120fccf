//! The gRPC methods that are counted.

use std::sync::LazyLock;

/// The direction of streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Flow {
    Unary,
    ServerStream,
    BidiStream,
}

impl Flow {
    /// The value of the label `grpc_type`.
    pub fn label(self) -> &'static str {
        match self {
            Flow::Unary => "unary",
            Flow::ServerStream => "server_stream",
            Flow::BidiStream => "bidi_stream",
        }
    }
}

struct Service {
    name: &'static str,
    /// The series of the service exist from the start.
    from_start: bool,
    methods: &'static [(&'static str, Flow)],
}

use Flow::{BidiStream, ServerStream, Unary};

const SERVICES: [Service; 12] = [
    Service {
        name: "etcdserverpb.KV",
        from_start: true,
        methods: &[
            ("Range", Unary),
            ("Put", Unary),
            ("DeleteRange", Unary),
            ("Txn", Unary),
            ("Compact", Unary),
            ("RangeStream", ServerStream),
        ],
    },
    Service { name: "etcdserverpb.Watch", from_start: true, methods: &[("Watch", BidiStream)] },
    Service {
        name: "etcdserverpb.Lease",
        from_start: true,
        methods: &[
            ("LeaseGrant", Unary),
            ("LeaseRevoke", Unary),
            ("LeaseKeepAlive", BidiStream),
            ("LeaseTimeToLive", Unary),
            ("LeaseLeases", Unary),
        ],
    },
    Service {
        name: "etcdserverpb.Cluster",
        from_start: true,
        methods: &[
            ("MemberAdd", Unary),
            ("MemberRemove", Unary),
            ("MemberUpdate", Unary),
            ("MemberList", Unary),
            ("MemberPromote", Unary),
        ],
    },
    Service {
        name: "etcdserverpb.Maintenance",
        from_start: true,
        methods: &[
            ("Alarm", Unary),
            ("Status", Unary),
            ("Defragment", Unary),
            ("Hash", Unary),
            ("HashKV", Unary),
            ("Snapshot", ServerStream),
            ("MoveLeader", Unary),
            ("Downgrade", Unary),
        ],
    },
    Service {
        name: "etcdserverpb.Auth",
        from_start: true,
        methods: &[
            ("AuthEnable", Unary),
            ("AuthDisable", Unary),
            ("AuthStatus", Unary),
            ("Authenticate", Unary),
            ("UserAdd", Unary),
            ("UserGet", Unary),
            ("UserList", Unary),
            ("UserDelete", Unary),
            ("UserChangePassword", Unary),
            ("UserGrantRole", Unary),
            ("UserRevokeRole", Unary),
            ("RoleAdd", Unary),
            ("RoleGet", Unary),
            ("RoleList", Unary),
            ("RoleDelete", Unary),
            ("RoleGrantPermission", Unary),
            ("RoleRevokePermission", Unary),
        ],
    },
    Service {
        name: "grpc.health.v1.Health",
        from_start: true,
        methods: &[("Check", Unary), ("List", Unary), ("Watch", ServerStream)],
    },
    Service { name: "v3lockpb.Lock", from_start: false, methods: &[("Lock", Unary), ("Unlock", Unary)] },
    Service {
        name: "v3electionpb.Election",
        from_start: false,
        methods: &[
            ("Campaign", Unary),
            ("Proclaim", Unary),
            ("Leader", Unary),
            ("Observe", ServerStream),
            ("Resign", Unary),
        ],
    },
    Service { name: "quoratepb.Accounting", from_start: false, methods: &[("Usage", Unary)] },
    Service { name: "quoratepb.Activity", from_start: false, methods: &[("Top", Unary), ("AuditStatus", Unary)] },
    Service { name: "quoratepb.Archive", from_start: false, methods: &[("ArchiveStatus", Unary)] },
];

/// Methods that change nothing. If such a call is interrupted, its client need not find out whether it was executed.
const READS: [&str; 21] = [
    "Range",
    "RangeStream",
    "Watch",
    "LeaseTimeToLive",
    "LeaseLeases",
    "MemberList",
    "Status",
    "Defragment",
    "Hash",
    "HashKV",
    "Snapshot",
    "AuthStatus",
    "Authenticate",
    "UserGet",
    "UserList",
    "RoleGet",
    "RoleList",
    "Check",
    "List",
    "Leader",
    "Observe",
];

/// Indexed by [`Method::index`].
static IS_READ: LazyLock<Vec<bool>> =
    LazyLock::new(|| Method::all().map(|known| READS.contains(&known.name)).collect());

/// A counted method: its index in [`Method::all`], and its flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Method(u8, Flow);

/// The properties of a method.
#[derive(Clone, Copy, Debug)]
pub struct MethodInfo {
    pub method: Method,
    pub service: &'static str,
    pub name: &'static str,
    pub flow: Flow,
    pub from_start: bool,
}

impl Method {
    /// All methods, ordered by index.
    pub fn all() -> impl Iterator<Item = MethodInfo> {
        let methods = SERVICES.iter().flat_map(|s| s.methods.iter().map(move |(name, flow)| (s, *name, *flow)));
        methods.zip(0u8..).map(|((service, name, flow), index)| MethodInfo {
            method: Method(index, flow),
            service: service.name,
            name,
            flow,
            from_start: service.from_start,
        })
    }

    /// Finds a method by the path of a request, such as `/etcdserverpb.KV/Put`.
    pub fn of_path(path: &str) -> Option<Method> {
        let (path, mut index) = (path.strip_prefix('/')?, 0u8);
        for known in &SERVICES {
            if let Some(name) = path.strip_prefix(known.name).and_then(|rest| rest.strip_prefix('/')) {
                let at = known.methods.iter().position(|(known, _)| *known == name)?;
                return Some(Method(index + u8::try_from(at).ok()?, known.methods[at].1));
            }
            index += u8::try_from(known.methods.len()).ok()?;
        }
        None
    }

    /// Reports whether a service with this name exists.
    pub fn knows_service(name: &str) -> bool {
        SERVICES.iter().any(|service| service.name == name)
    }

    pub fn flow(self) -> Flow {
        self.1
    }

    /// Reports whether the method changes nothing.
    pub fn is_read(self) -> bool {
        IS_READ[self.index()]
    }

    /// The path of requests. This searches all methods, so it is too slow for every call.
    pub fn path(self) -> String {
        let known = Method::all().find(|known| known.method == self);
        known.map(|known| format!("/{}/{}", known.service, known.name)).unwrap_or_default()
    }

    /// The index in [`Method::all`].
    pub fn index(self) -> usize {
        self.0.into()
    }
}

/// The names of the gRPC status codes, ordered by number.
pub const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_are_found_by_path() {
        assert_eq!(Method::all().filter(|known| known.from_start).count(), 45, "as etcd 3.7.1");
        for known in Method::all() {
            assert_eq!(Method::of_path(&known.method.path()), Some(known.method));
            assert_eq!(known.method.flow(), known.flow);
        }
        for path in ["/etcdserverpb.KV/Nope", "/x/y", "KV", "/etcdserverpb.KV", ""] {
            assert_eq!(Method::of_path(path), None);
        }
    }

    #[test]
    fn methods_that_change_nothing_are_reads() {
        let is_read = |path| Method::of_path(path).expect("known").is_read();
        assert!(is_read("/etcdserverpb.KV/Range") && is_read("/v3electionpb.Election/Leader"));
        assert!(!is_read("/etcdserverpb.KV/Put") && !is_read("/etcdserverpb.KV/Txn"));
        for name in READS {
            assert!(Method::all().any(|known| known.name == name), "{name} is no method");
        }
    }
}
