//! Writes the objects that exist when the load begins.

use super::connections::ClientId;
use super::keys::{Kind, Stamp, scattered};
use super::requests::op;
use super::run::Run;
use super::writers::{EVENTS_PER_LEASE, grant, lease_reuse_time};
use crate::BoxError;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, TxnRequest};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The limits of a transaction: etcd allows 128 operations, and it keeps up to 15,000 entries in memory.
const TXN_KEYS_MAX: usize = 128;
const TXN_BYTES_MAX: usize = 128_000;
const CONCURRENT_TXNS: usize = 32;
const CLIENT: ClientId = ClientId { api_server: 0, client: 0 };
/// A transaction of the fill fails if it takes longer.
const TXN_TIMEOUT: Duration = Duration::from_mins(2);

/// Writes everything but the events. In a cluster that has run for long, the order of the records in the file says nothing about
/// their keys. So the kinds that the load changes or lists are written in a scattered order.
pub async fn write_objects(run: &Rc<Run>) -> Result<(), BoxError> {
    write(run, Kind::Other, 0..run.plan.initial_count(Kind::Other), 0).await?;
    for kind in [Kind::Pod, Kind::NodeLease] {
        let count = run.plan.initial_count(kind);
        write(run, kind, (0..count).map(|step| scattered(step, count)), 0).await?;
    }
    Ok(())
}

/// Writes the events of the last TTL. Their leases expire one after the other from now on.
pub async fn write_events(run: &Rc<Run>) -> Result<(), BoxError> {
    let count = run.plan.initial_count(Kind::Event);
    let per_reuse = run.plan.writes_per_sec(Kind::Event) * lease_reuse_time(&run.plan).as_secs_f64();
    let per_lease = (per_reuse as usize).clamp(1, EVENTS_PER_LEASE);
    run.leases_began.set(Instant::now());
    for first in (0..count).step_by(per_lease) {
        let end = (first + per_lease).min(count);
        let link = run.connections.link(CLIENT, 0).ok_or("all members are down")?;
        // The lease must outlive the writes of its events.
        let lease = grant(&link, run.plan.event_expiry(end) + Duration::from_secs(2)).await?;
        write(run, Kind::Event, first..end, lease).await?;
    }
    Ok(())
}

async fn write(
    run: &Rc<Run>,
    kind: Kind,
    mut numbers: impl Iterator<Item = usize>,
    lease: i64,
) -> Result<(), BoxError> {
    let keys_per_txn = (TXN_BYTES_MAX / kind.value_bytes()).min(TXN_KEYS_MAX);
    let mut txns = JoinSet::new();
    for call in 0.. {
        let batch = Vec::from_iter(numbers.by_ref().take(keys_per_txn));
        if batch.is_empty() {
            break;
        }
        txns.spawn_local(write_batch(run.clone(), kind, batch, lease, call));
        if txns.len() >= CONCURRENT_TXNS {
            txns.join_next().await.ok_or("no transaction is open")???;
        }
    }
    txns.join_all().await.into_iter().collect()
}

async fn write_batch(run: Rc<Run>, kind: Kind, numbers: Vec<usize>, lease: i64, call: usize) -> Result<(), BoxError> {
    let put = |number: &usize| {
        let value = run.values.make(kind, *number, Stamp { due: None, version: 1 });
        op(Request::RequestPut(PutRequest { key: kind.key(*number), value, lease, ..Default::default() }))
    };
    let request = TxnRequest { success: numbers.iter().map(put).collect(), ..Default::default() };
    let link = run.connections.link(CLIENT, call).ok_or("all members are down")?;
    let response = tokio::time::timeout(TXN_TIMEOUT, link.txn(&request)).await?;
    let revision = response.map_err(|why| format!("the fill has failed: {why}"))?.header.unwrap_or_default().revision;
    run.note_revision(revision);
    if kind != Kind::Other {
        numbers.into_iter().for_each(|number| run.ledger(kind).acknowledge(number, revision));
    }
    Ok(())
}
