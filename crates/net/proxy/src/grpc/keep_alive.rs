//! Lease renewals: the client streams of callers with the same credentials share one stream to the cluster.
//!
//! Each renewal is forwarded, and the response is the cluster's, so the proxy never keeps a lease alive without its
//! client. A member responds in the order of the requests.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use client::streams;
use futures_util::{Stream, StreamExt};
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tonic::Status;

use super::call::Caller;
use super::metrics::Metrics;
use super::upstream::{BidiStream, Upstream, is_transient};
use proto::calls::Method;

/// The maximum number of renewals in progress on a client stream.
const IN_FLIGHT_MAX: usize = 64;
/// How long a renewal is repeated if streams to members fail.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);
const REOPEN_DELAY: Duration = Duration::from_millis(100);

type KeepAliveResult = Result<LeaseKeepAliveResponse, Status>;

/// A renewal, and the channel for its response.
struct Renewal {
    lease_id: i64,
    response: oneshot::Sender<KeepAliveResult>,
    deadline: Instant,
}

/// Queues the renewals of one caller. The stream to the cluster ends when all senders are dropped.
type RenewalSender = mpsc::Sender<Renewal>;

/// The streams to the cluster.
pub struct KeepAliveStreams {
    upstream: Arc<Upstream>,
    streams: Mutex<HashMap<Caller, Weak<RenewalSender>>>,
}

impl KeepAliveStreams {
    pub fn new(upstream: Arc<Upstream>) -> KeepAliveStreams {
        KeepAliveStreams { upstream, streams: Mutex::default() }
    }

    fn renewal_sender(&self, caller: &Caller) -> Arc<RenewalSender> {
        let mut streams = self.streams.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(sender) = streams.get(caller).and_then(Weak::upgrade) {
            return sender;
        }
        streams.retain(|_, sender| sender.strong_count() > 0);
        let (sender, renewals) = mpsc::channel(IN_FLIGHT_MAX);
        tokio::spawn(run_renewals(self.upstream.clone(), caller.clone(), renewals));
        let sender = Arc::new(sender);
        streams.insert(caller.clone(), Arc::downgrade(&sender));
        sender
    }

    /// Serves the stream of a client. The first failure ends it.
    pub fn serve(
        &self,
        caller: &Caller,
        requests: impl Stream<Item = Result<LeaseKeepAliveRequest, Status>> + Send + 'static,
        metrics: Arc<Metrics>,
        method: Method,
    ) -> impl Stream<Item = KeepAliveResult> + Send + 'static {
        let sender = self.renewal_sender(caller);
        let results = requests.map(move |request| {
            let sender = sender.clone();
            if request.is_ok() {
                metrics.received(method);
            }
            async move { renew(sender, request?.id).await }
        });
        results.buffered(IN_FLIGHT_MAX)
    }
}

async fn renew(sender: Arc<RenewalSender>, lease_id: i64) -> KeepAliveResult {
    let (response, received) = oneshot::channel();
    let interrupted = || Status::unavailable("the lease renewal was interrupted");
    sender
        .send(Renewal { lease_id, response, deadline: Instant::now() + RENEWAL_TIMEOUT })
        .await
        .map_err(|_| interrupted())?;
    received.await.map_err(|_| interrupted())?
}

/// Keeps a stream to the cluster open while there are clients. Opens it for the first renewal.
async fn run_renewals(upstream: Arc<Upstream>, caller: Caller, mut renewals: mpsc::Receiver<Renewal>) {
    let mut waiting: VecDeque<Renewal> = VecDeque::new();
    loop {
        if waiting.is_empty() {
            match renewals.recv().await {
                Some(renewal) => waiting.push_back(renewal),
                None => return,
            }
        }
        let first = LeaseKeepAliveRequest { id: waiting[0].lease_id };
        let status = match upstream.open(&caller, streams::LEASE_KEEP_ALIVE, first, |_| ()).await {
            Ok(stream) => match run_stream(stream, &mut renewals, &mut waiting).await {
                Some(status) => status,
                None => return,
            },
            Err(status) => status,
        };
        let now = Instant::now();
        for renewal in std::mem::take(&mut waiting) {
            if is_transient(&status) && renewal.deadline > now {
                waiting.push_back(renewal);
            } else {
                // An error means that the client is gone.
                let _sent = renewal.response.send(Err(status.clone()));
            }
        }
        tokio::time::sleep(REOPEN_DELAY).await;
    }
}

/// Sends renewals over an open stream, on which the first of `waiting` was already sent. Returns `None` when all
/// clients are gone.
async fn run_stream(
    mut stream: BidiStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>,
    renewals: &mut mpsc::Receiver<Renewal>,
    waiting: &mut VecDeque<Renewal>,
) -> Option<Status> {
    // If the stream was reopened, the other waiting renewals must also be repeated.
    for renewal in waiting.iter().skip(1) {
        if stream.requests.send(LeaseKeepAliveRequest { id: renewal.lease_id }).await.is_err() {
            break;
        }
    }
    loop {
        tokio::select! {
            response = stream.next() => match response {
                Ok(Some(response)) => {
                    // Responses arrive in the order of the requests.
                    if let Some(renewal) = waiting.pop_front() {
                        if renewal.lease_id != response.id {
                            waiting.push_front(renewal);
                            return Some(Status::unavailable("the member renewed a different lease than requested"));
                        }
                        let _sent = renewal.response.send(Ok(response));
                    }
                }
                Ok(None) => return Some(Status::unavailable("the member ended the stream")),
                Err(status) => return Some(status),
            },
            renewal = renewals.recv() => {
                let renewal = renewal?;
                let request = LeaseKeepAliveRequest { id: renewal.lease_id };
                waiting.push_back(renewal);
                // If the stream is closed, the next response reports it.
                let _sent = stream.requests.send(request).await;
            }
        }
    }
}
