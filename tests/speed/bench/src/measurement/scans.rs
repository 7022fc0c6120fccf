//! The CPU time of work that passes over a large part of the database, at one member. The keys are written in a scattered order.

use super::MIB;
use super::bulk::{call, cpu_ms};
use crate::client::Dataset;
use crate::cluster::{self, Cluster};
use crate::grpc::Connection;
use crate::table::Figures;
use crate::{BoxError, load, page_cache, quiet_disk};
use prost::Message;
use proto::etcdserverpb::{CompactionRequest, HashKvRequest, PutRequest, PutResponse, RangeRequest};

/// With its key, such a value nearly fills a page.
const PAGE_VALUE_BYTES: usize = 3900;
const PAGE_BYTES: u64 = 4096;
/// The compaction drops one revision for this many keys.
const KEYS_PER_DROPPED: u64 = 20;
/// Short work is repeated, since CPU time is counted in steps of 10 ms.
const REPEATS: u32 = 5;

#[derive(Clone, Copy, Debug)]
pub enum Scan {
    /// A compaction that drops a twentieth of a database of this size.
    Compaction { database_mib: u64 },
    /// Lists of all keys, with and without the database in the page cache.
    Lists(Dataset),
    /// `HashKV`.
    Hash(Dataset),
}

impl Scan {
    pub async fn run(self, cluster: Cluster) -> Result<Figures, BoxError> {
        match self {
            Scan::Compaction { database_mib } => {
                let keys = (database_mib.saturating_mul(1 << 20) / PAGE_BYTES).max(KEYS_PER_DROPPED);
                compaction(&cluster, Dataset { keys, value_bytes: PAGE_VALUE_BYTES }).await
            }
            Scan::Lists(dataset) => lists(cluster, dataset).await,
            Scan::Hash(dataset) => hash(&cluster, dataset).await,
        }
    }
}

async fn compaction(cluster: &Cluster, dataset: Dataset) -> Result<Figures, BoxError> {
    let connection = fill(cluster, dataset).await?;
    // The first versions of these keys are spread over the whole file.
    fill(cluster, Dataset { keys: dataset.keys / KEYS_PER_DROPPED, ..dataset }).await?;
    quiet_disk::wait_for_purge(&cluster.log_dirs()).await?;
    let request = CompactionRequest { revision: advance_revision(&connection).await?, physical: true };
    let (file_mib, mut secs) = (cluster::status(cluster.url()).await?.db_size as f64 / MIB, 0.0);
    let compact = async {
        let began = std::time::Instant::now();
        call(&connection, "KV/Compact", &request).await.map(|_| secs = began.elapsed().as_secs_f64())
    };
    let cpu = cpu_ms(cluster, compact).await?;
    Ok(vec![("compaction CPU ms", cpu), ("compaction ms", secs * 1e3), ("file MiB", file_mib)])
}

async fn lists(mut cluster: Cluster, dataset: Dataset) -> Result<Figures, BoxError> {
    fill(&cluster, dataset).await?;
    let mut figures = Vec::new();
    for (method, [cold_name, read_name, cached_name]) in [
        ("Range", ["list CPU ms, cold", "list MiB from the disk", "list CPU ms, cached"]),
        ("RangeStream", ["stream CPU ms, cold", "stream MiB from the disk", "stream CPU ms, cached"]),
    ] {
        // This empties the member's own cache.
        cluster.restart(&[]).await?;
        page_cache::evict(&cluster.database_file()?, *cluster.pids().first().ok_or("no member")?)?;
        let connection = Connection::open(cluster.url()).await?;
        let route = connection.route(&format!("/etcdserverpb.KV/{method}"))?;
        let all = RangeRequest { key: "bench/".into(), range_end: "bench0".into(), ..Default::default() };
        let read_before = cluster.usage()?.read_bytes;
        figures.push((cold_name, cpu_ms(&cluster, connection.drain(&route, &all)).await?));
        figures.push((read_name, (cluster.usage()?.read_bytes - read_before) as f64 / MIB));
        figures.push((cached_name, mean_cpu_ms(&cluster, async || connection.drain(&route, &all).await).await?));
    }
    Ok(figures)
}

async fn hash(cluster: &Cluster, dataset: Dataset) -> Result<Figures, BoxError> {
    let connection = fill(cluster, dataset).await?;
    let hash = async || {
        // A server may remember the hash of a revision.
        advance_revision(&connection).await?;
        call(&connection, "Maintenance/HashKV", &HashKvRequest::default()).await
    };
    Ok(vec![("server CPU ms", mean_cpu_ms(cluster, hash).await?)])
}

async fn fill(cluster: &Cluster, dataset: Dataset) -> Result<Connection, BoxError> {
    let connection = Connection::open(cluster.url()).await?;
    load::fill_in_batches(std::slice::from_ref(&connection), dataset).await?;
    Ok(connection)
}

/// Returns the new revision.
async fn advance_revision(connection: &Connection) -> Result<i64, BoxError> {
    let put = call(connection, "KV/Put", &PutRequest { key: "last".into(), ..Default::default() }).await?;
    Ok(PutResponse::decode(put)?.header.ok_or("a response has no header")?.revision)
}

async fn mean_cpu_ms<T>(cluster: &Cluster, work: impl AsyncFn() -> Result<T, BoxError>) -> Result<f64, BoxError> {
    let repeated = async {
        for _ in 0..REPEATS {
            work().await?;
        }
        Ok(())
    };
    Ok(cpu_ms(cluster, repeated).await? / f64::from(REPEATS))
}
