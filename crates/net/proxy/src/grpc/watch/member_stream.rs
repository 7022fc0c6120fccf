//! Keeps a stream to a member open while a caller has watchers.

use std::sync::Arc;
use std::time::Duration;

use client::streams;
use proto::etcdserverpb::{WatchRequest, WatchResponse};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::CallerWatches;
use super::arriving::Arriving;
use super::coalescer::Coalescer;
use crate::grpc::upstream::{BidiStream, StreamError};

/// How long a broken stream is retried before the streams of its clients end.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The time between progress requests while a client waits for the answer.
const PROGRESS_RETRY_DELAY: Duration = Duration::from_millis(20);
/// The same at other times. The answers say where the watches of quiet keys can resume at another member.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The usual size of a member's largest response or fragment.
pub const RESPONSE_BYTES: usize = 2 << 20;
/// About the memory of a stream with its task.
const STREAM_BYTES: usize = 8 << 10;

/// Why a stream to a member has ended.
enum StreamEnd {
    /// No watcher is left.
    Unwanted,
    /// The stream must be reopened once its only client can get this many bytes.
    LacksMemory(usize),
    Failed(StreamError),
}

/// Never ends.
pub async fn run(watches: Arc<CallerWatches>) {
    let mut broken_since = None;
    let mut needed_bytes = 0;
    loop {
        let account = watches.with(|coalescer| coalescer.any_client().map(|(client, _)| client.account().clone()));
        let Some(account) = account.filter(|_| watches.with(|coalescer| coalescer.has_requests())) else {
            broken_since = None;
            watches.changed.notified().await;
            continue;
        };
        let mut memory = account.buffer();
        memory.set(STREAM_BYTES);
        let arriving = Arc::new(Arriving::new(account.reserve(std::mem::take(&mut needed_bytes)).await));
        let Some(first) = next_request(&watches) else { continue };
        let counted = arriving.clone();
        let opened = watches.proxy.upstream.open(&watches.caller, streams::WATCH, first, move |len| counted.add(len));
        let end = match opened.await {
            Ok(stream) => run_stream(&watches, stream, &arriving, &mut broken_since).await,
            Err(error) => StreamEnd::Failed(error),
        };
        drop(arriving);
        match &end {
            StreamEnd::Unwanted => {}
            StreamEnd::LacksMemory(bytes) => needed_bytes = *bytes,
            StreamEnd::Failed(error) => {
                let is_overdue = broken_since.get_or_insert_with(Instant::now).elapsed() > RETRY_TIMEOUT;
                watches.with(|coalescer| fail_clients(coalescer, error, is_overdue));
                tracing::debug!(error = error.status.message(), "a stream of watches has failed");
            }
        }
        watches.with(Coalescer::disconnected);
        if matches!(end, StreamEnd::Failed(_)) {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

fn fail_clients(coalescer: &mut Coalescer, error: &StreamError, is_overdue: bool) {
    if is_overdue || (!error.is_transient && !coalescer.fail_creator(&error.status)) {
        coalescer.fail_all(&error.status);
    }
}

fn next_request(watches: &CallerWatches) -> Option<WatchRequest> {
    watches.with(Coalescer::next_request).map(|request| WatchRequest { request_union: Some(request) })
}

async fn run_stream(
    watches: &CallerWatches,
    mut stream: BidiStream<WatchRequest, WatchResponse>,
    arriving: &Arriving,
    broken_since: &mut Option<Instant>,
) -> StreamEnd {
    let proxy = &watches.proxy;
    let requests = stream.requests.clone();
    let mut polled_at = Instant::now();
    let mut poll = std::pin::pin!(sleep_until(polled_at));
    loop {
        let state = |it: &mut Coalescer| it.has_watchers().then(|| (it.has_requests(), it.awaits_progress()));
        let Some((has_requests, awaits_progress)) = watches.with(state) else { return StreamEnd::Unwanted };
        let poll_at = polled_at + if awaits_progress { PROGRESS_RETRY_DELAY } else { PROGRESS_INTERVAL };
        if poll.deadline() != poll_at {
            poll.as_mut().reset(poll_at);
        }
        let response = tokio::select! {
            response = stream.next() => response,
            // If the stream is closed, the next response reports it.
            Ok(permit) = requests.reserve(), if has_requests => {
                if let Some(request) = next_request(watches) {
                    permit.send(request);
                }
                continue;
            }
            () = watches.changed.notified() => continue,
            () = &mut poll => {
                polled_at = Instant::now();
                watches.with(Coalescer::poll_progress);
                continue;
            }
            () = arriving.overdrawn.notified() => {
                // A shared stream goes on. Its watchers are paused when their queues are full.
                if watches.with(|coalescer| coalescer.any_client().is_some_and(|(_, is_alone)| is_alone)) {
                    return StreamEnd::LacksMemory((2 * arriving.bytes()).max(RESPONSE_BYTES));
                }
                continue;
            }
        };
        let mut response = match response {
            Ok(Some(response)) => response,
            Ok(None) => return StreamEnd::Failed(Status::unavailable("the member ended the watch").into()),
            Err(error) => return StreamEnd::Failed(error),
        };
        response.header.iter().for_each(|header| proxy.upstream.latest_header.observe_header(header));
        proxy.namespace.strip_from_events(&mut response.events);
        *broken_since = None;
        let watch_id = response.watch_id;
        let has_events = !response.events.is_empty();
        let newest = proxy.upstream.latest_header.revision();
        let buffered_bytes = watches.with(|coalescer| {
            coalescer.handle(response, newest);
            coalescer.buffered_bytes(watch_id)
        });
        if has_events {
            arriving.keep(buffered_bytes);
        }
    }
}
