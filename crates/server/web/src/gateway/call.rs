//! One gateway call, passed to the gRPC services.

use super::metadata::Metadata;
use super::range_json;
use super::read_only;
use super::requests::{Requests, Source, text_bytes_max};
use super::responses::Responses;
use access::connection::GatewayName;
use axum::body::Body;
use grpc::Services;
use grpc::call::{RequestBody, may_wait};
use httpserver::ConnectionState;
use protojson::table::Method;
use std::sync::Arc;
use tokio::time::Instant;
use tonic::Status;

/// A call without its messages.
pub struct Call {
    pub method: &'static Method,
    pub metadata: Metadata,
    pub peer: Arc<ConnectionState>,
    pub name: Option<GatewayName>,
    pub is_read_only: bool,
}

impl Call {
    fn requests(&self, services: &Services, source: Source) -> Requests {
        let text_bytes_max = text_bytes_max(services.receive_bytes_max());
        Requests::new(self.method.request(), source, text_bytes_max, services.partial_requests())
    }

    /// Runs a unary call.
    pub async fn unary(self, services: &Services, source: Source) -> Result<Vec<u8>, Status> {
        self.run(services, source, |mut responses| async move { responses.only_json().await }).await
    }

    /// Like [`Call::unary`], but a large range is converted while the client reads it.
    pub async fn unary_body(self, services: &Services, source: Source) -> Result<Body, Status> {
        let is_range = self.method.rpc == proto::calls::Method::Range.path();
        let convert = |mut responses: Responses| async move {
            if is_range && let Some(len) = responses.begin_longer_than(range_json::WHOLE_BYTES_MAX).await? {
                return Ok(Body::from_stream(range_json::parts(responses, len)));
            }
            responses.only_json().await.map(Body::from)
        };
        self.run(services, source, convert).await
    }

    async fn run<T, F: Future<Output = Result<T, Status>>>(
        self,
        services: &Services,
        source: Source,
        convert: impl FnOnce(Responses) -> F,
    ) -> Result<T, Status> {
        let mut requests = self.requests(services, source);
        let request = requests.only().await?;
        if self.is_read_only {
            read_only::check_request(self.method.rpc, &request)?;
        }
        // The whole response may be held in memory before any of it is sent.
        let _turn = if self.method.rpc == proto::calls::Method::Range.path() {
            Some(self.peer.backlog.acquire_proposal(usize::MAX).await)
        } else {
            None
        };
        let response = async move { convert(self.begin(services, Body::from(request)).await).await };
        tokio::select! {
            response = response => response,
            () = requests.drain() => Err(Status::internal("invariant: draining does not end")),
        }
    }

    /// Starts a call that streams responses, and perhaps requests. Errs if the request can't be read.
    pub async fn open(self, services: &Services, source: Source) -> Result<Responses, Status> {
        if self.is_read_only {
            read_only::check_method(self.method.rpc)?;
        }
        let mut requests = self.requests(services, source);
        let body = if self.method.client_streams {
            Body::from_stream(requests.into_frames())
        } else {
            Body::from(requests.only().await?)
        };
        Ok(self.begin(services, body).await)
    }

    pub async fn begin(self, services: &Services, body: Body) -> Responses {
        let Call { method, metadata: Metadata { headers, timeout }, peer, name, .. } = self;
        // Waits here again, because the message may be complete before the request has ended.
        if may_wait(method.rpc) {
            peer.backlog.wait_for_space().await;
        }
        let mut request = http::Request::new(RequestBody::Gateway(body));
        *request.method_mut() = http::Method::POST;
        *request.uri_mut() = http::Uri::from_static(method.rpc);
        *request.version_mut() = http::Version::HTTP_2;
        *request.headers_mut() = headers;
        if let Some(name) = name {
            request.extensions_mut().insert(name);
        }
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let response = services.serve(request, &peer, Ok(deadline)).await;
        let Ok(response) = response;
        Responses::new(response, method.response())
    }
}
