//! The stream of one client, with all of its watches. Requests are handled in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use memory_budget::Account;
use proto::errors::{ClientError, watch_reason};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::{Notify, oneshot};
use tonic::Status;

use super::group::{PendingCreate, WatchTarget, Watcher, WatcherId};
use super::member_stream::RESPONSE_BYTES;
use super::queue::{self, Queued, ResponseSender};
use super::{CallerWatches, WatchProxy};
use crate::grpc::call::Caller;
use crate::grpc::metrics::Metrics;
use proto::calls::Method;

/// The capacity of a client's response queue. If it is full, the client's watchers are paused.
const RESPONSES_MAX: usize = 1024;
/// About the memory of a watcher with a group of its own, without its keys and filters.
const WATCHER_BYTES: usize = 1024;

static CLIENTS: AtomicU64 = AtomicU64::new(0);

/// The watches of a stream. They end with it.
struct ClientStream {
    watches: Arc<CallerWatches>,
    client: u64,
    responses: ResponseSender,
    /// No ID is given out twice, because clients may cancel a watch twice.
    next_watch: i64,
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
    let client = CLIENTS.fetch_add(1, Ordering::Relaxed);
    let watches = watches.enter(caller);
    let has_paused = Arc::new(Notify::new());
    watches.change(|coalescer| coalescer.add_client(client, responses.clone(), has_paused.clone()));
    let mut stream = ClientStream { watches: watches.clone(), client, responses: responses.clone(), next_watch: 0 };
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
        let resuming = async {
            loop {
                has_paused.notified().await;
                responses.half_empty().await;
                drop(responses.account().reserve(RESPONSE_BYTES).await);
                watches.change(|coalescer| coalescer.resume(client));
            }
        };
        let _ended: Option<()> = tokio::select! {
            gone = serving => gone,
            never = resuming => never,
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
                let watcher_id = self.watcher_id(cancel.watch_id);
                if self.watches.change(|coalescer| coalescer.remove_watcher(watcher_id)).is_none() {
                    return Some(());
                }
                self.send(WatchResponse { watch_id: cancel.watch_id, canceled: true, ..self.empty_response() }).await
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                let min_revision = self.watches.proxy.upstream.latest_header.revision();
                self.watches.change(|coalescer| coalescer.request_progress(self.client, min_revision));
                Some(())
            }
            // The request has a type of a later version.
            None => Some(()),
        }
    }

    async fn create(&mut self, create: WatchCreateRequest) -> Option<()> {
        let is_taken = |watch: i64| self.watches.with(|coalescer| coalescer.has_watcher(self.watcher_id(watch)));
        let watch = match create.watch_id {
            0 => (self.next_watch..).find(|watch| !is_taken(*watch))?,
            chosen => chosen,
        };
        if is_taken(watch) {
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
        self.watches.proxy.namespace.add_to_range(&mut key, &mut range_end);
        let target = WatchTarget { key, range_end, prev_kv: create.prev_kv };
        let (answered, answer) = oneshot::channel();
        let watcher = Watcher {
            pending_create: Some(PendingCreate { place: self.responses.reserve().await?, _answered: answered }),
            responses: self.responses.clone(),
            start_revision: create.start_revision,
            filters: create.filters,
            progress_notify: create.progress_notify,
            fragment: create.fragment,
            _memory: memory,
        };
        let watcher_id = self.watcher_id(watch);
        self.watches.change(|coalescer| coalescer.add_watcher(target, watcher_id, watcher));
        if create.watch_id == 0 {
            self.next_watch = watch + 1;
        }
        // Clients match responses to their requests by the order.
        let _dropped = answer.await;
        Some(())
    }

    async fn refuse(&self, reason: &str) -> Option<()> {
        let cancel_reason = reason.to_owned();
        self.send(WatchResponse { watch_id: -1, created: true, canceled: true, cancel_reason, ..self.empty_response() })
            .await
    }

    fn watcher_id(&self, watch: i64) -> WatcherId {
        WatcherId { client: self.client, watch }
    }

    /// A response without events that the proxy itself creates.
    fn empty_response(&self) -> WatchResponse {
        WatchResponse { header: Some(self.watches.proxy.upstream.latest_header.header()), ..WatchResponse::default() }
    }

    async fn send(&self, response: WatchResponse) -> Option<()> {
        self.responses.reserve().await.map(|place| place.send(Ok(response)))
    }
}

impl Drop for ClientStream {
    fn drop(&mut self) {
        self.watches.change(|coalescer| coalescer.remove_client(self.client));
        self.watches.proxy.leave(&self.watches.caller);
    }
}
