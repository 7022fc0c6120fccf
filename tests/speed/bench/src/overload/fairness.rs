//! One user writes without pause and with many requests at a time. Another user writes beside it.

use crate::BoxError;
use crate::auth::{enable_auth, logged_in};
use crate::client::{Dataset, Operation};
use crate::cluster::{Cluster, Target};
use crate::grpc::Connection;
use crate::load::{self, Load, Outcome, Pace, Until};
use crate::table::{self, Figures};
use std::time::Duration;

const FLOOD_CLIENTS: usize = 2000;
const CONNECTIONS: usize = 4;
/// The other user with this many clients wants more than half of what the member can do.
const BUSY_CLIENTS: usize = 200;
/// The part of all puts that the busy user must get. Half is fair; by its clients it would get a tenth.
const SHARE_PERCENT_MIN: f64 = 35.0;
const SHARE: &str = "200 clients: % of all puts";

/// Prints the figures. Returns whether the other user got its share from the first program.
pub async fn run(targets: &[Target], time: Duration, rounds: usize, port: u16) -> Result<bool, BoxError> {
    let mut medians = Vec::new();
    for target in targets {
        let mut figures = Vec::new();
        for _ in 0..rounds {
            figures.push(measure(target, time, port).await?);
        }
        medians.push(table::medians(&figures));
    }
    let title = format!("puts of one user beside another with {FLOOD_CLIENTS} clients");
    table::print(&title, &targets.iter().collect::<Vec<_>>(), &medians);
    Ok(medians.iter().take(1).flatten().any(|(name, share)| *name == SHARE && *share >= SHARE_PERCENT_MIN))
}

async fn measure(target: &Target, time: Duration, port: u16) -> Result<Figures, BoxError> {
    let cluster = Cluster::start(target, 1, port).await?;
    enable_auth(&Connection::open(cluster.url()).await?).await?;
    let (flood, other) =
        (|| put(cluster.url(), 0, FLOOD_CLIENTS, time), |clients| put(cluster.url(), 1, clients, time));
    let (flood_alone, one_alone) = (flood().await?, other(1).await?);
    let (_, one) = tokio::try_join!(flood(), other(1))?;
    let (flood, busy) = tokio::try_join!(flood(), other(BUSY_CLIENTS))?;
    Ok(vec![
        ("flood alone: puts/s", flood_alone.per_sec()),
        ("1 client alone: p99 us", one_alone.at(0.99)),
        ("1 client: p99 us", one.at(0.99)),
        ("1 client: puts/s", one.per_sec()),
        ("200 clients: puts/s", busy.per_sec()),
        (SHARE, 100.0 * busy.requests as f64 / (busy.requests + flood.requests) as f64),
    ])
}

/// Each user has its own thread, so that its requests wait for the other's only in the server.
async fn put(url: &str, user: u64, clients: usize, time: Duration) -> Result<Outcome, BoxError> {
    let (operation, dataset) = (Operation::Put, Dataset { keys: 10_000, value_bytes: 256 });
    let load =
        Load { operation, dataset, clients, connections: CONNECTIONS, pace: Pace::Closed, until: Until::Time(time) };
    let url = url.to_owned();
    let run = async move {
        let connections = logged_in(&load::connect(&url, CONNECTIONS).await?, user).await?;
        load::run(&connections, load).await?.require_success()
    };
    tokio::task::spawn_blocking(|| tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(run))
        .await?
}
