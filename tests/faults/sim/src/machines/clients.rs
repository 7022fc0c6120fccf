//! The writer, the lease holder, and the operator's commands.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use autopilot::stored::{self, Stored};
use bytes::Bytes;
use node::loops::ApplierMessage;
use node::{Event, NodeResponse};
use operator::{ClientEvent, LEASE_TTL, Tool};
use proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest, PutRequest};
use proto::mvccpb::KeyValue;
use state::ApplyResponse;

use super::requests::{NO_MEMBER, NO_RESPONSE, REQUEST_TIMEOUT, Response};
use super::tasks::Tasks;
use super::world::{Pid, STAGING};
use crate::scenario::CallResult;

const WRITE_INTERVAL: Duration = Duration::from_millis(400);
/// The lease holder acts once in this many writes.
const WRITES_PER_RENEWAL: u64 = 5;
/// A lease that nobody renews is granted once in this many writes.
const WRITES_PER_SHORT_LEASE: u64 = 13;
const KEY_PREFIX: &str = "/writer/";
const KEY_PREFIX_END: &str = "/writer0";
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The first key, and the end of all keys.
pub const ALL_KEYS: &[u8] = b"\0";

/// The lease holder's lease in each cluster.
type Leases = RefCell<BTreeMap<u64, i64>>;

impl Tasks {
    /// Never ends. Each request is a task of its own, so that a member that hangs delays no other.
    pub async fn run_clients(self) {
        let leases = Rc::new(Leases::default());
        for turn in 1..u64::MAX {
            self.sleep(WRITE_INTERVAL).await;
            let Some(via) = self.any_voter() else { continue };
            let tasks = self.clone();
            let leases = leases.clone();
            // A request that fails has promised nothing.
            self.spawn(None, async move {
                drop(tasks.write(via, turn).await);
                if turn.is_multiple_of(WRITES_PER_RENEWAL) {
                    drop(tasks.hold_lease(via, &leases, turn as i64).await);
                } else if turn.is_multiple_of(WRITES_PER_SHORT_LEASE) {
                    drop(tasks.use_short_lease(via, turn as i64).await);
                }
            });
        }
    }

    /// Learners refuse clients.
    fn any_voter(&self) -> Option<Pid> {
        let mut world = self.world();
        let serving = world.members().filter(|(_, member)| member.is_published && !member.is_learner());
        let pids: Vec<Pid> = serving.map(|(process, _)| process.pid).filter(|pid| pid.machine != STAGING).collect();
        pids.get(world.rng.below_usize(pids.len())).copied()
    }

    async fn write(&self, via: Pid, key: u64) -> Response<()> {
        let sent_at = self.now();
        let cluster = self.cluster_id(via)?;
        let revision = self.put(via, format!("{KEY_PREFIX}{key}").into(), "value".into(), 0).await?;
        self.world().client_events.push(ClientEvent::Written { cluster, key, revision, sent_at });
        Ok(())
    }

    /// Returns the revision.
    pub async fn put(&self, via: Pid, key: Bytes, value: Bytes, lease: i64) -> Response<i64> {
        let put = Some(PutRequest { key, value, lease, ..PutRequest::default() });
        match self.propose(via, InternalRaftRequest { put, ..Default::default() }).await? {
            ApplyResponse::Put(response) => Ok(response.header.unwrap_or_default().revision),
            other => panic!("the response to a put is {other:?}"),
        }
    }

    async fn grant(&self, via: Pid, id: i64, ttl_secs: i64) -> Response<()> {
        let ttl_secs_min = self.inspect(via, |booted| booted.node.config().lease_ttl_min_secs())?;
        let ttl = state::lease::proposed_ttl(ttl_secs, ttl_secs_min);
        let lease_grant = Some(LeaseGrantRequest { id, ttl });
        self.propose(via, InternalRaftRequest { lease_grant, ..Default::default() }).await.map(drop)
    }

    /// Its TTL is below the minimum, which follows from the flags of each member.
    async fn use_short_lease(&self, via: Pid, lease: i64) -> Response<()> {
        self.grant(via, lease, 1).await?;
        self.put(via, format!("/short/{lease}").into(), "value".into(), lease).await.map(drop)
    }

    async fn hold_lease(&self, via: Pid, leases: &Leases, unused_id: i64) -> Response<()> {
        let sent_at = self.now();
        let cluster = self.cluster_id(via)?;
        let held = leases.borrow().get(&cluster).copied();
        let lease = held.unwrap_or(unused_id);
        let lives = match held {
            Some(_) => self.request_leader(via, async |leader| self.renew(leader, lease).await).await?,
            None => self.grant(via, lease, LEASE_TTL.as_secs() as i64).await.map(|()| true)?,
        };
        let event = if lives {
            leases.borrow_mut().insert(cluster, lease);
            ClientEvent::Renewed { cluster, lease, sent_at }
        } else {
            leases.borrow_mut().remove(&cluster);
            ClientEvent::Expired { cluster, lease, answered_at: self.now() }
        };
        self.world().client_events.push(event);
        Ok(())
    }

    /// Returns whether the lease exists.
    async fn renew(&self, leader: Pid, lease: i64) -> Response<bool> {
        match self.ask(leader, REQUEST_TIMEOUT, |ticket| Event::LeaseKeepAlive { ticket, lease }).await? {
            CallResult::Node(NodeResponse::LeaseRenewed { ttl_secs }) => Ok(ttl_secs.is_some()),
            _ => Err("it does not lead".to_owned()),
        }
    }

    pub async fn written_keys(&self, via: Pid) -> Response<BTreeSet<u64>> {
        let found = self.range(via, KEY_PREFIX.as_bytes(), KEY_PREFIX_END.as_bytes()).await?;
        let number =
            |pair: &KeyValue| String::from_utf8_lossy(&pair.key[KEY_PREFIX.len()..]).parse().expect("a number");
        Ok(found.kvs.iter().map(number).collect())
    }

    /// What `etcdctl autopilot` does.
    pub async fn change_settings(&self, via: Pid, change: impl Fn(&mut Stored)) -> Response<()> {
        let deadline = self.now() + REQUEST_TIMEOUT;
        while self.now() < deadline {
            let keys = self.read_setting_keys(via).await?;
            if self.autopilot_status(via).await.is_ok_and(|status| status.rewrites_settings) {
                self.sleep(RETRY_PAUSE).await;
                continue;
            }
            let resolved = keys.resolve(None)?;
            let mut stored = resolved.stored.clone();
            change(&mut stored);
            let Some(txn) = keys.rewrite(&resolved, &stored).filter(|_| stored != resolved.stored) else {
                return Ok(());
            };
            let response = self.propose(via, InternalRaftRequest { txn: Some(txn), ..Default::default() }).await?;
            if matches!(response, ApplyResponse::Txn(txn) if txn.succeeded) {
                return Ok(());
            }
        }
        Err(NO_RESPONSE.to_owned())
    }

    pub async fn delete_all(&self, via: Pid) -> Response<()> {
        let request = DeleteRangeRequest { key: ALL_KEYS.into(), range_end: ALL_KEYS.into(), prev_kv: false };
        self.propose(via, InternalRaftRequest { delete_range: Some(request), ..Default::default() }).await.map(drop)
    }

    /// Puts the keys one at a time, in their order.
    pub async fn copy_keys(&self, via: Pid, pairs: Vec<KeyValue>, tool: Tool) -> Response<()> {
        let copies = |pair: &KeyValue| tool == Tool::EtcdMirror || !stored::is_setting(&pair.key);
        for pair in pairs.into_iter().filter(copies) {
            self.put(via, pair.key, pair.value, 0).await?;
        }
        Ok(())
    }

    /// Returns the database, without the checksum that `etcdctl` appends.
    pub async fn save_snapshot(&self, via: Pid) -> Response<Vec<u8>> {
        let deadline = self.now() + REQUEST_TIMEOUT;
        self.world().member(via).ok_or(NO_MEMBER)?.saved_snapshot = None;
        self.world().tell_applier(via, ApplierMessage::Snapshot(0));
        while self.now() < deadline {
            self.sleep(RETRY_PAUSE).await;
            if let Some(database) = self.world().member(via).ok_or(NO_MEMBER)?.saved_snapshot.take() {
                return Ok(database);
            }
        }
        Err(NO_RESPONSE.to_owned())
    }
}
