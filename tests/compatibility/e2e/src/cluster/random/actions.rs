//! Random requests of all kinds that create log entries, including those that fail when the entry is applied.

use super::forward;
use super::members::{ROOT, RandomCluster, client_of, limited};
use crate::BoxError;
use crate::tally::Tally;
use client::{Client, Method, methods};
use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::*;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;

/// There are few keys, users, roles and passwords, so that requests affect each other.
const KEYS: u32 = 40;
const PASSWORDS: &[&str] = &["a", "b", ""];
const NAMES: u32 = 4;
const DEPTH_MAX: u32 = 3;
/// The range of revisions for compactions and reads, below the current one, and above it, which is refused.
const BACK: i64 = 30;
/// Users are slow because of `bcrypt`, so most requests are of other kinds.
const KINDS: u32 = 120;

/// The largest number of permissions of a role that Go sorts stably.
const PERMISSIONS_MAX: u32 = 12;

/// Differences between members of the same release of etcd, so that no other member could agree with all.
#[derive(Clone, Copy, Debug)]
pub struct KnownDifferences {
    /// Up to 3.6, only the member that receives the request checks the revision of a range in a transaction.
    pub revisions_in_txns: bool,
    /// Up to 3.5, a new alarm replaces one of another kind until the member restarts.
    pub alarms_of_two_kinds: bool,
}

/// The generator, and the requests so far.
pub struct RequestGenerator {
    random: StdRng,
    known_differences: KnownDifferences,
    /// The kind of alarm in this round, if only one kind is possible.
    alarm: i32,
    /// The maximum number of permissions granted to each role since its creation.
    granted: BTreeMap<String, u32>,
    leases: Vec<i64>,
    revision: i64,
    /// One line per request, with its result.
    pub journal: Vec<String>,
    /// The methods of the requests that succeeded.
    pub(super) succeeded: Tally,
}

impl RequestGenerator {
    pub fn new(seed: u64, known_differences: KnownDifferences) -> RequestGenerator {
        let (random, granted) = (StdRng::seed_from_u64(seed), BTreeMap::new());
        let (journal, succeeded) = (Vec::new(), Tally::default());
        RequestGenerator {
            random,
            known_differences,
            alarm: 1,
            granted,
            leases: vec![],
            revision: 1,
            journal,
            succeeded,
        }
    }

    /// Starts a round without alarms.
    pub fn next_round(&mut self) {
        self.alarm = self.random.random_range(1..3);
    }

    pub fn random(&mut self) -> &mut StdRng {
        &mut self.random
    }

    pub fn note(&mut self, what: String) {
        self.journal.push(what);
    }

    /// Creates root, which has all permissions while authentication is on.
    pub async fn make_root(&mut self, cluster: &RandomCluster) -> Result<(), BoxError> {
        let client = cluster.any_voter();
        limited(&client).call(&methods::ROLE_ADD, AuthRoleAddRequest { name: ROOT.into() }).await?;
        let user = AuthUserAddRequest { name: ROOT.into(), password: ROOT.into(), ..AuthUserAddRequest::default() };
        limited(&client).call(&methods::USER_ADD, user).await?;
        let grant = AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() };
        limited(&client).call(&methods::USER_GRANT_ROLE, grant).await?;
        Ok(())
    }

    /// Sends one request. It may fail, but all members must agree on the result.
    pub async fn next(&mut self, cluster: &RandomCluster) -> Result<(), BoxError> {
        match self.random.random_range(0..KINDS) {
            0..28 => {
                let put = self.put();
                let answer = self.ask(cluster, &methods::PUT, put).await;
                self.revision = answer.and_then(|answer| answer.header).map_or(self.revision, |header| header.revision);
            }
            28..36 => {
                let delete = self.delete();
                self.ask(cluster, &methods::DELETE_RANGE, delete).await;
            }
            36..50 => {
                let txn = self.txn(0);
                self.ask(cluster, &methods::TXN, txn).await;
            }
            50..53 => {
                let request = CompactionRequest { revision: self.some_revision(), physical: self.random.random() };
                self.ask(cluster, &methods::COMPACT, request).await;
            }
            53..66 => self.lease(cluster).await?,
            66..108 => self.auth(cluster).await,
            108..112 => self.alarm(cluster).await,
            _ => self.absent_member(cluster).await,
        }
        Ok(())
    }

    /// A client of any voter, mostly root, sometimes another user with a right or wrong password, or without
    /// credentials.
    fn client(&mut self, cluster: &RandomCluster) -> (String, Client) {
        let member = cluster.members.values().filter(|member| !member.is_learner).choose(&mut self.random);
        let member = member.expect("invariant: a cluster has voters");
        let name = &member.process.name;
        match self.random.random_range(0..10) {
            0 => (format!("no user at {name}"), client_of(&member.process, None)),
            1 | 2 => {
                let (user, password) = (self.user(), self.password());
                let client = client_of(&member.process, Some((&user, &password)));
                (format!("{user} ({password:?}) at {name}"), client)
            }
            _ => (format!("root at {name}"), member.client.clone()),
        }
    }

    async fn ask<Q, A>(&mut self, cluster: &RandomCluster, method: &Method<Q, A>, request: Q) -> Option<A>
    where
        Q: prost::Message + Clone + std::fmt::Debug + 'static,
        A: prost::Message + Default + 'static,
    {
        let (who, client) = self.client(cluster);
        let name = method.path.rsplit('/').next().unwrap_or_default();
        let asked = format!("{name} {request:?}");
        let answer = limited(&client).call(method, request).await;
        let outcome = answer.as_ref().map_or_else(ToString::to_string, |_| "done".to_owned());
        self.note(format!("{who}: {asked}: {outcome}"));
        answer.inspect(|_| self.succeeded.count(name)).ok()
    }

    fn key(&mut self) -> String {
        format!("k/{:02}", self.random.random_range(0..KEYS))
    }

    /// A single key, or a range, which may be empty or unbounded.
    fn range_of_keys(&mut self) -> (bytes::Bytes, bytes::Bytes) {
        let end = match self.random.random_range(0..8) {
            0..4 => String::new(),
            4 => "\0".to_owned(),
            _ => self.key(),
        };
        (self.key().into(), end.into())
    }

    fn some_revision(&mut self) -> i64 {
        self.random.random_range(self.revision - BACK..self.revision + 2).max(0)
    }

    fn put(&mut self) -> PutRequest {
        let lease = if self.random.random_ratio(1, 3) { self.some_lease() } else { 0 };
        let value = format!("{:x}", self.random.random::<u32>());
        let mut put = PutRequest { key: self.key().into(), value: value.into(), lease, ..PutRequest::default() };
        put.prev_kv = self.random.random_ratio(1, 4);
        // Fails if the request also has a value or a lease.
        match self.random.random_range(0..12) {
            0 => (put.ignore_value, put.value) = (true, bytes::Bytes::new()),
            1 => (put.ignore_lease, put.lease) = (true, 0),
            _ => {}
        }
        put
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        let (key, range_end) = self.range_of_keys();
        // Most deletions remove one key, so that enough keys remain.
        let range_end = if self.random.random_ratio(1, 3) { range_end } else { bytes::Bytes::new() };
        DeleteRangeRequest { key, range_end, prev_kv: self.random.random() }
    }

    fn txn(&mut self, depth: u32) -> TxnRequest {
        let compare = Compare {
            key: self.key().into(),
            target: compare::CompareTarget::Version.into(),
            result: self.random.random_range(0..4),
            target_union: Some(compare::TargetUnion::Version(self.random.random_range(0..3))),
            ..Compare::default()
        };
        let compare = if self.random.random() { vec![compare] } else { vec![] };
        let mut branch = || {
            let length = self.random.random_range(0..4);
            (0..length).map(|_| RequestOp { request: Some(self.operation(depth)) }).collect()
        };
        TxnRequest { compare, success: branch(), failure: branch() }
    }

    fn operation(&mut self, depth: u32) -> request_op::Request {
        match self.random.random_range(0..10) {
            0..5 => request_op::Request::RequestPut(self.put()),
            5 => request_op::Request::RequestDeleteRange(self.delete()),
            6 | 7 => {
                let (key, range_end) = self.range_of_keys();
                let is_old = self.random.random_ratio(1, 4) && !self.known_differences.revisions_in_txns;
                let revision = if is_old { self.some_revision() } else { 0 };
                request_op::Request::RequestRange(RangeRequest { key, range_end, revision, ..RangeRequest::default() })
            }
            _ if depth < DEPTH_MAX => request_op::Request::RequestTxn(self.txn(depth + 1)),
            _ => request_op::Request::RequestPut(self.put()),
        }
    }

    fn some_lease(&mut self) -> i64 {
        self.leases.choose(&mut self.random).copied().unwrap_or_default()
    }

    async fn lease(&mut self, cluster: &RandomCluster) -> Result<(), BoxError> {
        match self.random.random_range(0..13) {
            0..6 => {
                // Short leases expire during the run.
                let ttl = if self.random.random() { self.random.random_range(1..4) } else { 10_000 };
                if let Some(granted) = self.ask(cluster, &methods::LEASE_GRANT, LeaseGrantRequest { ttl, id: 0 }).await
                {
                    self.leases.push(granted.id);
                }
            }
            6 | 7 => {
                let id = self.some_lease();
                self.ask(cluster, &methods::LEASE_REVOKE, LeaseRevokeRequest { id }).await;
            }
            8..10 => {
                let (id, (who, client)) = (self.some_lease(), self.client(cluster));
                let renewed = tokio::time::timeout(super::members::CALL, client::keep_alive_once(&client, id)).await;
                self.note(format!("{who}: renew {id:x}: {renewed:?}"));
            }
            _ => self.checkpoint(cluster).await?,
        }
        Ok(())
    }

    async fn checkpoint(&mut self, cluster: &RandomCluster) -> Result<(), BoxError> {
        let remaining = LeaseCheckpoint { id: self.some_lease(), remaining_ttl: self.random.random_range(0..9_000) };
        let leader = &cluster.members[cluster.leader().await?];
        let followers = cluster.members.values().filter(|member| !member.is_learner && member.id != leader.id);
        let Some(follower) = followers.map(|member| member.id).choose(&mut self.random) else { return Ok(()) };
        let status = forward::checkpoint(leader, follower, self.random.random(), remaining).await?;
        self.note(format!("checkpoint {remaining:?} to {}: {status}", leader.process.name));
        Ok(())
    }

    fn user(&mut self) -> String {
        format!("u{}", self.random.random_range(0..NAMES))
    }

    fn role(&mut self) -> String {
        format!("r{}", self.random.random_range(0..NAMES))
    }

    fn password(&mut self) -> String {
        PASSWORDS.choose(&mut self.random).copied().unwrap_or_default().to_owned()
    }

    async fn auth(&mut self, cluster: &RandomCluster) {
        let (name, role, password) = (self.user(), self.role(), self.password());
        match self.random.random_range(0..42) {
            0..6 => {
                let no_password = self.random.random_ratio(1, 3);
                let options = Some(UserAddOptions { no_password });
                let request = AuthUserAddRequest { name, password, options, ..AuthUserAddRequest::default() };
                self.ask(cluster, &methods::USER_ADD, request).await;
            }
            6..8 => drop(self.ask(cluster, &methods::USER_DELETE, AuthUserDeleteRequest { name }).await),
            8..12 => {
                let request =
                    AuthUserChangePasswordRequest { name, password, ..AuthUserChangePasswordRequest::default() };
                self.ask(cluster, &methods::USER_CHANGE_PASSWORD, request).await;
            }
            12..18 => {
                let request = AuthUserGrantRoleRequest { user: name, role };
                self.ask(cluster, &methods::USER_GRANT_ROLE, request).await;
            }
            18..20 => {
                let request = AuthUserRevokeRoleRequest { name, role };
                self.ask(cluster, &methods::USER_REVOKE_ROLE, request).await;
            }
            20..25 => drop(self.ask(cluster, &methods::ROLE_ADD, AuthRoleAddRequest { name: role }).await),
            25 => self.delete_role(cluster, role).await,
            26..34 if self.granted.get(&role).is_some_and(|granted| *granted >= PERMISSIONS_MAX) => {
                self.delete_role(cluster, role).await;
            }
            26..34 => {
                let (key, range_end) = self.range_of_keys();
                let perm = Some(Permission { perm_type: self.random.random_range(0..3), key, range_end });
                *self.granted.entry(role.clone()).or_default() += 1;
                let request = AuthRoleGrantPermissionRequest { name: role, perm };
                self.ask(cluster, &methods::ROLE_GRANT_PERMISSION, request).await;
            }
            34..36 => {
                let (key, range_end) = self.range_of_keys();
                let request = AuthRoleRevokePermissionRequest { role, key, range_end };
                self.ask(cluster, &methods::ROLE_REVOKE_PERMISSION, request).await;
            }
            36..40 => drop(self.ask(cluster, &methods::AUTH_ENABLE, AuthEnableRequest {}).await),
            _ => drop(self.ask(cluster, &methods::AUTH_DISABLE, AuthDisableRequest {}).await),
        }
    }

    async fn delete_role(&mut self, cluster: &RandomCluster, role: String) {
        let request = AuthRoleDeleteRequest { role: role.clone() };
        if self.ask(cluster, &methods::ROLE_DELETE, request).await.is_some() {
            self.granted.remove(&role);
        }
    }

    /// Alarms end more often than they begin, since little can be written meanwhile.
    async fn alarm(&mut self, cluster: &RandomCluster) {
        let begins = self.random.random_ratio(1, 3);
        let action = if begins { AlarmAction::Activate } else { AlarmAction::Deactivate };
        let member_id = cluster.members.values().map(|member| member.id).choose(&mut self.random).unwrap_or_default();
        let alarm =
            if self.known_differences.alarms_of_two_kinds { self.alarm } else { self.random.random_range(1..3) };
        let request = AlarmRequest { action: action.into(), member_id, alarm };
        self.ask(cluster, &methods::ALARM, request).await;
    }

    /// Adds, updates, promotes (which fails) and removes a learner that is never started.
    async fn absent_member(&mut self, cluster: &RandomCluster) {
        let Ok(known) = limited(&cluster.any_voter()).call(&methods::MEMBER_LIST, MemberListRequest::default()).await
        else {
            return;
        };
        let mut absent = known.members.iter().map(|member| member.id);
        let absent = absent.find(|id| cluster.members.values().all(|member| member.id != *id));
        let peer_urls = vec![cluster.unused_url(self.random.random_range(0..3))];
        match (absent, self.random.random_range(0..6)) {
            (None, _) => {
                let request = MemberAddRequest { peer_urls, is_learner: true };
                self.ask(cluster, &methods::MEMBER_ADD, request).await;
            }
            (Some(id), 0..4) => {
                drop(self.ask(cluster, &methods::MEMBER_UPDATE, MemberUpdateRequest { id, peer_urls }).await)
            }
            (Some(id), 4) => drop(self.ask(cluster, &methods::MEMBER_PROMOTE, MemberPromoteRequest { id }).await),
            (Some(id), _) => drop(self.ask(cluster, &methods::MEMBER_REMOVE, MemberRemoveRequest { id }).await),
        }
    }
}
