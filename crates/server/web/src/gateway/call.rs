//! One gateway call, passed to the gRPC services.

use super::metadata::Metadata;
use super::read_only;
use super::requests::{Requests, Source, text_bytes_max};
use super::responses::{Piece, Responses};
use super::sender::Sender;
use access::connection::GatewayName;
use axum::body::Body;
use bytes::Bytes;
use grpc::Services;
use grpc::call::{RequestBody, may_wait};
use grpc::framing::PREFIX_BYTES;
use httpserver::ConnectionState;
use memory_budget::AnnouncedRequest;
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
    fn requests(&self, services: &Arc<Services>, source: Source) -> Requests {
        let text_bytes_max = text_bytes_max(services.receive_bytes_max());
        Requests::new(self.method.request(), source, text_bytes_max, &self.peer.account)
    }

    async fn refuse(self, services: &Arc<Services>, request: Option<Bytes>, refusal: Status) -> Status {
        if let Some(method) = proto::calls::Method::of_path(self.method.rpc) {
            let sender = Sender { peer: self.peer, name: self.name };
            sender.log(services, &self.metadata.headers, (method, request), Some(&refusal)).await;
        }
        refusal
    }

    /// Runs a unary call up to the first piece of its response. `reserved` is for the request.
    pub async fn unary(
        self,
        services: &Arc<Services>,
        source: Source,
        reserved: Option<AnnouncedRequest>,
    ) -> Result<(Piece, Responses), Status> {
        let mut requests = self.requests(services, source);
        let request = requests.only().await?;
        if self.is_read_only
            && let Err(refusal) = read_only::check_request(self.method.rpc, &request)
        {
            return Err(self.refuse(services, Some(request.slice(PREFIX_BYTES..)), refusal).await);
        }
        let response = async move {
            let mut responses = self.begin(services, Body::from(request)).await;
            drop(reserved);
            Ok((responses.next_of_unary().await?, responses))
        };
        tokio::select! {
            response = response => response,
            () = requests.drain() => Err(Status::internal("invariant: draining does not end")),
        }
    }

    /// Starts a call that streams responses, and perhaps requests. Fails if the request can't be read.
    pub async fn open(self, services: &Arc<Services>, source: Source) -> Result<Responses, Status> {
        if self.is_read_only
            && let Err(refusal) = read_only::check_method(self.method.rpc)
        {
            return Err(self.refuse(services, None, refusal).await);
        }
        let mut requests = self.requests(services, source);
        let body = if self.method.client_streams {
            Body::from_stream(requests.into_frames())
        } else {
            Body::from(requests.only().await?)
        };
        Ok(self.begin(services, body).await)
    }

    pub async fn begin(self, services: &Arc<Services>, body: Body) -> Responses {
        let Call { method, metadata: Metadata { headers, timeout }, peer, name, .. } = self;
        // Waits here again, because the message may be complete before the request has ended.
        if may_wait(method.rpc) {
            peer.account.wait_to_respond().await;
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
        Responses::new(response, method.response(), &peer.account)
    }
}
