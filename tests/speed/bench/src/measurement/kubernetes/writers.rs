//! The writes of the API servers, in an open loop: each begins when it is due, whatever has become of the earlier ones.
//! Only [`saturate`] has a closed loop.

use super::API_SERVERS;
use super::connections::{ClientId, Link};
use super::keys::{Kind, Stamp, scattered};
use super::ledger::Stored;
use super::plan::Plan;
use super::requests::put_if;
use super::run::Run;
use crate::BoxError;
use prost::Message;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseGrantResponse, TxnResponse};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// As in Kubernetes, an API server uses a lease for this many events, or for a twentieth of their TTL.
pub const EVENTS_PER_LEASE: usize = 1000;
const LEASE_REUSE_SHARE: f64 = 0.05;
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// If the writes of this many seconds are open, further ones fail without being sent. This bounds the generator's
/// memory.
const BACKLOG_SECS_MAX: f64 = 10.0;
/// Concurrent changes of pods that keep a cluster busy.
const SATURATING_WRITES: usize = 300;

/// Sends the writes of one kind, in turn through all API servers. Returns when all have ended.
pub async fn write(run: &Rc<Run>, kind: Kind) -> Result<(), BoxError> {
    let per_sec = run.plan.writes_per_sec(kind);
    let backlog_max = (per_sec * BACKLOG_SECS_MAX).ceil() as usize;
    let writer = Writer::new(run, kind);
    let (mut writes, mut now) = (JoinSet::new(), run.now());
    for step in 0..run.plan.writes(kind) {
        let due = Duration::from_secs_f64(step as f64 / per_sec);
        if due > now {
            run.wait_until(due).await;
            now = run.now();
            while let Some(ended) = writes.try_join_next() {
                ended?;
            }
        }
        run.recorder.borrow_mut().offered(due, now);
        if writes.len() < backlog_max {
            writes.spawn_local(writer.clone().write(step, due));
        } else {
            run.failure(format_args!("a write of a {kind:?} was not sent, since {backlog_max} others were open"));
        }
    }
    writes.join_all().await;
    Ok(())
}

/// Changes pods as quickly as the store allows, for the length of the run. Returns the number of writes.
pub async fn saturate(run: &Rc<Run>) -> usize {
    let (writer, mut writes, mut count) = (Writer::new(run, Kind::Pod), JoinSet::new(), 0);
    while run.now() < run.plan.length {
        writes.spawn_local(writer.clone().write(count, run.now()));
        count += 1;
        if writes.len() == SATURATING_WRITES
            && let Some(Err(why)) = writes.join_next().await
        {
            run.failure(why);
        }
    }
    writes.join_all().await;
    count
}

pub fn lease_reuse_time(plan: &Plan) -> Duration {
    plan.event_ttl().mul_f64(LEASE_REUSE_SHARE)
}

/// Returns the ID of a new lease that lives at least for this time.
pub async fn grant(link: &Link, ttl: Duration) -> Result<i64, BoxError> {
    let route = link.connection.route("/etcdserverpb.Lease/LeaseGrant")?;
    let request = LeaseGrantRequest { ttl: ttl.as_secs_f64().ceil() as i64, id: 0 };
    Ok(LeaseGrantResponse::decode(link.connection.call(&route, &request).await?)?.id)
}

struct Writer {
    run: Rc<Run>,
    kind: Kind,
    initial_count: usize,
    /// Of each API server. As in Kubernetes, its events wait while it requests a new lease.
    leases: [Mutex<SharedLease>; API_SERVERS],
}

#[derive(Default)]
struct SharedLease {
    id: i64,
    usable_until: Duration,
    uses_left: usize,
}

impl Writer {
    fn new(run: &Rc<Run>, kind: Kind) -> Rc<Writer> {
        let initial_count = run.plan.initial_count(kind);
        Rc::new(Writer { run: run.clone(), kind, initial_count, leases: Default::default() })
    }

    async fn write(self: Rc<Self>, step: usize, due: Duration) {
        let (run, kind) = (&self.run, self.kind);
        let id = ClientId { api_server: step % API_SERVERS, client: kind as usize };
        let Some(link) = run.connections.link(id, step / API_SERVERS) else {
            return run.recorder.borrow_mut().excused(due);
        };
        let number = if kind == Kind::Event { self.initial_count + step } else { scattered(step, self.initial_count) };
        let Some(known) = run.ledger(kind).begin(number) else {
            return run.failure(format_args!("{kind:?} {number} was due, but its last write was still open"));
        };
        let outcome = timeout(WRITE_TIMEOUT, self.swap(&link, id, number, known, due)).await;
        match outcome.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(revision) => {
                run.ledger(kind).acknowledge(number, revision);
                run.note_revision(revision);
                run.recorder.borrow_mut().served(due, run.now());
            }
            Err(why) => {
                run.ledger(kind).abandon(number);
                if link.is_killed() {
                    run.recorder.borrow_mut().excused(due);
                } else {
                    run.failure(format_args!("a write of a {kind:?} that was due at {due:.1?}: {why}"));
                }
            }
        }
    }

    /// Writes an object if it is in the known state, and otherwise learns its state and tries again. Returns the new revision.
    async fn swap(
        &self,
        link: &Link,
        id: ClientId,
        number: usize,
        mut known: Stored,
        due: Duration,
    ) -> Result<i64, BoxError> {
        let (run, kind) = (&self.run, self.kind);
        // Boxed, so that the tasks of all other writes stay small.
        let lease = if kind == Kind::Event { Box::pin(self.lease(link, id)).await? } else { 0 };
        loop {
            let value = run.values.make(kind, number, Stamp { due: Some(due), version: known.version + 1 });
            let response = link.txn(&put_if(kind.key(number), known.revision, value, lease)).await?;
            if response.succeeded {
                return Ok(response.header.unwrap_or_default().revision);
            }
            known = found(&response);
            if let Err(why) = run.ledger(kind).conflict(number, known) {
                run.violation(format_args!("{kind:?}: {why}"));
            }
        }
    }

    /// A lease that lives for at least the TTL of events from now on.
    async fn lease(&self, link: &Link, id: ClientId) -> Result<i64, BoxError> {
        let mut lease = self.leases[id.api_server].lock().await;
        let (now, reuse_time) = (self.run.now(), lease_reuse_time(&self.run.plan));
        if lease.uses_left == 0 || now > lease.usable_until {
            let id = grant(link, self.run.plan.event_ttl() + reuse_time).await?;
            *lease = SharedLease { id, usable_until: now + reuse_time, uses_left: EVENTS_PER_LEASE };
        }
        lease.uses_left -= 1;
        Ok(lease.id)
    }
}

/// The object that a transaction has read after its comparison failed.
fn found(response: &TxnResponse) -> Stored {
    let kv = match response.responses.first().and_then(|op| op.response.as_ref()) {
        Some(Response::ResponseRange(range)) => range.kvs.first(),
        _ => None,
    };
    kv.map_or(Stored::default(), |kv| Stored { revision: kv.mod_revision, version: kv.version as u32 })
}
