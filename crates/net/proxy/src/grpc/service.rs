//! Handles each request: gRPC calls by the table of calls, others by the HTTP pages.

use std::convert::Infallible;
use std::iter;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Version};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use httpserver::PagePolicy;
use httpserver::framing::{Prefix, length_prefixed};
use memory_budget::{Account, CallerId, Charge, Ledger, SMALL_BYTES};
use prost::Message;
use proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse, RangeRequest};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};

use super::call::{Call, Caller, PIECE_BYTES, deadline, malformed_request, malformed_response, with_deadline};
use super::compression::{compress_response, decompress_request};
use super::http_pages::{self, HttpPages};
use super::keep_alive::KeepAliveStreams;
use super::latest_header::LatestHeader;
use super::leasing::Leasing;
use super::messages::requests;
use super::metrics::{CallRecorder, Metrics};
use super::namespace::Namespace;
use super::range_cache::RangeCache;
use super::registration::ProxyMembers;
use super::relay::{MapMessage, MapStatus, RelayOptions, RelayedBody, Window};
use super::reports;
use super::upstream::{Received, Upstream, client_status};
use super::watch::{self, WatchProxy};
use proto::calls::{Changes, Flow, Method, ProxyRoute};

/// The proxy, which all connections share.
pub struct Proxy {
    pub upstream: Arc<Upstream>,
    pub namespace: Namespace,
    pub range_cache: Arc<RangeCache>,
    /// `None` if linearizable reads are always forwarded.
    pub leasing: Option<Arc<Leasing>>,
    pub watches: Arc<WatchProxy>,
    pub keep_alives: KeepAliveStreams,
    pub proxy_members: Arc<ProxyMembers>,
    pub http_pages: HttpPages,
    pub web_pages: PagePolicy,
    pub metrics: Arc<Metrics>,
    pub send_bytes_max: usize,
    pub ledger: Arc<Ledger>,
}

impl Proxy {
    pub async fn handle(
        self: Arc<Self>,
        request: Request<Body>,
        account: &Account,
        is_secured: bool,
    ) -> Response<Body> {
        let kind = request.headers().get(http::header::CONTENT_TYPE);
        let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        // Browsers speak HTTP/2 only over TLS. There a page can't send this content type without asking first.
        let may_be_from_page = !is_grpc || request.version() != Version::HTTP_2;
        if may_be_from_page && let Some(text) = self.web_pages.refusal(&request, is_secured) {
            return http_pages::page(StatusCode::FORBIDDEN, text + "\n");
        }
        if !is_grpc {
            return self.http_pages.handle(request).await;
        }
        let Some(method) = Method::of_path(request.uri().path()) else {
            let path = request.uri().path().trim_start_matches('/');
            return Status::unimplemented(format!("the gRPC proxy does not support the call {path}")).into_http();
        };
        match decompress_request(request, self.send_bytes_max, account) {
            Ok((request, false)) => self.handle_call(method, request, account).await,
            Ok((request, true)) => compress_response(self.handle_call(method, request, account).await, account),
            Err(error) => error.into_http(),
        }
    }

    async fn handle_call(self: Arc<Self>, method: Method, request: Request<Body>, account: &Account) -> Response<Body> {
        let mut recorder = CallRecorder::begin(&self.metrics, method);
        let name =
            Caller::from_metadata(request.headers()).token().and_then(|token| self.upstream.users().name_of(token));
        if let Some(name) = name {
            account.identify(&CallerId::User(name));
        }
        match method.row().proxy {
            ProxyRoute::Watch => self.watch(method, request, recorder, account),
            ProxyRoute::KeepAlive => self.keep_alive(method, request, recorder, account),
            _ => {
                let (head, body) = request.into_parts();
                let response = match Call::read(method, head.headers, body, self.send_bytes_max, account).await {
                    Ok((call, _request)) => {
                        recorder.received();
                        self.unary(call).await
                    }
                    Err(status) => Err(status),
                };
                match response {
                    Ok(ProxyResponse::Ready(message)) => {
                        if method.row().changes == Changes::Nothing {
                            account.wait_to_respond().await;
                        }
                        recorder.sent();
                        recorder.set_code(Code::Ok);
                        unary_response(message)
                    }
                    Ok(ProxyResponse::Relayed(response, settings)) => relayed(response, settings, recorder),
                    Err(status) => {
                        recorder.set_code(status.code());
                        status.into_http()
                    }
                }
            }
        }
    }

    /// Handles a call with one request.
    async fn unary(&self, mut call: Call) -> Result<ProxyResponse, Status> {
        let method = call.method;
        let unmapped =
            || Status::unimplemented(format!("the gRPC proxy can't keep {} within its namespace", method.path()));
        call.message =
            self.namespace.map_request(method, call.message).ok_or_else(unmapped)?.map_err(malformed_request)?;
        match method.row().proxy {
            _ if method == Method::Authenticate => {
                let response = self.upstream.call(&call).await?;
                let name = AuthenticateRequest::decode(call.message).map_err(malformed_request)?.name;
                let token = AuthenticateResponse::decode(response.clone()).map_err(malformed_response)?.token;
                self.upstream.users().note_login(token.as_bytes(), name.into());
                Ok(ProxyResponse::Ready(response))
            }
            ProxyRoute::MemberList => Ok(ProxyResponse::Ready(self.proxy_members.list().encode_to_vec().into())),
            ProxyRoute::Range => {
                let range = RangeRequest::decode(call.message.clone()).map_err(malformed_request)?;
                let response = match &self.leasing {
                    _ if range.serializable => Some(self.range_cache.range(&call, range).await?),
                    Some(leasing) => leasing.range(&call, &range).await,
                    None => None,
                };
                self.ready_or_forward(&call, response).await
            }
            ProxyRoute::Write => {
                let _invalidation = self.range_cache.invalidate_on_drop(method, &call.message);
                let response = match &self.leasing {
                    Some(leasing) => leasing.write(&call).await?,
                    None => None,
                };
                self.ready_or_forward(&call, response).await
            }
            ProxyRoute::InvalidateAll | ProxyRoute::Compact => {
                let _invalidation = self.range_cache.invalidate_on_drop(method, &call.message);
                self.forward(&call).await
            }
            ProxyRoute::EachMember => self.upstream.call_each(&call).await.map(ProxyResponse::Ready),
            ProxyRoute::Top => reports::top(&self.upstream, &call).await.map(ProxyResponse::Ready),
            ProxyRoute::ArchiveStatus => reports::archive_status(&self.upstream, &call).await.map(ProxyResponse::Ready),
            ProxyRoute::Forward | ProxyRoute::Watch | ProxyRoute::KeepAlive => self.forward(&call).await,
        }
    }

    /// Returns the given response, or forwards the call if there is none.
    async fn ready_or_forward(&self, call: &Call, response: Option<Bytes>) -> Result<ProxyResponse, Status> {
        match response {
            Some(response) => self.strip_namespace(call, response),
            None => self.forward(call).await,
        }
    }

    fn strip_namespace(&self, call: &Call, response: Bytes) -> Result<ProxyResponse, Status> {
        if !self.namespace.maps_keys_of(call.method) {
            return Ok(ProxyResponse::Ready(response));
        }
        // Charged before the original is released, so that no other call takes its memory.
        let mut memory = call.account.response();
        memory.set(response.len());
        let stripped = self.namespace.map_response(call.method, response).map_err(malformed_response)?;
        Ok(ProxyResponse::Ready(Arc::new(memory).attach(stripped)))
    }

    /// Forwards a call. Half a message is an error that no client retries, so a single response is received whole
    /// before the client gets any of it. If memory is short, it is relayed as it arrives, as streams are.
    async fn forward(&self, call: &Call) -> Result<ProxyResponse, Status> {
        if call.method.flow() == Flow::Unary && self.namespace.maps_keys_of(call.method) {
            return self.strip_namespace(call, self.upstream.call(call).await?);
        }
        let mut memory = call.reserve_window().await?;
        let (response, client, connection) = if call.method.flow() == Flow::Unary {
            let fits = |memory: &mut Charge, bytes| bytes <= SMALL_BYTES || memory.try_set_ahead(bytes);
            match self.upstream.receive(call, &mut memory, fits).await? {
                Received::Whole(message) => return Ok(ProxyResponse::Ready(Arc::new(memory).attach(message))),
                Received::Begun(response) => response.into_unread(),
            }
        } else {
            self.upstream.send(call).await?
        };
        let memory = Window::new(memory, call.method.flow());
        let (namespace, method) = (self.namespace.clone(), call.method);
        let map_message = namespace.maps_keys_of(method).then(|| -> MapMessage {
            Arc::new(move |message| namespace.map_response(method, message).map_err(malformed_response))
        });
        let map_status =
            Arc::new(move |status: &Status| client_status(&client.report_failure(&connection, status).1, status));
        let (latest_header, message_bytes_max) = (self.upstream.latest_header.clone(), self.upstream.recv_bytes_max);
        let settings = PendingRelay { map_message, map_status, latest_header, message_bytes_max, memory };
        Ok(ProxyResponse::Relayed(response, settings))
    }

    fn watch(
        &self,
        method: Method,
        request: Request<Body>,
        recorder: CallRecorder,
        account: &Account,
    ) -> Response<Body> {
        let (caller, deadline) = (Caller::from_metadata(request.headers()), deadline(request.headers()));
        let requests = requests(request.into_body(), self.send_bytes_max, account);
        let responses = watch::serve(self.watches.clone(), caller, requests, self.metrics.clone(), method, account);
        stream_response(responses, recorder, deadline)
    }

    fn keep_alive(
        &self,
        method: Method,
        request: Request<Body>,
        recorder: CallRecorder,
        account: &Account,
    ) -> Response<Body> {
        let (caller, deadline) = (Caller::from_metadata(request.headers()), deadline(request.headers()));
        let requests = requests(request.into_body(), self.send_bytes_max, account);
        let responses = self.keep_alives.serve(&caller, requests, self.metrics.clone(), method);
        let messages = responses.map_ok(|response| iter::once(length_prefixed(&response.encode_to_vec())));
        stream_response(messages, recorder, deadline)
    }
}

/// The response to a call.
enum ProxyResponse {
    Ready(Bytes),
    /// From a member, relayed as it arrives.
    Relayed(Response<Body>, PendingRelay),
}

/// The settings for relaying a response.
struct PendingRelay {
    map_message: Option<MapMessage>,
    map_status: MapStatus,
    latest_header: Arc<LatestHeader>,
    message_bytes_max: usize,
    memory: Window,
}

fn relayed(mut response: Response<Body>, settings: PendingRelay, mut recorder: CallRecorder) -> Response<Body> {
    // If the call failed immediately, its status is in the headers.
    recorder.set_code_from(response.headers());
    // Mapped messages may have a different length.
    response.headers_mut().remove(http::header::CONTENT_LENGTH);
    let PendingRelay { map_message, map_status, latest_header, message_bytes_max, memory } = settings;
    response.map(|body| {
        Body::new(RelayedBody::new(
            body,
            RelayOptions { map_message, recorder, map_status, latest_header, message_bytes_max, memory },
        ))
    })
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // If the text can't be encoded in a header, only the code is sent.
    if status.add_header(&mut trailers).is_err() {
        trailers.insert("grpc-status", i32::from(status.code()).into());
    }
    trailers
}

fn grpc_response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let kind = HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(http::header::CONTENT_TYPE, kind);
    response
}

/// A successful response with one message.
fn unary_response(mut message: Bytes) -> Response<Body> {
    let end = std::future::ready(Some(Ok(trailers(&Status::ok("")))));
    if message.len() <= PIECE_BYTES {
        // A body of known size would get the header `content-length`, which clients show as metadata.
        let frame = Ok::<_, Infallible>(Frame::data(length_prefixed(&message)));
        return grpc_response(Body::new(StreamBody::new(stream::iter([frame])).with_trailers(end)));
    }
    let prefix = Bytes::copy_from_slice(&Prefix::plain(message.len()).to_bytes());
    let pieces = iter::from_fn(move || (!message.is_empty()).then(|| message.split_to(message.len().min(PIECE_BYTES))));
    let frames = stream::iter(iter::once(prefix).chain(pieces).map(|piece| Ok::<_, Infallible>(Frame::data(piece))));
    grpc_response(Body::new(StreamBody::new(frames).with_trailers(end)))
}

/// A response with a stream of messages, each in pieces, which ends with a status.
fn stream_response<P: Iterator<Item = Bytes> + Send + 'static>(
    responses: impl Stream<Item = Result<P, Status>> + Send + 'static,
    recorder: CallRecorder,
    deadline: Option<Instant>,
) -> Response<Body> {
    let parts = stream::unfold(Some((Box::pin(responses), None::<P>, recorder)), move |state| async move {
        let (mut responses, mut message, mut recorder) = state?;
        let status = loop {
            if let Some(piece) = message.as_mut().and_then(P::next) {
                return Some((Ok::<_, Infallible>(Frame::data(piece)), Some((responses, message, recorder))));
            }
            // Its charge must end before the wait for the next one.
            drop(message);
            message = match with_deadline(deadline, responses.next()).await {
                Ok(Some(Ok(pieces))) => Some(pieces),
                Ok(Some(Err(status))) | Err(status) => break status,
                Ok(None) => break Status::ok(""),
            };
            recorder.sent();
        };
        recorder.set_code(status.code());
        Some((Ok(Frame::trailers(trailers(&status))), None))
    });
    grpc_response(Body::new(StreamBody::new(parts)))
}
