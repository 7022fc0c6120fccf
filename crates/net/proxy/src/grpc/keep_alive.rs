//! Lease renewals: the client streams of callers with the same credentials share one stream to the cluster.
//!
//! Each renewal is forwarded, and the response is the cluster's, so the proxy never keeps a lease alive without its
//! client. A member responds in the order of the requests.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use client::streams;
use futures_util::{Stream, StreamExt};
use nonpoison::Mutex;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

use super::call::Caller;
use super::metrics::Metrics;
use super::upstream::{BidiStream, StreamError, Upstream};
use proto::calls::Method;

/// The maximum number of renewals in progress on a client stream.
const IN_FLIGHT_MAX: usize = 64;
/// How long a renewal is repeated if streams to members fail.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);
/// A member that passes its probes may still fail to reach the leader, so renewals get a new stream after this time. It doubles
/// while no member answers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT_MAX: Duration = Duration::from_secs(16);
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
        let mut streams = self.streams.lock();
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
    let mut response_timeout = RESPONSE_TIMEOUT;
    loop {
        waiting.retain(|renewal| !renewal.response.is_closed());
        if waiting.is_empty() {
            match renewals.recv().await {
                Some(renewal) => waiting.push_back(renewal),
                None => return,
            }
        }
        let first = LeaseKeepAliveRequest { id: waiting[0].lease_id };
        // etcd sends its headers only with the first response.
        let end =
            match timeout(response_timeout, upstream.open(&caller, streams::LEASE_KEEP_ALIVE, first, |_| ())).await {
                Ok(Ok(stream)) => run_stream(stream, &mut renewals, &mut waiting, &mut response_timeout).await,
                Ok(Err(error)) => StreamEnd::Failed(error),
                Err(_elapsed) => StreamEnd::Silent,
            };
        let error = match end {
            StreamEnd::Unwanted => return,
            StreamEnd::Silent => {
                response_timeout = response_timeout.saturating_mul(2).min(RESPONSE_TIMEOUT_MAX);
                continue;
            }
            StreamEnd::Failed(error) => error,
        };
        let now = Instant::now();
        for renewal in std::mem::take(&mut waiting) {
            if error.is_transient && renewal.deadline > now {
                waiting.push_back(renewal);
            } else {
                // An error means that the client is gone.
                let _sent = renewal.response.send(Err(error.status.clone()));
            }
        }
        tokio::time::sleep(REOPEN_DELAY).await;
    }
}

/// Why a stream to a member has ended.
enum StreamEnd {
    /// All clients are gone.
    Unwanted,
    Silent,
    Failed(StreamError),
}

/// Sends renewals over an open stream, on which the first of `waiting` was already sent.
async fn run_stream(
    mut stream: BidiStream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>,
    renewals: &mut mpsc::Receiver<Renewal>,
    waiting: &mut VecDeque<Renewal>,
    response_timeout: &mut Duration,
) -> StreamEnd {
    let broken = |why: &str| StreamEnd::Failed(Status::unavailable(why).into());
    let requests = stream.requests.clone();
    let mut sent_count = 1;
    // When the member has last answered, or has last had nothing to answer.
    let mut heard_at = Instant::now();
    loop {
        tokio::select! {
            response = stream.next() => match response {
                // Responses arrive in the order of the requests.
                Ok(Some(response)) => {
                    let Some(renewal) = waiting.pop_front_if(|renewal| sent_count > 0 && renewal.lease_id == response.id) else {
                        return broken("the member renewed a different lease than requested");
                    };
                    let _sent = renewal.response.send(Ok(response));
                    sent_count -= 1;
                    if heard_at.elapsed() < RESPONSE_TIMEOUT {
                        *response_timeout = RESPONSE_TIMEOUT;
                    }
                    heard_at = Instant::now();
                }
                Ok(None) => return broken("the member ended the stream"),
                Err(error) => return StreamEnd::Failed(error),
            },
            // If the stream is closed, the next response reports it.
            Ok(permit) = requests.reserve(), if sent_count < waiting.len() => {
                permit.send(LeaseKeepAliveRequest { id: waiting[sent_count].lease_id });
                sent_count += 1;
            }
            renewal = renewals.recv(), if sent_count == waiting.len() => {
                let Some(renewal) = renewal else { return StreamEnd::Unwanted };
                if waiting.is_empty() {
                    heard_at = Instant::now();
                }
                waiting.push_back(renewal);
            }
            () = sleep_until(heard_at + *response_timeout), if !waiting.is_empty() => return StreamEnd::Silent,
        }
    }
}
