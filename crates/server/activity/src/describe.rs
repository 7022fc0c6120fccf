//! Describes the messages of each gRPC method for the audit log. Only this module decides which parts of a message may
//! be logged, so it is responsible for keeping passwords and tokens out.

use audit::{KeyAccess, Kind, Request};
use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use proto::calls::{AuditKind, Method, Row};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use proto::{quoratepb as own, v3electionpb as election, v3lockpb as lock};
use std::sync::LazyLock;

/// Larger messages are left out of a line.
const MESSAGE_BYTES_MAX: usize = 2 << 20;

/// A request, as far as the audit log and `top` need it.
#[derive(Clone, Debug, Default)]
pub struct Description {
    pub request: Request,
    pub body: Option<Body>,
    /// Whether the body may contain values, or adds nothing to the keys. Otherwise it is logged at every level.
    pub is_body_private: bool,
    pub received_bytes: usize,
}

impl Description {
    pub fn of_kind(kind: Kind) -> Description {
        Description { request: Request { kind, ..Request::default() }, ..Description::default() }
    }
}

/// A message without secrets.
#[derive(Clone, Debug)]
pub enum Body {
    Encoded(&'static protojson::table::Message, Bytes),
    Json(String),
    TooLarge,
}

impl Body {
    /// As the JSON gateway would show it; `None` if it is larger than `bytes_max` even before that.
    pub fn json(&self, bytes_max: usize) -> Option<String> {
        match self {
            Body::Encoded(message, wire) if wire.len() <= bytes_max.min(MESSAGE_BYTES_MAX) => {
                let mut json = Vec::new();
                protojson::to_json(message, wire, protojson::Escape::Minimal, &mut json).ok()?;
                String::from_utf8(json).ok()
            }
            Body::Json(json) => Some(json.clone()),
            Body::Encoded(..) | Body::TooLarge => None,
        }
    }
}

/// A gRPC method.
pub struct Rpc {
    /// Unique among all services.
    pub name: &'static str,
    pub kind: Kind,
    method: Method,
    json: Option<&'static protojson::table::Method>,
}

static RPCS: LazyLock<Vec<Rpc>> = LazyLock::new(|| Method::all().map(Rpc::new).collect());

impl Rpc {
    pub fn of(method: Method) -> &'static Rpc {
        &RPCS[method.index()]
    }

    fn new(row: &'static Row) -> Rpc {
        let json = protojson::table::Method::all().find(|method| method.rpc == row.path);
        Rpc { name: row.name, kind: kind_of(row.audit), method: row.method, json }
    }

    /// Whether the duration of a call reflects its work. That is not so for a lock, which waits for another client.
    pub fn is_timed(&self) -> bool {
        !self.method.row().may_block
    }

    /// Describes an encoded request. If it is invalid, only its kind is known; the service will refuse it.
    pub fn request(&self, wire: Bytes) -> Description {
        let mut request = Request { kind: self.kind, ..Request::default() };
        let received_bytes = wire.len();
        let shown = read_request(self.method, wire, &mut request).filter(|wire| !wire.is_empty());
        let body = self.json.zip(shown).map(|(method, wire)| Body::Encoded(method.request(), wire));
        let is_body_private = !request.keys.is_empty() && request.kind != Kind::Auth;
        Description { request, body, is_body_private, received_bytes }
    }

    /// The body of a response; `wire` is `None` if it is sent in pieces. Logins return a token, and the other methods
    /// here have several responses or return the log itself.
    pub fn response(&self, wire: Option<Bytes>) -> Option<Body> {
        let method = self.json.filter(|method| !method.server_streams)?;
        let body = wire.map_or(Body::TooLarge, |wire| Body::Encoded(method.response(), wire));
        (!matches!(self.method, Method::Authenticate | Method::AuditStatus)).then_some(body)
    }

    /// The revision of a response and what else tells its effect, from the beginning of the message.
    pub fn results(&self, mut wire: &[u8]) -> Vec<(&'static str, String)> {
        let has_header =
            self.json.and_then(|method| method.response().fields.first()).is_some_and(|f| f.name == "header");
        let header = (has_header && decode_key(&mut wire).ok() == Some((1, WireType::LengthDelimited)))
            .then(|| ResponseHeader::decode_length_delimited(&mut wire).ok());
        let Some(header) = header.flatten() else { return Vec::new() };
        let second = decode_key(&mut wire).ok().filter(|key| *key == (2, WireType::Varint));
        let second = second.and_then(|_| decode_varint(&mut wire).ok()).unwrap_or(0) as i64;
        let effect = match self.method {
            Method::Txn => Some(("succeeded", (second != 0).to_string())),
            Method::DeleteRange => Some(("deleted", second.to_string())),
            Method::LeaseGrant => Some(("lease", format!("\"{second}\""))),
            _ => None,
        };
        (header.revision != 0).then(|| ("revision", header.revision.to_string())).into_iter().chain(effect).collect()
    }
}

fn kind_of(kind: AuditKind) -> Kind {
    match kind {
        AuditKind::Read => Kind::Read,
        AuditKind::Write => Kind::Write,
        AuditKind::Watch => Kind::Watch,
        AuditKind::Lease => Kind::Lease,
        AuditKind::KeepAlive => Kind::KeepAlive,
        AuditKind::Lock => Kind::Lock,
        AuditKind::Login => Kind::Login,
        AuditKind::Auth => Kind::Auth,
        AuditKind::Member => Kind::Member,
        AuditKind::Maintenance => Kind::Maintenance,
        AuditKind::Status => Kind::Status,
    }
}

/// Fills in `request`. Returns the message as it may be shown.
fn read_request(method: Method, wire: Bytes, request: &mut Request) -> Option<Bytes> {
    fn decode<M: Message + Default>(wire: &Bytes) -> Option<M> {
        M::decode(wire.clone()).ok()
    }
    let one = |op, key| vec![KeyAccess::new(op, key, Bytes::new())];
    let range = |op, key, range_end| vec![KeyAccess::new(op, key, range_end)];
    // Locks and elections use the keys below their name; `0` follows `/`.
    let below = |op, name: Bytes| range(op, [&name[..], b"/"].concat().into(), [&name[..], b"0"].concat().into());
    request.keys = match method {
        Method::Range | Method::RangeStream => decode(&wire).map(|r: RangeRequest| range("get", r.key, r.range_end))?,
        Method::Search => {
            let (key, range_end) = decode::<own::SearchRequest>(&wire)?.range();
            range("get", key, range_end)
        }
        Method::Put => one("put", decode::<PutRequest>(&wire)?.key),
        Method::DeleteRange => decode(&wire).map(|r: DeleteRangeRequest| range("delete", r.key, r.range_end))?,
        Method::Txn => {
            let mut keys = Vec::new();
            add_txn_keys(decode(&wire)?, "", &mut keys);
            if keys.iter().all(|access| matches!(access.op, "compare" | "get")) {
                request.kind = Kind::Read;
            }
            keys
        }
        Method::Watch => match decode::<WatchRequest>(&wire)?.request_union? {
            RequestUnion::CreateRequest(create) => range("watch", create.key, create.range_end),
            _ => Vec::new(),
        },
        Method::Lock => below("lock", decode::<lock::LockRequest>(&wire)?.name),
        Method::Unlock => one("unlock", decode::<lock::UnlockRequest>(&wire)?.key),
        Method::Campaign => below("campaign", decode::<election::CampaignRequest>(&wire)?.name),
        Method::Proclaim => one("proclaim", decode::<election::ProclaimRequest>(&wire)?.leader?.key),
        Method::Resign => one("resign", decode::<election::ResignRequest>(&wire)?.leader?.key),
        Method::Leader | Method::Observe => below("get", decode::<election::LeaderRequest>(&wire)?.name),
        Method::ServiceRegister => {
            let instance = decode::<own::ServiceRegisterRequest>(&wire)?.instance?;
            one("put", registry::Instance::from_message(instance).ok()?.id.key().into())
        }
        Method::ServiceDeregister => {
            decode(&wire).map(|r: own::ServiceInstanceRequest| service_keys("delete", &r.service, &r.id))?
        }
        Method::ServiceHeartbeat => {
            decode(&wire).map(|r: own::ServiceInstanceRequest| service_keys("put", &r.service, &r.id))?
        }
        Method::ServiceMaintenance => {
            decode(&wire).map(|r: own::ServiceMaintenanceRequest| service_keys("put", &r.service, &r.id))?
        }
        Method::ServiceList => {
            decode(&wire).map(|r: own::ServiceListRequest| service_keys("get", &r.service, &r.id))?
        }
        Method::RoleGrantPermission => {
            let permission = decode::<AuthRoleGrantPermissionRequest>(&wire)?.perm?;
            range("grant", permission.key, permission.range_end)
        }
        Method::RoleRevokePermission => {
            decode(&wire).map(|r: AuthRoleRevokePermissionRequest| range("revoke", r.key, r.range_end))?
        }
        Method::Alarm if decode::<AlarmRequest>(&wire)?.action == AlarmAction::Get as i32 => {
            request.kind = Kind::Status;
            Vec::new()
        }
        Method::Authenticate => {
            request.login = Some(decode::<AuthenticateRequest>(&wire)?.name);
            return None;
        }
        Method::UserAdd => {
            let AuthUserAddRequest { name, options, .. } = decode(&wire)?;
            return Some(AuthUserAddRequest { name, options, ..Default::default() }.encode_to_vec().into());
        }
        Method::UserChangePassword => {
            let name = decode::<AuthUserChangePasswordRequest>(&wire)?.name;
            return Some(AuthUserChangePasswordRequest { name, ..Default::default() }.encode_to_vec().into());
        }
        _ => Vec::new(),
    };
    Some(wire)
}

/// The key of an instance, or the range of a service, or that of all services.
pub fn service_keys(op: &'static str, service: &str, id: &str) -> Vec<KeyAccess> {
    let (key, range_end) = registry::key_range(service, id);
    vec![KeyAccess::new(op, key.into(), range_end.into())]
}

/// The first key or range of the request in a log entry.
pub fn first_key_of_entry(entry: &Bytes) -> Option<KeyAccess> {
    match InternalRaftRequest::decode(entry.clone()).ok()? {
        InternalRaftRequest { put: Some(put), .. } => Some(KeyAccess::new("put", put.key, Bytes::new())),
        InternalRaftRequest { delete_range: Some(r), .. } => Some(KeyAccess::new("delete", r.key, r.range_end)),
        request => first_key_of_txn(request.txn?),
    }
}

pub fn first_key_of_txn(txn: TxnRequest) -> Option<KeyAccess> {
    let mut keys = Vec::new();
    add_txn_keys(txn, "", &mut keys);
    keys.into_iter().next()
}

/// `outer` is the branch of the outermost transaction, or empty in that one. The decoder limits the depth.
fn add_txn_keys(txn: TxnRequest, outer: &'static str, keys: &mut Vec<KeyAccess>) {
    let compare = |c: Compare| KeyAccess { op: "compare", branch: outer, key: c.key, range_end: c.range_end };
    keys.extend(txn.compare.into_iter().map(compare));
    for (branch, ops) in [("success", txn.success), ("failure", txn.failure)] {
        let branch = if outer.is_empty() { branch } else { outer };
        for op in ops.into_iter().filter_map(|op| op.request) {
            let (op, key, range_end) = match op {
                Op::RequestRange(r) => ("get", r.key, r.range_end),
                Op::RequestPut(r) => ("put", r.key, Bytes::new()),
                Op::RequestDeleteRange(r) => ("delete", r.key, r.range_end),
                Op::RequestTxn(inner) => {
                    add_txn_keys(inner, branch, keys);
                    continue;
                }
            };
            keys.push(KeyAccess { op, branch, key, range_end });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new method with a secret in its messages must be handled above.
    #[test]
    fn the_methods_with_secrets_are_known() {
        let is_secret = |name: &str| name.to_lowercase().contains("password") || name.contains("token");
        let has_secret = |message: &protojson::table::Message| message.fields.iter().any(|field| is_secret(field.name));
        let with_secrets =
            RPCS.iter().filter(|rpc| rpc.json.is_some_and(|m| has_secret(m.request()) || has_secret(m.response())));
        let names: Vec<_> = with_secrets.map(|rpc| rpc.name).collect();
        assert_eq!(names, ["Authenticate", "UserAdd", "UserChangePassword"]);
    }
}
