//! Short requests to one address that are made faster than it responds. They wait for one of a few connections, and all
//! that wait are sent in one write (pipelining, RFC 9112, 9.3.2), if the other end announces that it supports this.
//!
//! etcd's members don't. Their listener sets a deadline at each read, which undoes the one that Go's server uses to end
//! its background read. Pipelined requests would wait until more bytes arrive, or for five seconds.

mod connection;
mod exchange;
mod http1;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use hyper::Response;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::http_client::{HttpError, HttpRequest, IDLE_TIMEOUT, pool_key};
use super::url::PeerUrl;
use crate::config::Dialing;
use connection::PipelinedConnection;
use exchange::AfterBatch;

/// Connections to one address that take requests from its queue.
const CONNECTIONS_MAX: usize = 16;
/// Requests that wait for one address.
const QUEUED_MAX: usize = 16 << 10;
/// A request without a response after this time no longer delays those behind it. One about a lease that is about to
/// expire can take that long.
const SLOW_AFTER: Duration = Duration::from_millis(200);
/// Connections to one address that only wait for the response to a slow request. All connections of all followers must
/// stay well below the leader's limit, which raft shares.
const SLOW_CONNECTIONS_MAX: usize = 16;

type ResponseResult = Result<Response<Bytes>, HttpError>;

/// Sends requests in batches, and reuses connections.
#[derive(Clone)]
pub(crate) struct BatchClient {
    dialing: Arc<Dialing>,
    slow_after: Duration,
    queues: Arc<Mutex<HashMap<String, AddressQueue>>>,
}

/// The requests and connections of one address.
#[derive(Default)]
struct AddressQueue {
    waiting: VecDeque<QueuedRequest>,
    /// The number of workers, each with a connection of its own.
    workers: usize,
    /// The number of connections that only wait for the response to a slow request.
    slow: usize,
    idle: Vec<(PipelinedConnection, Instant)>,
}

struct QueuedRequest {
    encoded: Bytes,
    response_bytes_max: usize,
    sender: oneshot::Sender<ResponseResult>,
}

impl BatchClient {
    pub fn new(dialing: Arc<Dialing>) -> BatchClient {
        BatchClient { dialing, slow_after: SLOW_AFTER, queues: Arc::default() }
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<String, AddressQueue>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request and reads the response of at most `max` bytes, all within `timeout`.
    pub async fn request(&self, url: &PeerUrl, request: &HttpRequest, max: usize, timeout: Duration) -> ResponseResult {
        let (sender, response) = oneshot::channel();
        let queued = QueuedRequest { encoded: http1::encode_request(url, request), response_bytes_max: max, sender };
        let needs_worker = {
            let mut queues = self.queues();
            let queue = queues.entry(pool_key(url)).or_default();
            if queue.waiting.len() >= QUEUED_MAX {
                return Err(HttpError::QueueFull);
            }
            queue.waiting.push_back(queued);
            let needs_worker = queue.workers < CONNECTIONS_MAX;
            queue.workers += usize::from(needs_worker);
            needs_worker
        };
        if needs_worker {
            tokio::spawn(self.clone().run_worker(url.clone()));
        }
        match tokio::time::timeout(timeout, response).await {
            Ok(response) => response.unwrap_or(Err(HttpError::Truncated)),
            Err(_) => Err(HttpError::TimedOut(timeout)),
        }
    }

    /// Sends the requests that wait for an address until none are left.
    async fn run_worker(self, url: PeerUrl) {
        // Requests made in the same turn of this thread become one batch.
        tokio::task::yield_now().await;
        let mut connection = None;
        while let Some(batch) = self.next_batch(&url, &mut connection) {
            match self.exchange(&url, connection.take(), batch).await {
                AfterBatch::Continue(reusable) => connection = reusable,
                AfterBatch::Replaced => return,
            }
        }
    }

    /// Takes the requests for the next batch, and an idle connection if there is none yet. If no request waits, the
    /// connection becomes idle and the worker must end.
    fn next_batch(
        &self,
        url: &PeerUrl,
        connection: &mut Option<PipelinedConnection>,
    ) -> Option<VecDeque<QueuedRequest>> {
        let mut queues = self.queues();
        let queue = queues.entry(pool_key(url)).or_default();
        // The callers of the others have given up.
        queue.waiting.retain(|queued| !queued.sender.is_closed());
        if queue.waiting.is_empty() {
            queue.workers -= 1;
            queue.idle.retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
            queue.idle.extend(connection.take().map(|connection| (connection, Instant::now())));
            return None;
        }
        while connection.is_none()
            && let Some((idle, since)) = queue.idle.pop()
        {
            *connection = (since.elapsed() < IDLE_TIMEOUT).then_some(idle);
        }
        let requests_ahead = connection.as_ref().map_or(1, PipelinedConnection::requests_ahead);
        let count = queue.waiting.len().min(requests_ahead);
        Some(queue.waiting.drain(..count).collect())
    }

    /// Puts requests back in front of the queue.
    fn requeue(&self, url: &PeerUrl, requests: impl DoubleEndedIterator<Item = QueuedRequest>) {
        let mut queues = self.queues();
        let queue = queues.entry(pool_key(url)).or_default();
        requests.rev().for_each(|queued| queue.waiting.push_front(queued));
    }

    /// Lets another worker take the requests behind the first one of a batch, which is slow. Returns false if too many
    /// connections wait for slow requests already.
    fn replace_worker(&self, url: &PeerUrl, batch: &mut VecDeque<QueuedRequest>) -> bool {
        {
            let mut queues = self.queues();
            let queue = queues.entry(pool_key(url)).or_default();
            if queue.slow >= SLOW_CONNECTIONS_MAX {
                return false;
            }
            queue.slow += 1;
        }
        // They have been sent already, but requests about leases may be repeated.
        self.requeue(url, batch.drain(1..));
        // `workers` stays the same: the new worker replaces this one.
        tokio::spawn(self.clone().run_worker(url.clone()));
        true
    }
}
