//! Watches: clients that watch the same keys share one watch in the cluster.
//!
//! `coalescer` assigns the watchers to groups, and the tasks in this module keep a watch open for each group.
//! `client_stream` handles the requests of clients. A watch has the credentials of its client, so the cluster checks
//! the permissions.

mod arriving;
mod client_stream;
mod coalescer;
mod fragments;
mod group;
mod pieces;
mod queue;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::streams;
use proto::errors::ClientError;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

use self::arriving::Arriving;
use self::coalescer::{Coalescer, EventsOutcome};
use self::fragments::FragmentAssembler;
use self::group::{GroupId, WatchTarget};
use self::queue::ResponseSender;
use super::metrics::Metrics;
use super::namespace::Namespace;
use super::upstream::{BidiStream, Upstream, is_transient};

pub use client_stream::serve;

/// How long a broken watch is retried before the streams of its clients end.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before a broken watch is opened again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The delay before progress is requested again from a member that lags.
const PROGRESS_RETRY_DELAY: Duration = Duration::from_millis(20);
/// The usual size of a member's largest response or fragment.
const RESPONSE_BYTES: usize = 2 << 20;
/// About the memory of a group with its task and its stream to a member.
const GROUP_BYTES: usize = 8 << 10;

/// All watches of clients.
pub struct WatchProxy {
    coalescer: Mutex<Coalescer>,
    upstream: Arc<Upstream>,
    namespace: Namespace,
    metrics: Arc<Metrics>,
}

/// Why a stream to a member has ended.
enum StreamEnd {
    /// The group has no watchers any more.
    Unwanted,
    /// It must be opened again. If there is a queue, that must have space first.
    Reopen(Option<ResponseSender>),
    /// It must be opened again when its client can have so many bytes.
    LacksMemory(usize),
    Failed(Status),
}

impl WatchProxy {
    pub fn new(upstream: Arc<Upstream>, namespace: Namespace, metrics: Arc<Metrics>) -> Arc<WatchProxy> {
        Arc::new(WatchProxy { coalescer: Mutex::default(), upstream, namespace, metrics })
    }

    fn with_coalescer<T>(&self, work: impl FnOnce(&mut Coalescer) -> T) -> T {
        let mut coalescer = self.coalescer.lock().unwrap_or_else(PoisonError::into_inner);
        let result = work(&mut coalescer);
        self.metrics.set_coalesced_watchers(coalescer.coalesced_watchers());
        self.metrics.add_coalesced_events(std::mem::take(&mut coalescer.coalesced_events));
        result
    }

    /// Records that revisions up to this one may be compacted.
    pub fn compacted(&self, revision: i64) {
        self.with_coalescer(|coalescer| coalescer.set_compacted(revision));
    }

    fn start(self: &Arc<Self>, id: GroupId, progress_requests: mpsc::Receiver<()>) {
        let task = tokio::spawn(self.clone().run_group(id, progress_requests));
        self.with_coalescer(|coalescer| coalescer.set_task(id, task.abort_handle()));
    }

    /// Keeps the watch of a group open while the group has watchers.
    async fn run_group(self: Arc<Self>, id: GroupId, mut progress_requests: mpsc::Receiver<()>) {
        let (mut broken_since, mut needed_bytes) = (None, 0);
        while let Some(account) = self.with_coalescer(|coalescer| coalescer.payer(id).map(|(payer, _)| payer.clone())) {
            let mut memory = account.buffer();
            memory.set(GROUP_BYTES);
            let arriving = Arc::new(Arriving::new(account.reserve(std::mem::take(&mut needed_bytes)).await));
            let Some((target, start)) = self.with_coalescer(|coalescer| coalescer.next_request(id)) else { return };
            let (request, counted) = (create_request(target.clone(), start), arriving.clone());
            let end =
                match self.upstream.open(&target.caller, streams::WATCH, request, move |len| counted.add(len)).await {
                    Ok(stream) => {
                        self.run_stream(id, (stream, arriving), &mut progress_requests, &mut broken_since).await
                    }
                    Err(status) => StreamEnd::Failed(status),
                };
            let status = match end {
                StreamEnd::Unwanted => return,
                StreamEnd::Reopen(None) => continue,
                StreamEnd::Reopen(Some(responses)) => {
                    responses.half_empty().await;
                    continue;
                }
                StreamEnd::LacksMemory(bytes) => {
                    self.with_coalescer(|coalescer| coalescer.set_slow(id));
                    needed_bytes = bytes;
                    continue;
                }
                StreamEnd::Failed(status) => status,
            };
            let since: Instant = *broken_since.get_or_insert_with(Instant::now);
            if !is_transient(&status) || since.elapsed() > RETRY_TIMEOUT {
                return self.with_coalescer(|coalescer| coalescer.fail_group(id, &status));
            }
            tracing::debug!(error = status.message(), "reopening a watch");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn run_stream(
        self: &Arc<Self>,
        id: GroupId,
        (mut stream, arriving): (BidiStream<WatchRequest, WatchResponse>, Arc<Arriving>),
        progress_requests: &mut mpsc::Receiver<()>,
        broken_since: &mut Option<Instant>,
    ) -> StreamEnd {
        let mut assembler = FragmentAssembler::default();
        let mut retry_at = None;
        loop {
            let progress_retry = async {
                match retry_at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            let response = tokio::select! {
                response = stream.next() => response,
                Some(()) = progress_requests.recv() => {
                    request_progress(&stream.requests).await;
                    continue;
                }
                () = arriving.overdrawn.notified() => {
                    // A shared watch goes on. Its slow watchers leave it when their queues are full.
                    if self.with_coalescer(|coalescer| coalescer.payer(id).is_some_and(|(_, is_shared)| is_shared)) {
                        continue;
                    }
                    return StreamEnd::LacksMemory((2 * arriving.bytes()).max(RESPONSE_BYTES));
                }
                () = progress_retry => {
                    retry_at = None;
                    request_progress(&stream.requests).await;
                    continue;
                }
            };
            let response = match response {
                Ok(Some(response)) => response,
                Ok(None) => return StreamEnd::Failed(Status::unavailable("the member ended the watch")),
                Err(status) => return StreamEnd::Failed(status),
            };
            let Some(mut response) = assembler.push(response) else { continue };
            response.header.iter().for_each(|header| self.upstream.latest_header.observe_header(header));
            self.namespace.strip_from_events(&mut response.events);
            if response.created && !response.canceled {
                *broken_since = None;
            }
            let handled = self.handle(id, &response);
            if !response.created {
                arriving.keep(assembler.buffered_bytes());
            }
            match handled {
                Ok(true) => retry_at = Some(Instant::now() + PROGRESS_RETRY_DELAY),
                Ok(false) => {}
                Err(end) => return end,
            }
        }
    }

    /// Passes a response to the coalescer. Returns whether progress must be requested again.
    fn handle(self: &Arc<Self>, id: GroupId, response: &WatchResponse) -> Result<bool, StreamEnd> {
        if response.created && response.canceled {
            return Err(self.refused(id, response));
        }
        if response.created {
            self.with_coalescer(|coalescer| coalescer.watch_created(id, response));
        } else if response.canceled {
            let continues = self.with_coalescer(|coalescer| coalescer.watch_canceled(id, response));
            return Err(if continues { StreamEnd::Reopen(None) } else { StreamEnd::Unwanted });
        } else if response.events.is_empty() {
            let newest = self.upstream.latest_header.revision();
            return Ok(self.with_coalescer(|coalescer| coalescer.watch_progress(id, response, newest)));
        } else {
            match self.with_coalescer(|coalescer| coalescer.deliver_events(id, response)) {
                EventsOutcome::Delivered(new) => {
                    new.into_iter().for_each(|(id, progress_requests)| self.start(id, progress_requests))
                }
                EventsOutcome::Full(responses) => return Err(StreamEnd::Reopen(Some(responses))),
                EventsOutcome::UnknownGroup => return Err(StreamEnd::Unwanted),
            }
        }
        Ok(false)
    }

    /// Handles a watch that a member has refused. A new watch is refused to the client; an existing one ends.
    fn refused(&self, id: GroupId, response: &WatchResponse) -> StreamEnd {
        let token_errors = [ClientError::InvalidAuthToken, ClientError::AuthOldRevision, ClientError::UserEmpty];
        self.with_coalescer(|coalescer| {
            if !coalescer.is_established(id) {
                coalescer.watch_rejected(id, response);
            } else if token_errors.iter().any(|error| response.cancel_reason.ends_with(error.text())) {
                // The token is no longer valid, for example after a restart of the member. The client will connect with
                // a new one.
                coalescer
                    .fail_group(id, &Status::unavailable("the watch was interrupted and its token is no longer valid"));
            } else {
                coalescer.watch_canceled(id, response);
            }
        });
        StreamEnd::Unwanted
    }
}

async fn request_progress(requests: &mpsc::Sender<WatchRequest>) {
    let request = WatchRequest { request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})) };
    // If the stream is closed, the next response reports it.
    let _sent = requests.send(request).await;
}

fn create_request(target: WatchTarget, start_revision: i64) -> WatchRequest {
    let create = WatchCreateRequest {
        key: target.key,
        range_end: target.range_end,
        start_revision,
        progress_notify: true,
        prev_kv: target.prev_kv,
        fragment: true,
        ..WatchCreateRequest::default()
    };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}
