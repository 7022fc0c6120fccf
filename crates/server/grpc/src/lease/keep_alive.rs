//! The LeaseKeepAlive call: a stream of renewals.

use crate::call::ResponseFuture;
use crate::call::admission::admit;
use crate::call::counted::CountedRequest;
use crate::call::lifecycle::Call;
use crate::call::request_body::RequestBody;
use crate::call::streams::{self, Requests, ResponseStream, Termination};
use crate::framing;
use crate::leader::leases;
use access::Credentials;
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use state::auth::Access;
use std::sync::Arc;
use std::time::Instant;
use telemetry::metrics::StreamApi;
use tonic::{Request, Status};

pub fn serve(
    handle: Arc<MemberHandle>,
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
) -> ResponseFuture {
    let write = |response, out: &mut Vec<u8>| framing::put(out, &response);
    streams::serve(handle, StreamApi::LeaseKeepAlive, request, call, open, write)
}

fn open(
    handle: Arc<MemberHandle>,
    request: Request<Requests<LeaseKeepAliveRequest>>,
) -> Result<ResponseStream<LeaseKeepAliveResponse>, Status> {
    let credentials = admit(&handle, &request)?;
    let termination = Termination::of(&handle, request.metadata());
    let renewals = Renewals { handle, credentials, termination, requests: request.into_inner() };
    Ok(Box::pin(futures_util::stream::unfold(Some(Box::new(renewals)), |renewals| async move {
        let mut renewals = renewals?;
        let response = renewals.next().await?;
        let rest = response.is_ok().then_some(renewals);
        Some((response, rest))
    })))
}

/// The state of one stream. Boxed, since `unfold` moves it with every response.
struct Renewals {
    handle: Arc<MemberHandle>,
    credentials: Credentials,
    termination: Termination,
    requests: Requests<LeaseKeepAliveRequest>,
}

impl Renewals {
    /// The next response; `None` after the client has sent its last request.
    async fn next(&mut self) -> Option<Result<LeaseKeepAliveResponse, Status>> {
        let request = tokio::select! {
            biased;
            request = self.requests.next() => request,
            reason = self.termination.reason() => Err(status(reason)),
        };
        let id = match request {
            Ok(request) => request?.id,
            Err(status) => return Some(Err(status)),
        };
        let began = Instant::now();
        let response = tokio::select! {
            biased;
            response = renew(&self.handle, &self.credentials, id) => response,
            reason = self.termination.reason() => Err(reason.into()),
        };
        let response = response.map_err(Status::from);
        self.requests.tap.report(&LeaseKeepAliveRequest { id }, began, response.as_ref().err()).await;
        Some(response)
    }
}

/// Renews one lease. The header is read before the renewal, as in etcd.
async fn renew(handle: &MemberHandle, credentials: &Credentials, id: i64) -> Result<LeaseKeepAliveResponse, Failure> {
    credentials.lease(handle, Access::Write, id).await?;
    let view = handle.view();
    let header = Some(handle.header(&view, view.kv().revision()));
    drop(view);
    let ttl = leases::renew(handle, id).await?.unwrap_or(0);
    Ok(LeaseKeepAliveResponse { header, id, ttl })
}
