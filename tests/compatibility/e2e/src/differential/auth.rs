//! Random requests about users, roles and permissions. Each caller sends the same requests to all servers, with the
//! token that each server issued to it, and the responses must be equal. Requests for which releases are known to
//! differ (see docs/compatibility) are not generated.

use super::normalise::Outcome;
use super::run::{EXTRA_REQUESTS_MAX, Server};
use crate::BoxError;
use crate::tally::{Tally, variant};
use bytes::Bytes;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use tonic::Request;
use tonic::transport::Channel;

const WITHOUT_PASSWORD: &str = "cert";
const USERS: [&str; 4] = ["root", "ann", "bob", WITHOUT_PASSWORD];
const ROLES: [&str; 4] = ["root", "reader", "writer", "nobody"];
const PASSWORDS: [&str; 2] = ["one", "two"];
const KEYS: [&str; 7] = ["a", "a/1", "b", "b/1", "c", "d", "z"];
/// The ranges that are granted. Each has another first key: if a role has more than twelve permissions, Go's sort does
/// not define the order of equal ones.
const GRANTS: [(&str, &str); 7] =
    [("d", ""), ("a", "b"), ("b", "d"), ("b/", "b0"), ("c", "\0"), ("\0", "\0"), ("a/1", "c")];
const ENDS: [&str; 6] = ["", "", "b", "d", "\0", "zz"];

/// What must happen in a run: each request succeeds, and permissions both allow and deny each kind of access to keys.
const REQUIRED: &str = "Enable Disable Login UserAdd UserDelete UserGet UserList ChangePassword GrantRole RevokeRole \
    RoleAdd RoleDelete RoleGet RoleList Grant Revoke Put Range Delete Txn LeaseGrant LeaseRevoke Watch \
    Put:allowed Range:allowed Delete:allowed Txn:allowed Watch:allowed \
    Put:denied Range:denied Delete:denied Txn:denied Watch:denied";

/// The caller: a user with the token of its last login, no credentials, or an invalid token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Caller {
    Anonymous,
    User(&'static str),
    Forger,
}

#[derive(Clone, Debug)]
enum Op {
    Enable,
    Disable,
    Login(&'static str, &'static str),
    UserAdd(AuthUserAddRequest),
    UserDelete(AuthUserDeleteRequest),
    UserGet(AuthUserGetRequest),
    UserList,
    ChangePassword(AuthUserChangePasswordRequest),
    GrantRole(AuthUserGrantRoleRequest),
    RevokeRole(AuthUserRevokeRoleRequest),
    RoleAdd(AuthRoleAddRequest),
    RoleDelete(AuthRoleDeleteRequest),
    RoleGet(AuthRoleGetRequest),
    RoleList,
    Grant(AuthRoleGrantPermissionRequest),
    Revoke(AuthRoleRevokePermissionRequest),
    Put(PutRequest),
    Range(RangeRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    LeaseGrant(LeaseGrantRequest),
    LeaseRevoke(LeaseRevokeRequest),
    Watch(WatchCreateRequest),
}

struct Generator(StdRng);

impl Generator {
    fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        *of.choose(&mut self.0).expect("invariant: no list of this file is empty")
    }

    fn chance(&mut self, n: u32) -> bool {
        self.0.random_ratio(1, n)
    }

    fn user(&mut self) -> String {
        if self.chance(30) { String::new() } else { self.pick(&USERS).to_owned() }
    }

    fn role(&mut self) -> String {
        if self.chance(30) { String::new() } else { self.pick(&ROLES).to_owned() }
    }

    fn key(&mut self) -> Bytes {
        Bytes::from_static(self.pick(&KEYS).as_bytes())
    }

    /// An end after the key. Whether etcd allows an empty range depends on the order of the permissions.
    fn end(&mut self, key: &[u8], of: &[&'static str]) -> Bytes {
        let end = self.pick(of);
        Bytes::from_static(if end == "\0" || end.as_bytes() > key { end.as_bytes() } else { b"" })
    }

    fn caller(&mut self) -> Caller {
        match self.0.random_range(0..20) {
            0 => Caller::Anonymous,
            1 => Caller::Forger,
            2..9 => Caller::User("root"),
            _ => Caller::User(self.pick(&USERS)),
        }
    }

    fn range(&mut self) -> RangeRequest {
        let key = if self.chance(10) { Bytes::from_static(b"\0") } else { self.key() };
        let range_end = self.end(&key, &ENDS);
        RangeRequest { key, range_end, serializable: self.chance(3), ..Default::default() }
    }

    /// Without a lease: only newer releases check the permissions for the other keys of a lease.
    fn put(&mut self, prev_kv: bool) -> PutRequest {
        PutRequest { key: self.key(), value: "v".into(), prev_kv, ..Default::default() }
    }

    fn txn(&mut self) -> TxnRequest {
        use request_op::Request;
        let compare =
            (0..self.0.random_range(0..2)).map(|_| Compare { key: self.key(), ..Default::default() }).collect();
        let mut branch = |puts: bool| {
            let request = match self.0.random_range(0..3) {
                0 if puts => Request::RequestPut(self.put(false)),
                1 if puts => {
                    let prev_kv = self.chance(2);
                    Request::RequestDeleteRange(DeleteRangeRequest { key: self.key(), prev_kv, ..Default::default() })
                }
                _ => Request::RequestRange(self.range()),
            };
            vec![RequestOp { request: Some(request) }]
        };
        TxnRequest { compare, success: branch(true), failure: branch(false) }
    }

    fn op(&mut self) -> Op {
        match self.0.random_range(0..100) {
            0 => Op::Disable,
            1..4 => Op::Enable,
            4..18 => Op::Login(self.pick(&USERS), self.pick(&PASSWORDS)),
            18..22 => {
                let name = self.user();
                let no_password = name == WITHOUT_PASSWORD;
                let options = Some(UserAddOptions { no_password });
                let password = if no_password { String::new() } else { self.pick(&PASSWORDS).to_owned() };
                Op::UserAdd(AuthUserAddRequest { name, password, options, ..Default::default() })
            }
            22 => Op::UserDelete(AuthUserDeleteRequest { name: self.user() }),
            23..26 => Op::UserGet(AuthUserGetRequest { name: self.user() }),
            26 => Op::UserList,
            27..29 => {
                // For a user without a password, etcd reports success and changes nothing. Quorate refuses.
                let name = self.user().replace(WITHOUT_PASSWORD, "nobody");
                let password = self.pick(&PASSWORDS).to_owned();
                Op::ChangePassword(AuthUserChangePasswordRequest { name, password, ..Default::default() })
            }
            29..35 => Op::GrantRole(AuthUserGrantRoleRequest { user: self.user(), role: self.role() }),
            35..37 => Op::RevokeRole(AuthUserRevokeRoleRequest { name: self.user(), role: self.role() }),
            37..41 => Op::RoleAdd(AuthRoleAddRequest { name: self.role() }),
            41 => Op::RoleDelete(AuthRoleDeleteRequest { role: self.role() }),
            42..45 => Op::RoleGet(AuthRoleGetRequest { role: self.role() }),
            45 => Op::RoleList,
            46..52 => {
                let (key, end) = self.pick(&GRANTS);
                let perm_type = self.0.random_range(0..3);
                let perm = Some(Permission { perm_type, key: key.into(), range_end: end.into() });
                Op::Grant(AuthRoleGrantPermissionRequest { name: self.role(), perm })
            }
            52..54 => {
                let (key, end) = self.pick(&GRANTS);
                let (key, range_end) = (key.into(), end.into());
                Op::Revoke(AuthRoleRevokePermissionRequest { role: self.role(), key, range_end })
            }
            54..66 => {
                let prev_kv = self.chance(3);
                Op::Put(self.put(prev_kv))
            }
            66..80 => Op::Range(self.range()),
            80..86 => {
                let key = self.key();
                let range_end = self.end(&key, &["", "", "b", "\0"]);
                Op::Delete(DeleteRangeRequest { key, range_end, prev_kv: self.chance(3) })
            }
            86..94 => Op::Txn(self.txn()),
            94..96 => Op::LeaseGrant(LeaseGrantRequest { id: self.0.random_range(1..4), ttl: 5000 }),
            96 => Op::LeaseRevoke(LeaseRevokeRequest { id: self.0.random_range(1..4) }),
            _ => {
                let RangeRequest { key, range_end, .. } = self.range();
                Op::Watch(WatchCreateRequest { key, range_end, ..Default::default() })
            }
        }
    }
}

/// One server and the tokens that it issued.
struct ServerClient {
    name: String,
    channel: Channel,
    tokens: BTreeMap<&'static str, String>,
}

impl ServerClient {
    fn ask<T>(&self, caller: Caller, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let token = match caller {
            Caller::Anonymous => None,
            Caller::Forger => Some("abcdefghijklmnop.1"),
            Caller::User(name) => self.tokens.get(name).map(String::as_str),
        };
        if let Some(token) = token.and_then(|token| token.parse().ok()) {
            request.metadata_mut().insert("token", token);
        }
        request
    }

    async fn send(&mut self, caller: Caller, op: Op) -> Outcome {
        let mut auth = AuthClient::new(self.channel.clone());
        let mut kv = KvClient::new(self.channel.clone());
        let mut lease = LeaseClient::new(self.channel.clone());
        match op {
            Op::Enable => Outcome::of(auth.auth_enable(self.ask(caller, AuthEnableRequest {})).await),
            Op::Disable => Outcome::of(auth.auth_disable(self.ask(caller, AuthDisableRequest {})).await),
            Op::Login(name, password) => {
                let request = AuthenticateRequest { name: name.into(), password: password.into() };
                let outcome = auth.authenticate(request).await;
                if let Ok(response) = &outcome {
                    self.tokens.insert(name, response.get_ref().token.clone());
                }
                Outcome::of(outcome)
            }
            Op::UserAdd(request) => Outcome::of(auth.user_add(self.ask(caller, request)).await),
            Op::UserDelete(request) => Outcome::of(auth.user_delete(self.ask(caller, request)).await),
            Op::UserGet(request) => Outcome::of(auth.user_get(self.ask(caller, request)).await),
            Op::UserList => Outcome::of(auth.user_list(self.ask(caller, AuthUserListRequest {})).await),
            Op::ChangePassword(request) => Outcome::of(auth.user_change_password(self.ask(caller, request)).await),
            Op::GrantRole(request) => Outcome::of(auth.user_grant_role(self.ask(caller, request)).await),
            Op::RevokeRole(request) => Outcome::of(auth.user_revoke_role(self.ask(caller, request)).await),
            Op::RoleAdd(request) => Outcome::of(auth.role_add(self.ask(caller, request)).await),
            Op::RoleDelete(request) => Outcome::of(auth.role_delete(self.ask(caller, request)).await),
            Op::RoleGet(request) => Outcome::of(auth.role_get(self.ask(caller, request)).await),
            Op::RoleList => Outcome::of(auth.role_list(self.ask(caller, AuthRoleListRequest {})).await),
            Op::Grant(request) => Outcome::of(auth.role_grant_permission(self.ask(caller, request)).await),
            Op::Revoke(request) => Outcome::of(auth.role_revoke_permission(self.ask(caller, request)).await),
            Op::Put(request) => Outcome::of(kv.put(self.ask(caller, request)).await),
            Op::Range(request) => Outcome::of(kv.range(self.ask(caller, request)).await),
            Op::Delete(request) => Outcome::of(kv.delete_range(self.ask(caller, request)).await),
            Op::Txn(request) => Outcome::of(kv.txn(self.ask(caller, request)).await),
            Op::LeaseGrant(request) => Outcome::of(lease.lease_grant(self.ask(caller, request)).await),
            Op::LeaseRevoke(request) => Outcome::of(lease.lease_revoke(self.ask(caller, request)).await),
            Op::Watch(create) => self.watch(caller, create).await,
        }
    }

    /// Creates a watch and compares only whether this is allowed. Texts and ids of refusals differ between releases.
    async fn watch(&self, caller: Caller, create: WatchCreateRequest) -> Outcome {
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let (requests, open) = tokio::sync::mpsc::channel(1);
        requests.try_send(request).expect("invariant: the channel has capacity for one");
        let open = tokio_stream::wrappers::ReceiverStream::new(open);
        let mut watch = WatchClient::new(self.channel.clone());
        let answer = match watch.watch(self.ask(caller, open)).await {
            Ok(answers) => answers.into_inner().message().await,
            Err(status) => Err(status),
        };
        // Closes the stream: unread events would fill the connection.
        drop(requests);
        match answer {
            Ok(answer) => Outcome::Ok(format!("refused {:?}", answer.map(|answer| answer.canceled))),
            Err(status) => Outcome::Failed { code: status.code() as i32, message: status.message().to_owned() },
        }
    }
}

/// Whether older releases may respond differently: they need no credentials for calls about leases, and check a watch
/// without an end only for its first key.
fn is_known_to_differ(caller: Caller, op: &Op, is_on: bool) -> bool {
    match op {
        Op::LeaseGrant(_) | Op::LeaseRevoke(_) => is_on && caller != Caller::User("root"),
        // A request without a name refers to the user without one.
        Op::UserGet(get) => caller == Caller::Anonymous && get.name.is_empty(),
        // Releases before 3.6 list the permissions of the role root, which needs none.
        Op::RoleGet(get) => get.role == "root",
        Op::Watch(create) => create.range_end == "\0" && caller != Caller::User("root"),
        _ => false,
    }
}

/// The first requests: they create root and enable authentication.
fn opening() -> Vec<Op> {
    let root = || "root".to_owned();
    let user = AuthUserAddRequest { name: root(), password: "one".into(), ..Default::default() };
    let login = Op::Login("root", "one");
    vec![Op::UserAdd(user), Op::GrantRole(AuthUserGrantRoleRequest { user: root(), role: root() }), Op::Enable, login]
}

/// Counts a request that succeeded, and how the permissions of a user other than root decided it.
fn count_outcome(tally: &mut Tally, caller: Caller, op: &Op, outcome: &Outcome) {
    let kind = variant(op);
    let is_allowed = match outcome {
        Outcome::Ok(text) => !matches!(op, Op::Watch(_)) || text == "refused Some(false)",
        Outcome::Failed { message, .. } if message.ends_with("permission denied") => false,
        Outcome::Failed { .. } => return,
    };
    if is_allowed {
        tally.count(&kind);
    }
    let is_about_keys = matches!(op, Op::Put(_) | Op::Range(_) | Op::Delete(_) | Op::Txn(_) | Op::Watch(_));
    if is_about_keys && matches!(caller, Caller::User(name) if name != "root") {
        tally.count(&format!("{kind}:{}", if is_allowed { "allowed" } else { "denied" }));
    }
}

/// Sends at least `count` random requests to all servers and compares each with the last one, which is ours.
pub async fn run_auth(servers: &[Server], seed: u64, count: usize) -> Result<bool, BoxError> {
    let mut targets = Vec::new();
    for server in servers {
        let channel = tonic::transport::Endpoint::from_shared(server.url.clone())?.connect().await?;
        targets.push(ServerClient { name: server.name.clone(), channel, tokens: BTreeMap::new() });
    }
    let mut generator = Generator(StdRng::seed_from_u64(seed));
    let (mut wrong, mut left_out, mut refused) = (0, 0, 0);
    let mut is_on = false;
    let mut opening = opening().into_iter();
    let (mut tally, required) = (Tally::default(), REQUIRED.split(' ').collect::<Vec<_>>());
    let mut step = 0;
    while step < count || (!tally.has_all(&required) && step < count + EXTRA_REQUESTS_MAX) {
        step += 1;
        let (caller, op) = match opening.next() {
            Some(op) => (Caller::Anonymous, op),
            None => (generator.caller(), generator.op()),
        };
        // Older releases refuse old tokens even while authentication is off.
        let caller = if is_on { caller } else { Caller::Anonymous };
        if is_known_to_differ(caller, &op, is_on) {
            left_out += 1;
            continue;
        }
        let mut answers = Vec::new();
        for target in &mut targets {
            answers.push((target.name.clone(), target.send(caller, op.clone()).await));
        }
        let Some(((_, ours), theirs)) = answers.split_last() else { return Err("no servers".into()) };
        match (&op, ours) {
            (Op::Enable, Outcome::Ok(_)) => is_on = true,
            (Op::Disable, Outcome::Ok(_)) => is_on = false,
            _ => {}
        }
        count_outcome(&mut tally, caller, &op, ours);
        refused += usize::from(matches!(ours, Outcome::Failed { .. }));
        for (name, theirs) in theirs.iter().filter(|(_, theirs)| theirs != ours) {
            println!("step {step}: {caller:?} {op:?}\n  {name}: {theirs:?}\n  ours: {ours:?}");
            wrong += 1;
        }
        if wrong >= 10 {
            println!("stopped after {step} requests: too many differences");
            break;
        }
    }
    println!(
        "auth differential, seed {seed}: {step} requests, {refused} refused, {left_out} not sent, {wrong} differences"
    );
    if wrong == 0 {
        tally.require(&required)?;
    }
    Ok(wrong == 0)
}
