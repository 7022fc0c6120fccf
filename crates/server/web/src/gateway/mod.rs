//! The JSON gateway at `/v3/`, and at its older name `/v3beta/`. It translates a request to gRPC and passes it to the
//! services of the same thread, without a connection in between, so limits, permissions, metrics and errors are those
//! of gRPC.
//!
//! The crate `protojson` converts between JSON and messages; this module handles HTTP.

mod call;
mod dialect;
mod lines;
mod metadata;
mod path;
pub mod read_only;
mod requests;
mod responses;
mod sender;
mod short_frames;
mod websocket;

use self::call::Call;
use self::dialect::Dialect;
use self::requests::{Objects, Source};
pub use self::responses::Responses;
pub use self::sender::Sender;
use super::{Finite, peer_of, plain_text, with_type};
use access::Credentials;
use access::connection::{ConnInfo, GatewayName, common_name};
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use futures_util::future::{AbortHandle, Abortable, OptionFuture};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use grpc::Services;
use httpserver::ConnectionState;
use httpserver::framing::length_prefixed;
use member::handle::MemberHandle;
use memory_budget::AnnouncedRequest;
use proto::calls::Method as GrpcMethod;
use std::sync::Arc;
use tonic::Status;

/// The path of the OpenAPI document.
pub const DOCUMENT: &str = "/v3/openapi.json";
/// The path that issues tokens.
const AUTHENTICATE: &str = "/v3/auth/authenticate";
const PREFIX: &str = "/v3/";
/// The prefix in etcd 3.3.
const OLD_PREFIX: &str = "/v3beta/";
/// Marks responses that were translated from gRPC, as grpc-gateway does.
const GRPC_CONTENT_TYPE: HeaderName = HeaderName::from_static("grpc-metadata-content-type");
const JSON: &str = "application/json";

/// Reports whether the call behind a path may wait without end for its first response: until another client acts, or,
/// in a watch, for a first watcher.
pub fn waits_for_others(path: &str) -> bool {
    let method = path.starts_with("/v3").then(|| protojson::table::Method::by_path(&path::of(path))).flatten();
    let method = method.and_then(|method| GrpcMethod::of_path(method.rpc));
    method.is_some_and(|method| method.row().may_block || method == GrpcMethod::Watch)
}

/// The gateway, as served by one client thread.
#[derive(Clone)]
pub struct Gateway {
    services: Arc<Services>,
    handle: MemberHandle,
    dialect: Dialect,
    is_read_only: bool,
}

impl Gateway {
    pub fn new(services: &Arc<Services>, handle: &MemberHandle) -> Gateway {
        let dialect = Dialect::of(handle.version());
        Gateway { services: services.clone(), handle: handle.clone(), dialect, is_read_only: false }
    }

    /// The same gateway, but it refuses requests that may change something.
    pub fn read_only(self) -> Gateway {
        Gateway { is_read_only: true, ..self }
    }

    /// Starts a call whose one request is encoded already, for other HTTP handlers. It is up to them to change nothing
    /// while the gateway is read-only.
    pub async fn invoke(
        &self,
        rpc: &str,
        headers: &HeaderMap,
        Sender { peer, name }: Sender,
        request: &[u8],
    ) -> Result<Responses, Status> {
        let method = protojson::table::Method::all().find(|method| method.rpc == rpc);
        let method = method.ok_or_else(|| Status::unimplemented(rpc))?;
        let call = Call { method, metadata: metadata::of(headers)?, peer, name, is_read_only: false };
        Ok(call.begin(&self.services, Body::from(length_prefixed(request))).await)
    }

    /// Logs a call that another HTTP handler has answered, refused or passed to another member.
    pub async fn log(&self, call: (GrpcMethod, &[u8]), headers: &HeaderMap, sender: &Sender, error: Option<&Status>) {
        sender.log(&self.services, headers, (call.0, Some(call.1.to_vec().into())), error).await;
    }

    /// Logs a request that is refused unread. Without `method`, its path must name one.
    pub fn log_refusal(
        &self,
        request: &Request,
        method: Option<GrpcMethod>,
        why: &str,
    ) -> impl Future<Output = ()> + use<> {
        let of_path = || GrpcMethod::of_path(protojson::table::Method::by_path(&path::of(request.uri().path()))?.rpc);
        let (sender, refusal) = (Sender::of(request.extensions()), Status::permission_denied(why));
        let logged = method
            .or_else(of_path)
            .map(|method| sender.log(&self.services, request.headers(), (method, None), Some(&refusal)));
        OptionFuture::from(logged).map(drop)
    }

    /// Reads a JSON object for another HTTP handler, within the limits on requests. `None` if the body is empty.
    pub async fn read_object(&self, body: Body, peer: &ConnectionState) -> Result<Option<Vec<u8>>, Status> {
        let text_bytes_max = requests::text_bytes_max(self.services.receive_bytes_max());
        let mut objects = Objects::new(requests::of_body(body), text_bytes_max, &peer.account);
        objects.next(|object| Ok(object.to_vec())).await
    }

    /// The response to a call that has failed.
    pub fn error(&self, status: &Status) -> Response<Body> {
        self.dialect.error(status)
    }

    /// Reports whether the gateway handles a path.
    pub fn covers(path: &str) -> bool {
        let path = path::clean(&path::of(path));
        path.starts_with(PREFIX) || path == "/v3"
    }

    pub async fn serve(&self, request: Request) -> Response<Body> {
        let path = path::of(request.uri().path());
        if let Some(location) = path::redirect(&path, request.uri().query()) {
            return self.dialect.redirect(&location);
        }
        if let Some(refusal) = self.refuse_name(&path, &request) {
            self.log_refusal(&request, None, "the gateway takes no user from a certificate").await;
            return refusal;
        }
        if path == DOCUMENT && matches!(*request.method(), Method::GET | Method::HEAD) {
            return with_type(StatusCode::OK, JSON, protojson::OPENAPI.to_owned());
        }
        let method = protojson::table::Method::by_path(&path);
        if websocket::is_upgrade(&request) {
            return websocket::upgrade(self, method, request).await;
        }
        match method {
            None => self.dialect.not_found(),
            Some(_) if metadata::http_method(&request) != Method::POST => self.dialect.method_not_allowed(),
            Some(method) => {
                let peer = peer_of(request.extensions());
                let (parts, body) = request.into_parts();
                match metadata::of(&parts.headers) {
                    Err(status) => self.dialect.error(&status),
                    Ok(metadata) => {
                        let name = common_name(&parts.extensions).map(GatewayName);
                        let call = Call { method, metadata, peer, name, is_read_only: self.is_read_only };
                        self.call(call, body).await
                    }
                }
            }
        }
    }

    /// Refuses clients that expect to be authenticated by the common name of their certificate, which the gateway
    /// ignores. A token, or a request for one, overrides that.
    fn refuse_name(&self, path: &str, request: &Request) -> Option<Response<Body>> {
        if path == AUTHENTICATE || Credentials::shows_token(request.headers()) {
            return None;
        }
        let named = request.extensions().get::<ConnInfo>().and_then(|conn| conn.common_name.as_ref());
        if named.is_none_or(|name| name.is_empty()) || !self.handle.guard().is_enabled() {
            return None;
        }
        let text = "The common name of a client certificate counts for nothing on these paths: \
                    send a token, or use a certificate without a common name.";
        Some(plain_text(StatusCode::BAD_REQUEST, text))
    }

    /// Over HTTP/1 a large write waits for memory before it is read, since that holds up no other call.
    async fn reserve_write(&self, call: &Call, bytes: Option<u64>) -> Option<AnnouncedRequest> {
        let bytes = usize::try_from(bytes?).ok()?;
        let is_write = GrpcMethod::of_path(call.method.rpc)?.row().changes.is_write();
        let may_wait =
            is_write && !call.peer.is_http2() && bytes <= requests::text_bytes_max(self.services.receive_bytes_max());
        let room = self.handle.overload().reserve(&call.peer.account, may_wait.then_some(bytes)?).await;
        Some(AnnouncedRequest::new(room))
    }

    async fn call(&self, call: Call, body: Body) -> Response<Body> {
        if call.method.server_streams {
            return self.stream(call, requests::of_body(body)).await;
        }
        let memory = self.reserve_write(&call, body.size_hint().exact()).await;
        match call.unary(&self.services, requests::of_body(body), memory).await {
            Ok((first, responses)) => {
                let body =
                    if first.is_last() { Body::from(first.json) } else { body_of(lines::of_unary(first, responses)) };
                let mut response = Response::new(body);
                response.extensions_mut().insert(Finite);
                response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(JSON));
                response.headers_mut().insert(GRPC_CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
                response
            }
            Err(status) => self.dialect.error(&status),
        }
    }

    /// Waits for the first message before the headers, so that an earlier error gets its own HTTP status.
    async fn stream(&self, call: Call, source: Source) -> Response<Body> {
        let peer = call.peer.clone();
        // After a body that was cut off, nothing reads the connection, so nothing else notices that the client is gone.
        let (cut_off, until_cut_off) = AbortHandle::new_pair();
        let source = source.inspect_err(move |_| cut_off.abort()).boxed();
        let mut responses = match call.open(&self.services, source).await {
            Ok(responses) => responses,
            Err(status) => return self.dialect.error(&status),
        };
        let first = Abortable::new(lines::next(&mut responses), until_cut_off).await;
        let first = match first.unwrap_or_else(|_| Err(Status::cancelled("context canceled"))) {
            Ok(first) => first,
            Err(status) => return self.dialect.stream_failed(&status),
        };
        let is_empty = first.is_none();
        let lines = stream::iter(first.map(Ok)).chain(lines::of_stream(responses, self.dialect));
        let mut response = Response::new(if peer.is_http2() {
            body_of(lines.boxed())
        } else {
            Body::from_stream(lines::in_chunks(lines.boxed(), self.handle.shared().clone(), peer.account.clone()))
        });
        if !is_empty {
            response.headers_mut().insert(GRPC_CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        }
        // Since 3.6, a response without messages has no content type.
        if !is_empty || self.dialect != Dialect::V3_6 {
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(JSON));
        }
        response
    }
}

fn body_of(lines: lines::Lines) -> Body {
    Body::from_stream(lines.map_ok(|piece| piece.json))
}
