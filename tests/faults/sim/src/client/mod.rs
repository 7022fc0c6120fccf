//! Clients with one request at a time. Every response is checked; a request without a response may or may not have
//! been executed.

mod op;
mod responses;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use node::{Event, Proposal, ProposalKind};
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, RangeRequest, RequestHeader, V2Request};
use rng::Rng;
use state::Version;
use state::quota::Quota;
use testkit::history::Invocation;

use crate::event_counts::EventKind;
use crate::member::Running;
use crate::options::InjectedBug;
use crate::simulation::{MemberEvent, Requester, SimEvent, Simulation};

pub use self::op::Op;

/// Timeout of a request without a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(9);
const KEYS: u64 = 12;
const LEASES: u64 = 6;
const USERS: [&str; 2] = ["ann", "bob"];

/// A client.
pub struct Client {
    pub number: usize,
    rng: Rng,
    ops: u64,
    pending: Option<PendingRequest>,
    /// The newest modification revision seen of each key.
    seen: BTreeMap<Bytes, i64>,
    pub responses: u64,
}

/// A request in progress.
struct PendingRequest {
    /// Identifies the request. The ticket changes if another member takes over.
    op_number: u64,
    op: Op,
    invocation: Invocation,
}

fn key(n: u64) -> Bytes {
    Bytes::from(format!("key-{n:02}"))
}

impl Client {
    pub fn new(number: usize, rng: Rng) -> Self {
        Self { number, rng, ops: 0, pending: None, seen: BTreeMap::new(), responses: 0 }
    }

    fn choose(&mut self, revision: i64, compacted: i64, v2: bool) -> Op {
        if v2 && self.rng.permille(80) {
            let path = format!("/1/old-{}", self.rng.below(6));
            let ttl_ms = if self.rng.permille(700) { self.rng.between(1000, 4000) } else { 0 };
            return Op::V2Put { path, value: format!("{}-{}", self.number, self.ops), ttl_ms };
        }
        let value = Bytes::from(format!("{}-{}-{}", self.number, self.ops, "v".repeat(self.rng.below_usize(100))));
        let key = key(self.rng.below(KEYS));
        let id = self.rng.between(1, LEASES) as i64;
        match self.rng.below(100) {
            0..24 => Op::Range(RangeRequest { key, ..RangeRequest::default() }),
            24..34 => Op::Range(self.long_range(revision, compacted)),
            34..60 => {
                let lease = if self.rng.permille(200) { id } else { 0 };
                Op::Put { key, value, lease }
            }
            60..70 => Op::Delete { key },
            70..84 => Op::Swap { seen: self.seen.get(&key).copied().unwrap_or(0), key, value },
            84..87 => Op::Compact { revision: revision - self.rng.below(30) as i64 },
            87..91 => Op::Grant { id, ttl_secs: self.rng.between(1, 10) as i64 },
            91..93 => Op::Revoke { id },
            93..98 => Op::KeepAlive { id },
            98 => Op::AddUser { name: USERS[self.rng.below_usize(USERS.len())] },
            _ => Op::DeleteUser { name: USERS[self.rng.below_usize(USERS.len())] },
        }
    }

    /// A range over all keys: current, serializable, or at an older revision.
    fn long_range(&mut self, revision: i64, compacted: i64) -> RangeRequest {
        let range = RangeRequest { key: "key-".into(), range_end: "key.".into(), ..RangeRequest::default() };
        match self.rng.below(4) {
            0 => RangeRequest { serializable: true, ..range },
            1 => {
                let oldest = compacted.max(1);
                let revision = oldest + self.rng.below((revision - oldest + 1).max(1) as u64) as i64;
                RangeRequest { revision, ..range }
            }
            _ => range,
        }
    }
}

impl Simulation {
    /// The client sends a request to some member.
    pub fn client_step(&mut self, number: usize) {
        if self.closing {
            return;
        }
        let member = self.rng.below_usize(self.hosts.len());
        let later = Duration::from_millis(self.rng.between(10, 200));
        if self.hosts[member].running.is_none() || self.clients[number].pending.is_some() {
            return self.schedule.after(later, SimEvent::Client { client: number });
        }
        let model = &self.consensus.model;
        let client = &mut self.clients[number];
        client.ops += 1;
        let v2 = self.options.v2_keys
            && !self.faults_over
            && model.members.version.is_some_and(|version| version < Version::V3_6);
        let op = client.choose(model.revision, model.compacted, v2);
        let op_number = client.ops;
        client.pending = Some(PendingRequest { op_number, op: op.clone(), invocation: self.history.invoke() });
        self.schedule.after(REQUEST_TIMEOUT, SimEvent::ClientTimeout { client: number, op: op_number });
        self.send_request(number, op_number, member, &op);
    }

    fn send_request(&mut self, client: usize, op_number: u64, member: usize, op: &Op) {
        // requests to a paused member are lost, or wait until it resumes
        if self.hosts[member].is_paused(self.schedule.now()) {
            return;
        }
        if op.kind().is_some_and(|kind| self.refuses_as_overruled(member, kind)) {
            return self.client_request_lost(client, op_number);
        }
        if self.is_over_quota(member, op.cost()) {
            self.statistics.counts.one(EventKind::QuotaRefused);
            self.handle(member, Event::RaiseNoSpace);
            return self.client_request_lost(client, op_number);
        }
        let requester = match op {
            Op::KeepAlive { id } => Requester::KeepAlive { client, op: op_number, lease: *id },
            _ => Requester::Client { client, op: op_number },
        };
        let Some(running) = self.hosts[member].running.as_mut() else { return };
        let ticket = running.booted.ids.next();
        running.waiting.insert(ticket, requester);
        match op {
            Op::Range(request)
                if request.serializable || self.options.injected_bug == Some(InjectedBug::ReadWithoutReadIndex) =>
            {
                self.read(member, ticket);
            }
            Op::Range(_) => self.handle(member, Event::ReadIndex { ticket }),
            Op::KeepAlive { id } if self.options.injected_bug == Some(InjectedBug::KeepAliveIgnored) => {
                let ttl_secs = self.consensus.model.leases.get(id).map(|lease| lease.ttl_secs);
                self.node_replied(member, ticket, &node::NodeResponse::LeaseRenewed { ttl_secs });
            }
            Op::KeepAlive { id } => self.handle(member, Event::LeaseKeepAlive { ticket, lease: *id }),
            Op::V2Put { path, value, ttl_ms } => self.propose_v2(member, ticket, path, value, *ttl_ms),
            _ => {
                if matches!(op, Op::Revoke { .. }) {
                    self.leases.client_revokes(ticket);
                }
                self.propose(member, ticket, op.request());
            }
        }
    }

    /// Whether the service of this member refuses a request because of the quota.
    fn is_over_quota(&self, member: usize, cost: u64) -> bool {
        let host = &self.hosts[member];
        let size = |running: &Running| running.booted.reader.view().kv().size();
        let fits = |size| Quota::from_flag(host.quota_bytes).fits(size, cost);
        host.running.as_ref().is_some_and(|running| !fits(size(running)))
    }

    /// Proposes a v2 write. The member's clock determines its expiration.
    fn propose_v2(&mut self, member: usize, ticket: u64, path: &str, value: &str, ttl_ms: u64) {
        let now = self.hosts[member].member_time(self.schedule.now());
        let end = if ttl_ms == 0 { 0 } else { (now.unix_millis + ttl_ms) as i64 * 1_000_000 };
        let (path, val) = (path.to_owned(), value.to_owned());
        let put = V2Request { id: ticket, method: "PUT".into(), path, val, expiration: end, ..V2Request::default() };
        self.propose_write(member, ticket, put.encode_to_vec().into());
    }

    /// Proposes a request with a ticket.
    pub fn propose(&mut self, member: usize, ticket: u64, request: InternalRaftRequest) {
        let header = Some(RequestHeader { id: ticket, ..request.header.clone().unwrap_or_default() });
        self.propose_write(member, ticket, InternalRaftRequest { header, ..request }.encode_to_vec().into());
    }

    fn propose_write(&mut self, member: usize, ticket: u64, data: Bytes) {
        let Some(running) = &mut self.hosts[member].running else { return };
        let proposal = Proposal { ticket, data, kind: ProposalKind::Client };
        running.writes.insert(ticket, proposal.clone());
        self.consensus.record_write(&proposal.data);
        if self.options.injected_bug == Some(InjectedBug::RepeatsAfterTimeout) {
            self.schedule_member_event(member, Duration::from_secs(1), MemberEvent::Repeat(ticket));
        }
        self.handle(member, Event::Propose(proposal));
    }

    pub fn repeat_write(&mut self, member: usize, ticket: u64) {
        let Some(proposal) = self.hosts[member].running.as_ref().and_then(|it| it.writes.get(&ticket).cloned()) else {
            return;
        };
        self.statistics.counts.one(EventKind::WriteRepeated);
        self.handle(member, Event::Propose(proposal));
    }

    /// Handles a keep-alive that another member has forwarded to the presumed leader.
    pub fn keep_alive_arrives(&mut self, client: usize, op_number: u64, member: usize, lease: i64) {
        self.send_request(client, op_number, member, &Op::KeepAlive { id: lease });
    }

    /// The request has timed out or will get no response.
    pub fn client_request_lost(&mut self, number: usize, op: u64) {
        if self.clients[number].pending.take_if(|pending| pending.op_number == op).is_some() {
            self.schedule_next_request(number);
        }
    }

    fn schedule_next_request(&mut self, number: usize) {
        let pause = Duration::from_millis(self.clients[number].rng.between(1, 40));
        self.schedule.after(pause, SimEvent::Client { client: number });
    }
}
