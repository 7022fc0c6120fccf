//! Requests about leases, of which clients cause many.
//!
//! Renewals that wait at the same time go to the leader in one request ([`renewals`]). A leader that lacks this route
//! gets one request for each lease, as in etcd.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, Method, Response, StatusCode};
use nonpoison::Mutex;
use prost::Message;
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use proto::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

use super::{CallError, PeerClient, RequestError, decode, expect_ok, quote};
use crate::host::LeaseError;
use crate::wire::{CONNECTIONS_MAX, Priority, headers, renewals};

/// Concurrent requests with many leases to one URL.
const BATCHES_MAX: usize = 16;
/// Concurrent renewals of single leases at a leader of etcd. Each takes a round trip, so a distant leader needs many at a time.
const SINGLE_RENEWALS_MAX: usize = 200;
/// Concurrent requests for a lease's time. They leave connections for raft and for checks.
const TIME_REQUESTS_MAX: usize = CONNECTIONS_MAX - 16;
const BATCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member gets no batches after it has refused one. It may have been upgraded by then.
const BATCH_PAUSE: Duration = Duration::from_mins(1);

/// The route to each URL.
pub(super) type Routes = Arc<Mutex<HashMap<String, Arc<Route>>>>;

/// The requests to one URL.
pub(super) struct Route {
    batch_permits: Semaphore,
    single_permits: Semaphore,
    time_permits: Semaphore,
    state: Mutex<RouteState>,
}

#[derive(Default)]
struct RouteState {
    /// For each [`renewals::LEASES_MAX`] of them, and for the rest, one task waits to send a batch.
    waiting: VecDeque<(i64, oneshot::Sender<Result<i64, RequestError>>)>,
    batch_refused_at: Option<Instant>,
    is_etcd: bool,
}

impl PeerClient {
    /// Renews a lease through the leader at `url`. Returns the new TTL in seconds.
    pub async fn lease_renew(&self, url: &str, id: i64, timeout: Duration) -> Result<i64, CallError<LeaseError>> {
        let renewal = async {
            match self.renew_in_batch(url, id).await? {
                ttl @ 0.. => Ok(ttl),
                renewals::NOT_FOUND => Err(CallError::Refused(LeaseError::NotFound)),
                renewals::NOT_PRIMARY => Err(CallError::Refused(LeaseError::NotPrimary)),
                _ => {
                    let body = LeaseKeepAliveRequest { id }.encode_to_vec().into();
                    let route = self.route(url);
                    // A member of Quorate limits the connections of all followers together, and raft shares that limit. So
                    // it gets half as many.
                    let weight = if route.state.lock().is_etcd { 1 } else { 2 };
                    let _permits = route.single_permits.acquire_many(weight).await;
                    let client = self.with_priority(Priority::Renewal);
                    let response = client.request_lease(url, "/leases", body, timeout).await?;
                    Ok(decode::<LeaseKeepAliveResponse>(url, response)?.ttl)
                }
            }
        };
        within(url, timeout, renewal).await?
    }

    /// Returns the remaining time of a lease from the leader at `url`.
    pub async fn lease_time_to_live(
        &self,
        url: &str,
        request: LeaseTimeToLiveRequest,
        timeout: Duration,
    ) -> Result<LeaseTimeToLiveResponse, CallError<LeaseError>> {
        let body = LeaseInternalRequest { lease_time_to_live_request: Some(request) }.encode_to_vec().into();
        let (route, client) = (self.route(url), self.with_priority(Priority::Bulk));
        let request = async {
            let _permit = route.time_permits.acquire().await;
            client.request_lease(url, "/leases/internal", body, timeout).await
        };
        let response = within(url, timeout, request).await??;
        let inner = decode::<LeaseInternalResponse>(url, response)?.lease_time_to_live_response;
        let malformed = || RequestError::Malformed { url: url.to_owned(), reason: "it contains no lease".to_owned() };
        Ok(inner.ok_or_else(malformed)?)
    }

    fn route(&self, url: &str) -> Arc<Route> {
        let mut routes = self.lease_routes.lock();
        let route = routes.entry(url.to_owned()).or_insert_with(|| {
            Arc::new(Route {
                batch_permits: Semaphore::new(BATCHES_MAX),
                single_permits: Semaphore::new(SINGLE_RENEWALS_MAX),
                time_permits: Semaphore::new(TIME_REQUESTS_MAX),
                state: Mutex::default(),
            })
        });
        route.clone()
    }

    /// Returns the number that the response to a batch has for this lease.
    async fn renew_in_batch(&self, url: &str, id: i64) -> Result<i64, RequestError> {
        let route = self.route(url);
        let (sender, outcome) = oneshot::channel();
        {
            let mut state = route.state.lock();
            if state.batch_refused_at.is_some_and(|at| at.elapsed() < BATCH_PAUSE) {
                return Ok(renewals::ASK_ALONE);
            }
            if state.waiting.len().is_multiple_of(renewals::LEASES_MAX) {
                tokio::spawn(self.with_priority(Priority::Renewal).send_batch(url.to_owned(), route.clone()));
            }
            state.waiting.push_back((id, sender));
        }
        // The task ends without an outcome only if its runtime ends.
        outcome.await.unwrap_or(Ok(renewals::ASK_ALONE))
    }

    /// Sends the oldest waiting renewals, and passes each outcome to its caller.
    async fn send_batch(self, url: String, route: Arc<Route>) {
        // Renewals of the same turn of this thread become one batch.
        tokio::task::yield_now().await;
        let _permit = route.batch_permits.acquire().await;
        let (ids, senders): (Vec<_>, Vec<_>) = {
            let mut state = route.state.lock();
            let count = state.waiting.len().min(renewals::LEASES_MAX);
            // The callers of the others have given up.
            state.waiting.drain(..count).filter(|(_, sender)| !sender.is_closed()).unzip()
        };
        if ids.is_empty() {
            return;
        }
        let outcomes = self.request_batch(&url, &route, ids).await;
        for (index, sender) in senders.into_iter().enumerate() {
            // The caller may have given up.
            let _gone = sender.send(outcomes.as_ref().map(|numbers| numbers[index]).map_err(Clone::clone));
        }
    }

    /// Returns one number for each ID.
    async fn request_batch(&self, url: &str, route: &Route, ids: Vec<i64>) -> Result<Vec<i64>, RequestError> {
        let count = ids.len();
        let body = renewals::encode(ids);
        let response = self.request(url, Method::POST, renewals::PATH, body, HeaderMap::new(), BATCH_TIMEOUT).await?;
        // Mostly 404, but a proxy between the members may refuse an unknown path with another status.
        if response.status() != StatusCode::OK {
            route.state.lock().batch_refused_at = Some(Instant::now());
            return Ok(vec![renewals::ASK_ALONE; count]);
        }
        let numbers = renewals::decode(response.body()).filter(|numbers| numbers.len() == count);
        numbers.ok_or_else(|| RequestError::Malformed { url: url.to_owned(), reason: quote(response.body()) })
    }

    /// Sends a request about one lease.
    async fn request_lease(
        &self,
        url: &str,
        path: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Response<Bytes>, CallError<LeaseError>> {
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/protobuf"))]);
        let response = self.request(url, Method::POST, path, body, headers, timeout).await?;
        self.route(url).state.lock().is_etcd = !response.headers().contains_key(headers::REQUESTS_AHEAD);
        let text = || String::from_utf8_lossy(response.body()).trim().to_owned();
        match response.status() {
            // If a member has no such path, the text is a different one.
            StatusCode::NOT_FOUND if text() == LeaseError::NotFound.to_string() => {
                Err(CallError::Refused(LeaseError::NotFound))
            }
            StatusCode::REQUEST_TIMEOUT => Err(CallError::Refused(LeaseError::TimedOut)),
            StatusCode::BAD_REQUEST if text() == LeaseError::NotPrimary.to_string() => {
                Err(CallError::Refused(LeaseError::NotPrimary))
            }
            StatusCode::BAD_REQUEST => Err(CallError::Refused(LeaseError::Failed(quote(text().as_bytes())))),
            _ => Ok(expect_ok(url, response)?),
        }
    }
}

async fn within<T>(url: &str, timeout: Duration, work: impl Future<Output = T>) -> Result<T, RequestError> {
    tokio::time::timeout(timeout, work).await.map_err(|_| RequestError::TimedOut { url: url.to_owned(), timeout })
}
