//! The forms in which `generated/dispatch.rs` calls a handler.
//!
//! Most handlers are asynchronous functions of a service, from a request to a response or to a stream of them. The
//! frequent calls have a function here instead, which spares them allocations or encodes straight from the store.

use crate::call::counted::CountedRequest;
use crate::call::lifecycle::Call;
use crate::call::streams::{self, ResponseStream};
use crate::call::{RequestBody, ResponseFuture, grpc_go, unary};
use crate::{Services, framing, kv, lease, watch};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use httpserver::ConnectionState;
use prost::Message;
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

pub type HttpRequest = http::Request<CountedRequest<RequestBody>>;

/// A function of the service `S` that takes the message `M`.
type Handler<S, M, T> = for<'a> fn(&'a S, Request<M>) -> BoxFuture<'a, Result<T, Status>>;

impl Services {
    /// Serves a call with one request and one response.
    pub(crate) fn unary<S: Send + Sync + 'static, M: Message + Default + 'static, R: Message + 'static>(
        &self,
        request: HttpRequest,
        mut call: Call,
        service: &Arc<S>,
        handler: Handler<S, M, Response<R>>,
    ) -> ResponseFuture {
        let (request, service) = (self.read(request, &call), service.clone());
        Box::pin(async move {
            let response = async { unary::framed(handler(&service, decoded(request.await?, &mut call)?).await?) };
            Ok(unary::respond_framed(response.await, call))
        })
    }

    /// Serves a call with one request and a stream of responses.
    pub(crate) fn stream<S: Send + Sync + 'static, M: Message + Default + 'static, R: Message + 'static>(
        &self,
        request: HttpRequest,
        mut call: Call,
        service: &Arc<S>,
        handler: Handler<S, M, ResponseStream<R>>,
    ) -> ResponseFuture {
        let (request, service) = (self.read(request, &call), service.clone());
        Box::pin(async move {
            let responses = async { handler(&service, decoded(request.await?, &mut call)?).await };
            Ok(streams::respond(responses.await, streams::write_whole, call))
        })
    }

    /// The handler finds the connection in the extensions.
    fn read(&self, request: HttpRequest, call: &Call) -> BoxFuture<'static, Result<Request<Bytes>, Status>> {
        let (http::request::Parts { headers, mut extensions, .. }, body) = request.into_parts();
        extensions.insert(call.peer().clone());
        let message = framing::read_encoded(None, body, self.receive_bytes_max());
        Box::pin(async move {
            let message = message.await.map_err(grpc_go::translate_status)?;
            Ok(Request::from_parts(MetadataMap::from_headers(headers), extensions, message))
        })
    }
}

fn decoded<M: Message + Default>(request: Request<Bytes>, call: &mut Call) -> Result<Request<M>, Status> {
    call.hold_request(request.get_ref().len());
    let message = framing::decode(request.get_ref().clone()).map_err(grpc_go::translate_status)?;
    Ok(request.map(|_| message))
}

/// The connection of a request that a function of a service has got.
pub fn peer_of<M>(request: &Request<M>) -> Arc<ConnectionState> {
    request.extensions().get().cloned().expect("invariant: `Services::read` has added it")
}

/// The frequent calls.
impl Services {
    pub(crate) fn range(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        kv::range::serve(self.handle.clone(), request, call)
    }

    pub(crate) fn range_stream(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        kv::range_stream::serve(self.handle.clone(), request, call)
    }

    pub(crate) fn watch(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        watch::serve(self.handle.clone(), request, call)
    }

    pub(crate) fn lease_keep_alive(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        lease::keep_alive::serve(self.handle.clone(), request, call)
    }

    pub(crate) fn put(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        let (service, peer) = (self.kv.clone(), call.peer().clone());
        unary::serve(request, call, self.receive_bytes_max(), |request| service.put(request, peer))
    }

    pub(crate) fn txn(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        let (service, peer) = (self.kv.clone(), call.peer().clone());
        unary::serve(request, call, self.receive_bytes_max(), |request| service.txn(request, peer))
    }

    pub(crate) fn delete_range(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        let (service, peer) = (self.kv.clone(), call.peer().clone());
        unary::serve(request, call, self.receive_bytes_max(), |request| async move {
            service.delete_range(request, &peer).await
        })
    }

    pub(crate) fn lease_grant(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        let (service, peer) = (self.lease.clone(), call.peer().clone());
        unary::serve(request, call, self.receive_bytes_max(), |request| async move {
            service.grant(request, &peer).await.map(unary::Reply::Message)
        })
    }

    pub(crate) fn lease_revoke(&self, request: HttpRequest, call: Call) -> ResponseFuture {
        let (service, peer) = (self.lease.clone(), call.peer().clone());
        unary::serve(request, call, self.receive_bytes_max(), |request| async move {
            service.revoke(request, &peer).await.map(unary::Reply::Message)
        })
    }
}
