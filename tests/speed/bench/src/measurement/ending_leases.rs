//! Many leases, each with a key, that end at the same time while puts go on.

use crate::BoxError;
use crate::client::{Dataset, Operation};
use crate::cluster::Cluster;
use crate::grpc::Connection;
use crate::load::{self, Load, Pace, Until};
use crate::table::Figures;
use prost::Message;
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const LEASES: i64 = 20_000;
const CLIENTS: i64 = 100;
/// Longer than the grants take.
const LIFE: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub async fn run(cluster: Cluster) -> Result<Figures, BoxError> {
    let (connection, end) = (Connection::open(cluster.url()).await?, Instant::now() + LIFE);
    let clients: JoinSet<_> = (0..CLIENTS).map(|client| grant(connection.clone(), client, end)).collect();
    clients.join_all().await.into_iter().collect::<Result<(), _>>()?;
    tokio::time::sleep_until(end).await;
    let (dataset, pace) = (Dataset { keys: 1000, value_bytes: 256 }, Pace::Open { per_sec: 500.0 });
    let until = Until::Time(Duration::MAX);
    let puts = Load { operation: Operation::Put, dataset, clients: 64, connections: 1, pace, until };
    let (puts, took) = load::run_during(&load::connect(cluster.url(), 1).await?, puts, all_gone(&connection)).await?;
    Ok(vec![("all gone after s", took.as_secs_f64()), ("put p99 us", puts.require_success()?.at(0.99))])
}

/// A time to live has whole seconds, so the leases end within the second before `end`.
async fn grant(connection: Connection, client: i64, end: Instant) -> Result<(), BoxError> {
    let (grant, put) = (connection.route("/etcdserverpb.Lease/LeaseGrant")?, connection.route("/etcdserverpb.KV/Put")?);
    for id in (client + 1..=LEASES).step_by(CLIENTS as usize) {
        let ttl = end.saturating_duration_since(Instant::now()).as_secs() as i64;
        connection.call(&grant, &LeaseGrantRequest { id, ttl }).await?;
        let key = format!("leased/{id}").into();
        connection.call(&put, &PutRequest { key, lease: id, ..Default::default() }).await?;
    }
    Ok(())
}

async fn all_gone(connection: &Connection) -> Result<(), BoxError> {
    let count =
        RangeRequest { key: "leased/".into(), range_end: "leased0".into(), count_only: true, ..Default::default() };
    let range = connection.route("/etcdserverpb.KV/Range")?;
    while RangeResponse::decode(connection.call(&range, &count).await?)?.count > 0 {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
