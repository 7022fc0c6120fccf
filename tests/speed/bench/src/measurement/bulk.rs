//! The CPU time of work on many items at once, at one member.

use super::MIB;
use crate::BoxError;
use crate::client::{self, Dataset, Operation};
use crate::cluster::{self, Cluster};
use crate::grpc::Connection;
use crate::load::{self, Load, Pace, Until};
use crate::table::Figures;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::*;
use std::time::Duration;

const ITEMS: u64 = 100_000;
/// For the commits that follow some work.
const SETTLING_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub enum Bulk {
    /// Renews 100,000 leases on one stream.
    Renewals,
    /// Deletes a scattered two thirds of 100,000 keys, compacts, and defragments.
    Thinning { value_bytes: usize },
    /// Reads values of 1 MiB 500 times. There are more of them than Quorate caches.
    LargeValues,
}

impl Bulk {
    pub async fn run(self, cluster: &Cluster) -> Result<Figures, BoxError> {
        let connections = load::connect(cluster.url(), 1).await?;
        match self {
            Bulk::Renewals => renew(cluster, &connections).await,
            Bulk::Thinning { value_bytes } => thin(cluster, &connections, Dataset { keys: ITEMS, value_bytes }).await,
            Bulk::LargeValues => {
                let dataset = Dataset { keys: 100, value_bytes: 1 << 20 };
                requests(&connections, Operation::Put, dataset, 1, dataset.keys).await?;
                Ok(vec![(
                    "server CPU ms",
                    cpu_ms(cluster, requests(&connections, Operation::Range, dataset, 1, 500)).await?,
                )])
            }
        }
    }
}

async fn renew(cluster: &Cluster, connections: &[Connection]) -> Result<Figures, BoxError> {
    requests(connections, Operation::Grant, Dataset { keys: 1, value_bytes: 0 }, 200, ITEMS).await?;
    let connection = &connections[0];
    let leases =
        LeaseLeasesResponse::decode(call(connection, "Lease/LeaseLeases", &LeaseLeasesRequest {}).await?)?.leases;
    let mut stream = connection.stream(&connection.route("/etcdserverpb.Lease/LeaseKeepAlive")?).await?;
    let renewals = async {
        leases.iter().try_for_each(|lease| stream.send(&LeaseKeepAliveRequest { id: lease.id }))?;
        for lease in &leases {
            let response = LeaseKeepAliveResponse::decode(stream.next().await?.ok_or("the stream has ended")?)?;
            if response.id != lease.id || response.ttl <= 0 {
                return Err(format!("the renewal of {} got {response:?}", lease.id).into());
            }
        }
        Ok(())
    };
    Ok(vec![("server CPU ms", cpu_ms(cluster, renewals).await?)])
}

async fn thin(cluster: &Cluster, connections: &[Connection], dataset: Dataset) -> Result<Figures, BoxError> {
    load::fill_in_batches(connections, dataset).await?;
    let connection = &connections[0];
    let delete =
        DeleteRangeRequest { key: client::key(0), range_end: client::key(dataset.keys * 2 / 3), prev_kv: false };
    call(connection, "KV/DeleteRange", &delete).await?;
    // A compaction keeps the deletions of its own revision.
    let put = call(connection, "KV/Put", &PutRequest { key: "last".into(), ..Default::default() }).await?;
    let revision = PutResponse::decode(put)?.header.ok_or("a response has no header")?.revision;
    let size = async || cluster::status(cluster.url()).await.map(|status| status.db_size as f64 / MIB);
    let compact = CompactionRequest { revision, physical: true };
    Ok(vec![
        ("compaction CPU ms", cpu_ms(cluster, call(connection, "KV/Compact", &compact)).await?),
        ("MiB after compaction", size().await?),
        (
            "defragmentation CPU ms",
            cpu_ms(cluster, call(connection, "Maintenance/Defragment", &DefragmentRequest {})).await?,
        ),
        ("MiB after defragmentation", size().await?),
    ])
}

pub(super) async fn call(connection: &Connection, method: &str, request: &impl Message) -> Result<Bytes, BoxError> {
    connection.call(&connection.route(&format!("/etcdserverpb.{method}"))?, request).await
}

async fn requests(
    connections: &[Connection],
    operation: Operation,
    dataset: Dataset,
    clients: usize,
    count: u64,
) -> Result<(), BoxError> {
    let load = Load { operation, dataset, clients, connections: 1, pace: Pace::Closed, until: Until::Requests(count) };
    load::run(connections, load).await?.require_success().map(drop)
}

pub(super) async fn cpu_ms<T>(
    cluster: &Cluster,
    work: impl Future<Output = Result<T, BoxError>>,
) -> Result<f64, BoxError> {
    tokio::time::sleep(SETTLING_TIME).await;
    let before = cluster.usage()?.cpu;
    work.await?;
    tokio::time::sleep(SETTLING_TIME).await;
    Ok((cluster.usage()?.cpu - before).as_secs_f64() * 1e3)
}
