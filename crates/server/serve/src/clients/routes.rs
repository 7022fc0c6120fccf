//! Routes client requests: to the gRPC services by path and content type, all others to plain HTTP.

use super::half_closed::Http1Body;
use access::connection::ConnInfo;
use grpc::Services;
use grpc::call::deadline::{self, Deadline};
use grpc::call::{RequestBody, ResponseBody, ResponseFuture, grpc_go, may_wait};
use grpc::framing::IncomingBody;
use http::HeaderValue;
use http::header::HOST;
use httpserver::{ActiveCall, CallParts, ConnectionState, PacedBody};
use member::active_calls::{self, ActiveCalls};
use std::convert::Infallible;
use std::sync::Arc;
use tower::Service;

/// The routes of one client thread; cheap to clone, once per connection.
#[derive(Clone)]
pub struct Routes {
    /// `None` on listeners without gRPC.
    services: Option<Arc<Services>>,
    http: axum::Router,
    peer: Arc<ConnectionState>,
    /// `None` if the connection does not identify its client.
    conn: Option<ConnInfo>,
    /// The connection uses TLS. Then HTTP/2 requests are not always gRPC, and the content type decides.
    secured: bool,
}

impl Routes {
    pub fn new(services: Arc<Services>, http: axum::Router) -> Routes {
        Routes { services: Some(services), http, peer: ConnectionState::new(None), conn: None, secured: false }
    }

    /// The routes of a listener that serves only plain HTTP.
    pub fn without_grpc(http: axum::Router) -> Routes {
        Routes { services: None, http, peer: ConnectionState::new(None), conn: None, secured: false }
    }

    /// The routes for one connection.
    pub fn of_connection(self, peer: Arc<ConnectionState>, conn: ConnInfo, secured: bool) -> Routes {
        Routes { peer, conn: Some(conn).filter(|conn| *conn != ConnInfo::default()), secured, ..self }
    }
}

/// Serves the calls of an HTTP/2 connection.
pub struct Http2Service {
    routes: Routes,
    active_calls: ActiveCalls,
}

impl Http2Service {
    pub fn new(routes: Routes, active_calls: ActiveCalls) -> Http2Service {
        Http2Service { routes, active_calls }
    }
}

impl httpserver::Service for Http2Service {
    type Body = ResponseBody;
    type Response = ResponseFuture;
    type Guard = (ActiveCall, active_calls::ActiveCall);

    fn may_wait(&self, path: &str) -> bool {
        may_wait(path)
    }

    fn call(&self, request: http::Request<IncomingBody>, authority: Option<HeaderValue>) -> CallParts<Http2Service> {
        // Counted from the beginning, so that the connection is not taken for idle.
        let guard = (self.routes.peer.start_call(), self.active_calls.begin());
        let deadline = deadline::of(request.headers());
        let last = deadline.as_ref().map_or(None, |deadline| *deadline);
        CallParts { response: self.routes.answer_http2(request, authority, deadline), deadline: last, guard }
    }
}

impl Routes {
    fn answer_http2(
        &self,
        mut request: http::Request<IncomingBody>,
        authority: Option<HeaderValue>,
        deadline: Deadline,
    ) -> ResponseFuture {
        if let Some(conn) = &self.conn {
            request.extensions_mut().insert(conn.clone());
        }
        let content_type = grpc_go::content_type(request.headers());
        match (&self.services, content_type) {
            (Some(services), Some(content_type)) => {
                let answering = services.serve(request.map(RequestBody::Wire), &self.peer, deadline);
                if content_type.len() == grpc_go::GRPC.len() {
                    answering
                } else {
                    with_content_type(answering, content_type)
                }
            }
            (Some(_), None) if !self.secured => {
                let answer = grpc_go::not_grpc(request.headers()).map(ResponseBody::plain);
                Box::pin(async move { Ok(answer) })
            }
            _ => {
                if let Some(authority) = authority {
                    request.headers_mut().entry(HOST).or_insert(authority);
                }
                self.answer_http(request)
            }
        }
    }

    fn answer_http<B>(&self, mut request: http::Request<B>) -> ResponseFuture
    where
        axum::Router: Service<http::Request<B>, Response = axum::response::Response, Error = Infallible>,
        <axum::Router as Service<http::Request<B>>>::Future: Send + 'static,
    {
        if self.secured {
            request.extensions_mut().insert(web::Secured);
        }
        request.extensions_mut().insert(self.peer.clone());
        let under_way = self.peer.start_call();
        let answering = self.http.clone().call(request);
        Box::pin(async move {
            answering.await.map(|answer| answer.map(|body| ResponseBody::Http(PacedBody::new(body, under_way))))
        })
    }
}

/// The response with another content type.
fn with_content_type(answering: ResponseFuture, content_type: http::HeaderValue) -> ResponseFuture {
    Box::pin(async move {
        let mut answer = answering.await?;
        answer.headers_mut().insert(http::header::CONTENT_TYPE, content_type);
        Ok(answer)
    })
}

/// HTTP/1.
impl hyper::service::Service<http::Request<Http1Body>> for Routes {
    type Response = http::Response<ResponseBody>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn call(&self, mut request: http::Request<Http1Body>) -> ResponseFuture {
        if let Some(refusal) = web::refuse_without_host(&request) {
            let refusal = refusal.map(|body| ResponseBody::Http(PacedBody::new(body, self.peer.start_call())));
            return Box::pin(async move { Ok(refusal) });
        }
        if let Some(conn) = &self.conn {
            request.extensions_mut().insert(conn.clone());
        }
        self.answer_http(request)
    }
}
