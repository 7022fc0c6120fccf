//! Puts a load on one server, in a closed or an open loop, and records the latency of each request.

use crate::BoxError;
use crate::client::{Client, Dataset, Operation};
use crate::grpc::Connection;
use hdrhistogram::Histogram;
use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// The longest latency that histograms distinguish, in microseconds: a minute.
pub const LATENCY_US_MAX: u64 = 60_000_000;
/// Number of clients that write the keys before a run.
const FILL_CLIENTS: usize = 256;

/// The requests to send.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub operation: Operation,
    pub dataset: Dataset,
    pub clients: usize,
    pub connections: usize,
    pub pace: Pace,
    pub until: Until,
}

/// When requests are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// Each client sends its next request after the response to the last one.
    Closed,
    /// All clients together send this many requests per second. Latency counts from the time at which a request was due.
    Open { per_sec: f64 },
}

/// When the load ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Until {
    Time(Duration),
    Requests(u64),
}

/// The result of a load.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Includes those that failed; their latency counts too.
    pub requests: u64,
    pub failed: u64,
    pub first_failure: Option<String>,
    pub took: Duration,
    pub latency_us: Histogram<u64>,
}

impl Outcome {
    pub fn per_sec(&self) -> f64 {
        self.requests as f64 / self.took.as_secs_f64()
    }

    pub fn at(&self, quantile: f64) -> f64 {
        self.latency_us.value_at_quantile(quantile) as f64
    }

    /// Returns an error if a request failed.
    pub fn require_success(self) -> Result<Outcome, BoxError> {
        match &self.first_failure {
            Some(failure) => Err(format!("{} requests failed, first: {failure}", self.failed).into()),
            None => Ok(self),
        }
    }
}

/// State that all clients share.
struct Shared {
    load: Load,
    start: Instant,
    next: AtomicU64,
    done: AtomicU64,
    /// Set if the load ends early, to the time since the start.
    ended_after: OnceLock<Duration>,
}

/// The measurements of one client.
struct ClientOutcome {
    latency_us: Histogram<u64>,
    failed: u64,
    first_failure: Option<String>,
}

/// Opens the connections.
pub async fn connect(url: &str, connections: usize) -> Result<Vec<Connection>, BoxError> {
    let mut open = Vec::new();
    for _ in 0..connections {
        open.push(Connection::open(url).await?);
    }
    Ok(open)
}

/// Writes each key of the dataset once, one put per key.
pub async fn fill(connections: &[Connection], dataset: Dataset) -> Result<(), BoxError> {
    fill_with(connections, dataset, Operation::Put, dataset.keys).await
}

/// Writes each key of the dataset once, many keys per transaction.
pub async fn fill_in_batches(connections: &[Connection], dataset: Dataset) -> Result<(), BoxError> {
    fill_with(connections, dataset, Operation::Fill, dataset.keys.div_ceil(dataset.keys_per_fill())).await
}

/// Like [`fill_in_batches`], with [`Operation::FillObjects`].
pub async fn fill_with_objects(connections: &[Connection], dataset: Dataset) -> Result<(), BoxError> {
    fill_with(connections, dataset, Operation::FillObjects, dataset.keys.div_ceil(dataset.keys_per_fill())).await
}

async fn fill_with(
    connections: &[Connection],
    dataset: Dataset,
    operation: Operation,
    requests: u64,
) -> Result<(), BoxError> {
    let clients = FILL_CLIENTS.min(usize::try_from(requests).unwrap_or(FILL_CLIENTS));
    let (pace, until) = (Pace::Closed, Until::Requests(requests));
    let load = Load { operation, dataset, clients, connections: connections.len(), pace, until };
    run(connections, load).await?.require_success().map(|_| ())
}

/// Runs a load to its end. Shows the progress if stderr is a terminal.
pub async fn run(connections: &[Connection], load: Load) -> Result<Outcome, BoxError> {
    run_clients(connections, Shared::new(load)).await
}

/// Runs a load until `work` ends, unless it ends before. Returns its outcome and the time that the work took.
pub async fn run_during(
    connections: &[Connection],
    load: Load,
    work: impl Future<Output = Result<(), BoxError>>,
) -> Result<(Outcome, Duration), BoxError> {
    let shared = Shared::new(load);
    let work = async { work.await.map(|()| *shared.ended_after.get_or_init(|| shared.start.elapsed())) };
    tokio::try_join!(run_clients(connections, shared.clone()), work)
}

async fn run_clients(connections: &[Connection], shared: Arc<Shared>) -> Result<Outcome, BoxError> {
    let load = shared.load;
    let mut clients = tokio::task::JoinSet::new();
    for number in 0..load.clients {
        let client = Client::new(connections[number % connections.len()].clone(), load.operation, load.dataset)?;
        clients.spawn(run_client(client, shared.clone()));
    }
    let progress = tokio::spawn(show_progress(shared.clone()));
    let mut outcome = Outcome {
        requests: 0,
        failed: 0,
        first_failure: None,
        took: Duration::ZERO,
        latency_us: Histogram::new_with_max(LATENCY_US_MAX, 3)?,
    };
    while let Some(client) = clients.join_next().await {
        let client = client??;
        outcome.latency_us.add(&client.latency_us)?;
        outcome.failed += client.failed;
        outcome.first_failure = outcome.first_failure.or(client.first_failure);
    }
    outcome.took = shared.start.elapsed();
    outcome.requests = outcome.latency_us.len();
    progress.abort();
    Ok(outcome)
}

async fn run_client(mut client: Client, shared: Arc<Shared>) -> Result<ClientOutcome, BoxError> {
    let mut outcome =
        ClientOutcome { latency_us: Histogram::new_with_max(LATENCY_US_MAX, 3)?, failed: 0, first_failure: None };
    loop {
        let number = shared.next.fetch_add(1, Ordering::Relaxed);
        let due = shared.due(number);
        if shared.is_over(number, due) {
            return Ok(outcome);
        }
        if let Some(due) = due {
            tokio::time::sleep_until((shared.start + due).into()).await;
        }
        let from = due.map_or_else(Instant::now, |due| shared.start + due);
        if let Err(failure) = client.send(number).await {
            outcome.failed += 1;
            outcome.first_failure.get_or_insert_with(|| failure.to_string());
        }
        let us = u64::try_from(from.elapsed().as_micros()).unwrap_or(LATENCY_US_MAX);
        outcome.latency_us.record(us.clamp(1, LATENCY_US_MAX))?;
        shared.done.fetch_add(1, Ordering::Relaxed);
    }
}

impl Shared {
    fn new(load: Load) -> Arc<Shared> {
        let (next, done) = (AtomicU64::new(0), AtomicU64::new(0));
        Arc::new(Shared { load, start: Instant::now(), next, done, ended_after: OnceLock::new() })
    }

    /// When the request with this number is due in an open loop.
    fn due(&self, number: u64) -> Option<Duration> {
        match self.load.pace {
            Pace::Closed => None,
            Pace::Open { per_sec } => Some(Duration::from_secs_f64(number as f64 / per_sec)),
        }
    }

    fn is_over(&self, number: u64, due: Option<Duration>) -> bool {
        match self.ended_after.get().map_or(self.load.until, |time| Until::Time(*time)) {
            Until::Requests(count) => number >= count,
            Until::Time(time) => due.unwrap_or_else(|| self.start.elapsed()) >= time,
        }
    }
}

async fn show_progress(shared: Arc<Shared>) {
    if !std::io::stderr().is_terminal() {
        return;
    }
    let mut last = 0;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let done = shared.done.load(Ordering::Relaxed);
        eprint!("\r{} {done} requests, {}/s   ", shared.load.operation.name(), done - last);
        // The load continues if its progress cannot be shown.
        let _unshown = std::io::stderr().flush();
        last = done;
    }
}
