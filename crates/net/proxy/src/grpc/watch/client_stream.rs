//! The stream of one client, with all of its watches. Requests are handled in order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use memory_budget::{Account, Charge};
use proto::errors::{ClientError, watch_reason};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::oneshot;
use tonic::Status;

use super::WatchProxy;
use super::group::{CoalescedWatcher, PendingCreate, WatchTarget, WatcherId};
use super::queue::{self, Queued, ResponseSender};
use crate::grpc::call::Caller;
use crate::grpc::metrics::Metrics;
use proto::calls::Method;

/// The capacity of a client's response queue. If it is full, the client's watches no longer share those of other
/// clients.
const RESPONSES_MAX: usize = 128;
/// About the memory of a watcher, without its keys and filters.
const WATCHER_BYTES: usize = 512;

static STREAMS: AtomicU64 = AtomicU64::new(0);

/// The watches of a stream. They end with it.
struct ClientStream {
    watches: Arc<WatchProxy>,
    caller: Caller,
    stream: u64,
    responses: ResponseSender,
    targets: BTreeMap<i64, (WatchTarget, Charge)>,
}

/// Serves a stream until the returned receiver is dropped or the requests fail.
pub fn serve<R: Stream<Item = Result<WatchRequest, Status>> + Send + 'static>(
    watches: Arc<WatchProxy>,
    caller: Caller,
    requests: R,
    metrics: Arc<Metrics>,
    method: Method,
    account: &Account,
) -> impl Stream<Item = Result<impl Iterator<Item = Bytes> + use<R>, Status>> + use<R> {
    let (responses, receiver) = queue::channel(RESPONSES_MAX, account);
    let stream = STREAMS.fetch_add(1, Ordering::Relaxed);
    let mut stream = ClientStream { watches, caller, stream, responses: responses.clone(), targets: BTreeMap::new() };
    tokio::spawn(async move {
        let serving = async {
            let mut requests = std::pin::pin!(requests);
            loop {
                match requests.next().await.transpose() {
                    Ok(Some(request)) => {
                        metrics.received(method);
                        stream.handle(request).await?;
                    }
                    // A client that sends no more requests can still receive events.
                    Ok(None) => return std::future::pending().await,
                    Err(status) => {
                        stream.responses.close(status);
                        return None;
                    }
                }
            }
        };
        let _ended: Option<()> = tokio::select! {
            gone = serving => gone,
            () = responses.closed() => None,
        };
    });
    receiver.map(Queued::into_pieces)
}

impl ClientStream {
    /// `None` if the client is gone.
    async fn handle(&mut self, request: WatchRequest) -> Option<()> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create).await,
            Some(RequestUnion::CancelRequest(cancel)) => {
                let Some((target, _)) = self.targets.remove(&cancel.watch_id) else { return Some(()) };
                let watcher_id = self.watcher_id(cancel.watch_id);
                self.watches.with_coalescer(|coalescer| coalescer.remove_watcher(&target, watcher_id));
                self.send(WatchResponse { watch_id: cancel.watch_id, canceled: true, ..self.empty_response() }).await
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                let watchers: Vec<(WatcherId, WatchTarget)> =
                    self.targets.iter().map(|(watch, (target, _))| (self.watcher_id(*watch), target.clone())).collect();
                let min_revision = self.watches.upstream.latest_header.revision();
                self.watches
                    .with_coalescer(|coalescer| coalescer.request_progress(&self.responses, &watchers, min_revision));
                Some(())
            }
            // The request has a type of a later version.
            None => Some(()),
        }
    }

    async fn create(&mut self, create: WatchCreateRequest) -> Option<()> {
        let watch = match create.watch_id {
            0 => (0..).find(|id| !self.targets.contains_key(id))?,
            chosen => chosen,
        };
        if self.targets.contains_key(&watch) {
            return self.refuse(watch_reason::DUPLICATE_ID).await;
        }
        let mut memory = self.responses.account().buffer();
        if !memory.try_set(WATCHER_BYTES + create.key.len() + create.range_end.len() + size_of_val(&create.filters[..]))
        {
            return self.refuse(ClientError::RequestTooManyRequests.text()).await;
        }
        let (mut key, mut range_end) = (create.key, create.range_end);
        if key.is_empty() {
            key = Bytes::from_static(b"\0");
        }
        self.watches.namespace.add_to_range(&mut key, &mut range_end);
        let target = WatchTarget { caller: self.caller.clone(), key, range_end, prev_kv: create.prev_kv };
        let (accepted, acceptance) = oneshot::channel();
        let watcher = CoalescedWatcher {
            pending_create: Some(PendingCreate { place: self.responses.reserve().await?, accepted }),
            responses: self.responses.clone(),
            start_revision: create.start_revision,
            filters: create.filters,
            progress_notify: create.progress_notify,
            fragment: create.fragment,
        };
        self.targets.insert(watch, (target.clone(), memory));
        let watcher_id = self.watcher_id(watch);
        let (id, progress_requests) =
            self.watches.with_coalescer(|coalescer| coalescer.add_watcher(target, watcher_id, watcher));
        self.watches.start(id, progress_requests);
        if !acceptance.await.unwrap_or(false) {
            self.targets.remove(&watch);
        }
        Some(())
    }

    async fn refuse(&self, reason: &str) -> Option<()> {
        let cancel_reason = reason.to_owned();
        self.send(WatchResponse { watch_id: -1, created: true, canceled: true, cancel_reason, ..self.empty_response() })
            .await
    }

    fn watcher_id(&self, watch: i64) -> WatcherId {
        WatcherId { stream: self.stream, watch }
    }

    /// A response without events that the proxy itself creates.
    fn empty_response(&self) -> WatchResponse {
        WatchResponse { header: Some(self.watches.upstream.latest_header.header()), ..WatchResponse::default() }
    }

    async fn send(&self, response: WatchResponse) -> Option<()> {
        self.responses.reserve().await.map(|place| place.send(Ok(response)))
    }
}

impl Drop for ClientStream {
    fn drop(&mut self) {
        let watchers: Vec<(WatcherId, WatchTarget)> = std::mem::take(&mut self.targets)
            .into_iter()
            .map(|(watch, (target, _))| (self.watcher_id(watch), target))
            .collect();
        self.watches.with_coalescer(|coalescer| {
            for (watcher_id, target) in &watchers {
                coalescer.remove_watcher(target, *watcher_id);
            }
        });
    }
}
