//! The LeaseKeepAlive call: a stream of renewals.

use crate::call::ResponseFuture;
use crate::call::admission::admit;
use crate::call::audited::StreamTap;
use crate::call::counted::CountedRequest;
use crate::call::lifecycle::Call;
use crate::call::request_body::RequestBody;
use crate::call::streams::{self, Requests, ResponseStream, Termination};
use crate::leader::leases;
use access::Credentials;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt};
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use proto::quoratepb::episode::Kind;
use state::auth::Access;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::metrics::{ClientEpisodes, StreamApi};
use tonic::{Code, Request, Status};

/// The renewals of one stream that wait for their response at a time.
const PENDING_MAX: usize = 256;
/// A client may end its stream at any time. If a renewal has waited this long by then, it counts as failed.
const ABANDONED_AFTER: Duration = Duration::from_secs(1);

pub fn serve(
    handle: Arc<MemberHandle>,
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
) -> ResponseFuture {
    streams::serve(handle, StreamApi::LeaseKeepAlive, request, call, open, streams::write_whole)
}

fn open(
    handle: Arc<MemberHandle>,
    request: Request<Requests<LeaseKeepAliveRequest>>,
) -> Result<ResponseStream<LeaseKeepAliveResponse>, Status> {
    let credentials = admit(&handle, &request)?;
    let termination = Termination::of(&handle, request.metadata());
    let requests = request.into_inner();
    let caller = Arc::new(Renewer { handle, credentials, tap: requests.tap.clone() });
    let renewals = Renewals { caller, termination, requests, end: None, pending: FuturesOrdered::new() };
    Ok(Box::pin(futures_util::stream::unfold(Some(Box::new(renewals)), |renewals| async move {
        let mut renewals = renewals?;
        let response = renewals.next().await?;
        let rest = response.is_ok().then_some(renewals);
        Some((response, rest))
    })))
}

type Renewed = Result<LeaseKeepAliveResponse, Status>;

/// The state of one stream. Boxed, since `unfold` moves it with every response.
struct Renewals {
    caller: Arc<Renewer>,
    termination: Termination,
    requests: Requests<LeaseKeepAliveRequest>,
    /// How the requests have ended. The responses that are still due come first.
    end: Option<Result<(), Status>>,
    /// Renewals overlap, so that they share round trips to the leader, and system calls. Their responses keep the order.
    pending: FuturesOrdered<BoxFuture<'static, Renewed>>,
}

struct Renewer {
    handle: Arc<MemberHandle>,
    credentials: Credentials,
    tap: StreamTap,
}

impl Renewals {
    fn may_overlap(&self) -> bool {
        self.pending.len() < PENDING_MAX && self.caller.handle.has_spare_room()
    }

    /// The next response; `None` after the client has sent its last request.
    async fn next(&mut self) -> Option<Renewed> {
        loop {
            if self.pending.is_empty()
                && let Some(end) = self.end.take()
            {
                return end.err().map(Err);
            }
            let may_read = self.end.is_none() && (self.pending.is_empty() || self.may_overlap());
            let request = tokio::select! {
                biased;
                request = self.requests.next(), if may_read => request,
                response = self.pending.next(), if !self.pending.is_empty() => return response,
                reason = self.termination.reason() => return Some(Err(status(reason))),
            };
            let Ok(Some(LeaseKeepAliveRequest { id })) = request else {
                self.end = Some(request.map(drop));
                continue;
            };
            let caller = self.caller.clone();
            self.pending.push_back(Box::pin(async move { caller.renew(id).await }));
        }
    }
}

impl Renewer {
    async fn renew(&self, id: i64) -> Renewed {
        let began = Instant::now();
        let mut pending = PendingRenewal { episodes: &self.handle.metrics().episodes, began: Some(began) };
        let response = renew(&self.handle, &self.credentials, id).await.map_err(Status::from);
        pending.end(response.as_ref().err());
        self.tap.report(&LeaseKeepAliveRequest { id }, began, response.as_ref().err()).await;
        response
    }
}

/// Tells the diagnosis of a renewal that fails, or that is dropped after a long wait.
struct PendingRenewal<'a> {
    episodes: &'a ClientEpisodes,
    /// `None` once it has ended.
    began: Option<Instant>,
}

impl PendingRenewal<'_> {
    fn end(&mut self, error: Option<&Status>) {
        // Tokens expire in normal use, and the client then logs in again.
        let error = error.filter(|error| !matches!(error.code(), Code::Unauthenticated | Code::InvalidArgument));
        if let Some((began, error)) = self.began.take().zip(error) {
            self.note(began, error.message());
        }
    }

    fn note(&self, began: Instant, error: &str) {
        self.episodes.note(Kind::FailedRenewal, |episode| {
            episode.length_ms = began.elapsed().as_millis() as i64;
            episode.detail = format!("a renewal: {error}").into();
        });
    }
}

impl Drop for PendingRenewal<'_> {
    fn drop(&mut self) {
        if let Some(began) = self.began.filter(|began| began.elapsed() >= ABANDONED_AFTER) {
            self.note(began, "its stream ended before the leader had answered");
        }
    }
}

/// Renews one lease. The header is read before the renewal, as in etcd.
async fn renew(handle: &MemberHandle, credentials: &Credentials, id: i64) -> Result<LeaseKeepAliveResponse, Failure> {
    credentials.lease(handle, Access::Write, id).await?;
    let header = handle.latest_header();
    let ttl = leases::renew(handle, id).await?.unwrap_or(0);
    Ok(LeaseKeepAliveResponse { header, id, ttl })
}
