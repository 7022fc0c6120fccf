//! Generates writes with many clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use cli::exit::Exit;
use client::{Client, methods};
use proto::etcdserverpb::PutRequest;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::VALUE_BYTES;
use super::progress_bar::{Bar, INTERVAL};
use super::report::Report;
use crate::context::Context;

/// An odd factor that spreads consecutive numbers over the key space.
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;

/// The writes to generate.
pub struct Load {
    pub clients: usize,
    pub prefix: String,
    /// The length of a key without the prefix.
    pub key_bytes: usize,
    /// The maximum number of writes.
    pub writes: u64,
    /// `None` means as fast as possible.
    pub pace: Option<WriteRate>,
}

/// A fixed number of writes per second for a fixed time.
#[derive(Clone, Copy)]
pub struct WriteRate {
    pub rate: u64,
    pub duration: Duration,
}

struct LoadProgress {
    load: Load,
    begun: Instant,
    next: AtomicU64,
    done: AtomicU64,
}

/// Runs the load. `progress` computes the position of the bar from the number of writes and the elapsed time.
pub async fn run(ctx: &Context, load: Load, bar: Bar, progress: fn(u64, Duration) -> u64) -> Result<Report, Exit> {
    let mut clients = Vec::new();
    for _ in 0..load.clients {
        clients.push(ctx.new_client().await?);
    }
    let shared =
        Arc::new(LoadProgress { load, begun: Instant::now(), next: AtomicU64::new(0), done: AtomicU64::new(0) });
    let mut writers: JoinSet<Report> = clients.into_iter().map(|client| write(client, shared.clone())).collect();
    let mut report = Report::default();
    let mut ticks = tokio::time::interval(INTERVAL);
    loop {
        let done = progress(shared.done.load(Ordering::Relaxed), shared.begun.elapsed());
        tokio::select! {
            ended = writers.join_next() => match ended {
                Some(Ok(part)) => report.merge(part),
                Some(Err(failure)) => return Err(Exit::error(format!("a client has failed: {failure}"))),
                None => break,
            },
            _ = ticks.tick() => bar.show(done),
        }
    }
    report.elapsed = shared.begun.elapsed();
    // The last write is due before the end of the duration, so the clients may finish earlier.
    let whole = shared.load.pace.map_or(report.elapsed, |pace| pace.duration.max(report.elapsed));
    bar.finish(progress(shared.done.load(Ordering::Relaxed), whole));
    Ok(report)
}

/// Runs one client, which takes the next write until none is left.
async fn write(client: Client, shared: Arc<LoadProgress>) -> Report {
    let load = &shared.load;
    let value = Bytes::from(vec![0; VALUE_BYTES]);
    let mut report = Report::default();
    loop {
        let number = shared.next.fetch_add(1, Ordering::Relaxed);
        if number >= load.writes {
            return report;
        }
        if let Some(pace) = load.pace {
            let due = Duration::from_secs_f64(number as f64 / pace.rate as f64);
            // Don't wait for a write that is due after the end, because the elapsed time would include that.
            if due < pace.duration {
                sleep_until(shared.begun + due).await;
            }
            if due.max(shared.begun.elapsed()) >= pace.duration {
                return report;
            }
        }
        let request = PutRequest { key: key(load, number), value: value.clone(), ..PutRequest::default() };
        let begun = Instant::now();
        let outcome = client.call(&methods::PUT, request).await;
        report.add(begun.elapsed(), outcome.err().map(|error| error.to_string()));
        shared.done.fetch_add(1, Ordering::Relaxed);
    }
}

fn key(load: &Load, number: u64) -> Bytes {
    let mut key = format!("{}{:016x}", load.prefix, number.wrapping_mul(SPREAD)).into_bytes();
    key.resize(load.prefix.len() + load.key_bytes, b'.');
    key.into()
}
