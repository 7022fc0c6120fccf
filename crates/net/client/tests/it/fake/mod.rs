//! A mock server with scripted responses.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use client::Config;
use hyper::body::Incoming;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use nonpoison::Mutex;
use proto::etcdserverpb::{
    AuthenticateRequest, AuthenticateResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, WatchRequest, WatchResponse,
};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_stream::{Stream, StreamExt};
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Status, Streaming};
use tonic_prost::ProstCodec;

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The responses of the server, and the requests that it received.
#[derive(Default)]
pub struct Script {
    /// Errors for the next unary calls. Later calls succeed with empty responses.
    pub failures: VecDeque<Status>,
    /// For each watch stream, the responses after the creation.
    pub watches: VecDeque<Vec<Result<WatchResponse, Status>>>,
    /// The TTLs in the responses to renewals.
    pub ttls: VecDeque<i64>,
    /// The password of all users. `None` if authentication is disabled.
    pub password: Option<String>,
    /// The valid token: that of the last login, unless the test removes it.
    pub valid: Option<String>,
    /// The users that tried to log in.
    pub logins: Vec<String>,
    pub calls: Vec<String>,
    pub metadata: Vec<String>,
    /// The start revisions of the watches.
    pub created: Vec<i64>,
}

pub type Shared = Arc<Mutex<Script>>;

/// A running mock server.
pub struct Fake {
    pub address: SocketAddr,
    pub script: Shared,
    running: JoinSet<()>,
}

impl Fake {
    pub async fn start(script: Script) -> Fake {
        Fake::start_at("127.0.0.1:0".parse().unwrap(), script).await
    }

    pub async fn start_at(address: SocketAddr, script: Script) -> Fake {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let script: Shared = Arc::new(Mutex::new(script));
        let mut running = JoinSet::new();
        running.spawn(accept(listener, script.clone()));
        Fake { address, script, running }
    }

    /// Stops listening and closes the connections.
    pub async fn stop(mut self) {
        self.running.shutdown().await;
    }

    pub fn seen<T>(&self, look: impl FnOnce(&Script) -> T) -> T {
        look(&self.script.lock())
    }
}

/// A client configuration with these addresses.
pub fn config(addresses: &[SocketAddr]) -> Config {
    Config { endpoints: addresses.iter().map(ToString::to_string).collect(), ..Config::default() }
}

/// An address without a server.
pub async fn dead() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap()
}

async fn accept(listener: TcpListener, script: Shared) {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let script = script.clone();
        connections.spawn(async move {
            let service = hyper::service::service_fn(move |request| response(script.clone(), request));
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            // It doesn't matter for the test if the client drops the connection.
            let _ended = builder.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

async fn response(script: Shared, request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
    let path = request.uri().path().to_owned();
    {
        let mut script = script.lock();
        let values = request.headers().get_all("hasleader").iter();
        script.metadata.extend(values.map(|value| value.to_str().unwrap().to_owned()).collect::<Vec<_>>());
        script.calls.push(path.clone());
    }
    let token = request.headers().get("token").map(|token| token.to_str().unwrap().to_owned());
    let refused = script.lock().refusal(token);
    Ok(match path.as_str() {
        "/etcdserverpb.Auth/Authenticate" => {
            let mut grpc = Grpc::new(ProstCodec::<AuthenticateResponse, AuthenticateRequest>::default());
            let login = |request: tonic::Request<AuthenticateRequest>| {
                let script = script.clone();
                async move { script.lock().login(request.into_inner()).map(tonic::Response::new) }
            };
            grpc.unary(tower::service_fn(login), request).await
        }
        "/etcdserverpb.KV/Range" => {
            let mut grpc = Grpc::new(ProstCodec::<RangeResponse, RangeRequest>::default());
            grpc.unary(tower::service_fn(move |_| unary(script.clone(), refused.clone())), request).await
        }
        "/etcdserverpb.KV/Put" => {
            let mut grpc = Grpc::new(ProstCodec::<PutResponse, PutRequest>::default());
            grpc.unary(tower::service_fn(move |_| unary(script.clone(), refused.clone())), request).await
        }
        "/etcdserverpb.Watch/Watch" => {
            let mut grpc = Grpc::new(ProstCodec::<WatchResponse, WatchRequest>::default());
            let service = tower::service_fn(move |request: tonic::Request<Streaming<WatchRequest>>| {
                let script = script.clone();
                let refused = refused.clone();
                async move { watch(script, request.into_inner(), refused).await }
            });
            grpc.streaming(service, request).await
        }
        "/etcdserverpb.Lease/LeaseKeepAlive" => {
            let mut grpc = Grpc::new(ProstCodec::<LeaseKeepAliveResponse, LeaseKeepAliveRequest>::default());
            let service = tower::service_fn(move |request: tonic::Request<Streaming<LeaseKeepAliveRequest>>| {
                let script = script.clone();
                let refused = refused.clone();
                async move {
                    match refused {
                        Some(refusal) => Err(refusal),
                        None => Ok(tonic::Response::new(renewals(script, request.into_inner()))),
                    }
                }
            });
            grpc.streaming(service, request).await
        }
        _ => Status::unimplemented("not in the script").into_http(),
    })
}

impl Script {
    fn refusal(&self, token: Option<String>) -> Option<Status> {
        let refusal = match token {
            _ if self.password.is_none() => return None,
            Some(token) if Some(&token) == self.valid.as_ref() => return None,
            Some(_) => Status::unauthenticated("etcdserver: invalid auth token"),
            None => Status::invalid_argument("etcdserver: user name is empty"),
        };
        Some(refusal)
    }

    fn login(&mut self, request: AuthenticateRequest) -> Result<AuthenticateResponse, Status> {
        self.logins.push(request.name);
        let Some(password) = &self.password else {
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        };
        if request.password != *password {
            let text = "etcdserver: authentication failed, invalid user ID or password";
            return Err(Status::invalid_argument(text));
        }
        let token = format!("t{}", self.logins.len());
        self.valid = Some(token.clone());
        Ok(AuthenticateResponse { token, ..AuthenticateResponse::default() })
    }
}

async fn unary<T: Default>(script: Shared, refused: Option<Status>) -> Result<tonic::Response<T>, Status> {
    match refused.or_else(|| script.lock().failures.pop_front()) {
        Some(failure) => Err(failure),
        None => Ok(tonic::Response::new(T::default())),
    }
}

async fn watch(
    script: Shared,
    mut requests: Streaming<WatchRequest>,
    refused: Option<Status>,
) -> Result<tonic::Response<Replies<WatchResponse>>, Status> {
    use proto::etcdserverpb::watch_request::RequestUnion;
    let first = requests.message().await?.and_then(|request| request.request_union);
    let Some(RequestUnion::CreateRequest(create)) = first else { return Err(Status::internal("no creation")) };
    let mut script = script.lock();
    script.created.push(create.start_revision);
    let header = proto::etcdserverpb::ResponseHeader { revision: 4, ..Default::default() };
    let mut created = WatchResponse { header: Some(header), created: true, ..WatchResponse::default() };
    if let Some(status) = refused {
        created.canceled = true;
        created.cancel_reason = format!("rpc error: code = {:?} desc = {}", status.code(), status.message());
        return Ok(tonic::Response::new(Box::pin(tokio_stream::once(Ok(created)))));
    }
    let rest = script.watches.pop_front();
    let ends = rest.is_some();
    let replies = tokio_stream::iter([Ok(created)].into_iter().chain(rest.unwrap_or_default()));
    let replies: Replies<_> = if ends { Box::pin(replies) } else { Box::pin(replies.chain(tokio_stream::pending())) };
    Ok(tonic::Response::new(replies))
}

fn renewals(script: Shared, requests: Streaming<LeaseKeepAliveRequest>) -> Replies<LeaseKeepAliveResponse> {
    Box::pin(requests.map(move |request| {
        let ttl = script.lock().ttls.pop_front().unwrap_or(0);
        request.map(|request| LeaseKeepAliveResponse { id: request.id, ttl, ..Default::default() })
    }))
}
